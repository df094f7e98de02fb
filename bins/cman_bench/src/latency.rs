//! Computes percentiles of latencies in constant memory.
//!
//! Latencies are counted in a log-linear histogram, as in `HdrHistogram`: each power of two of
//! nanoseconds is divided into [`STEPS`] buckets of equal width.

use std::time::Duration;

/// The number of buckets (*steps*) within each power of two. It gives a resolution of about 1.6
/// percent.
const STEPS: u32 = 64;
/// The number of bits of a step.
const STEP_BITS: u32 = STEPS.trailing_zeros();

/// A histogram of latencies.
#[derive(Clone, Debug)]
pub(crate) struct Latencies {
    /// Indexed by power of two and step.
    counts: Vec<u64>,
    total: u64,
}

impl Default for Latencies {
    fn default() -> Self {
        // The values below `STEPS` take one row of buckets, and each higher bit takes another.
        let len = usize::try_from((u64::BITS - STEP_BITS + 1) * STEPS).unwrap_or(0);
        Self { counts: vec![0; len], total: 0 }
    }
}

impl Latencies {
    pub(crate) fn add(&mut self, latency: Duration) {
        let nanoseconds = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        if let Some(count) = self.counts.get_mut(bucket(nanoseconds)) {
            *count += 1;
            self.total += 1;
        }
    }

    /// The latency in microseconds that `permille` thousandths of the messages do not exceed;
    /// `None` without messages.
    pub(crate) fn permille_us(&self, permille: u64) -> Option<f64> {
        let wanted = (self.total * permille).div_ceil(1000).max(1);
        let mut seen = 0;
        let bucket = self.counts.iter().position(|count| {
            seen += count;
            seen >= wanted
        })?;
        Some(Duration::from_nanos(largest_in(bucket)).as_secs_f64() * 1e6)
    }
}

/// The index of the bucket for a value. Values below `2 * STEPS` have a bucket each. A larger one
/// is shifted right until it is in `STEPS..2 * STEPS`, and each bit of shift adds `STEPS` to the
/// index.
fn bucket(value: u64) -> usize {
    let shift = (u64::BITS - value.leading_zeros()).saturating_sub(STEP_BITS + 1);
    let step = value >> shift;
    usize::try_from(u64::from(shift) * u64::from(STEPS) + step).unwrap_or(usize::MAX)
}

/// The largest value of a bucket. This inverts [`bucket`]: it finds the first value of the next
/// bucket, and subtracts one.
fn largest_in(bucket: usize) -> u64 {
    let bucket = u64::try_from(bucket).unwrap_or(u64::MAX);
    let steps = u64::from(STEPS);
    let shift = (bucket / steps).saturating_sub(1);
    let step = bucket - shift * steps;
    u32::try_from(shift)
        .ok()
        .and_then(|shift| (step + 1).checked_mul(1_u64.checked_shl(shift)?))
        .map_or(u64::MAX, |next| next - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_lies_in_its_bucket_and_buckets_are_narrow() {
        let mut previous_index = 0;
        let near_powers_of_two =
            (10..63).flat_map(|bit| [(1 << bit) - 1, 1 << bit, (1 << bit) + 7]);
        for value in (0..1000).chain(near_powers_of_two) {
            let index = bucket(value);
            let top = largest_in(index);
            assert!(index >= previous_index, "{value}");
            // The test allows twice the nominal resolution of 1/64.
            assert!(
                value <= top && top - value <= value / 32,
                "{value} is in a bucket up to {top}"
            );
            previous_index = index;
        }
        assert!(bucket(u64::MAX) < Latencies::default().counts.len());
    }

    #[test]
    fn percentiles_count_from_below() {
        let mut latencies = Latencies::default();
        assert_eq!(latencies.permille_us(500), None);

        for micros in 1..=1000 {
            latencies.add(Duration::from_micros(micros));
        }
        // A percentile is the top of its bucket, so it may be off by a few percent.
        let near = |permille, expected: f64| {
            let got = latencies.permille_us(permille).unwrap();
            assert!((got - expected).abs() < expected / 30.0, "{permille}: {got}");
        };
        near(500, 500.0);
        near(990, 990.0);
        near(999, 999.0);
    }
}
