//! What the members know about an absent node, and do about it.

use super::GuardPromise;
use bytes::Bytes;
use cman_types::{MemberId, NodeId, limits::NODES_MAX};
use cman_wire::{choice, field::Item, record};
use core::cmp::Ordering;

/// The state of a node that is not a member. An *unknown* node has no such entry. A member has one
/// only while a client is fencing it, to hold the claim.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Absence {
    /// The last period in which the node was a member; 0 if no member has seen it (FR-01).
    pub(crate) period: u64,
    /// The incarnation that was a member in it.
    pub(crate) last: Option<MemberId>,
    pub(crate) state: AbsentState,
    /// The guard that the node had (FR-09).
    pub(crate) guard: Option<GuardPromise>,
    /// The last attempt that failed. It stays while another one runs.
    pub(crate) failure: Option<FenceProgress>,
    /// Whether the node was not lost when a client claimed it. If that client gives up, no other
    /// one has to finish the fencing.
    pub(crate) is_optional: bool,
}

record!(Absence {
    period: u64,
    last: Option<MemberId>,
    state: AbsentState,
    guard: Option<GuardPromise>,
    failure: Option<FenceProgress>,
    is_optional: bool,
});

impl Item<'_> for Absence {
    const LIST: &'static str = "absent nodes";
    const COUNT_MAX: usize = NODES_MAX;
}

impl Absence {
    /// A node that has to be fenced, and about which only the period is known.
    pub(crate) const fn lost(period: u64) -> Self {
        Self {
            period,
            last: None,
            state: AbsentState::MUST_BE_FENCED,
            guard: None,
            failure: None,
            is_optional: false,
        }
    }

    /// How far the fencing has got, if the node is lost.
    pub(crate) const fn progress(&self) -> Option<&FenceProgress> {
        match &self.state {
            AbsentState::Lost(progress) => Some(progress),
            AbsentState::Fenced | AbsentState::Left => None,
        }
    }

    pub(crate) const fn is_lost(&self) -> bool {
        self.progress().is_some()
    }

    /// Whether the node was fenced or has left, so that its work has ended.
    pub(crate) const fn is_off(&self) -> bool {
        !self.is_lost()
    }

    pub(crate) const fn is_lost_and_unclaimed(&self) -> bool {
        self.is_lost() && self.claimant().is_none()
    }

    /// The member whose client fences the node.
    pub(crate) const fn claimant(&self) -> Option<MemberId> {
        match self.progress() {
            Some(FenceProgress::Running { by }) => Some(*by),
            _ => None,
        }
    }

    /// Drops a claim that `member` reports for another member. It may have been cut off when that
    /// claim ended (FR-05).
    pub(crate) fn reported_by(mut self, member: NodeId) -> Self {
        if self.claimant().is_some_and(|by| by.node != member) {
            self.state = AbsentState::MUST_BE_FENCED;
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
                state: self.state.max(other.state),
                // If the reports differ, the guard may have withdrawn its promise.
                guard: if self.guard == other.guard { self.guard } else { None },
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
pub(crate) enum AbsentState {
    /// It has to be fenced.
    Lost(FenceProgress),
    /// It was fenced.
    Fenced,
    /// It left cleanly, or was unfenced.
    Left,
}

choice!(AbsentState { 0 = Lost(progress), 1 = Fenced, 2 = Left });

impl AbsentState {
    /// Lost, and no client is fencing it. This is the safe assumption whenever there is doubt.
    pub(crate) const MUST_BE_FENCED: Self = Self::Lost(FenceProgress::Requested);
}

/// How far the fencing of a lost node has got (FR-06).
///
/// ```text
///              a client claims it            its agents fail
///  Requested ─────────────────────▶ Running ─────────────────────▶ Failed
///            ◀─────────────────────         ◀─────────────────────
///              the client is gone            a client claims it
/// ```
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
