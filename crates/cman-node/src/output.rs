//! The outputs of a node: datagrams, events, requests to write its state file, and its status.

use bytes::Bytes;
use cman_proto::event::{Deliver, Rejection};
use cman_quorum::VoteChangeError;
use cman_replicated::{
    ClientEvent, FenceProgress, FenceRecord, GroupEvent, Session,
    fencing::{FencingStatus, Presence},
    locks::{LockConflict, Return},
};
use cman_types::{
    ConfigId, Epoch, Incarnation, Instant, MemberId, NodeId, View, ViewId, VoteChange, VoteState,
    witness::Question,
};
use cman_wire::frame::{ConfigFile, MembershipReason};
use core::{fmt, net::SocketAddr, time::Duration};
use std::sync::Arc;

use crate::{
    input::Lane,
    link_set::LinkSet,
    outages::NearMiss,
    paths::{PathStatus, SizeLimit},
};

/// The destination of a datagram.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Destination {
    /// The cluster's multicast group.
    Multicast,
    /// One address, given by its control port. The caller uses the port below it for
    /// [`Lane::Data`].
    Unicast(SocketAddr),
    /// The data port of an address, given by its control port. The datagram leaves through *the
    /// control port*: nothing is ever sent in the other direction, so no firewall takes it for a
    /// reply. R-130.
    DataPort(SocketAddr),
}

/// A sealed datagram to send.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transmit {
    /// The destination.
    pub to: Destination,
    /// The lane, which selects the local port.
    pub lane: Lane,
    /// The links on which to send it.
    pub links: LinkSet,
    /// The datagram.
    pub bytes: Vec<u8>,
}

/// Why one node joined or left, in a view event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberChange {
    /// The node.
    pub node: NodeId,
    /// The reason.
    pub reason: MembershipReason,
    /// The evidence, as a clause for operators ("no heartbeat for 2004 ms, detected by node 1").
    pub evidence: String,
}

/// A view was installed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ViewEvent {
    /// The new view.
    pub view: View,
    /// The first of the successive views with these members. It is the same on all members, so
    /// programs can take it for the identity of the membership.
    pub ring: ViewId,
    /// Members with the same previous view as this node, including this node.
    pub transitional: Vec<NodeId>,
    /// Members with another previous view, or none.
    pub joined: Vec<NodeId>,
    /// Members of the previous view that are not in this one.
    pub left: Vec<NodeId>,
    /// One entry for each node that joined or left.
    pub reasons: Vec<MemberChange>,
    /// The votes that an administrator changed.
    pub vote_change: Option<VoteChange>,
    /// The configuration to which the members switched.
    pub configuration: Option<ConfigId>,
    /// One paragraph for the operator: what changed, why, and how long each phase took.
    pub text: String,
}

impl ViewEvent {
    /// Whether this view only brings a configuration into force. Programs are not told of it: the
    /// members, and all else that they know of the last view, are the same.
    #[must_use]
    pub const fn is_switch(&self) -> bool {
        self.configuration.is_some() && self.joined.is_empty() && self.left.is_empty()
    }
}

/// An event for clients, the operator or the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A view was installed.
    View(ViewEvent),
    /// Quorum was gained or lost, or the votes changed.
    Quorum {
        /// Whether this node may act.
        quorate: bool,
        /// Votes present in the view.
        votes: u32,
        /// Votes expected, without those of removed nodes.
        expected: u32,
        /// Votes needed.
        needed: u32,
        /// One sentence for the operator.
        text: String,
    },
    /// The node must stop, because it was killed or finally rejected. The daemon exits with 3.
    Fatal {
        /// One sentence for the operator with the reason and advice.
        text: String,
        /// The rejection, if there was one.
        rejection: Option<Rejection>,
    },
    /// An interruption of this node has ended, and came close to the tolerance.
    NearMiss(NearMiss),
    /// The node has left cleanly. The daemon exits with 0.
    Left,
    /// Information for the operator: rejections, lost multicast, stalls, dropped datagrams, lost
    /// state.
    Notice {
        /// Whether it needs attention (warning) or only explains (information).
        warning: bool,
        /// One sentence.
        text: String,
        /// The rejections that the notice reports, of nodes that hold the cluster's key only.
        rejections: Vec<Rejection>,
    },
    /// A service sends an event to one client of this node.
    Client {
        /// The client.
        session: Session,
        /// The event.
        event: ClientEvent,
    },
    /// A group sends an event to all clients of this node that are its members.
    Group {
        /// The clients.
        listeners: Arc<[Session]>,
        /// The event.
        event: GroupEvent,
    },
    /// This node may switch to a configuration: check and store it, and answer with
    /// [`Command::AcceptConfig`](crate::Command) or [`Command::RefuseConfig`](crate::Command).
    ConfigReceived {
        /// The configuration.
        file: ConfigFile,
        /// Whether this node uses it as soon as it can, also if its disk is full.
        adopts: bool,
        /// Whether a quorum may need the votes of this node, also if the configuration does not
        /// name it.
        is_voter: bool,
    },
    /// This node runs on this configuration, which it has stored: all members switched to it in the
    /// view reported last, or this node looks for a view with it.
    ConfigSwitched {
        /// The configuration.
        id: ConfigId,
        /// Whether a cluster agreed on it. Otherwise it is a file that was only copied.
        agreed: bool,
    },
    /// The members do not switch to the configuration that this node proposed.
    ConfigRefused {
        /// The configuration.
        id: ConfigId,
        /// The member that refused it.
        by: NodeId,
        /// Why, as a clause.
        reason: String,
    },
    /// Messages are accepted again after the queue was full.
    QueueReady,
    /// A message was delivered. Only with `Setup::observe`.
    Deliver(Deliver),
    /// The messages that follow before the next view may not be held by all members of the last
    /// one. The listed members stay together. Only with `Setup::observe`.
    Transitional(Vec<NodeId>),
    /// The result of [`Command::ChangeVotes`](crate::Command::ChangeVotes).
    VoteChangeDone {
        /// The ticket of the command.
        ticket: u64,
        /// Whether the change is in force.
        result: Result<(), VoteChangeError>,
    },
    /// A view change with these members is under way, and may need the quorum device. Its program
    /// should poll it for this ring ([`Command::DevicePoll`](crate::Command)).
    DeviceAsked {
        /// The ring that begins if the ballot succeeds.
        ballot: ViewId,
        /// Its members.
        members: Vec<NodeId>,
    },
    /// The quorum device of this node became available or unavailable, or its votes changed.
    Device {
        /// Whether the device is available.
        alive: bool,
        /// One sentence for the operator.
        text: String,
    },
    /// A member has made another value known ([`Command::Announce`](crate::Command::Announce)).
    Announced {
        /// The member.
        node: NodeId,
        /// Its value; empty if it has none any more.
        value: Bytes,
    },
    /// Two members have held one lock at the same time (LK-11).
    LockConflict(LockConflict),
    /// This node has merged with members that fenced it or granted locks without it (LK-18).
    Returned(Box<Return>),
    /// Write this to disk, outside the engine's thread, and reply with `handle_stored`.
    Store(Store),
    /// Write this to disk before any later [`Store`], and reply with
    /// [`Command::Remembered`](crate::Command::Remembered) (FR-18).
    Remember {
        /// Grows with each write.
        number: u64,
        /// Replaces what was written before.
        memory: Bytes,
    },
    /// Send this when the daemon has ended. It replaces the one before.
    LastWill(LastWill),
}

/// What other nodes should learn when this daemon has ended without leaving.
#[derive(Clone, PartialEq, Eq)]
pub struct LastWill {
    /// The sealed datagram.
    pub bytes: Vec<u8>,
    /// The control addresses of the members that need it.
    pub to: Vec<SocketAddr>,
}

impl fmt::Debug for LastWill {
    /// Without the datagram: who has it can remove this node from the cluster.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LastWill").field("to", &self.to).finish_non_exhaustive()
    }
}

/// The state to write to disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Store {
    /// The next incarnation begins above the epochs of this one.
    pub epoch_ceiling: Epoch,
    /// How votes are counted.
    pub vote_state: VoteState,
    /// Whether this node may have lost a newer vote state.
    pub abstains: bool,
}

/// The state of a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum State {
    /// The node was in no view yet.
    Joining,
    /// The node is in a working view.
    Member,
    /// The node is a member and is leaving.
    Leaving,
    /// The node has left, was killed or was rejected.
    Left,
}

/// Dropped datagrams by cause.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Rejected {
    /// The datagram does not open with our key, or only one side uses encryption.
    pub unauthenticated: u64,
    /// The counter was seen already or is too old, or the datagram was sent to another node.
    pub replayed: u64,
    /// The datagram is not of this protocol, or is malformed.
    pub malformed: u64,
    /// The datagram is of a cluster with another name.
    pub foreign_cluster: u64,
}

/// The status of a configured node, as seen by this one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeStatus {
    /// Which node.
    pub id: NodeId,
    /// Its votes.
    pub votes: u32,
    /// Its incarnation in the current view, if it is a member.
    pub member: Option<MemberId>,
    /// Its newest known incarnation.
    pub incarnation: Option<Incarnation>,
    /// Its control address, learnt or configured.
    pub address: Option<SocketAddr>,
    /// When it became a member, without interruption since.
    pub joined_at: Option<Instant>,
    /// Whether it is leaving.
    pub leaving: bool,
    /// Whether its partition must not merge with this node's (R-80m). Always false for members.
    pub disallowed: bool,
    /// Its own stall delay, as it reported.
    pub stall_delay: Duration,
    /// Whether its frames arrive only through a relay.
    pub relayed: bool,
    /// Whether multicast passes between it and this node, as unicast does; `None` if this is
    /// unknown, for instance because no datagram arrived directly for some time.
    pub multicast: Option<bool>,
    /// The largest datagram that passes between it and this node, if larger ones are lost.
    pub size_limit: Option<SizeLimit>,
    /// Its rejoin is delayed until then, because its last join failed or did not last.
    pub rejoin_delayed_until: Option<Instant>,
    /// When the last evidence that it is alive arrived, for the checker of freshness.
    pub last_evidence: Option<Instant>,
    /// Its last fencing, if it is known.
    pub fenced: Option<FenceRecord>,
    /// What the members do about it, if it has to be fenced.
    pub fencing: Option<FenceProgress>,
    /// The last failure of that, also while another attempt runs.
    pub fencing_failure: Option<FenceProgress>,
    /// Its guard, its fence service, and whether it was fenced as a member.
    pub presence: Presence,
    /// The paths to it, if it is a member and there are several links.
    pub paths: Vec<PathStatus>,
}

/// The status of a quorum device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeviceStatus {
    /// Its name.
    pub name: Vec<u8>,
    /// The votes that it adds while it is available.
    pub votes: u32,
    /// Whether it is available.
    pub alive: bool,
    /// Whether it is, but its vote is too new to count.
    pub waiting: bool,
}

/// The status of a node, for tools and checkers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// What programs that fence decide by.
    pub fencing: FencingStatus,
    /// The node ids of replaced or removed machines that may be writing (FR-16).
    pub former_machines: Vec<NodeId>,
    /// The members for whose disks fenced work has waited for a long time (FR-18).
    pub awaited_disks: Vec<NodeId>,
    /// Set while this node blocks the others in that way (FR-20).
    pub blockade: Option<crate::Blockade>,
    /// The members that are leaving, or want to (LK-16).
    pub departures: cman_replicated::locks::Departures,
    /// The state of the node.
    pub state: State,
    /// This node and its incarnation.
    pub me: MemberId,
    /// The installed view. It remains the last one while a candidate looks for a new one.
    pub view: Option<View>,
    /// Whether `view` is a working view (not frozen, not lost).
    pub working: bool,
    /// The number of the view for programs, to which those that only bring a configuration into
    /// force belong ([`ViewEvent::is_switch`]).
    pub shown_epoch: Option<Epoch>,
    /// How many such views there were since the start.
    pub changes: u64,
    /// When the last of them was installed.
    pub installed_at: Option<Instant>,
    /// Whether the node may act now.
    pub quorate: bool,
    /// When the lease ends, if the node may act.
    pub lease_end: Option<Instant>,
    /// Votes in the view.
    pub votes: u32,
    /// Expected votes, without those of removed nodes.
    pub expected_votes: u32,
    /// Votes needed for quorum.
    pub needed: u32,
    /// How the votes of the view count.
    pub view_votes: cman_quorum::ViewVotes,
    /// Whether `wait_for_all` prevents quorum.
    pub waiting_for_all: bool,
    /// Whether quorum also needs a majority by the votes before their last change.
    pub earlier_votes_count: bool,
    /// Whether this node has no vote, because it may have lost its state.
    pub abstains: bool,
    /// Whether the view rests on a declaration that the other nodes are off.
    pub has_declaration: bool,
    /// Silent members that stay in the view, because there is no quorum without them.
    pub awaited: Vec<NodeId>,
    /// Whether clients of this node carry state that must not be merged.
    pub dirty: bool,
    /// Why the node may act or not, as a clause.
    pub why_quorate: String,
    /// Nodes whose votes are not expected.
    pub removed: Vec<NodeId>,
    /// The status of all configured nodes.
    pub nodes: Vec<NodeStatus>,
    /// The quorum device of this node.
    pub device: Option<DeviceStatus>,
    /// What this node asks a witness.
    pub witness_question: Option<Question>,
    /// Dropped datagrams by cause.
    pub rejected: Rejected,
    /// How often this node's own timers were late by more than a heartbeat interval.
    pub stalls: u64,
    /// What it bears, and what it waits for.
    pub patience: crate::Patience,
    /// Wire version of the view.
    pub wire_version: u8,
    /// The timers in force.
    pub timing: cman_quorum::Timing,
    /// The token in force, or a longer one to which it may switch at any moment (CF-05).
    pub token_in_use: Duration,
}
