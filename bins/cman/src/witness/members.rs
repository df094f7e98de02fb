//! Reads what the members report about the witness.
//!
//! The witness is a tie-breaker, which consists of a log in a *store* such as a bucket. On each
//! member, the program `cman-witness` reads that log, and tells the daemon whether the member has
//! the vote. The daemons pass these reports on to each other.

use crate::ui::Common;
use cman_client::{Connection, Error, ipc::nodes::NodeState};
use cman_config::{Parsed, WitnessConfig};
use cman_tool_support::Failure;
use cman_types::NodeId;
use cman_witness_log::{ProblemKind, Report};

/// What one member reports.
pub(super) struct Member {
    pub(super) id: NodeId,
    pub(super) name: String,
    /// Whether the witness votes for it.
    pub(super) has_vote: bool,
    /// `None` if `cman-witness` does not report on this witness there.
    pub(super) report: Option<Report>,
}

impl Member {
    /// Whether the member could get quorum through the witness if the other half failed.
    pub(super) fn could_take_over(&self) -> bool {
        self.has_vote
            && self.report.is_some()
            && !self.problem_kind().is_some_and(ProblemKind::prevents_takeover)
    }

    pub(super) fn problem_kind(&self) -> Option<ProblemKind> {
        Some(self.report.as_ref()?.problem.as_ref()?.kind)
    }

    /// Whether the log names only this member, which then keeps the vote even if the store fails
    /// (W-11).
    pub(super) fn is_sole(&self) -> bool {
        self.has_vote && self.report.as_ref().is_some_and(|report| report.is_sole)
    }

    /// What is wrong there, as a clause.
    pub(super) fn problem(&self) -> Option<&str> {
        match &self.report {
            Some(report) => report.problem.as_ref().map(|problem| &*problem.text),
            None => Some("it is not contacting the witness: start cman-witness.service there"),
        }
    }
}

/// A connection to the daemon, through which the reports are read.
pub(crate) struct Members {
    pub(super) daemon: Connection,
    is_admin: bool,
}

impl Members {
    pub(crate) fn connect(common: &Common) -> Result<Self, Error> {
        Ok(Self { daemon: common.connect_admin()?, is_admin: true })
    }

    /// Connects as an administrator if possible. Users in the group `cman` may connect too, but get
    /// the configuration without its secrets.
    pub(super) fn connect_to_read(common: &Common) -> Result<Self, Error> {
        match Self::connect(common) {
            Err(Error::Forbidden { .. }) => Ok(Self { daemon: common.connect()?, is_admin: false }),
            opened => opened,
        }
    }

    /// The configuration in force.
    pub(crate) fn configuration(&mut self) -> Result<Parsed, Failure> {
        let daemon = &mut self.daemon;
        let content = if self.is_admin {
            daemon.configuration()?
        } else {
            daemon.redacted_configuration()?
        };
        Ok(cman_config::parse("cluster.conf", &content)?)
    }

    pub(crate) fn voting_witness(&mut self) -> Result<WitnessConfig, Failure> {
        let witness = self.configuration()?.config.witness;
        let add = "`cman witness add URL` adds one: see cman-two-nodes(7).";
        match witness {
            Some(witness) if witness.trial.is_none() => Ok(witness),
            Some(_) => {
                Err(Failure::new("The witness is still being tested, and has no vote yet.", add))
            }
            None => Err(Failure::new("The cluster has no witness.", add)),
        }
    }

    /// All members, with their reports about the witness with this id.
    pub(super) fn of(&mut self, id: &str) -> Result<Vec<Member>, Failure> {
        let nodes = self.daemon.nodes()?.nodes.into_iter();
        let members = nodes.filter(|node| node.state == NodeState::Member).map(|node| {
            let device = self.daemon.device_of(node.id)?;
            let report = Report::decode(&device.extra_info, id);
            Ok(Member { id: node.id, name: node.name, has_vote: device.has_vote, report })
        });
        members.collect()
    }
}
