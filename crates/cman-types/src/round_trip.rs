//! Estimates the round-trip time to another node, much as TCP and QUIC do (RFC 9002, section 5).

use core::time::Duration;

/// An estimate from at least one sample.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct RoundTrip {
    /// The moving average.
    pub smoothed: Duration,
    /// The moving average of the deviation from it.
    pub variation: Duration,
    /// The shortest sample. Unlike the averages, it does not grow when either node is paused.
    pub least: Duration,
    /// The last sample.
    pub latest: Duration,
}

impl RoundTrip {
    /// Returns the estimate after another measurement. `before` is `None` for the first one.
    #[must_use]
    pub fn with_sample(before: Option<Self>, sample: Duration) -> Self {
        let Some(before) = before else {
            // This initial variation gives a first timeout of one and a half round trips.
            return Self { smoothed: sample, variation: sample / 8, least: sample, latest: sample };
        };

        // As in the RFC, the sample has a weight of 1/8 in the average, and 1/4 in the variation.
        Self {
            smoothed: (before.smoothed * 7 + sample) / 8,
            variation: (before.variation * 3 + before.smoothed.abs_diff(sample)) / 4,
            least: before.least.min(sample),
            latest: sample,
        }
    }

    /// Returns the time within which an answer is expected.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        // On a very steady path the variation approaches zero, so the margin has a minimum.
        let margin = (self.variation * 4).max(self.smoothed / 8);
        self.smoothed + margin
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(samples_ms: impl IntoIterator<Item = u64>) -> RoundTrip {
        let samples = samples_ms.into_iter().map(Duration::from_millis);
        samples.fold(None, |before, sample| Some(RoundTrip::with_sample(before, sample))).unwrap()
    }

    #[test]
    fn the_timeout_leaves_room_for_the_variation() {
        assert_eq!(after([80]).timeout(), Duration::from_millis(120));
        assert_eq!(after([80; 20]).timeout(), Duration::from_millis(90));
        let varying = after([60, 100].repeat(20));
        assert!(varying.timeout() > Duration::from_millis(140), "{varying:?}");
    }

    #[test]
    fn one_very_slow_sample_is_forgotten() {
        let stalled = after([1, 900].into_iter().chain([1; 60]));
        assert_eq!(stalled.least, Duration::from_millis(1));
        assert!(stalled.timeout() < Duration::from_millis(2), "{stalled:?}");
    }
}
