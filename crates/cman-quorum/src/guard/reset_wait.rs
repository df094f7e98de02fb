//! Tells a surviving node when the absent nodes have certainly stopped their programs (FR-09).
//!
//! Each node runs a *guard*, which promises to stop the node's programs, or to reset its machine,
//! within a fixed time after the node has lost quorum. Suppose that n3 is cut off, and n1 wants to
//! take over its work. n1 cannot see when n3 lost quorum. But it knows that a *view*, an agreed
//! list of members, gets quorum only after the nodes that it leaves out have lost theirs. So
//! n1 waits for the promised time, counted from when it has quorum in a view without n3.
//!
//! If n1 loses quorum during the wait, n3 may have had quorum meanwhile, so the wait starts over.

use cman_types::{Epoch, Instant};
use core::time::Duration;

/// If two observations are further apart than this, a loss of quorum may have gone unnoticed.
const OBSERVATION_GAP_MAX: Duration = Duration::from_secs(1);

/// Measures for how long this node has had quorum in its present view, without interruption.
///
/// The same nodes are absent throughout a view, so one measurement serves for all of them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ResetWait {
    observed_at: Instant,
    /// The number of the view at the last observation.
    view: Epoch,
    /// When the wait began. It is `None` while this node has no quorum.
    quorate_since: Option<Instant>,
}

impl ResetWait {
    /// Records the node's present view and quorum. It must be called several times a second.
    pub fn observe(&mut self, now: Instant, view: Epoch, is_quorate: bool) {
        // Quorum may have gone to other nodes and come back since the last observation. That either
        // results in a new view, or needs a quorum device to move its vote, which takes long.
        let is_late = now.since(self.observed_at) > OBSERVATION_GAP_MAX;
        let may_have_missed_loss = is_late || view != self.view;
        if may_have_missed_loss || !is_quorate {
            self.quorate_since = None;
        }
        if is_quorate {
            self.quorate_since.get_or_insert(now);
        }

        self.observed_at = now;
        self.view = view;
    }

    /// How much of the time that a guard has `promised` was left at the last observation. At zero,
    /// the guard of a node that was absent then has stopped its programs, or reset its machine.
    #[must_use]
    pub fn remaining(&self, promised: Duration) -> Duration {
        let waited = self.quorate_since.map(|since| self.observed_at.since(since));
        promised.saturating_sub(waited.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROMISED: Duration = Duration::from_secs(2);
    const QUORUM: bool = true;
    const NO_QUORUM: bool = false;

    #[test]
    fn the_wait_ends_only_after_the_promised_time_of_uninterrupted_quorum() {
        let mut wait = ResetWait::default();
        let mut is_over_at = |time_ms, is_quorate| {
            wait.observe(Instant::ZERO + Duration::from_millis(time_ms), Epoch(1), is_quorate);
            wait.remaining(PROMISED).is_zero()
        };

        // The wait begins at 1.5 s.
        assert!(!is_over_at(1000, NO_QUORUM));
        assert!(!is_over_at(1500, QUORUM));
        assert!(!is_over_at(2000, QUORUM));

        // Quorum is lost, so the wait starts over at 3 s.
        assert!(!is_over_at(2500, NO_QUORUM));
        assert!(!is_over_at(3000, QUORUM));

        // The next observation is late, so the wait starts over at 4.5 s.
        for time_ms in [4500, 5000, 5500, 6000] {
            assert!(!is_over_at(time_ms, QUORUM), "at {time_ms} ms");
        }
        assert!(is_over_at(6500, QUORUM));
    }
}
