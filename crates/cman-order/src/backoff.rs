//! A timer with exponential backoff, for frames that are repeated until they have an effect.

use cman_types::Instant;
use core::time::Duration;

/// The wait stops doubling after this many repetitions, so that the factor cannot overflow.
const DOUBLINGS_MAX: u32 = 16;

/// The waits before the repetitions of an action: `first`, then `2 * step`, `4 * step`, and so on.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Schedule {
    pub(crate) first: Duration,
    pub(crate) step: Duration,
}

impl Schedule {
    pub(crate) const fn doubling(first: Duration) -> Self {
        Self { first, step: first }
    }
}

/// Repeats an action until it succeeds. The wait doubles up to `longest`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Backoff {
    step: Duration,
    longest: Duration,
    /// When the action is due next; `None` if there is nothing to repeat.
    due: Option<Instant>,
    /// How often the action was repeated.
    tries: u32,
    /// When the backoff started.
    since: Instant,
}

impl Backoff {
    pub(crate) const fn new(longest: Duration) -> Self {
        Self { step: Duration::ZERO, longest, due: None, tries: 0, since: Instant::ZERO }
    }

    /// Starts again with the first wait.
    pub(crate) fn restart(&mut self, now: Instant, Schedule { first, step }: Schedule) {
        self.due = Some(now + first);
        self.step = step;
        self.tries = 0;
        self.since = now;
    }

    /// Starts unless it is running.
    pub(crate) fn start(&mut self, now: Instant, schedule: impl FnOnce() -> Schedule) {
        if self.due.is_none() {
            self.restart(now, schedule());
        }
    }

    pub(crate) fn stop(&mut self) {
        self.due = None;
        self.tries = 0;
    }

    /// When the action is due next; [`Instant::FAR`] if there is nothing to repeat.
    pub(crate) fn due(&self) -> Instant {
        self.due.unwrap_or(Instant::FAR)
    }

    /// When the backoff started, if it is running.
    pub(crate) fn since(&self) -> Option<Instant> {
        self.due.map(|_| self.since)
    }

    /// How often the action was repeated.
    pub(crate) const fn tries(&self) -> u32 {
        self.tries
    }

    /// Whether the action is due. If so, it counts as repeated, and the next wait starts.
    pub(crate) fn is_due(&mut self, now: Instant) -> bool {
        let is_due = self.due() <= now;
        if is_due {
            self.tries = self.tries.saturating_add(1);
            self.due = Some(now + wait_after(self.step, self.longest, self.tries));
        }
        is_due
    }
}

/// Doubles `step` for each of `tries` repetitions, up to `longest`. The result is never shorter
/// than `step`.
pub(crate) fn wait_after(step: Duration, longest: Duration, tries: u32) -> Duration {
    step.saturating_mul(1 << tries.min(DOUBLINGS_MAX)).min(longest.max(step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_the_longest() {
        let ms = Duration::from_millis;
        let mut backoff = Backoff::new(ms(9));
        assert_eq!(backoff.due(), Instant::FAR);
        backoff.start(Instant::ZERO, || Schedule::doubling(ms(2)));

        let mut times = Vec::new();
        for _ in 0..4 {
            let due = backoff.due();
            assert!(!backoff.is_due(due.before(ms(1))));
            assert!(backoff.is_due(due));
            times.push(due.since(Instant::ZERO).as_millis());
        }
        // The waits are 2, 4, 8 and 9 ms.
        assert_eq!((times, backoff.tries()), (vec![2, 6, 14, 23], 4));
    }
}
