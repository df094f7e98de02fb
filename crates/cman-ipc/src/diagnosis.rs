//! What is wrong with the cluster now, and what it depends on if a node fails.

use crate::{ids, problems::Problem};
use cman_types::NodeId;
use serde::{Deserialize, Serialize};

/// What a verdict needs beside the status, the nodes and the services.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Diagnosis {
    /// The alarms of this node, and those that other members have announced.
    pub problems: Vec<Problem>,
    /// What the members could do for each other.
    pub redundancy: Redundancy,
    /// What decides between two halves, if the cluster has such a thing.
    pub arbiter: Option<Arbiter>,
    /// The nodes that an operator has drained.
    #[serde(with = "ids::nodes")]
    pub drained: Vec<NodeId>,
    /// The absent nodes that were fenced after their loss.
    #[serde(with = "ids::nodes")]
    pub fenced: Vec<NodeId>,
    /// The maintenance in force.
    pub maintenance: Option<MaintenanceStatus>,
    /// For how long leases of a longer token still delay the removal of a dead node; or 0.
    pub normal_in_ms: u64,
    /// The last time in which this daemon received no other member, although they ran.
    pub last_outage: Option<Outage>,
}

/// A time for which an operator has announced work.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MaintenanceStatus {
    /// When it ends: wall clock, nanoseconds since 1970.
    pub until: u64,
    /// The outage of the network that the cluster bears; `None` if it concerns only services.
    pub outage_ms: Option<u64>,
    /// The services that the cluster leaves alone.
    pub services: Vec<String>,
    /// What the operator has written. May be empty.
    pub reason: String,
    /// The members that have not reported a lease which outlasts that outage.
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

/// A witness, or another quorum device.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Arbiter {
    /// The location of the store of a witness; `None` for another device.
    pub witness: Option<String>,
    /// How many of its votes count for this node now.
    pub votes: u32,
    /// Whether each member could continue by its vote.
    pub is_ready: bool,
}

/// The facts from which the consequences of any loss of members follow.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Redundancy {
    /// The members.
    #[serde(with = "ids::nodes")]
    pub members: Vec<NodeId>,
    /// The counts that the remaining members must all reach.
    pub counts: Vec<VoteCount>,
    /// Whether they have quorum only when they have fenced the others.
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

/// One way to count votes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VoteCount {
    /// The votes of each member, in the order of [`Redundancy::members`].
    pub votes: Vec<u32>,
    /// The votes that the members need beside those of an arbiter that is ready.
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
}
