//! The status of a node, which tools show and the simulator checks.
//!
//! A *view* is a list of members that the nodes have agreed on, and its *epoch* is its number. An
//! *incarnation* is one run of a node's daemon. To *fence* a node means to make sure that it has
//! stopped, for example by turning its power off. A *fence service* is the program that does so.

use cman_replicated::{
    FenceProgress, FenceRecord,
    fencing::{FencingStatus, GuardWait, Presence},
};
use cman_types::{Epoch, Incarnation, Instant, MemberId, NodeId, View, witness::Question};
use core::{net::SocketAddr, time::Duration};

use crate::paths::{PathStatus, SizeLimit};

/// Whether a node belongs to the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum State {
    /// The node is looking for other nodes, because it has no view yet or has lost its view.
    Joining,
    /// The node is a member of a view.
    Member,
    /// The node is a member and is leaving.
    Leaving,
    /// The node has left, was killed or was rejected.
    Left,
}

/// Dropped datagrams by cause.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Rejected {
    /// The datagram cannot be decrypted with our key, or only one side uses encryption.
    pub unauthenticated: u64,
    /// The datagram is a duplicate, is too old to tell, or was meant for another node.
    pub replayed: u64,
    /// The datagram is not of this protocol, or is malformed.
    pub malformed: u64,
    /// The datagram is of a cluster with another name.
    pub foreign_cluster: u64,
}

/// The status of a configured node, as seen by this one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeStatus {
    pub id: NodeId,
    pub votes: u32,
    /// Its identity in the current view, if it is a member.
    pub member: Option<MemberId>,
    /// Its newest known incarnation.
    pub incarnation: Option<Incarnation>,
    /// Its control address, learnt or configured.
    pub address: Option<SocketAddr>,
    /// When it became a member, without interruption since.
    pub joined_at: Option<Instant>,
    /// Whether it is leaving.
    pub leaving: bool,
    /// Whether it is kept out because it comes from another partition, and its clients have state
    /// that must not be merged (R-80m). This is always false for members.
    pub disallowed: bool,
    /// How late its daemon has recently been getting to run, as the node itself reports it.
    pub stall_delay: Duration,
    /// Whether its frames arrive only by way of another member.
    pub relayed: bool,
    /// Whether multicast works between it and this node. This is `None` if unknown, for instance
    /// because no datagram has arrived directly for some time.
    pub multicast: Option<bool>,
    /// The largest datagram that passes between it and this node, if larger ones are lost.
    pub size_limit: Option<SizeLimit>,
    /// Its rejoin is delayed until then, because its last join failed or did not last.
    pub rejoin_delayed_until: Option<Instant>,
    /// When the last evidence that it is alive arrived.
    pub last_evidence: Option<Instant>,
    /// Its last fencing, if it is known.
    pub fenced: Option<FenceRecord>,
    /// The progress of its fencing, if it has to be fenced.
    pub fencing: Option<FenceProgress>,
    /// The last failed attempt to fence it, even while another attempt is running.
    pub fencing_failure: Option<FenceProgress>,
    /// Whether it runs a fence service and a guard (the program that stops its work when it loses
    /// quorum), and whether it was fenced while it was a member.
    pub presence: Presence,
    /// The state of the path to it on each network. The list is empty unless it is a member and the
    /// paths are being probed.
    pub paths: Vec<PathStatus>,
}

/// The status of a quorum device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeviceStatus {
    pub name: Vec<u8>,
    /// The votes that it adds while it is available.
    pub votes: u32,
    /// Whether it is available.
    pub alive: bool,
    /// Whether it votes for this node, but the vote does not count yet, because nodes that had it
    /// before may still act.
    pub waiting: bool,
}

/// The status of this node, and what it knows about the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The facts from which a fence service decides whom to fence.
    pub fencing: FencingStatus,
    /// The waits for the guards of the absent nodes.
    pub guard_waits: Vec<GuardWait>,
    /// The node ids of machines that were replaced or removed, but may still be writing to shared
    /// storage (FR-16).
    pub former_machines: Vec<NodeId>,
    /// Before a service with fencing starts, members have to record on their disks on which node it
    /// will run. These members have long failed to do so, and delay such a start (FR-18).
    pub awaited_disks: Vec<NodeId>,
    /// Set if this node is such a member, and the others would do better without it (FR-20).
    pub blockade: Option<crate::Blockade>,
    /// The members that are leaving, or want to (LK-16).
    pub departures: cman_replicated::locks::Departures,
    pub state: State,
    /// This node and its incarnation.
    pub me: MemberId,
    /// The view that was installed last. It is kept while the node looks for a new one.
    pub view: Option<View>,
    /// Whether `view` is in normal operation: it has not been lost, and no view change is in
    /// progress.
    pub working: bool,
    /// The epoch of the last view that clients were told about. They are not told about views that
    /// only switch the configuration ([`ViewEvent::is_switch`](super::ViewEvent::is_switch)).
    pub shown_epoch: Option<Epoch>,
    /// How many views clients were told about since the start.
    pub changes: u64,
    /// When the last of them was installed.
    pub installed_at: Option<Instant>,
    /// Whether the node has quorum now.
    pub quorate: bool,
    /// When its quorum ends unless the lease is renewed. It is `None` without quorum.
    pub lease_end: Option<Instant>,
    /// Votes in the view.
    pub votes: u32,
    /// Expected votes, without those of removed nodes.
    pub expected_votes: u32,
    /// Votes needed for quorum.
    pub needed: u32,
    /// How the votes of the view count.
    pub view_votes: cman_quorum::ViewVotes,
    /// Whether the option `wait_for_all` prevents quorum, until all nodes have been seen once.
    pub waiting_for_all: bool,
    /// Whether a change of votes is incomplete, so that quorum also needs a majority by the votes
    /// as they were before.
    pub earlier_votes_count: bool,
    /// Whether this node has no vote, because it may have lost its state.
    pub abstains: bool,
    /// Whether an operator has forced quorum, by declaring that the absent nodes are off.
    pub has_declaration: bool,
    /// Silent members that stay in the view, because there is no quorum without them.
    pub awaited: Vec<NodeId>,
    /// Whether clients of this node carry state, such as locks, that must not be merged with that
    /// of another partition.
    pub dirty: bool,
    /// Why the node has quorum, or why not, as a clause for the operator.
    pub why_quorate: String,
    /// Nodes whose votes are not expected.
    pub removed: Vec<NodeId>,
    /// The status of all configured nodes.
    pub nodes: Vec<NodeStatus>,
    /// The quorum device of this node.
    pub device: Option<DeviceStatus>,
    /// The members for which this node wants the vote of the witness, a tie-breaker on shared
    /// storage.
    pub witness_question: Option<Question>,
    pub rejected: Rejected,
    /// How often this node's own timers were late by more than a heartbeat interval.
    pub stalls: u64,
    /// How long an outage this node would tolerate at present, and which waits are running.
    pub patience: crate::Patience,
    /// The wire version of this node.
    pub wire_version: u8,
    /// The nodes that cannot join because they have another wire version, each with its version.
    pub other_wire_versions: Vec<(NodeId, u8)>,
    /// The timers in force.
    pub timing: cman_quorum::Timing,
    /// The token timeout, after which a silent member counts as dead. If the node may switch to a
    /// configuration with a longer one at any moment, it is that one (CF-05).
    pub token_in_use: Duration,
}
