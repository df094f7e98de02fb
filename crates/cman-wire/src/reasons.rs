//! The reasons that frames give. A later release may add some, so each has a variant `Other` with
//! the number, which a relay passes on unchanged.

/// Why a node is rejected., R-80m.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RejectReason {
    /// Another living node has this node id, at the address in `Reject::other_address`.
    DuplicateNode,
    /// The node id is not in the sender's configuration.
    NotConfigured,
    /// The rejected node's configuration is older than the sender's.
    ConfigOlder,
    /// The rejected node's configuration is newer than the sender's.
    ConfigNewer,
    /// There is no common wire version.
    WireVersion,
    /// The node was lost soon after it had joined, and may rejoin later.
    RejoinDelayed,
    /// The node carries state and was separated from the quorate members. `Reject::ours` names
    /// the node that rejects it: a coordinator forwards this to the members of its own view.
    Disallowed,
    /// The configurations have the same version but different content.
    ConfigDiffers,
    /// Messages do not pass between the two nodes. The node may rejoin later.
    NoDataPath,
    /// A reason of a later release. It never ends the rejected node.
    Other(u8),
}

impl RejectReason {
    /// Whether the node is only told to come back later.
    #[must_use]
    pub const fn is_delay(self) -> bool {
        matches!(self, Self::RejoinDelayed | Self::NoDataPath)
    }
}

/// Why a node joined or left a view.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum MembershipReason {
    /// The node was started and admitted.
    Joined,
    /// The node or its view became reachable again.
    Merged,
    /// No heartbeat of the node arrived for a token.
    Silent,
    /// The node did not reply to a proposal in time.
    Unresponsive,
    /// The node left cleanly.
    Left,
    /// The node left cleanly and gave up its votes.
    Removed,
    /// An administrator killed the node.
    Killed,
    /// A new incarnation of the node took its place.
    Restarted,
    /// The node was unreachable when the view split.
    Parted,
    /// The node does not keep up with the messages, or its own do not arrive.
    Lagging,
    /// The daemon of the node ended without leaving, and its machine reported it.
    Ended,
    /// A reason of a later release. A node that left for it may still run.
    Other(u8),
}

impl MembershipReason {
    /// Whether the node was lost without having ended.
    #[must_use]
    pub const fn is_loss(self) -> bool {
        matches!(self, Self::Silent | Self::Unresponsive | Self::Parted | Self::Lagging)
    }

    /// Whether the node itself or an administrator asked that it leaves.
    #[must_use]
    pub const fn is_requested(self) -> bool {
        matches!(self, Self::Left | Self::Removed | Self::Killed)
    }
}

/// Why a proposal is refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum NackReason {
    /// The sender promised a higher ballot already, or its installed view is not older.
    Superseded,
    /// The proposer was silent lately and has to wait.
    ProposerDelayed,
    /// The proposal names another incarnation of the sender, or an unsupported wire version.
    NotAddressed,
    /// Nodes with another configuration may have quorum.
    QuorumElsewhere,
    /// A reason of a later release. The next ballot leaves the sender out.
    Other(u8),
}
