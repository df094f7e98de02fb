//! Views and their ids.
//!
//! A *view* is a list of members on which all of them have agreed. Whenever a node joins, leaves or
//! fails, one member proposes a new view, and becomes its *coordinator*.

use crate::node::{Member, MemberId, NodeId};
use core::fmt;

/// The number of a view. Each node sees only growing epochs, even across restarts. Programs that
/// were written for corosync know it as the sequence number of the ring id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Epoch(pub u64);

impl Epoch {
    /// Higher epochs from other nodes are ignored, so that adding to an epoch never overflows.
    pub const MAX: Self = Self(1 << 62);

    /// The epoch after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        self.plus(1)
    }

    /// The epoch so many after this one.
    #[must_use]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0.saturating_add(count))
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "e{}", self.0)
    }
}

/// Identifies a view, from the moment that it is proposed.
///
/// Two sides of a split network may choose the same epoch, so the id includes the coordinator. That
/// is one particular run of a node's daemon. So even a node that has lost its stored state, and
/// repeats an epoch, never uses the same id twice. Ids are ordered by their epoch first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ViewId {
    /// The number of the view.
    pub epoch: Epoch,
    /// The member that proposed the view and coordinates it.
    pub coordinator: MemberId,
}

impl fmt::Debug for ViewId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({:?} {:?})", self.epoch, self.coordinator)
    }
}

/// An agreed list of members.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct View {
    /// The view's epoch and coordinator.
    pub id: ViewId,
    /// Its members, sorted by [`MemberId`], each node at most once.
    pub members: Vec<Member>,
}

impl View {
    /// Returns the position of a member in [`View::members`].
    #[must_use]
    pub fn index_of(&self, member: &MemberId) -> Option<usize> {
        self.members.binary_search_by(|m| m.id.cmp(member)).ok()
    }

    /// Whether exactly this incarnation of this node is a member.
    #[must_use]
    pub fn contains(&self, member: &MemberId) -> bool {
        self.index_of(member).is_some()
    }

    /// The member with this node id, of any incarnation.
    #[must_use]
    pub fn member_of_node(&self, node: NodeId) -> Option<&Member> {
        // A `MemberId` compares its node id first, so the members are sorted by node id too.
        let at = self.members.partition_point(|m| m.id.node < node);
        self.members.get(at).filter(|m| m.id.node == node)
    }

    /// The node ids of the members, ascending.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.iter().map(|m| m.id.node)
    }

    /// The members' identities, ascending.
    pub fn ids(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.members.iter().map(|m| m.id)
    }
}
