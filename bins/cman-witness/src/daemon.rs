//! The requests that `cman-witness` sends to the cluster daemon of its own node.
//!
//! The witness is a log on shared storage that breaks ties between two halves of a cluster. To
//! vote, this program needs the configuration and the current members from the daemon. It also
//! exchanges *reports* on its state with the same program on the other nodes, and the daemons carry
//! these.

use crate::Result;
use cman_client::{
    Connection, Error, EventConnection, RequestConnection, Socket,
    ipc::{
        CorosyncRequest, Reply, Request,
        classic::ClassicRequest,
        corosync::{KeyValue, device_key},
        fencing::{GUARD_AGENT, NodeFencing, Standing},
        locks::ListedLock,
    },
};
use cman_config::Parsed;
use cman_keymap::Kind;
use cman_types::{Epoch, NodeId, NodeSet, witness::ViewName};
use cman_witness_log::{FencedNodes, Report};
use rustix::event::{PollFd, PollFlags, poll};
use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    thread,
};

pub(crate) const PROGRAM: &str = "cman-witness";

/// A connection to the local daemon. The witness's vote for this node ends when the connection
/// closes, unless the last record of the log names only this node. No other node can get the vote
/// then.
pub(crate) struct Daemon {
    pub(crate) requests: RequestConnection,
    pub(crate) run_dir: PathBuf,
    pub(crate) node: NodeId,
}

impl Daemon {
    pub(crate) fn connect(run_dir: &Path) -> Result<Self> {
        let requests = RequestConnection::open(run_dir, Socket::Admin, PROGRAM)?;
        let Reply::Status(status) = requests.request(Request::Status)? else {
            return Err(Error::Unexpected.into());
        };
        Ok(Self { requests, run_dir: run_dir.to_owned(), node: status.node })
    }

    fn execute(&self, request: CorosyncRequest) -> Result<()> {
        Ok(self.requests.request(Request::Corosync(request)).map(drop)?)
    }

    /// The configuration in force.
    pub(crate) fn configuration(&self) -> Result<Parsed> {
        let content = Connection::open(&self.run_dir, Socket::Admin, PROGRAM)?.configuration()?;
        let parsed = cman_config::parse("cluster.conf", &content);
        Ok(parsed.map_err(|problems| problems.to_string())?)
    }

    /// The requests of all members for the locks of services.
    pub(crate) fn service_locks(&self) -> Result<Vec<ListedLock>> {
        Ok(Connection::open(&self.run_dir, Socket::Admin, PROGRAM)?.service_locks()?)
    }

    /// The addresses of this node on its cluster links.
    pub(crate) fn link_addresses(&self) -> Result<Vec<IpAddr>> {
        let Reply::Status(status) = self.requests.request(Request::Status)? else {
            return Err(Error::Unexpected.into());
        };
        Ok(status.links.iter().map(|link| link.address).collect())
    }

    /// Identifies the *ring* that this node is in: the series of consecutive views (agreed lists of
    /// members) that have the current members.
    pub(crate) fn installed_ring(&self) -> Result<Option<ViewName>> {
        let request = Request::Corosync(CorosyncRequest::RingGet);
        let Reply::Ring(ring) = self.requests.request(request)? else {
            return Err(Error::Unexpected.into());
        };
        Ok(ring.coordinator.map(|coordinator| ViewName { epoch: ring.epoch, coordinator }))
    }

    /// The absent nodes that count as fenced because their watchdogs must have reset them by now,
    /// and the time of the latest such fencing. `None` if there are none, or if this node has no
    /// quorum or does not know the state of the other members yet.
    pub(crate) fn fenced_by_watchdog(&self) -> Result<Option<FencedNodes>> {
        let request = Request::Classic(ClassicRequest::FenceState);
        let Reply::FenceState(status) = self.requests.request(request)? else {
            return Err(Error::Unexpected.into());
        };
        if !status.quorate || !status.is_synced {
            return Ok(None);
        }

        let mut fenced = FencedNodes { nodes: NodeSet::new(), epoch: Epoch(status.epoch), at: 0 };
        for &NodeFencing { node, .. } in status.with(Standing::Fenced) {
            let request = Request::Classic(ClassicRequest::FenceGet { node });
            // `GUARD_AGENT` is the fence agent that waits for a watchdog. The daemon answers with
            // an error if it has no record of the fencing.
            if let Ok(Reply::Fence(record)) = self.requests.request(request)
                && record.agent == GUARD_AGENT.as_bytes()
            {
                fenced.nodes.insert(node);
                fenced.at = fenced.at.max(record.at);
            }
        }
        Ok((!fenced.nodes.is_empty()).then_some(fenced))
    }

    /// Publishes the report of this node. It travels as the *extra info* of the node's quorum
    /// device, a value that the daemon passes to all nodes.
    pub(crate) fn report(&self, report: &Report) -> Result<()> {
        let value = KeyValue { kind: Kind::Binary.number(), bytes: report.encode() };
        self.execute(CorosyncRequest::KeySet { key: device_key::extra_info(self.node), value })
    }

    /// What a member has reported about the witness with this id.
    pub(crate) fn report_of(&self, node: NodeId, id: &str) -> Result<Option<Report>> {
        Ok(Report::decode(&self.requests.device_of(node)?.extra_info, id))
    }

    /// Starts a thread that calls `wake` whenever new members are proposed or installed, and a last
    /// time when the connection has ended.
    pub(crate) fn watch(&self, wake: impl Fn() + Send + 'static) -> Result<()> {
        let ticket = self.requests.ticket()?;
        let events = EventConnection::open(&self.run_dir, Socket::Admin, PROGRAM, ticket)?;
        self.execute(CorosyncRequest::TrackQuorum {
            nodes: true,
            votes: true,
            current: false,
            changes: true,
        })?;

        thread::Builder::new().spawn(move || {
            while let Ok(event) = events.take() {
                match event {
                    // The content of the event does not matter: the caller fetches the state anew.
                    Some(_) => wake(),
                    // No event is queued, so wait for one. If a signal interrupts the wait, the
                    // loop simply tries again.
                    None => _ = poll(&mut [PollFd::new(&events, PollFlags::IN)], None),
                }
            }
            wake();
        })?;
        Ok(())
    }
}
