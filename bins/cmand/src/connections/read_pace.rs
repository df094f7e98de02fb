//! Limits how often a connection is read that carries many small messages.
//!
//! A client that sends each message by itself wakes this thread for each one, if the thread is
//! faster. Both then spend most of their time on waking up. After a few such reads in a row the
//! thread waits for a moment, and takes many messages at once. A client that waits for each of its
//! messages sends nothing in such a pause, so it is spared the next ones.

use std::time::{Duration, Instant};

/// A read of fewer bytes is small.
const SMALL_BYTES: usize = 4 << 10;
/// So many small reads in one interval are normal.
const SMALL_READS_MAX: u32 = 8;
const INTERVAL: Duration = Duration::from_millis(1);
/// How long there are no pauses after one that has gathered nothing.
const RESPITE: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct ReadPace {
    /// When the present interval began.
    since: Option<Instant>,
    small_reads: u32,
    /// The bytes of the last read.
    last_bytes: usize,
    /// When the pause before the next read began.
    paused_at: Option<Instant>,
    respite_until: Option<Instant>,
}

impl ReadPace {
    /// Counts a read.
    pub(super) fn count(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.last_bytes, bytes);
        if let Some(at) = self.paused_at.take().filter(|_| bytes <= before * 2) {
            self.respite_until = Some(at + RESPITE);
        }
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
        let is_spared = self.respite_until.is_some_and(|until| now < until);
        self.paused_at = (self.small_reads > SMALL_READS_MAX && !is_spared).then_some(now);
        self.paused_at.map(|_| left)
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

    #[test]
    fn a_client_that_waits_for_each_message_is_rarely_paused() {
        let (mut pace, start) = (ReadPace::default(), Instant::now());
        let (mut now, mut pauses) = (start, 0);
        while now < start + Duration::from_secs(1) {
            let pause = pace.pause(now);
            pauses += u32::from(pause.is_some());
            now += pause.unwrap_or_default() + Duration::from_micros(30);
            pace.count(100);
        }
        assert_eq!(pauses, 4);
    }
}
