//! What programs that fence decide by, and what a guard reports. See `docs/spec/fencing.md`.

use crate::ids;
use cman_types::NodeId;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The fence service reports a problem that begins with this until its node is unfenced.
pub const NOT_UNFENCED: &str = "it is not unfenced yet";
const CUT_OFF: &str = "its storage has locked it out; reboot it, or run `cman fence unfence`";
const STILL_FENCES: &str = "it can fence each member, but ";

/// What the fence service reports about its node (FR-12). It travels as the text that `Display`
/// writes, which earlier releases read too.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CheckResult {
    /// Nothing is wrong.
    Ready,
    /// The node is not unfenced yet, with the reason if an attempt has failed.
    NotUnfenced(Option<String>),
    /// Why it could not fence another node.
    Problem(String),
    /// What fails, although each member has a method that works.
    Impaired(String),
}

impl CheckResult {
    /// The node was unfenced, but a device now reports that it has no access to its storage.
    #[must_use]
    pub fn cut_off() -> Self {
        Self::NotUnfenced(Some(CUT_OFF.to_owned()))
    }

    /// The result that a report encodes.
    #[must_use]
    pub fn from_report(report: &[u8]) -> Self {
        let text = String::from_utf8_lossy(report);
        if let Some(rest) = text.strip_prefix(STILL_FENCES) {
            return Self::Impaired(rest.to_owned());
        }
        match text.strip_prefix(NOT_UNFENCED) {
            Some(rest) => Self::NotUnfenced(rest.strip_prefix(": ").map(str::to_owned)),
            None if text.is_empty() => Self::Ready,
            None => Self::Problem(text.into_owned()),
        }
    }

    /// Whether the node could fence each member.
    #[must_use]
    pub const fn can_fence(&self) -> bool {
        matches!(self, Self::Ready | Self::Impaired(_))
    }

    /// Whether the node still lacks its storage.
    #[must_use]
    pub const fn needs_unfencing(&self) -> bool {
        matches!(self, Self::NotUnfenced(_))
    }
}

impl fmt::Display for CheckResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready => Ok(()),
            Self::NotUnfenced(None) => f.write_str(NOT_UNFENCED),
            Self::NotUnfenced(Some(why)) => write!(f, "{NOT_UNFENCED}: {why}"),
            Self::Problem(text) => f.write_str(text),
            Self::Impaired(text) => write!(f, "{STILL_FENCES}{text}"),
        }
    }
}

/// As the period of a report: the machine that had this node id before it was replaced, or removed
/// from the configuration (FR-16).
pub const FORMER_MACHINE: u64 = u64::MAX;

/// The agent that waits for a guard.
pub const GUARD_AGENT: &str = "fence_cman";

/// The state of fencing at one instant, as one node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FencingStatus {
    /// This node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// The epoch of its view; 0 without one.
    pub epoch: u64,
    /// Whether this node has quorum.
    pub quorate: bool,
    /// The votes against which quorum is counted.
    pub expected_votes: u32,
    /// Whether this node has a view, and has received what its other members know.
    pub is_synced: bool,
    /// Whether the unknown nodes were named since the cluster started (FR-08).
    pub is_settled: bool,
    /// All configured nodes, in ascending order.
    pub nodes: Vec<NodeFencing>,
}

impl FencingStatus {
    /// The state of a configured node.
    #[must_use]
    pub fn of(&self, node: NodeId) -> Option<&NodeFencing> {
        self.nodes.iter().find(|found| found.node == node)
    }

    /// The nodes with this standing.
    pub fn with(&self, standing: Standing) -> impl Iterator<Item = &NodeFencing> {
        self.nodes.iter().filter(move |node| node.standing == standing)
    }

    /// Whether this node may unfence itself. It must not undo a fencing of the others.
    #[must_use]
    pub fn may_unfence(&self) -> bool {
        let is_wanted = self.of(self.node).is_some_and(|it| !it.is_claimed && !it.is_fenced_member);
        self.quorate && self.is_synced && is_wanted
    }

    /// Whether this node has quorum, and no fencing is open. Then no absent node writes.
    #[must_use]
    pub fn is_safe(&self) -> bool {
        self.quorate && self.is_synced && !self.nodes.iter().any(|node| node.is_awaited)
    }
}

/// The state of the fencing of one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeFencing {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Whether it is a member, or why not.
    pub standing: Standing,
    /// Its present or last membership period (FR-01); 0 if none is known.
    pub period: u64,
    /// Its incarnation in that period; 0 if none is known.
    pub incarnation: u64,
    /// Whether a client has the claim to fence it.
    pub is_claimed: bool,
    /// Whether it is a member, although this incarnation was fenced. For this node also: whether
    /// it must stay without its storage, because a unit is left over (FR-15).
    pub is_fenced_member: bool,
    /// Whether only its daemon has ended, as its machine reported.
    pub is_restarting: bool,
    /// Whether programs have to wait until it is fenced, or, for this node, unfenced.
    pub is_awaited: bool,
    /// The milliseconds within which its guard stops its programs when it has lost its quorum.
    pub guard_ms: Option<u32>,
}

/// Whether a node is a member, or why not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Standing {
    /// It is in the view.
    Member,
    /// No member has seen it since the cluster started.
    Unknown,
    /// It has to be fenced.
    Lost,
    /// It was fenced after it went down.
    Fenced,
    /// It left in order, or was unfenced.
    Left,
}

/// What the fence service of this node expects for an absent node that is not fenced yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FenceForecast {
    /// The absent node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// What the cluster is waiting for at the moment.
    pub wait: FenceWait,
    /// The longest time until the node is fenced, provided that its last method works and nothing
    /// else fails. `None` if the fencing cannot be expected to end by itself.
    pub ends_in_ms: Option<u64>,
}

/// What a fencing is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FenceWait {
    /// The node still has time to come back before it is fenced.
    Join {
        /// How much time is left.
        left_ms: u64,
    },
    /// A fence agent is running.
    Agent,
    /// The watchdog of the node needs its time.
    Watchdog,
    /// All methods have failed, and are being tried again.
    Retry,
}

/// What the guard of this machine sees.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GuardState {
    /// When it looked, in nanoseconds of boot time.
    pub at_ns: u64,
    /// The name of the driver of its watchdog.
    pub driver: String,
    /// The protected programs that run.
    pub programs: Vec<String>,
    /// Whether it has decided to reset the machine.
    pub resets: bool,
}
