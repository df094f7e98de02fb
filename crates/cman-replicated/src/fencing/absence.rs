//! What the members know about an absent node, and do about it.

use super::GuardPromise;
use bytes::Bytes;
use cman_types::{MemberId, NodeId, limits::NODES_MAX};
use cman_wire::{choice, field::Item, record};
use core::cmp::Ordering;

/// The end of one membership period of a node. A member that a client fences has one, too.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Absence {
    /// The period (FR-01); 0 if no member has seen the node.
    pub(crate) period: u64,
    /// The incarnation that was a member in it.
    pub(crate) last: Option<MemberId>,
    pub(crate) fate: Fate,
    /// The guard that the node had (FR-09).
    pub(crate) guard: Option<GuardPromise>,
    /// The last attempt that failed. It stays while another one runs.
    pub(crate) failure: Option<FenceProgress>,
    /// Whether the node was not lost when a client claimed it, so that nobody continues that work.
    pub(crate) is_optional: bool,
}

record!(Absence {
    period: u64,
    last: Option<MemberId>,
    fate: Fate,
    guard: Option<GuardPromise>,
    failure: Option<FenceProgress>,
    is_optional: bool,
});

impl Item<'_> for Absence {
    const LIST: &'static str = "absent nodes";
    const COUNT_MAX: usize = NODES_MAX;
}

impl Absence {
    /// What has to be done.
    pub(crate) const fn work(&self) -> Option<&FenceProgress> {
        match &self.fate {
            Fate::Open(work) => Some(work),
            Fate::Fenced | Fate::Left => None,
        }
    }

    /// The member whose client fences the node.
    pub(crate) const fn claimant(&self) -> Option<MemberId> {
        match self.work() {
            Some(FenceProgress::Running { by }) => Some(*by),
            _ => None,
        }
    }

    /// Forgets that a member fences the node, unless this is the report of that member: another one
    /// may not know the end of it (FR-05).
    pub(crate) fn reported_by(mut self, member: NodeId) -> Self {
        if self.claimant().is_some_and(|by| by.node != member) {
            self.fate = Fate::default();
        }
        self
    }

    /// Combines two reports (FR-05). A report about an earlier period says nothing about a later
    /// one (INV-FENCED).
    pub(crate) fn combined(self, other: Self) -> Self {
        match self.period.cmp(&other.period) {
            Ordering::Less => other,
            Ordering::Greater => self,
            Ordering::Equal => Self {
                fate: self.fate.max(other.fate),
                guard: self.guard.filter(|_| self.guard == other.guard),
                failure: self.failure.max(other.failure),
                is_optional: self.is_optional && other.is_optional,
                ..self
            },
        }
    }
}

/// What became of an absent node. Of two reports about the same loss, the greater one counts. So
/// the order of the variants and fields here and in [`FenceProgress`] is the same in all releases.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Fate {
    /// It has to be fenced.
    Open(FenceProgress),
    /// It was fenced.
    Fenced,
    /// It left in order, or was unfenced.
    Left,
}

choice!(Fate { 0 = Open(work), 1 = Fenced, 2 = Left });

impl Default for Fate {
    fn default() -> Self {
        Self::Open(FenceProgress::Requested)
    }
}

/// The state of a fencing that is not done (FR-06).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FenceProgress {
    /// Nobody fences the node yet.
    Requested,
    /// The last attempt failed.
    Failed {
        /// The node whose client tried.
        by: NodeId,
        /// Why.
        problem: Bytes,
    },
    /// A client of a member fences the node.
    Running {
        /// The member.
        by: MemberId,
    },
}

choice!(FenceProgress { 0 = Requested, 1 = Failed { by, problem }, 2 = Running { by } });
