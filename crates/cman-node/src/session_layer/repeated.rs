//! Limits how often the operator is informed of a problem that persists.

use cman_types::Instant;
use core::time::Duration;

/// A problem that persists is reported again after this time.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3600);

/// A problem that was not observed for this time is over. It is reported again when it returns.
const OVER_AFTER: Duration = Duration::from_secs(10);

/// Decides whether a problem that is observed again and again is to be reported.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReportLimiter {
    /// `None` until the problem is first observed.
    history: Option<History>,
}

#[derive(Clone, Copy, Debug)]
struct History {
    last_observed: Instant,
    last_reported: Instant,
}

impl ReportLimiter {
    /// Records that the problem was observed. Returns whether it must be reported now.
    pub(super) fn observe(&mut self, now: Instant) -> bool {
        if let Some(history) = &mut self.history
            && now.since(history.last_observed) < OVER_AFTER
            && now.since(history.last_reported) < REPEAT_INTERVAL
        {
            history.last_observed = now;
            return false;
        }

        self.history = Some(History { last_observed: now, last_reported: now });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn persistent_problem_is_reported_once_an_hour() {
        let mut problem = ReportLimiter::default();
        // For two hours, the problem is observed every 9 s, which is too often for it to be over.
        let seconds = (0..7200).step_by(9);
        let due = seconds.filter(|&at| problem.observe(Instant::ZERO + Duration::from_secs(at)));
        assert_eq!(due.collect::<Vec<_>>(), [0, 3600]);
    }

    #[test]
    fn problem_that_returns_is_reported_at_once() {
        let mut problem = ReportLimiter::default();
        let mut is_due = |at| problem.observe(Instant::ZERO + Duration::from_secs(at));
        // The problem persists across the gap of 9 s, but is over after the gap of 10 s.
        assert_eq!([5, 14, 24].map(&mut is_due), [true, false, true]);
    }
}
