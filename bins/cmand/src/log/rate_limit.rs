//! Limits how often a repeated problem is logged.

use cman_types::Instant;
use std::time::Duration;

/// The shortest time between two lines of the same kind.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The rate limit for one kind of message.
#[derive(Debug, Default)]
pub(crate) struct RateLimitedLog {
    logged_at: Option<Instant>,
    /// Occurrences since the last line.
    count: u64,
}

impl RateLimitedLog {
    /// Logs a warning, with the number of occurrences, unless the last one was logged recently.
    pub(crate) fn warn(&mut self, now: Instant, what: impl FnOnce() -> String) {
        if let Some(line) = self.line_if_due(now, what) {
            tracing::warn!("{line}");
        }
    }

    /// Does the same for an event that is not a problem.
    pub(crate) fn info(&mut self, now: Instant, what: impl FnOnce() -> String) {
        if let Some(line) = self.line_if_due(now, what) {
            tracing::info!("{line}");
        }
    }

    pub(crate) fn has_logged_recently(&self, now: Instant) -> bool {
        self.logged_at.is_some_and(|last| now.since(last) < LOG_INTERVAL)
    }

    fn line_if_due(&mut self, now: Instant, what: impl FnOnce() -> String) -> Option<String> {
        Some(match self.count_if_due(now)? {
            1 => what(),
            count => format!("{} ({count} times since the last report)", what()),
        })
    }

    /// Counts an occurrence. If a line is due, returns the occurrences since the last line.
    fn count_if_due(&mut self, now: Instant) -> Option<u64> {
        self.count += 1;
        if self.has_logged_recently(now) {
            return None;
        }
        self.logged_at = Some(now);
        Some(std::mem::take(&mut self.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_warning_is_immediate_then_every_ten_seconds() {
        let mut rate_limit = RateLimitedLog::default();
        let mut at =
            |seconds: u64| rate_limit.count_if_due(Instant::ZERO + Duration::from_secs(seconds));
        // Each occurrence is given by its second. `Some(n)` means a line that stands for n
        // occurrences.
        assert_eq!((at(1), at(2), at(10)), (Some(1), None, None));
        assert_eq!((at(11), at(12), at(30)), (Some(3), None, Some(2)));
    }
}
