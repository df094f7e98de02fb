//! The daemon's report of what is wrong with the cluster, and of how much redundancy is left.
//!
//! Tools combine it with the status, the nodes and the services into a *verdict*, which says
//! whether the cluster is doing its job, and what the loss of a node would stop.

use crate::{
    ids,
    problems::{Outlook, Problem},
};
use cman_types::NodeId;
use serde::{Deserialize, Serialize};

/// The problems and the redundancy of the cluster, as one node sees them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Diagnosis {
    /// The alarms of this node, and those that other members have announced.
    pub problems: Vec<Problem>,
    /// If this node has no quorum, whether it will get it.
    pub quorum_outlook: Outlook,
    /// The facts that determine what the loss of a member would stop.
    pub redundancy: Redundancy,
    /// The quorum device that breaks a tie between two halves, if the cluster has one.
    pub arbiter: Option<Arbiter>,
    /// The nodes from which an operator has moved all services and jobs away.
    #[serde(with = "ids::nodes")]
    pub drained: Vec<NodeId>,
    /// The absent nodes that were fenced after their loss.
    #[serde(with = "ids::nodes")]
    pub fenced: Vec<NodeId>,
    /// The maintenance in force.
    pub maintenance: Option<MaintenanceStatus>,
    /// How long it takes until the normal timeouts apply again; 0 if they do. After the timeouts
    /// have been shortened, as at the end of a maintenance, the quorum leases that were granted
    /// before still delay the removal of a dead node.
    pub normal_in_ms: u64,
    /// The last period in which this daemon heard from no other member, although they were running.
    pub last_outage: Option<Outage>,
}

/// Work that an operator has announced. During it the cluster tolerates a longer outage of the
/// network, or does not manage some services.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MaintenanceStatus {
    /// When it ends: wall clock, nanoseconds since 1970.
    pub until: u64,
    /// The longest outage of the network that is tolerated. `None` if the maintenance concerns only
    /// services.
    pub outage_ms: Option<u64>,
    /// The services that the cluster leaves alone.
    pub services: Vec<String>,
    /// What the operator has written. May be empty.
    pub reason: String,
    /// The members that have not yet reported a quorum lease that is long enough for such an
    /// outage.
    #[serde(with = "ids::nodes")]
    pub unprepared: Vec<NodeId>,
    /// Whether the members have quorum only while they reach the witness.
    pub needs_witness: bool,
}

/// An outage of the network that is over.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Outage {
    /// Its end: wall clock, nanoseconds since 1970.
    pub ended_at: u64,
    /// Its length.
    pub length_ms: u64,
}

/// A voter that is not a node: cman's *witness*, which is a log on shared storage, or another
/// quorum device.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Arbiter {
    /// The location of the store of a witness; `None` for another device.
    pub witness: Option<String>,
    /// How many of its votes count for this node now.
    pub votes: u32,
    /// Whether it works, so that each member could keep quorum with the arbiter's vote.
    pub is_ready: bool,
}

/// The facts from which a tool can work out what would stop if any set of members were lost.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Redundancy {
    /// The members.
    #[serde(with = "ids::nodes")]
    pub members: Vec<NodeId>,
    /// The majorities that the surviving members need. They have quorum only if they reach all of
    /// them.
    pub counts: Vec<VoteCount>,
    /// Whether the survivors get quorum only after they have fenced the lost members.
    pub quorum_needs_fencing: bool,
    /// The members that would have to be fenced after their loss.
    #[serde(with = "ids::nodes")]
    pub need_fencing: Vec<NodeId>,
    /// The members that have a fence method which can work now, and runs without an operator.
    #[serde(with = "ids::nodes")]
    pub fenceable: Vec<NodeId>,
    /// The members that are ready to fence others.
    #[serde(with = "ids::nodes")]
    pub fencers: Vec<NodeId>,
    /// The services that should run.
    pub services: Vec<ServicePlaces>,
}

/// One majority that quorum requires.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VoteCount {
    /// The votes of each member, in the order of [`Redundancy::members`].
    pub votes: Vec<u32>,
    /// How many of these votes are needed. The votes of an arbiter that is ready are already
    /// deducted.
    pub needed: u32,
}

/// Where a service can run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServicePlaces {
    /// Its name.
    pub name: String,
    /// The member on which it runs, if that is known.
    #[serde(with = "ids::maybe_node")]
    pub holder: Option<NodeId>,
    /// The members that run it or could take it over.
    #[serde(with = "ids::nodes")]
    pub candidates: Vec<NodeId>,
    /// Whether it starts only when the lost members are fenced.
    pub needs_fencing: bool,
    /// Whether it has no standby on purpose: it names one node only, or the others are replicas.
    pub is_pinned: bool,
    /// Whether it follows the primary of a database, which another program chooses.
    pub has_replicas: bool,
}
