//! Reads from the daemon what the members report about the witness.

use crate::ui::{Common, output};
use cman_cli::Failure;
use cman_client::{
    Connection, RequestConnection, Socket,
    ipc::{
        CorosyncRequest, ErrorCode, Reply, Request,
        corosync::{device_flag, device_key},
        nodes::NodeState,
    },
};
use cman_config::{Parsed, WitnessConfig};
use cman_types::NodeId;
use cman_witness_log::Report;

/// What one member reports.
pub(super) struct Member {
    pub(super) id: NodeId,
    pub(super) name: String,
    /// Whether the witness votes for it.
    pub(super) has_vote: bool,
    /// `None` if no program reports about this witness there.
    pub(super) report: Option<Report>,
}

impl Member {
    /// What is wrong there, as a clause.
    pub(super) fn problem(&self) -> Option<&str> {
        match &self.report {
            Some(report) => report.problem.as_ref().map(|it| &*it.text),
            None => Some("it does not ask the witness: start cman-witness.service there"),
        }
    }
}

/// The connections to the daemon.
pub(crate) struct Members {
    pub(super) daemon: Connection,
    keys: RequestConnection,
}

impl Members {
    pub(crate) fn connect(common: &Common) -> Result<Self, Failure> {
        let daemon = common.connect_admin()?;
        Ok(Self {
            daemon,
            keys: RequestConnection::open(&common.run_dir, Socket::Admin, output::program())?,
        })
    }

    /// The configuration in force.
    pub(crate) fn configuration(&mut self) -> Result<Parsed, Failure> {
        Ok(cman_config::parse("cluster.conf", &self.daemon.configuration()?)?)
    }

    pub(crate) fn voting_witness(&mut self) -> Result<WitnessConfig, Failure> {
        let witness = self.configuration()?.config.witness;
        let add = "`cman witness add URL` adds one: see cman-two-nodes(7).";
        match witness {
            Some(witness) if witness.trial.is_none() => Ok(witness),
            Some(_) => Err(Failure::new("The witness is on trial, and has no vote.", add)),
            None => Err(Failure::new("The cluster has no witness.", add)),
        }
    }

    /// All members, with their reports about the witness with this id.
    pub(super) fn of(&mut self, id: &str) -> Result<Vec<Member>, Failure> {
        let nodes = self.daemon.nodes()?.nodes.into_iter();
        let members = nodes.filter(|node| node.state == NodeState::Member).map(|node| {
            let flags = self.key(device_key::flags(node.id))?.try_into().map(u32::from_ne_bytes);
            let has_vote = flags.is_ok_and(|flags| flags & device_flag::CAST_VOTE != 0);
            let report = Report::decode(&self.key(device_key::extra_info(node.id))?, id);
            Ok(Member { id: node.id, name: node.name, has_vote, report })
        });
        members.collect()
    }

    /// A missing key is empty.
    fn key(&self, key: String) -> Result<Vec<u8>, Failure> {
        match self.keys.request(Request::Corosync(CorosyncRequest::KeyGet { key })) {
            Ok(Reply::Key(value)) => Ok(value.bytes),
            Err(error) if error.code() != Some(ErrorCode::NotFound) => Err(error.into()),
            _ => Ok(Vec::new()),
        }
    }
}
