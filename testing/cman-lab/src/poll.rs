//! Waits for something by checking it again and again, up to a time limit.
//!
//! Reaching the limit is not an error here. The caller knows what it was waiting for, and whether a
//! busy machine excuses the failure. If so, it returns [`TimedOut`](crate::timeout::TimedOut).

use anyhow::Result;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// The pause between two checks.
#[derive(Clone, Copy, Debug)]
pub struct Interval {
    min: Duration,
    max: Duration,
}

impl Interval {
    /// Always the same pause.
    pub const fn fixed_ms(pause_ms: u64) -> Self {
        Self::growing_ms(pause_ms, pause_ms)
    }

    /// A tenth of the time waited so far, within these bounds. A short wait then ends promptly, and
    /// a long one leaves the processors to the daemons.
    pub const fn growing_ms(min_ms: u64, max_ms: u64) -> Self {
        Self { min: Duration::from_millis(min_ms), max: Duration::from_millis(max_ms) }
    }

    fn after(self, waited: Duration) -> Duration {
        (waited / 10).clamp(self.min, self.max)
    }
}

/// Calls `check` until it returns a value or an error, and at least once. Returns `None` if `limit`
/// has passed without either.
pub fn until_some<T>(
    limit: Duration,
    interval: Interval,
    mut check: impl FnMut() -> Result<Option<T>>,
) -> Result<Option<T>> {
    let start = Instant::now();
    loop {
        let found = check()?;
        if found.is_some() || start.elapsed() >= limit {
            return Ok(found);
        }
        sleep(interval.after(start.elapsed()));
    }
}

/// Like [`until_some`], for a condition. Returns whether it became true.
pub fn until(
    limit: Duration,
    interval: Interval,
    mut condition: impl FnMut() -> Result<bool>,
) -> Result<bool> {
    let found = until_some(limit, interval, || Ok(condition()?.then_some(())))?;
    Ok(found.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the checks of a wait that ends at the third one.
    fn checks_within(limit: Duration) -> (bool, u32) {
        let mut checks = 0;
        let is_met = until(limit, Interval::fixed_ms(1), || {
            checks += 1;
            Ok(checks == 3)
        });
        (is_met.unwrap(), checks)
    }

    #[test]
    fn a_wait_ends_with_its_condition_or_its_limit() {
        assert_eq!(checks_within(Duration::from_secs(60)), (true, 3));
        assert_eq!(checks_within(Duration::ZERO), (false, 1));
    }

    #[test]
    fn the_interval_grows_within_its_bounds() {
        let interval = Interval::growing_ms(20, 200);
        let after = |seconds| interval.after(Duration::from_secs(seconds)).as_millis();
        assert_eq!([after(0), after(1), after(60)], [20, 100, 200]);
    }
}
