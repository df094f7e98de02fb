//! The daemon's report of where each configured service runs, or why it does not run.
//!
//! A *service* is a set of addresses and *steps*, such as mounts and systemd units, that runs on
//! one node at a time: the node that holds the service's lock.

use crate::{copies::DataCopy, ids, problems::Outlook};
use cman_types::NodeId;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// One service, as the replying node knows it. The texts refer to nodes by name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceStatus {
    /// Its name.
    pub name: String,
    /// Its addresses and its steps.
    pub resources: Vec<String>,
    /// Whether it runs.
    pub state: ServiceState,
    /// The node that holds its lock.
    #[serde(with = "ids::maybe_node")]
    pub node: Option<NodeId>,
    /// Why it does not run, as a clause; empty if there is nothing to explain.
    pub reason: String,
    /// The nodes that would take it over, the next one first.
    #[serde(with = "ids::nodes")]
    pub standby: Vec<NodeId>,
    /// The members that are meant to run it, and cannot.
    pub obstacles: Vec<ServiceObstacle>,
    /// When its wait, start or stop ends. A wait ends when a node begins to start the service.
    pub outlook: Outlook,
    /// The members on which it has recently failed.
    pub failures: Vec<ServiceFailure>,
    /// The two copies of its data if it uses DRBD, and otherwise none.
    pub copies: Vec<DataCopy>,
}

impl ServiceStatus {
    /// A service of which only the state is known.
    #[must_use]
    pub fn new(name: &str, state: ServiceState) -> Self {
        Self {
            name: name.to_owned(),
            resources: Vec::new(),
            state,
            node: None,
            reason: String::new(),
            standby: Vec::new(),
            obstacles: Vec::new(),
            outlook: Outlook::NeedsAttention,
            failures: Vec::new(),
            copies: Vec::new(),
        }
    }
}

/// A recent failure of a service on one member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceFailure {
    /// The member.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Set while that failure is the only thing that keeps the member from running the service.
    pub pause: Option<RetryPause>,
    /// The last lines that the failed unit has logged, oldest first.
    pub log: Vec<String>,
}

/// The back-off during which a node does not try to run a service again that has failed on it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct RetryPause {
    /// The longest time that is left.
    pub left: Duration,
    /// Whether the service had come up there. If not, the next attempt will probably fail too.
    pub had_run: bool,
}

/// Why a member cannot run a service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceObstacle {
    /// The member.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// The reason, as a clause.
    pub text: String,
    /// Whether an operator has caused it, as by draining the node.
    pub is_intended: bool,
    /// Whether the member is merely about to offer itself, as it is right after a move.
    pub is_passing: bool,
}

/// Whether a service runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum ServiceState {
    /// It runs on its node.
    Running,
    /// Its node is starting it.
    Starting,
    /// Its node is stopping it.
    Stopping,
    /// It runs nowhere, and a node will start it within seconds.
    Waiting,
    /// It is not running, or does not work.
    Down,
    /// An operator has stopped it.
    Stopped,
    /// The replying node has no quorum, so it may run in another part of the cluster.
    Unknown,
    /// Its node has stopped responding, but is still a member.
    Interrupted,
}

impl ServiceState {
    /// The word in text and in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Starting => "starting",
            Self::Stopping => "stopping",
            Self::Waiting => "waiting",
            Self::Down => "down",
            Self::Stopped => "stopped",
            Self::Unknown => "unknown",
            Self::Interrupted => "interrupted",
        }
    }
}

/// A service runs on another node, runs nowhere, or was stopped.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceEvent {
    /// Its name.
    pub service: String,
    /// [`Running`](ServiceState::Running), [`Down`](ServiceState::Down) or
    /// [`Stopped`](ServiceState::Stopped).
    pub state: ServiceState,
    /// The node on which it runs.
    #[serde(with = "ids::maybe_node")]
    pub node: Option<NodeId>,
    /// The node on which it ran before, if the recording node knows one.
    #[serde(with = "ids::maybe_node")]
    pub previous: Option<NodeId>,
    /// One sentence with the names of the nodes, and the reason.
    pub text: String,
}

/// A service that was running has stopped working. A [`ServiceEvent`] follows when it runs again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InterruptionEvent {
    /// Its name.
    pub service: String,
    /// The node on which it was running.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// How long before this event the interruption began. A dead node is noticed only after a
    /// timeout.
    pub unnoticed_ms: u64,
    /// Whether an operator has caused it, for example by a move or a restart.
    pub is_planned: bool,
    /// The cause, as a clause with the names of the nodes.
    pub cause: String,
}
