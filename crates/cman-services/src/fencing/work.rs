//! What the members know about an absent node, and do about it.

use bytes::Bytes;
use cman_types::{MemberId, NodeId, limits::NODES_MAX};
use cman_wire::{choice, field::Item, record};

/// Why a node is absent, and its guard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(crate) struct Absence {
    /// The epoch of the first view without the node.
    pub(crate) since: u64,
    /// What has to be done. `None` if the node left in order or was fenced.
    pub(crate) work: Option<FenceWork>,
    /// The incarnation that was a member before.
    pub(crate) last: Option<MemberId>,
    /// The milliseconds within which a guard resets its machine (FR-09).
    pub(crate) guard_ms: Option<u32>,
    /// The last attempt that failed. It stays while another one runs.
    pub(crate) failure: Option<FenceWork>,
}

record!(Absence {
    since: u64,
    work: Option<FenceWork>,
    last: Option<MemberId>,
    guard_ms: Option<u32>,
    failure: Option<FenceWork>,
});

impl Item<'_> for Absence {
    const LIST: &'static str = "absent nodes";
    const COUNT_MAX: usize = NODES_MAX;
}

impl Absence {
    /// Forgets that a member fences the node, unless this is the report of that member: another one
    /// may not know the end of it (FR-05).
    pub(crate) fn reported_by(mut self, member: NodeId) -> Self {
        if matches!(self.work, Some(FenceWork::Running { by, .. }) if by.node != member) {
            self.work = Some(FenceWork::Requested);
        }
        self
    }

    /// Combines two reports (FR-05). A member that was cut off learns of an absence late, so the
    /// newer view is the better source only if another incarnation was lost in it.
    pub(crate) fn combined(self, other: Self) -> Self {
        if self.last != other.last {
            return self.max(other);
        }
        Self {
            since: self.since.min(other.since),
            work: self.work.zip(other.work).map(|(one, another)| one.max(another)),
            last: self.last,
            guard_ms: self.guard_ms.zip(other.guard_ms).map(|(one, another)| one.max(another)),
            failure: self.failure.max(other.failure),
        }
    }
}

/// The state of a fencing that is not done (FR-06). Of two reports about the same loss, the greater
/// one counts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FenceWork {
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
        /// The incarnation that it fences, if the node was ever a member.
        victim: Option<MemberId>,
    },
}

choice!(FenceWork { 0 = Requested, 1 = Failed { by, problem }, 2 = Running { by, victim } });
