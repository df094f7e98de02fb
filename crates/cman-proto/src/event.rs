//! The outputs of the engine: frames to send, and events.
//!
//! A *ballot* is a proposed view, an *epoch* is the number of a view, and an *incarnation* is one
//! run of a node's daemon. The *vote state* says how votes are counted.

use bytes::Bytes;
use cman_quorum::VoteChangeError;
use cman_types::{
    ConfigId, Epoch, Member, MemberId, NodeId, NodeSet, View, ViewId, VoteChange, VoteState,
};
use cman_wire::{
    Frame,
    frame::{Change, ConfigFile, RejectReason},
};
use core::{net::SocketAddr, time::Duration};

/// How a frame arrived.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Via {
    /// From its sender to this node.
    Unicast,
    /// From its sender to the group.
    Multicast,
    /// Through another node.
    Relay(MemberId),
}

/// The receivers of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum To {
    /// All nodes: the multicast group, or all known addresses if there is no multicast.
    All,
    /// One incarnation of a node, at the address from which its datagrams come.
    Member(MemberId),
    /// A node at its configured address.
    Peer(NodeId),
}

/// What the caller has to do, or to know.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Event {
    /// Send this frame.
    Send { to: To, frame: Frame },
    /// A view was installed.
    View(Box<ViewChange>),
    /// The next message in the agreed order.
    Deliver(Deliver),
    /// A configuration arrived that this node may switch to: store it (CF-03).
    ConfigReceived {
        file: ConfigFile,
        /// Whether this node takes the configuration over from other nodes, and switches alone. It
        /// does so even if the disk is full. Otherwise all members are to switch together.
        adopts: bool,
        /// Whether a quorum may need this node's votes, even if the configuration omits the node.
        is_voter: bool,
    },
    /// This node had no quorum, and has taken over the configuration of other nodes.
    ConfigAdopted(ConfigId),
    /// The members do not switch to the configuration that this node requested.
    ConfigRefused {
        id: ConfigId,
        /// The node that refuses it.
        by: NodeId,
        /// Why, as a clause.
        reason: String,
    },
    /// The present view is ending, and these of its members go on to the next one with this node.
    /// Messages that are delivered between this event and the next view may not have reached the
    /// other members.
    Transitional(Vec<NodeId>),
    /// The message queue was full and accepts messages again.
    QueueReady,
    /// The proposer of a ballot vouches for these incarnations and their addresses, so the caller
    /// need not authenticate each of them itself.
    VerifiedMembers(Vec<Member>),
    /// Write this to the state file.
    Store {
        /// Epochs up to this one may be used.
        epoch_ceiling: Epoch,
        /// How votes are counted.
        vote_state: VoteState,
        /// Whether this node may have lost a newer vote state, so that its vote must not count.
        abstains: bool,
    },
    /// A ballot with these members is under way. The quorum device, an extra voter that breaks
    /// ties, has to decide whether it votes for them.
    DeviceAsked {
        /// The ballot's id, by which the device refers to this set of members from then on.
        ballot: ViewId,
        /// The proposed members.
        members: Vec<NodeId>,
    },
    /// The outcome of a vote change that was requested on this node.
    VoteChangeDone {
        /// Identifies the request.
        ticket: u64,
        /// Whether the change is in force.
        result: Result<(), VoteChangeError>,
    },
    /// The node must stop.
    Fatal(Fatal),
    /// The node has left.
    Left,
    /// A fact that matters to the operator.
    Notice(Notice),
}

/// A message that is delivered, in the order on which all members agree.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Deliver {
    /// The view in which it was sent.
    pub view: ViewId,
    /// The member that sent it.
    pub sender: MemberId,
    /// The sequence number of its last fragment. The coordinator assigns these numbers, and this is
    /// 0 if the number was lost when the coordinator failed.
    pub number: u64,
    /// Whether its sender asked for delivery only when all members hold it.
    pub safe: bool,
    /// The bytes that were sent.
    pub payload: Bytes,
}

/// A view was installed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ViewChange {
    pub view: View,
    /// Members that came with this node from its previous view, itself included.
    pub transitional: Vec<NodeId>,
    /// Members that came from elsewhere.
    pub joined: Vec<NodeId>,
    /// Members of the previous view that are not in this one.
    pub left: Vec<NodeId>,
    /// Why each node joined or left.
    pub changes: Vec<Change>,
    /// The vote change that comes into force with the view.
    pub vote_change: Option<VoteChange>,
    /// The configuration that the members switched to.
    pub configuration: Option<ConfigId>,
    /// Absent nodes whose votes are no longer expected from this view on.
    pub not_expected: NodeSet,
    /// How long this node waited, after accepting the ballot, for the plan that ends the old view.
    pub flush: Duration,
    /// Time from the plan to the installation, at this node.
    pub recover: Duration,
}

impl ViewChange {
    /// Whether the view has the same members as the one before.
    #[must_use]
    pub const fn is_same_ring(&self) -> bool {
        self.joined.is_empty() && self.left.is_empty()
    }
}

/// Why a node must stop.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Fatal {
    /// An administrator or a program evicted it.
    Killed {
        /// The node on which that was requested.
        by: NodeId,
        /// The reason that a program gave, or nothing.
        because: String,
    },
    /// It was rejected for good.
    Rejected(Rejection),
}

/// A node rejects another one.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Rejection {
    /// The rejecting node.
    pub by: NodeId,
    /// The rejected node.
    pub node: NodeId,
    pub reason: RejectReason,
    /// The rejecting node's value of what differs.
    pub ours: u64,
    /// The rejected node's value.
    pub theirs: u64,
    /// The address of the other node with the same node id.
    pub other: Option<SocketAddr>,
}

/// A fact that matters to the operator.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Notice {
    /// This node rejects another one.
    Rejecting(Rejection),
    /// This node was rejected, and tries again.
    Rejected(Rejection),
    /// This node did not run for this long.
    Stalled(Duration),
    /// This node lost contact with the coordinator.
    CoordinatorLost(NodeId),
    /// This node has no quorum without these silent members, and waits so long for them.
    AwaitingSilent(NodeSet, Duration),
    /// The coordinator is silent, and this node sends the heartbeats in its place.
    ActingAsHub(NodeId),
    /// Unicast passes between this node and the named one, but multicast does not.
    MulticastLost(NodeId),
    /// A node answers probes, but messages do not pass between it and this node, so it cannot join.
    DataPathFailed(NodeId),
    /// Messages do not pass between this coordinator and most of the view: it gives up the view.
    DataPathLost,
    /// A node counts votes by another configuration: this one forms no quorum meanwhile.
    ConfigConflict {
        /// That node.
        node: NodeId,
        /// The version of its configuration.
        version: u64,
        /// The version of the own configuration.
        own: u64,
    },
    /// That node and this one come from partitions whose programs hold state that must not be
    /// merged, and neither has quorum.
    Disallowing(NodeId),
    /// The admission of a node is delayed, because an earlier one failed or did not last.
    RejoinDelayed(NodeId, Duration),
    /// A program removes the member `node`, and has given a reason.
    Killing {
        node: NodeId,
        /// The node on which the program runs.
        by: NodeId,
        because: String,
    },
    /// This node wanted to give up its votes as it leaves, but the others will keep expecting them.
    VotesKept(VotesKeptReason),
}

/// Why the votes of a node that leaves stay expected.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum VotesKeptReason {
    /// The other members did not confirm the departure in time.
    NotInTime,
    /// No quorum exists that could reduce the expected votes.
    NoQuorum,
    /// The node has lost its view, so no other member takes part in the departure.
    NoView,
}
