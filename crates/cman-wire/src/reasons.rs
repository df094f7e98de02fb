//! The reasons that nodes give each other when they reject a node, change the membership, or refuse
//! a proposal.
//!
//! A later release may add reasons. So each enum has a variant `Other`, which keeps the unknown
//! number and lets a node forward the frame unchanged.
//!
//! A *view* is a list of members that the nodes have agreed on, and a *ballot* is a proposed view.
//! An *incarnation* is one run of the daemon on a node.

/// Why a node is not admitted to a view (R-76, R-77, R-80m).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RejectReason {
    /// Another running node has this node id. Its address is in `Reject::other_address`.
    DuplicateNode,
    /// The node id is not in the sender's configuration.
    NotConfigured,
    /// The rejected node's configuration is older than the sender's.
    ConfigOlder,
    /// The rejected node's configuration is newer than the sender's.
    ConfigNewer,
    /// There is no common wire version.
    WireVersion,
    /// The node was lost soon after it had joined, so it has to wait before it may rejoin.
    RejoinDelayed,
    /// The node was separated from the members with quorum, and its programs have state, such as
    /// locks, that must not be merged with theirs.
    ///
    /// The coordinator of the rejected partition forwards the rejection to its own members. So that
    /// they learn who has rejected them, `Reject::ours` holds the id of the original sender.
    Disallowed,
    /// The configurations have the same version but different content.
    ConfigDiffers,
    /// The data port does not work between the two nodes. The node may rejoin later.
    NoDataPath,
    /// A reason that a later release has added. The rejected node keeps running.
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
    /// Nothing arrived from the node for so long that it counts as dead.
    Silent,
    /// The node did not reply to a proposal in time.
    Unresponsive,
    /// The node left cleanly.
    Left,
    /// The node left cleanly and gave up its votes.
    Removed,
    /// An administrator or a program expelled the node.
    Killed,
    /// A new incarnation of the node took its place.
    Restarted,
    /// The node was unreachable when the view split.
    Parted,
    /// The node could not keep up with the messages, or its own messages did not arrive.
    Lagging,
    /// The node's daemon exited without leaving, and another process on its machine reported that.
    Ended,
    /// A reason that a later release has added. A node that left for it may still be running.
    Other(u8),
}

impl MembershipReason {
    /// Whether the node dropped out because it was unreachable or too slow, so that it may still be
    /// running.
    #[must_use]
    pub const fn is_loss(self) -> bool {
        matches!(self, Self::Silent | Self::Unresponsive | Self::Parted | Self::Lagging)
    }

    /// Whether the node left at its own request, or was expelled.
    #[must_use]
    pub const fn is_requested(self) -> bool {
        matches!(self, Self::Left | Self::Removed | Self::Killed)
    }
}

/// Why a proposal is refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum NackReason {
    /// The sender has already accepted a higher ballot, or has installed a view that is at least as
    /// new.
    Superseded,
    /// The proposer has recently failed as coordinator, or its ballot would take the sender
    /// away from a view that works.
    ProposerDelayed,
    /// The proposal names another incarnation of the sender, or an unsupported wire version.
    NotAddressed,
    /// Nodes with another configuration may have quorum.
    QuorumElsewhere,
    /// A reason that a later release has added. The proposer leaves the sender out of its next
    /// ballot.
    Other(u8),
}
