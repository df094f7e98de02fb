//! Time limits.

use cman_cli::Failure;
use cman_client::connection::REPLY_TIMEOUT;
use std::time::{Duration, Instant};

/// The minimum time for the last reply, after the time limit has passed.
const LAST_REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// The exit status after a time limit, and for nothing else.
const TIMED_OUT: u8 = 2;

/// The failure when the time limit has passed.
pub(crate) fn timed_out(sentence: impl Into<String>, advice: impl Into<String>) -> Failure {
    Failure { status: TIMED_OUT, ..Failure::new(sentence, advice) }
}

/// The time limit of a command, if any.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline(Option<Instant>);

impl Deadline {
    /// Starts a limit; there is none without a time, or with 0.
    pub(crate) fn after(time: Option<Duration>) -> Self {
        Self(time.filter(|time| !time.is_zero()).and_then(|time| Instant::now().checked_add(time)))
    }

    /// Starts a limit of this many seconds.
    pub(crate) fn in_seconds(seconds: u64) -> Self {
        Self::after(Some(Duration::from_secs(seconds)))
    }

    /// The remaining time; `None` without a limit.
    pub(crate) fn left(self) -> Option<Duration> {
        self.0.map(|end| end.saturating_duration_since(Instant::now()))
    }

    /// The timeout for a reply. After the limit it still leaves a healthy daemon enough time.
    pub(crate) fn patience(self) -> Duration {
        self.left().map_or(REPLY_TIMEOUT, |left| left.clamp(LAST_REPLY_TIMEOUT, REPLY_TIMEOUT))
    }

    /// The timeout for a reply that may take long; `None` without a limit.
    pub(crate) fn long_patience(self) -> Option<Duration> {
        self.left().map(|left| left.max(LAST_REPLY_TIMEOUT))
    }

    /// Returns whether the limit has passed.
    pub(crate) fn has_passed(self) -> bool {
        self.left() == Some(Duration::ZERO)
    }

    /// Checks a condition at intervals. Returns whether it became true within the limit.
    pub(crate) fn wait_until(self, interval: Duration, condition: impl Fn() -> bool) -> bool {
        while !condition() {
            if self.has_passed() {
                return false;
            }
            self.sleep(interval);
        }
        true
    }

    /// Sleeps for `span`, but not beyond the limit.
    pub(crate) fn sleep(self, span: Duration) {
        std::thread::sleep(self.left().map_or(span, |left| left.min(span)));
    }
}
