//! Limits how often a connection is read that carries many small messages.
//!
//! A client that sends each message by itself wakes this thread for each one, if the thread is
//! faster. Both then spend most of their time on waking up. After a few such reads in a row the
//! thread waits for a moment, and takes many messages at once.

use std::time::{Duration, Instant};

/// A read of fewer bytes is small.
const SMALL_BYTES: usize = 4 << 10;
/// So many small reads in one interval are normal. Clients that wait for an answer need fewer.
const SMALL_READS_MAX: u32 = 8;
const INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(super) struct ReadPace {
    /// When the present interval began.
    since: Option<Instant>,
    small_reads: u32,
}

impl ReadPace {
    /// Counts a read.
    pub(super) const fn count(&mut self, bytes: usize) {
        self.small_reads = if bytes < SMALL_BYTES { self.small_reads + 1 } else { 0 };
    }

    /// How long to wait before the next read.
    pub(super) fn pause(&mut self, now: Instant) -> Option<Duration> {
        let since = *self.since.get_or_insert(now);
        let left = INTERVAL.saturating_sub(now.duration_since(since));
        if left.is_zero() {
            (self.since, self.small_reads) = (Some(now), 0);
            return None;
        }
        (self.small_reads > SMALL_READS_MAX).then_some(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_small_reads_in_a_row_are_slowed_down() {
        let (mut pace, start) = (ReadPace::default(), Instant::now());
        let at = |microseconds| start + Duration::from_micros(microseconds);
        for read in 0..20 {
            assert_eq!(pace.pause(at(read * 500)), None, "they are rare");
            pace.count(100);
        }
        assert_eq!(pace.pause(at(20_000)), None);
        for read in 0..9 {
            assert_eq!(pace.pause(at(20_000 + read)), None);
            pace.count(100);
        }
        assert_eq!(pace.pause(at(20_400)), Some(Duration::from_micros(600)));
        pace.count(SMALL_BYTES);
        assert_eq!(pace.pause(at(20_500)), None, "many messages at once");
    }
}
