//! Reports a fencing to the daemon, which stores it on all members (FR-02).

use super::claim::Claim;
use cman_client::{Connection, Socket};
use cman_io::clock;
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::{
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

/// How long to keep trying. It is short, because a caller may be waiting for the end of the
/// fencing.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a reply that the daemon is busy.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A node that was fenced just now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Fencing {
    pub(crate) node: NodeId,
    /// The *membership period* in which the fencing began, if that is known (FR-01). A new period
    /// begins whenever a node joins, so a late report cannot be mistaken for the fencing of a later
    /// loss.
    pub(crate) period: Option<u64>,
    /// When, in seconds since 1970.
    pub(crate) at: u64,
    /// The names of the agents that did it.
    pub(crate) agents: String,
    /// The directory with the daemon's sockets.
    pub(crate) run_dir: PathBuf,
}

impl Fencing {
    /// A fencing that has succeeded just now.
    pub(crate) fn now(node: NodeId, period: Option<u64>, agents: String, run_dir: PathBuf) -> Self {
        Self { node, period, at: clock::wall().as_secs(), agents, run_dir }
    }

    /// Reports the fencing to the daemon. The error says why it is not recorded.
    pub(crate) fn record(&self) -> Result<(), String> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let left = end.saturating_duration_since(Instant::now());
            let result = Connection::open_within(&self.run_dir, Socket::Admin, "fence_node", left)
                .and_then(|mut daemon| match self.period {
                    Some(period) => {
                        daemon.record_fencing_of(self.node, period, self.at, &self.agents)
                    }
                    None => daemon.record_fencing(self.node, self.at, &self.agents),
                });
            match result {
                Err(error) if error.is_busy() && left > RETRY_PAUSE => sleep(RETRY_PAUSE),
                Err(error) => return Err(format!("The fencing is not recorded. {error}")),
                Ok(()) => return Ok(()),
            }
        }
    }
}

/// Reports that an administrator has confirmed that a node is off.
pub(crate) fn confirmed(run_dir: &Path, node: NodeId, period: Option<u64>) -> Result<(), Failure> {
    // The claim is the exclusive right to fence the node. If it is taken first, the members report
    // the fencing as an event even if they have never seen the node. The confirmation counts
    // without it too, so a refusal is ignored.
    let mut claim = Claim::new(run_dir, node, None);
    let _taken = claim.take();
    let fencing = Fencing::now(node, period, "administrator".to_owned(), run_dir.to_owned());
    fencing.record().map_err(|problem| Failure::new(problem, ""))
}
