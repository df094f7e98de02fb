//! Simulated time. The simulation has one true time line, called *real* time. Each host also has
//! its own monotonic [`Clock`], which starts at an arbitrary value and may run slightly fast or
//! slow.

use cman_types::{Instant, Prng};
use core::time::Duration;

/// The rate of an exact clock. A rate is the number of nanoseconds by which a clock advances in a
/// million nanoseconds of real time.
pub const PERFECT: u64 = 1_000_000;

/// How far a rate may differ from [`PERFECT`]. The protocol assumes at most 1 %, and calls that
/// rho.
pub const ERROR_MAX: u64 = 10_000;

/// Simulated real time in nanoseconds since the world began.
pub type Real = u64;

/// Converts a duration to nanoseconds. The result saturates after 584 years.
#[must_use]
pub fn nanos(duration: Duration) -> Real {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Draws a random duration below `limit`.
pub fn up_to(prng: &mut Prng, limit: Duration) -> Duration {
    Duration::from_nanos(prng.below(nanos(limit).max(1)))
}

/// A monotonic clock that gains or loses at a constant rate.
#[derive(Clone, Debug)]
pub struct Clock {
    /// At this real time the clock shows `anchor_local`. Later readings are extrapolated from
    /// there.
    anchor_real: Real,
    anchor_local: u64,
    /// Ticks in a million nanoseconds of real time.
    rate: u64,
}

impl Clock {
    /// A clock that shows `offset` when the world begins and ticks `rate` times in a million
    /// nanoseconds.
    #[must_use]
    pub fn new(offset: u64, rate: u64) -> Self {
        Self { anchor_real: 0, anchor_local: offset, rate }
    }

    /// What the clock shows at `real`.
    #[must_use]
    pub fn local(&self, real: Real) -> Instant {
        let elapsed = u128::from(real.saturating_sub(self.anchor_real));
        let ticks = elapsed * u128::from(self.rate) / u128::from(PERFECT);
        let ticks = u64::try_from(ticks).unwrap_or(u64::MAX);
        Instant::from_nanos(self.anchor_local.saturating_add(ticks))
    }

    /// The first real time at which the clock shows at least `local`. For [`Instant::FAR`], which
    /// means "never", the result is `Real::MAX`.
    #[must_use]
    pub fn real_at(&self, local: Instant) -> Real {
        let ticks = u128::from(local.as_nanos().saturating_sub(self.anchor_local));
        let elapsed = (ticks * u128::from(PERFECT)).div_ceil(u128::from(self.rate));
        u64::try_from(elapsed).unwrap_or(u64::MAX).saturating_add(self.anchor_real)
    }

    /// From `real` on, the clock stands still for this long.
    pub fn stand_still(&mut self, real: Real, span: Duration) {
        self.anchor_local = self.local(real).as_nanos();
        self.anchor_real = real + nanos(span);
    }

    /// From `real` on the clock ticks at another rate.
    pub fn set_rate(&mut self, real: Real, rate: u64) {
        self.anchor_local = self.local(real).as_nanos();
        self.anchor_real = real;
        self.rate = rate;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversion_to_real_time_inverts_conversion_to_local_time() {
        for rate in [PERFECT - ERROR_MAX, PERFECT, PERFECT + ERROR_MAX] {
            let mut clock = Clock::new(77, rate);
            clock.set_rate(5_000, rate);
            for real in [5_000, 5_001, 123_456_789, 7_000_000_000_000] {
                let shown = clock.local(real);
                let back = clock.real_at(shown);
                assert!(back <= real && clock.local(back) == shown, "{rate} {real} {back}");
            }
        }
    }

    #[test]
    fn a_change_of_rate_does_not_jump() {
        let mut clock = Clock::new(0, PERFECT);
        let before = clock.local(1_000_000);
        clock.set_rate(1_000_000, PERFECT + ERROR_MAX);
        assert_eq!(clock.local(1_000_000), before);
        assert_eq!(clock.local(2_000_000).since(before), Duration::from_nanos(1_010_000));
    }

    #[test]
    fn a_clock_that_stands_still_loses_that_time() {
        let mut clock = Clock::new(0, PERFECT);
        clock.stand_still(100, Duration::from_nanos(50));
        let shown = [100, 149, 160].map(|real| clock.local(real).as_nanos());
        assert_eq!(shown, [100, 100, 110]);
        assert_eq!(clock.real_at(Instant::from_nanos(110)), 160);
    }

    #[test]
    fn the_end_of_time_is_never_reached() {
        assert_eq!(Clock::new(0, PERFECT - ERROR_MAX).real_at(Instant::FAR), u64::MAX);
    }
}
