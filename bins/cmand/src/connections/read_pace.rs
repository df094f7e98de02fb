//! Limits how often the daemon reads a connection that carries many small messages.
//!
//! If a client sends its messages one by one, and the daemon keeps up, the daemon wakes up for each
//! of them. Both then spend most of their time on wake-ups. So after several small reads in a row,
//! the daemon pauses for a moment, and then reads many messages at once.
//!
//! A pause does not help, but delays, a client that waits for the result of each message before it
//! sends the next. Such a client is recognized by a pause in which little has accumulated, and is
//! exempt from pauses for a while.

use std::time::{Duration, Instant};

/// A read of fewer bytes is small.
const SMALL_BYTES: usize = 4 << 10;
/// After more small reads than this in one interval, the daemon pauses until the interval ends.
const SMALL_READS_MAX: u32 = 8;
const INTERVAL: Duration = Duration::from_millis(1);
/// How long a connection is exempt from pauses after one that was useless.
const EXEMPTION_TIME: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct ReadPace {
    /// When the present interval began.
    interval_start: Option<Instant>,
    small_reads: u32,
    /// The bytes of the last read.
    last_bytes: usize,
    /// When the pause before the next read began.
    paused_at: Option<Instant>,
    exempt_until: Option<Instant>,
}

impl ReadPace {
    /// Counts a read.
    pub(super) fn count(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.last_bytes, bytes);
        // A pause was useless if it has not more than doubled the size of the read.
        if let Some(paused_at) = self.paused_at.take()
            && bytes <= before * 2
        {
            self.exempt_until = Some(paused_at + EXEMPTION_TIME);
        }
        self.small_reads = if bytes < SMALL_BYTES { self.small_reads + 1 } else { 0 };
    }

    /// How long to wait before the next read.
    pub(super) fn pause(&mut self, now: Instant) -> Option<Duration> {
        let interval_start = *self.interval_start.get_or_insert(now);
        let left = INTERVAL.saturating_sub(now.duration_since(interval_start));
        if left.is_zero() {
            self.interval_start = Some(now);
            self.small_reads = 0;
            return None;
        }

        let is_exempt = self.exempt_until.is_some_and(|until| now < until);
        let must_pause = self.small_reads > SMALL_READS_MAX && !is_exempt;
        self.paused_at = must_pause.then_some(now);
        must_pause.then_some(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_small_reads_in_a_row_are_slowed_down() {
        let mut pace = ReadPace::default();
        let start = Instant::now();
        let at = |microseconds| start + Duration::from_micros(microseconds);

        // Two small reads in each interval cause no pause.
        for read in 0..20 {
            assert_eq!(pace.pause(at(read * 500)), None);
            pace.count(100);
        }

        // Nine in one interval cause a pause until its end.
        assert_eq!(pace.pause(at(20_000)), None);
        for read in 0..9 {
            assert_eq!(pace.pause(at(20_000 + read)), None);
            pace.count(100);
        }
        assert_eq!(pace.pause(at(20_400)), Some(Duration::from_micros(600)));

        // A large read ends the series.
        pace.count(SMALL_BYTES);
        assert_eq!(pace.pause(at(20_500)), None);
    }

    #[test]
    fn a_client_that_waits_for_each_message_is_rarely_paused() {
        let mut pace = ReadPace::default();
        let start = Instant::now();
        let mut now = start;
        let mut pauses = 0;
        while now < start + Duration::from_secs(1) {
            let pause = pace.pause(now);
            pauses += u32::from(pause.is_some());
            now += pause.unwrap_or_default() + Duration::from_micros(30);
            pace.count(100);
        }
        assert_eq!(pauses, 4, "one pause for each period of exemption");
    }
}
