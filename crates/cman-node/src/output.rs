//! What a node gives to its caller: datagrams to send, and events.
//!
//! Events are meant for clients (the programs on this node), for the operator's log, or for the
//! disk. The node does no I/O itself, so some events ask the caller to do something and to report
//! back.
//!
//! A *view* is a list of members that the nodes have agreed on. To *fence* a node means to make
//! sure that it has stopped, for example by turning its power off.

mod status;

use bytes::Bytes;
use cman_proto::event::{Deliver, Rejection};
use cman_quorum::VoteChangeError;
use cman_replicated::{
    ClientEvent, GroupEvent, Session,
    locks::{JobNews, LockConflict, Return},
};
use cman_types::{ConfigId, Epoch, NodeId, View, ViewId, VoteChange, VoteState};
use cman_wire::frame::{ConfigFile, MembershipReason};
use core::{fmt, net::SocketAddr};
use std::sync::Arc;

use crate::{input::Lane, link_set::LinkSet, outages::NearMiss};

pub use status::{DeviceStatus, NodeStatus, Rejected, State, Status};

/// The destination of a datagram.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Destination {
    /// The cluster's multicast group.
    Multicast,
    /// One node, given by the address of its control port. For [`Lane::Data`], the caller sends
    /// from its own data port to the node's data port, which is one below.
    Unicast(SocketAddr),
    /// The data port of a node, given by the address of its control port. This is for probes that
    /// test whether the data port is open.
    ///
    /// The caller sends the probe *from its control port*. The receiver's firewall may admit only
    /// replies to the receiver's own traffic. A probe from data port to data port could pass as
    /// such a reply, and a closed port would then seem to be open.
    DataPort(SocketAddr),
}

/// A datagram that is ready to be sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transmit {
    pub to: Destination,
    /// Whether it belongs to the control port or to the data port.
    pub lane: Lane,
    /// The networks on which to send it.
    pub links: LinkSet,
    pub bytes: Vec<u8>,
}

/// Why one node joined or left, in a view event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberChange {
    pub node: NodeId,
    pub reason: MembershipReason,
    /// The evidence, as a clause for operators ("no heartbeat for 2004 ms, detected by node 1").
    pub evidence: String,
}

/// A view was installed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ViewEvent {
    pub view: View,
    /// Identifies the *ring*, the series of consecutive views with these members, by its first
    /// view. It is the same on all members.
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
    /// Whether this view only switches to another configuration. Clients are not told about such a
    /// view, because nothing that they know of the previous one has changed.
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
        /// Whether this node has quorum.
        quorate: bool,
        /// Votes present in the view.
        votes: u32,
        /// Votes expected, without those of removed nodes.
        expected: u32,
        needed: u32,
        /// One sentence for the operator.
        text: String,
    },
    /// The node must stop, because it was killed or rejected for good. The daemon exits with status
    /// 3.
    Fatal {
        /// One sentence for the operator with the reason and advice.
        text: String,
        /// The rejection, if there was one.
        rejection: Option<Rejection>,
    },
    /// A network outage or a pause of this node has ended, after using up much of the time that the
    /// cluster tolerates.
    NearMiss(NearMiss),
    /// The node has left cleanly. The daemon exits with status 0.
    Left,
    /// Information for the operator: rejections, lost multicast, stalls, dropped datagrams, lost
    /// state.
    Notice {
        /// Whether it needs attention (warning) or only explains (information).
        warning: bool,
        /// One sentence.
        text: String,
        /// The refusals to let a node join that the notice is about. Only nodes that have the key
        /// of the cluster are listed.
        rejections: Vec<Rejection>,
    },
    /// An event for one client of this node, for example about a lock that it has requested.
    Client { session: Session, event: ClientEvent },
    /// A process group sends an event to all clients of this node that are its members.
    Group { listeners: Arc<[Session]>, event: GroupEvent },
    /// There is a new configuration to which this node may switch. The caller checks and stores it,
    /// and answers with [`Command::AcceptConfig`](crate::Command) or
    /// [`Command::RefuseConfig`](crate::Command).
    ConfigReceived {
        file: ConfigFile,
        /// True if this node *adopts* the configuration: other nodes already use it, and this node
        /// switches by itself in order to join them. The caller then checks less strictly, and
        /// accepts the file even if it cannot be stored.
        ///
        /// False if the configuration is only proposed. The caller then refuses the file if it
        /// cannot be stored, or if the change would harm the running cluster.
        adopts: bool,
        /// Whether a quorum may still need the votes of this node. This matters only for adopting a
        /// configuration that no longer lists this node: the caller accepts that for a voter, and
        /// refuses it otherwise.
        is_voter: bool,
    },
    /// This node now uses a configuration that it has stored. Either all members have switched to
    /// it in the view that was reported last, or this node has adopted it in order to join.
    ConfigSwitched {
        id: ConfigId,
        /// True if a cluster has agreed on it, and false if it was only copied from another node's
        /// file. The caller marks an agreed file when writing it. A node that later finds the mark,
        /// but no stored state, knows that it has lost that state and must not vote.
        agreed: bool,
    },
    /// The members do not switch to the configuration that this node proposed.
    ConfigRefused {
        id: ConfigId,
        /// The member that refused it.
        by: NodeId,
        /// Why, as a clause.
        reason: String,
    },
    /// Messages are accepted again after the queue was full.
    QueueReady,
    /// A message was delivered. This is reported only to tests that set `Setup::observe`.
    Deliver(Deliver),
    /// The view is ending, and only the listed members move on to the next one together. The
    /// messages that are delivered until then may not have reached the other members. This too
    /// needs `Setup::observe`.
    Transitional(Vec<NodeId>),
    /// The result of [`Command::ChangeVotes`](crate::Command::ChangeVotes).
    VoteChangeDone {
        /// The number that the caller gave to the command.
        ticket: u64,
        /// Whether the change is in force.
        result: Result<(), VoteChangeError>,
    },
    /// A view has been proposed that may need the vote of the quorum device, a voter that is not a
    /// node. The device's program should obtain that vote, and report it with
    /// [`Command::DevicePoll`](crate::Command).
    DeviceAsked {
        /// The id of the proposed view, which is also the id of the ring that it would begin.
        ballot: ViewId,
        members: Vec<NodeId>,
    },
    /// The quorum device of this node became available or unavailable, or its votes changed.
    Device {
        /// Whether the device is available.
        alive: bool,
        /// One sentence for the operator.
        text: String,
    },
    /// A member has published a new value with [`Command::Announce`](crate::Command::Announce).
    Announced {
        node: NodeId,
        /// Its value; empty if it has none any more.
        value: Bytes,
    },
    /// Two members have held one lock at the same time (LK-11).
    LockConflict(LockConflict),
    /// Something has happened to a run of a job (LK-21).
    Job(JobNews),
    /// This node is back in contact with members that, in its absence, have fenced it or granted
    /// locks (LK-18).
    Returned(Box<Return>),
    /// Write this to disk, without blocking the node, and then call `Node::handle_stored`.
    Store(Store),
    /// Write what this node knows about fencing to disk, before any later [`Store`]. Then reply
    /// with [`Command::Remembered`](crate::Command::Remembered) (FR-18).
    Remember {
        /// Grows with each write.
        number: u64,
        /// Replaces what was written before.
        memory: Bytes,
    },
    /// Arrange for this datagram to be sent if the daemon dies. It replaces the previous one.
    LastWill(LastWill),
}

/// A datagram that tells other members that this daemon has died, so that they need not wait for a
/// timeout. A companion process of the daemon sends it.
#[derive(Clone, PartialEq, Eq)]
pub struct LastWill {
    /// The sealed datagram.
    pub bytes: Vec<u8>,
    /// The control addresses of the members that need it.
    pub to: Vec<SocketAddr>,
}

impl fmt::Debug for LastWill {
    /// Omits the datagram, because anyone who has it can remove this node from the cluster.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LastWill").field("to", &self.to).finish_non_exhaustive()
    }
}

/// The state to write to disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Store {
    /// An upper bound on the view numbers used so far. After a restart, the node continues above it
    ///
    pub epoch_ceiling: Epoch,
    /// How votes are counted: which nodes were removed, and whose votes were changed.
    pub vote_state: VoteState,
    /// Whether this node must not vote, because it may have lost a newer vote state.
    pub abstains: bool,
}
