//! The state of fencing, as the daemon exchanges it with the programs that fence.
//!
//! A lost node has to be *fenced*, which means cut off from shared storage or reset, before others
//! take over its work. The *fence service* of a member does that, after it has got the *claim*, the
//! exclusive right to fence that node. *Unfencing* gives a node access to its storage again.
//!
//! A *guard* is the program that stops the protected programs of its own node when that loses
//! quorum, or else lets the watchdog reset the machine. A *view* is a list of members that the
//! nodes have agreed on. See `docs/spec/fencing.md`.

use crate::ids;
use cman_types::NodeId;
use core::{fmt, time::Duration};
use serde::{Deserialize, Serialize};

/// The fence service reports a problem that begins with this until its node is unfenced.
pub const NOT_UNFENCED: &str = "it is not unfenced yet";
const CUT_OFF: &str = "its storage has locked it out; reboot it, or run `cman fence unfence`";
const STILL_FENCES: &str = "it can fence each member, but ";

/// The result of the fence service's check of its own node (FR-12). It is sent as the text that
/// `Display` writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CheckResult {
    /// Nothing is wrong.
    Ready,
    /// The node is not unfenced yet, with the reason if an attempt has failed.
    NotUnfenced(Option<String>),
    /// The node could not fence some other node, for this reason.
    Problem(String),
    /// The node can fence every member, but something fails, as the text describes.
    Impaired(String),
}

impl CheckResult {
    /// The node was unfenced, but a device now reports that it has no access to its storage.
    #[must_use]
    pub fn cut_off() -> Self {
        Self::NotUnfenced(Some(CUT_OFF.to_owned()))
    }

    /// Parses the text that `Display` has written.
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

/// A special value for [`NodeFencing::period`] in a report of a fencing. It means the machine that
/// had this node id before it was replaced, or removed from the configuration (FR-16).
pub const FORMER_MACHINE: u64 = u64::MAX;

/// The fence agent that fences a node by waiting until the node's guard must have acted.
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
    /// Whether a fence service has reported, since the cluster started, which nodes nobody has
    /// seen, so that they have to be fenced (FR-08).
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

    /// Whether this node may unfence itself. It must not while another member is fencing it or has
    /// fenced it, because that would undo the fencing.
    #[must_use]
    pub fn may_unfence(&self) -> bool {
        let is_left_alone =
            self.of(self.node).is_some_and(|own| !own.is_claimed && !own.is_fenced_member);
        self.quorate && self.is_synced && is_left_alone
    }

    /// Whether this node has quorum, and no node is waiting to be fenced. In that case no absent
    /// node can be writing to shared storage.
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
    /// Its current or last *membership period*, which is the time from one join of any node to the
    /// next. This tells one loss of the node from another (FR-01). 0 if none is known.
    pub period: u64,
    /// Which run of its daemon was a member in that period; 0 if that is not known.
    pub incarnation: u64,
    /// Whether a client has the claim to fence it.
    pub is_claimed: bool,
    /// Whether it is a member, although this run of its daemon was fenced. For the replying node it
    /// is also set while a leftover systemd unit requires it to stay without its storage (FR-15).
    pub is_fenced_member: bool,
    /// Whether only its daemon has ended, as its machine reported.
    pub is_restarting: bool,
    /// Whether programs have to wait until it is fenced, or, for this node, unfenced.
    pub is_awaited: bool,
    /// The milliseconds within which its guard stops its programs when it has lost its quorum.
    pub guard_ms: Option<u32>,
}

/// How long a node still has to wait until the guard of an absent node has certainly acted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GuardWait {
    /// The absent node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// The [`period`](NodeFencing::period) in which it was lost.
    pub period: u64,
    /// The milliseconds that are left if the waiting node keeps its quorum.
    pub left_ms: u32,
}

impl GuardWait {
    /// What is left of the wait for this loss of a node; `None` if its guard has promised nothing.
    #[must_use]
    pub fn left(waits: &[Self], lost: &NodeFencing) -> Option<Duration> {
        lost.guard_ms?;
        let wait =
            waits.iter().find(|wait| (wait.node, wait.period) == (lost.node, lost.period))?;
        Some(Duration::from_millis(wait.left_ms.into()))
    }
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
    /// It left cleanly, or was unfenced.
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

/// The state of this machine's guard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GuardState {
    /// When the guard recorded this state, in nanoseconds of boot time.
    pub at_ns: u64,
    /// The name of the driver of its watchdog.
    pub driver: String,
    /// The protected programs that run.
    pub programs: Vec<String>,
    /// Whether it has decided to reset the machine.
    pub resets: bool,
}
