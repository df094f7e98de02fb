//! The requests of the *classic* interface, which is that of the original `libcman`, together with
//! the later requests about fencing. [`crate::notice`] has the events of this interface.
//!
//! - A *barrier* lets programs on several nodes wait for each other.
//! - A *port* is a number under which a program receives messages from other nodes.
//! - A *quorum device* is a voter that is not a node. A program has to *poll* it, which means to
//!   report regularly that it is alive.
//! - A *guard* is the program that lets the watchdog reset its machine if protected programs still
//!   run after the node has lost quorum.
//!
//! A *view* is a list of members that the nodes have agreed on. In the description of a request,
//! `->` precedes the reply on success, and the error codes that are specific to the request follow
//! after a semicolon.

use crate::{body::messages, fencing::GuardState, ids};
use bytes::Bytes;
use cman_types::{BarrierName, NodeId};
use serde::{Deserialize, Serialize};

pub use cman_types::message_sizes::PORT_MESSAGE_MAX;

/// The longest name of a quorum device, in bytes.
pub const DEVICE_NAME_MAX: usize = 255;
/// The longest name of a fence agent, in bytes.
pub const AGENT_NAME_MAX: usize = 254;

messages! {
    /// A request of the classic interface. Each names its reply and its errors.
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum ClassicRequest {
        /// Create a barrier, or use an existing one -> `Done`; `Invalid` when it exists with
        /// another number of nodes.
        BarrierRegister {
            /// Its name.
            name: BarrierName,
            /// [`barrier`] flags.
            flags: u32,
            /// The number of nodes that the barrier waits for; 0 for all current members.
            nodes: u32,
        } = 0x0040 => BARRIER_REGISTER,
        /// Change a barrier -> `Done`; `NotFound`, `Invalid`.
        BarrierChange {
            /// Its name.
            name: BarrierName,
            /// The change.
            change: BarrierChange,
        } = 0x0041 => BARRIER_CHANGE,
        /// Check that clients of this node have registered a barrier -> `Done`; `NotFound`.
        BarrierCheck {
            /// Its name.
            name: BarrierName,
        } = 0x0057 => BARRIER_CHECK,
        /// Arrive at the barrier, and wait until all nodes have arrived -> `Done`, after any time;
        /// `NotFound`, `TimedOut`, `NodeLost`.
        BarrierWait {
            /// Its name.
            name: BarrierName,
        } = 0x0042 => BARRIER_WAIT,
        /// Delete a barrier -> `Done`; `NotFound`.
        BarrierDelete {
            /// Its name.
            name: BarrierName,
        } = 0x0043 => BARRIER_DELETE,
        /// Register the quorum device of this node. It is not alive until it is polled. If a device
        /// with this name is registered, its votes change -> `Done`; `Exists` when a device with
        /// another name is registered, `Already` when a node has that name, `NotFound` before the
        /// first view.
        DeviceRegister {
            /// Its name, at most [`DEVICE_NAME_MAX`] bytes.
            name: Bytes,
            /// The votes that it adds to this node.
            votes: u32,
        } = 0x0044 => DEVICE_REGISTER,
        /// Change the name and the votes of the quorum device -> `Done`; `Invalid` without one,
        /// `Already` when a node has that name.
        DeviceUpdate {
            /// Its new name, at most [`DEVICE_NAME_MAX`] bytes.
            name: Bytes,
            /// The votes that it adds to this node.
            votes: u32,
        } = 0x0056 => DEVICE_UPDATE,
        /// Unregister the quorum device -> `Done`; `Invalid` without one, `Busy` while it is alive.
        DeviceUnregister = 0x0045 => DEVICE_UNREGISTER,
        /// Report that the device is alive, or that it is not -> `Done`; `Invalid` without one.
        DevicePoll {
            /// Whether it is alive.
            available: bool,
        } = 0x0046 => DEVICE_POLL,
        /// The quorum device -> [`Reply::Device`](crate::Reply::Device); `NotFound` without one.
        DeviceGet = 0x0047 => DEVICE_GET,
        /// The fencing record of a node -> [`Reply::Fence`](crate::Reply::Fence); `NotFound`.
        FenceGet {
            /// The node.
            node: NodeId,
        } = 0x0048 => FENCE_GET,
        /// Record on all members that a node was fenced -> `Done`; `NotFound`.
        FenceSet {
            /// The node.
            node: NodeId,
            /// The time, in seconds since 1970.
            at: u64,
            /// The fence agent, at most [`AGENT_NAME_MAX`] bytes.
            agent: Bytes,
        } = 0x0049 => FENCE_SET,
        /// Claim the exclusive right to fence a node -> `Done`; `Already` while another client has
        /// the claim, `Exists` when the node is fenced or need not be, `NotFound`.
        ///
        /// The claim ends with [`FenceSet`](Self::FenceSet) or [`FenceFailed`](Self::FenceFailed),
        /// when the connection closes, or if this request is not repeated within 15 s.
        FenceStart {
            /// The node.
            node: NodeId,
            /// Whether to fence it only if it was lost.
            if_lost: bool,
        } = 0x0058 => FENCE_START,
        /// Report that this client could not fence a node -> `Done`; `NotFound`.
        FenceFailed {
            /// The node.
            node: NodeId,
            /// Why, at most [`AGENT_NAME_MAX`] bytes.
            problem: Bytes,
        } = 0x0059 => FENCE_FAILED,
        /// Report that the cluster has started, and name the nodes whose state is unknown: they
        /// have to be fenced. Only the first such request since the start has an effect -> `Done`;
        /// `NotFound`.
        FenceSettle {
            /// The node of the client.
            node: NodeId,
            /// The nodes that were not members.
            unknown: Vec<NodeId>,
        } = 0x005b => FENCE_SETTLE,
        /// Report that a guard resets the machine of a node soon after its quorum lease has ended
        /// -> `Done`; `NotFound`.
        FenceGuard {
            /// The node of the client.
            node: NodeId,
            /// Within how many milliseconds; 0 if no guard runs any more.
            within_ms: u32,
        } = 0x005c => FENCE_GUARD,
        /// The nodes that have to be fenced -> [`Reply::FenceOpen`](crate::Reply::FenceOpen).
        FenceOpen = 0x005a => FENCE_OPEN,
        /// The state of fencing -> [`Reply::FenceState`](crate::Reply::FenceState).
        FenceState = 0x0080 => FENCE_STATE,
        /// The waits for the guards of absent nodes ->
        /// [`Reply::GuardWaits`](crate::Reply::GuardWaits).
        GuardWaits = 0x0088 => GUARD_WAITS,
        /// Like [`FenceSet`](Self::FenceSet), but says which loss of the node was fenced, because
        /// it may have rejoined and failed again meanwhile.
        FenceDone {
            /// The node.
            node: NodeId,
            /// The time, in seconds since 1970.
            at: u64,
            /// Identifies the loss: the node's [`period`](crate::fencing::NodeFencing::period) when
            /// the fencing began.
            period: u64,
            /// The fence agent, at most [`AGENT_NAME_MAX`] bytes.
            agent: Bytes,
        } = 0x0081 => FENCE_DONE,
        /// Report that a node is about to get access to its storage again -> `Done`; `NotFound`.
        FenceLifted {
            /// The node.
            node: NodeId,
        } = 0x0082 => FENCE_LIFTED,
        /// Report whether this client could fence the other nodes -> `Done`. The report expires
        /// like the claim of [`FenceStart`](Self::FenceStart).
        FenceChecked {
            /// The node of the client.
            node: NodeId,
            /// Why not, at most [`AGENT_NAME_MAX`] bytes; empty if it could.
            problem: Bytes,
        } = 0x0083 => FENCE_CHECKED,
        /// Like [`FenceGuard`](Self::FenceGuard), but the report counts only while the settings
        /// that the guard uses are in force.
        GuardFollows {
            /// The node of the client.
            node: NodeId,
            /// Within how many milliseconds.
            within_ms: u32,
            /// The digest of the settings.
            settings: u64,
        } = 0x0084 => GUARD_FOLLOWS,
        /// Report the state of this machine's guard to the daemon -> `Done`.
        GuardSees {
            /// The state.
            state: GuardState,
        } = 0x0085 => GUARD_SEES,
        /// Tell the daemon why the watchdog of this machine does not count as fencing -> `Done`.
        /// This holds for as long as the guard keeps reporting its state.
        GuardDoubts {
            /// The reason and the remedy, for operators; empty if there is no such doubt.
            why: Bytes,
        } = 0x0086 => GUARD_DOUBTS,
        /// Subscribe to [`Notice`](crate::Notice)s, except for those of ports and views, or
        /// unsubscribe -> `Done`. The daemon asks subscribers before a shutdown.
        Notify {
            /// Whether to subscribe.
            on: bool,
        } = 0x004a => NOTIFY,
        /// Subscribe to views, or unsubscribe -> `Done`.
        NotifyViews {
            /// Whether to subscribe.
            on: bool,
        } = 0x004b => NOTIFY_VIEWS,
        /// Bind a port, whose messages then arrive on this connection -> `Done`; `Exists` when
        /// another connection has bound it, or this one has bound another port.
        PortBind {
            /// 1 to 255.
            port: u8,
        } = 0x004c => PORT_BIND,
        /// Send a message to a port. It has no reply. Nodes on which no client has bound the port
        /// drop it.
        PortSend {
            /// The destination; `None` for all nodes, including this one.
            to: Option<NodeId>,
            /// 1 to 255.
            port: u8,
            /// At most [`PORT_MESSAGE_MAX`] bytes.
            payload: Bytes,
        } = 0x004d => PORT_SEND,
        /// Whether a client of a node has bound a port -> [`Reply::Is`](crate::Reply::Is);
        /// `NotFound` for a node that is not configured, `NotMember`, `Busy` while it is unknown.
        PortIsBound {
            /// The node; `None` for this one.
            node: Option<NodeId>,
            /// 0 to 255.
            port: u8,
        } = 0x004e => PORT_IS_BOUND,
        /// Select the debug messages in the daemon's log -> `Done`.
        SetDebug {
            /// [`debug`] bits.
            mask: u32,
        } = 0x004f => SET_DEBUG,
        /// Declare that clients of this node have state, such as locks, that must not be merged
        /// with that of another partition. This lasts until the daemon ends -> `Done`; `NotMember`
        /// before the first view.
        SetDirty = 0x0050 => SET_DIRTY,
        /// Change the expected votes of the cluster -> `Done`; `Invalid`.
        SetExpectedVotes {
            /// At least 1.
            votes: u32,
        } = 0x0051 => SET_EXPECTED_VOTES,
        /// Make all members read their configuration until they have this version -> `Done`;
        /// `Invalid`.
        SetConfigVersion {
            /// The version.
            version: u64,
        } = 0x0052 => SET_CONFIG_VERSION,
        /// Make this the configuration of all members -> `Done`; `Invalid`, `Refused`.
        ProposeConfig {
            /// The version in force of which it is a change.
            base_version: u64,
            /// The text of `cluster.conf`.
            content: Bytes,
        } = 0x0087 => PROPOSE_CONFIG,
        /// Change the votes of a node -> `Done`; `Invalid`, `NotFound`, `NotMember`.
        SetVotes {
            /// The node; `None` for this one.
            node: Option<NodeId>,
            /// At least 1.
            votes: u32,
        } = 0x0053 => SET_VOTES,
        /// Leave the cluster if no client of this node objects -> `Done` just before the daemon
        /// ends; `Busy` when a client objects or does not answer in time, `Already` while another
        /// shutdown is requested.
        Shutdown {
            /// Whether objections are ignored.
            anyway: bool,
            /// Whether the remaining members lower their expected votes.
            remove: bool,
        } = 0x0054 => SHUTDOWN,
        /// Answer [`Notice::TryShutdown`](crate::Notice::TryShutdown). It has no reply.
        ShutdownReply {
            /// Whether the client agrees.
            agree: bool,
        } = 0x0055 => SHUTDOWN_REPLY,
    } kinds in kinds
}

/// Flags of a barrier.
pub mod barrier {
    /// Delete the barrier when it is complete.
    pub const AUTODELETE: u32 = 1;
    /// Several steps; not supported.
    pub const MULTISTEP: u32 = 2;
    /// Wait only on request.
    pub const MANUAL: u32 = 4;
    /// This node has arrived.
    pub const ENABLED: u32 = 8;
    /// Without effect.
    pub const CALLBACK: u32 = 16;
}

/// The debug messages that can be enabled.
pub mod debug {
    /// Barriers.
    pub const BARRIER: u32 = 2;
    /// Membership.
    pub const MEMBERSHIP: u32 = 4;
    /// Clients.
    pub const DAEMON: u32 = 8;
    /// The order of messages.
    pub const AIS: u32 = 16;
    /// The start.
    pub const STARTUP: u32 = 32;
}

/// The change of a barrier.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BarrierChange {
    /// Whether the barrier is deleted when it is complete.
    Autodelete(bool),
    /// This node has arrived, without waiting.
    Enable,
    /// The number of nodes that the barrier waits for. Only before this node has arrived.
    Nodes(u32),
    /// The time limit of [`ClassicRequest::BarrierWait`] in seconds; 0 for none. Only before this
    /// node has arrived.
    Timeout(u32),
}

/// The quorum device of this node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeviceStatus {
    /// Its name.
    pub name: Vec<u8>,
    /// Whether it is polled in time.
    pub alive: bool,
    /// The votes that it adds while it is alive.
    pub votes: u32,
}

/// The fencing record of a node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FenceStatus {
    /// The time of the last fencing in seconds since 1970; 0 if none is known.
    pub at: u64,
    /// Whether the node was fenced after it last failed.
    pub fenced: bool,
    /// The fence agent.
    pub agent: Vec<u8>,
}

/// A node that was lost and is not fenced yet, or that a client is about to fence.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OpenFencing {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// What is done about it.
    pub state: FencingState,
    /// The node of the client that fences it, or tried last.
    #[serde(with = "ids::maybe_node")]
    pub by: Option<NodeId>,
    /// Why the last attempt failed. Empty in other states.
    pub problem: String,
    /// The milliseconds within which its guard resets it when it has lost its quorum.
    pub guard_ms: Option<u32>,
}

/// How far the fencing of a node has got, while it is not complete.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum FencingState {
    /// Nobody fences the node yet.
    Requested,
    /// A client fences it.
    Running,
    /// The last attempt failed.
    Failed,
}

impl ClassicRequest {
    /// Returns whether the request has a reply.
    #[must_use]
    pub const fn is_answered(&self) -> bool {
        !matches!(self, Self::PortSend { .. } | Self::ShutdownReply { .. })
    }

    /// Whether its lengths and its port are permitted.
    pub(crate) fn is_valid(&self) -> bool {
        match self {
            Self::DeviceRegister { name, .. } | Self::DeviceUpdate { name, .. } => {
                name.len() <= DEVICE_NAME_MAX
            }
            Self::FenceSet { agent: text, .. }
            | Self::FenceFailed { problem: text, .. }
            | Self::FenceDone { agent: text, .. }
            | Self::FenceChecked { problem: text, .. } => text.len() <= AGENT_NAME_MAX,
            // Port 0 is reserved for the daemon (PT-07).
            Self::PortSend { port, payload, .. } => *port != 0 && payload.len() <= PORT_MESSAGE_MAX,
            _ => true,
        }
    }
}
