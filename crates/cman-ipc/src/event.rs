//! The events that the daemon sends to clients that have subscribed, and keeps for later queries.
//!
//! A *view* is a list of members that the nodes have agreed on. Each view has a number, its
//! *epoch*, and was proposed by one node, its *coordinator*. A *link* is a network that connects
//! all nodes, and a *path* is the route to one node over one link. The *tolerance* is the longest
//! outage of the network, or pause of a machine, that has no effect on the cluster.

use crate::{
    body::{Field, Messages, messages},
    ids,
    nodes::NodeState,
    services::{InterruptionEvent, ServiceEvent},
};
use cman_types::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

/// An event with its time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EventMessage {
    /// Wall clock, nanoseconds since 1970.
    pub at: u64,
    /// The machine's monotonic clock, nanoseconds.
    pub monotonic_ns: u64,
    /// The event.
    pub event: Event,
}

messages! {
    /// The kinds of events.
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum Event {
        /// A configuration became active, or another node has a different one.
        Config(event: ConfigEvent) = 0x4003 => EVENT_CONFIG,
        /// The fencing of a node was requested, began or ended.
        Fencing(event: FencingEvent) = 0x400b => EVENT_FENCING,
        /// A link, or the path to a node over it, went up or down.
        Link(event: LinkEvent) = 0x4004 => EVENT_LINK,
        /// A node joined, left, or was refused.
        Node(event: NodeEvent) = 0x4005 => EVENT_NODE,
        /// A port was bound or released on this node.
        Port(event: PortEvent) = 0x400a => EVENT_PORT,
        /// Quorum was gained or lost.
        Quorum(event: QuorumEvent) = 0x4002 => EVENT_QUORUM,
        /// A service runs on another node, runs nowhere, or was stopped.
        Service(event: ServiceEvent) = 0x4061 => EVENT_SERVICE,
        /// The daemon is about to end.
        Shutdown(event: ShutdownEvent) = 0x4006 => EVENT_SHUTDOWN,
        /// A view was installed.
        View(event: ViewEvent) = 0x4001 => EVENT_VIEW,
        /// A service that was running has stopped working.
        Interruption(event: InterruptionEvent) = 0x4062 => EVENT_INTERRUPTION,
        /// An interruption of this node used up more than half of the tolerance.
        NearMiss(event: NearMissEvent) = 0x4063 => EVENT_NEAR_MISS,
        /// A run of a job has started, has ended, or was lost.
        Job(event: JobEvent) = 0x4064 => EVENT_JOB,
    } kinds in kinds
}

/// A view was installed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ViewEvent {
    /// The number of the view.
    #[serde(with = "ids::epoch")]
    pub epoch: Epoch,
    /// The coordinator of the view.
    #[serde(with = "ids::node")]
    pub coordinator: NodeId,
    /// The members in ascending order.
    #[serde(with = "ids::nodes")]
    pub members: Vec<NodeId>,
    /// The members that were not in this node's previous view.
    #[serde(with = "ids::nodes")]
    pub joined: Vec<NodeId>,
    /// The members of this node's previous view that are not in this one.
    #[serde(with = "ids::nodes")]
    pub left: Vec<NodeId>,
    /// The members that moved from the previous view into this one together.
    #[serde(with = "ids::nodes")]
    pub transitional: Vec<NodeId>,
    /// The reasons, one for each node that joined or left.
    pub reasons: Vec<ChangeReason>,
    /// A description in one or two sentences.
    pub text: String,
}

/// The reason why a node joined or left.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeReason {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// The reason as a word, such as `silent`, `left` or `joined`.
    pub reason: String,
    /// One sentence with the observation and the node that made it.
    pub evidence: String,
}

/// An interruption of a node used up more than half of the tolerance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NearMissEvent {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// How long the interruption lasted. It has just ended.
    pub length_ms: u64,
    /// The tolerance in force.
    pub tolerance_ms: u64,
    /// Whether the node was paused. Otherwise it was running, but heard from no other node.
    pub paused: bool,
}

/// A step in one run of a *job*, which is a command of `cman run`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct JobEvent {
    /// The name of its lock.
    pub name: String,
    /// The node on which it runs.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// The fencing token of its lock, which identifies the run.
    pub token: u64,
    /// What has happened.
    pub change: JobChange,
}

/// What happens to a run of a job.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum JobChange {
    /// The command was started.
    Started,
    /// The command has ended with this exit status.
    Ended(u8),
    /// The command was terminated with its lock, or nobody has seen it end.
    Lost,
}

impl JobChange {
    /// The word in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Started => "started",
            Self::Ended(_) => "ended",
            Self::Lost => "lost",
        }
    }
}

/// Quorum was gained or lost.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QuorumEvent {
    /// Whether this node has quorum now.
    pub quorate: bool,
    /// The votes of the members.
    pub votes: u32,
    /// The votes of all nodes, except for those that left with `remove`.
    pub expected_votes: u32,
    /// The votes that quorum needs.
    pub needed: u32,
    /// The reason, one sentence.
    pub text: String,
}

/// A configuration became active on this node, or another node has a different one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConfigEvent {
    /// The active version on this node.
    pub config_version: u64,
    /// The node with another version; `None` when the event reports a new active version.
    pub other: Option<OtherConfig>,
    /// The consequence, one sentence.
    pub text: String,
}

/// A node with another configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OtherConfig {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Its version.
    pub config_version: u64,
}

/// A link, or the path to a node over it, went up or down, or multicasts started or stopped
/// passing. The event shows the new state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LinkEvent {
    /// The number of the link.
    pub link: u8,
    /// The member at the other end of the path; `None` for the whole link.
    #[serde(with = "ids::maybe_node")]
    pub node: Option<NodeId>,
    /// Whether it is up. A path is down while the member can only be reached through another node.
    pub up: bool,
    /// Whether multicasts pass. Always false without multicast.
    pub multicast_heard: bool,
    /// The reason, one sentence.
    pub text: String,
}

/// The fencing of a node was requested, began or ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FencingEvent {
    /// The node that has to be fenced, or was fenced.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// What happened.
    pub change: FencingChange,
    /// One sentence with the names of the nodes, and the problem or the agent.
    pub text: String,
}

/// The steps of a fencing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum FencingChange {
    /// The node was lost, and has to be fenced.
    Requested,
    /// A fence agent runs.
    Running,
    /// The node was fenced.
    Done,
    /// The node could not be fenced.
    Failed,
}

impl FencingChange {
    /// The word in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Requested => "requested",
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
        }
    }
}

/// A node joined, left, or was refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeEvent {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Its new state.
    pub state: NodeState,
    /// The change.
    pub change: NodeChange,
    /// The reason as a word, such as `silent`, `restarted` or `held_off`.
    pub reason: String,
    /// One sentence with the observation and the node that made it.
    pub text: String,
}

/// The changes of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum NodeChange {
    /// The node became a member for the first time since this daemon started.
    Joined,
    /// The node became a member again.
    Returned,
    /// The node is no longer a member.
    Left,
    /// This node refuses to admit the other node.
    Refused,
    /// The other node refuses to admit this node.
    Refuses,
    /// The node comes from another partition, and its programs have state, such as locks, that must
    /// not be merged with ours. So it may not join.
    Disallowed,
    /// The node is no longer disallowed: it has ended or has no such state any more.
    Allowed,
}

impl NodeChange {
    /// The word in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Joined => "joined",
            Self::Returned => "returned",
            Self::Left => "left",
            Self::Refused => "refused",
            Self::Refuses => "refuses",
            Self::Disallowed => "disallowed",
            Self::Allowed => "allowed",
        }
    }
}

/// A program bound a port on this node or released it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PortEvent {
    /// This node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// The port.
    pub port: u8,
    /// Whether it is bound.
    pub bound: bool,
}

/// The daemon is about to end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShutdownEvent {
    /// The reason, one sentence.
    pub text: String,
}

impl ShutdownEvent {
    /// The reason after a clean stop. Programs compare it, so it must not change.
    pub const LEFT: &str = "this node has left the cluster";

    /// The reason for a daemon that ended without recording its shutdown. The next daemon records
    /// it instead. Stored events have this text, so it must not change.
    pub const UNRECORDED: &str =
        "it was killed, or its machine stopped, then or within the next minute";
}

/// The body has the two timestamps, and then the fields of the event.
impl Messages for EventMessage {
    const KINDS: &'static [u16] = Event::KINDS;

    fn kind(&self) -> u16 {
        self.event.kind()
    }

    fn write(&self, to: Vec<u8>) -> postcard::Result<Vec<u8>> {
        self.event.write((self.at, self.monotonic_ns).write(to)?)
    }

    fn read(kind: u16, body: &mut &[u8]) -> postcard::Result<Option<Self>> {
        if !Self::KINDS.contains(&kind) {
            return Ok(None);
        }
        let (at, monotonic_ns) = Field::read(body)?;
        let event = Event::read(kind, body)?;
        Ok(event.map(|event| Self { at, monotonic_ns, event }))
    }
}
