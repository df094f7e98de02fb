//! The state of a node that is not a member of the cluster: *lost*, *fenced* or *left*.
//!
//! A lost node has to be fenced. A client first *claims* it, so that only one fence agent runs at a
//! time, and then reports the result.
//!
//! A node can be lost, return, and be lost again. So each state belongs to a *period*, a number
//! that is greater each time that the node has rejoined. When two parts of the cluster merge and
//! disagree about an absent node, [`Absence::combined`] decides which of them is right.

use super::GuardPromise;
use bytes::Bytes;
use cman_types::{Epoch, MemberId, NodeId, limits::NODES_MAX};
use cman_wire::{choice, field::Item, record};
use core::cmp::Ordering;

/// What the members know about one absent node. A node about which nothing is known has no
/// `Absence`. As an exception, a member has one while a client is fencing it, to hold the claim.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Absence {
    /// The last period in which the node was a member; 0 if no member has seen it (FR-01).
    pub(crate) period: u64,
    /// The last view in which the node is known to have been a member.
    pub(crate) seen_in: Epoch,
    /// The run of the node's daemon that was a member in that period, if it is known.
    pub(crate) last: Option<MemberId>,
    pub(crate) state: AbsentState,
    /// The promise of the node's *guard*, a local program, to stop the node's work within a known
    /// time after a loss of quorum (FR-09).
    pub(crate) guard: Option<GuardPromise>,
    /// The last attempt that failed. It is kept for the operator while the next attempt runs.
    pub(crate) failure: Option<FenceProgress>,
    /// Whether a client has claimed the node although it was not lost, as an administrator may do.
    /// If that client gives up, no other client has to finish the fencing.
    pub(crate) is_optional: bool,
}

record!(Absence {
    period: u64,
    seen_in: Epoch,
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
            seen_in: Epoch(period),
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

    /// The member whose client has claimed the node.
    pub(crate) const fn claimant(&self) -> Option<MemberId> {
        match self.progress() {
            Some(FenceProgress::Running { by }) => Some(*by),
            _ => None,
        }
    }

    /// The part of this report that can be believed if it comes from `reporter` in a merge (FR-05).
    ///
    /// Suppose that n1 has claimed the node, n2 is cut off, and then the claim ends. n2 still
    /// reports the claim when it returns. So only a member's report of its own claim counts.
    pub(crate) fn reported_by(mut self, reporter: NodeId) -> Self {
        if self.claimant().is_some_and(|claimant| claimant.node != reporter) {
            self.state = AbsentState::MUST_BE_FENCED;
        }
        self
    }

    /// Combines what two members report about the same node (FR-05). The later period wins, because
    /// a fencing before the node's return says nothing about its next loss (INV-FENCED).
    pub(crate) fn combined(self, other: Self) -> Self {
        match self.period.cmp(&other.period) {
            Ordering::Less => other,
            Ordering::Greater => self,
            Ordering::Equal => {
                let state = self.state.max(other.state);
                let promises = [(self.seen_in, self.guard), (other.seen_in, other.guard)];
                Self {
                    seen_in: self.seen_in.max(other.seen_in),
                    guard: valid_promise(&state, promises),
                    state,
                    failure: self.failure.max(other.failure),
                    // If either member has the node as lost, the fencing has to be finished.
                    is_optional: self.is_optional && other.is_optional,
                    ..self
                }
            }
        }
    }
}

/// Which of two reports about the guard of an absent node counts (FR-05). Each comes with the last
/// view in which its reporter saw the node. Doubt never shortens a wait.
pub(super) fn valid_promise(
    state: &AbsentState,
    [(one_view, one), (other_view, other)]: [(Epoch, Option<GuardPromise>); 2],
) -> Option<GuardPromise> {
    let longer = one.max(other);
    match one_view.cmp(&other_view) {
        // The promise of a fenced node only says how long to wait for it again (FR-14).
        _ if *state == AbsentState::Fenced => longer,
        // The reporter that stayed longer has seen every change that the other one has.
        Ordering::Less => other,
        Ordering::Greater => one,
        // The guard may have withdrawn its promise.
        Ordering::Equal if one.is_none() || other.is_none() => None,
        Ordering::Equal => longer,
    }
}

/// What became of an absent node.
///
/// Of two reports about the same period, the greater one by the derived `Ord` wins. All members
/// must agree on that, so reordering the variants or fields here or in [`FenceProgress`] needs a
/// new wire version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum AbsentState {
    /// It has to be fenced.
    Lost(FenceProgress),
    /// It was fenced.
    Fenced,
    /// It left cleanly, or was given access to its storage again after a fencing.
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
    /// The node is waiting for a client to claim it.
    Requested,
    /// The last attempt failed.
    Failed {
        /// The node whose client tried.
        by: NodeId,
        /// The client's description of the failure.
        problem: Bytes,
    },
    /// A client has claimed the node, and is fencing it.
    Running {
        /// The member on which that client runs.
        by: MemberId,
    },
}

choice!(FenceProgress { 0 = Requested, 1 = Failed { by, problem }, 2 = Running { by } });

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Option<GuardPromise> = Some(GuardPromise { within_ms: 7000, settings: Some(2) });
    const LONG: Option<GuardPromise> = Some(GuardPromise { within_ms: 9000, settings: Some(1) });

    #[test]
    fn the_later_report_of_a_promise_counts_and_doubt_lengthens_the_wait() {
        let lost = AbsentState::MUST_BE_FENCED;
        for (state, one, other, expected) in [
            (&lost, (1, LONG), (2, SHORT), SHORT),
            (&lost, (1, None), (2, SHORT), SHORT),
            (&lost, (1, LONG), (2, None), None),
            (&lost, (1, LONG), (1, SHORT), LONG),
            (&lost, (1, LONG), (1, None), None),
            (&AbsentState::Fenced, (1, LONG), (2, None), LONG),
        ] {
            let [one, other] = [one, other].map(|(view, promise)| (Epoch(view), promise));
            assert_eq!(valid_promise(state, [one, other]), expected, "{one:?} {other:?}");
            assert_eq!(valid_promise(state, [other, one]), expected, "{other:?} {one:?}");
        }
    }
}
