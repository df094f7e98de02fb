//! Follows how far the partner has come, and so decides when a node confirms it, pairs with it, or
//! has to go alone (PG-04, PG-05).
//!
//! Under load, the partner is always a little behind. So a node notes its own WAL position as a
//! *target*, and waits for a later reading in which the partner has reached that target.

use super::{Reading, RecordState, Role};
use cman_types::Instant;
use core::time::Duration;

/// Pairing makes commits wait for the standby, so it begins only when that lags by less than this.
const PAIRING_LAG_BYTES_MAX: u64 = 16 << 20;
/// A primary waits at least this long for a standby that makes no progress, whatever the tolerance.
const STALL_TIME_MIN: Duration = Duration::from_secs(2);

/// How far a paired node has come in going alone.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Leaving {
    #[default]
    No,
    AwaitsSeizure,
    HasSeized,
}

/// A position that the partner has to reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Target {
    /// The target counts only while the record has this state, and the partner this token. Both
    /// date from before the position was read.
    state: RecordState,
    token: u64,
    position: u64,
}

#[derive(Debug, Default)]
pub(super) struct Synchrony {
    target: Option<Target>,
    /// Whether the last reading has shown the partner at the target.
    is_at_target: bool,
    /// The token of the partner's copy lock that this node confirms.
    pub(super) confirms: Option<u64>,
    /// The position at which the partner has been behind, and the first and the last reading that
    /// have shown that.
    stall: Option<(Option<u64>, Instant, Instant)>,
    leaving: Leaving,
    /// When this node last went alone, in seconds since 1970.
    pub(super) alone_since: Option<u64>,
}

impl Synchrony {
    /// `token` is the one that the partner held before the reading began.
    pub(super) fn on_reading(
        &mut self,
        now: Instant,
        state: Option<RecordState>,
        reading: Option<&Reading>,
        token: Option<u64>,
    ) {
        if state != Some(RecordState::Paired) {
            self.confirms = None;
        }
        self.follow_stall(now, state, reading);

        let reached = reading.and_then(|reading| self.reached_target(state?, reading, token?));
        self.is_at_target = reached.unwrap_or(false);
        if reached.is_none() {
            self.target = None;
        }
        if self.is_at_target && state == Some(RecordState::Paired) {
            self.confirms = token;
        }
    }

    /// Whether the partner has reached the target. `None` if there can be no target now.
    fn reached_target(
        &mut self,
        state: RecordState,
        reading: &Reading,
        token: u64,
    ) -> Option<bool> {
        // A primary with the mark first needs its checkpoints. They prove that commits are waiting
        // for the standby, so that no later one can be missing there.
        let is_ready = match state {
            RecordState::Alone | RecordState::Pairing => {
                reading.role == Role::Primary && reading.has_checkpointed
            }
            RecordState::Paired => self.leaving == Leaving::No,
            RecordState::Copying => false,
        };
        if !is_ready || reading.problem.is_some() {
            return None;
        }

        let position = reading.position?;
        self.target.take_if(|target| (target.state, target.token) != (state, token));
        let target = self.target.get_or_insert(Target { state, token, position });
        let Some(follower) = reading.follower else { return Some(false) };
        if state != RecordState::Alone {
            return Some(follower.flushed >= target.position);
        }

        // The replay counts here, because a standby may pause it at a change of the settings.
        if follower.replayed < target.position {
            return Some(false);
        }
        target.position = position;
        Some(position.saturating_sub(follower.flushed) <= PAIRING_LAG_BYTES_MAX)
    }

    fn follow_stall(
        &mut self,
        now: Instant,
        state: Option<RecordState>,
        reading: Option<&Reading>,
    ) {
        let waits_for_partner = matches!(state, Some(RecordState::Pairing | RecordState::Paired));
        let reading = match reading {
            Some(reading) if waits_for_partner => reading,
            _ => {
                self.stall = None;
                return;
            }
        };
        let flushed = reading.follower.map(|follower| follower.flushed);
        self.stall = match self.stall {
            _ if reading.role != Role::Primary || flushed >= reading.position => None,
            // A standby that keeps reconnecting makes no progress either.
            Some((furthest, since, _)) if flushed <= furthest => Some((furthest, since, now)),
            _ => Some((flushed, now, now)),
        };
    }

    /// Whether commits have been waiting for a partner that does not move.
    pub(super) fn is_stalled(&self, tolerance: Duration) -> bool {
        self.stall.is_some_and(|(_, first, last)| last >= first + tolerance.max(STALL_TIME_MIN))
    }

    /// For a node with the mark: whether it may take the next step of pairing.
    pub(super) const fn has_caught_up(&self) -> bool {
        self.is_at_target
    }

    /// From now on the partner is not confirmed, because it is about to miss commits.
    pub(super) const fn begin_leaving(&mut self, wall_seconds: u64) {
        self.leaving = Leaving::AwaitsSeizure;
        self.confirms = None;
        self.target = None;
        self.alone_since = Some(wall_seconds);
    }

    pub(super) fn on_seized(&mut self) {
        if self.awaits_seizure() {
            self.leaving = Leaving::HasSeized;
        }
    }

    /// Ends the attempt to go alone, whether it has succeeded or not. A later one needs a new
    /// seizure.
    pub(super) const fn stop_leaving(&mut self) {
        self.leaving = Leaving::No;
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.leaving != Leaving::No
    }

    pub(super) fn awaits_seizure(&self) -> bool {
        self.leaving == Leaving::AwaitsSeizure
    }

    pub(super) fn has_seized(&self) -> bool {
        self.leaving == Leaving::HasSeized
    }
}
