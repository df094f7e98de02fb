//! The time limit of a command that waits for something, usually set with `--timeout`.
//!
//! A command may wait in several steps, and ask the daemon many times. All steps share one
//! [`Deadline`], from which they derive their own timeouts.

use cman_client::connection::REPLY_TIMEOUT;
use cman_tool_support::Failure;
use std::{
    convert::Infallible,
    time::{Duration, Instant},
};

/// The daemon gets at least this long to reply, even if the time limit is near or has passed.
/// Otherwise a healthy daemon would seem to hang.
const LAST_REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// The exit status that tells a script that the time limit has passed.
const TIMED_OUT: u8 = 2;

/// Creates the failure for a command whose time limit has passed.
pub(crate) fn timed_out(sentence: impl Into<String>, advice: impl Into<String>) -> Failure {
    Failure { status: TIMED_OUT, ..Failure::new(sentence, advice) }
}

/// The time limit of a command, if any.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline(Option<Instant>);

impl Deadline {
    /// Sets the deadline to `time` from now. Both `None` and zero mean that there is no limit.
    pub(crate) fn after(time: Option<Duration>) -> Self {
        Self(time.filter(|time| !time.is_zero()).and_then(|time| Instant::now().checked_add(time)))
    }

    /// Sets the deadline to this many seconds from now.
    pub(crate) fn in_seconds(seconds: u64) -> Self {
        Self::after(Some(Duration::from_secs(seconds)))
    }

    /// The remaining time; `None` without a limit.
    pub(crate) fn left(self) -> Option<Duration> {
        self.0.map(|end| end.saturating_duration_since(Instant::now()))
    }

    /// Returns how long to wait for an ordinary reply of the daemon.
    pub(crate) fn patience(self) -> Duration {
        self.left().map_or(REPLY_TIMEOUT, |left| left.clamp(LAST_REPLY_TIMEOUT, REPLY_TIMEOUT))
    }

    /// Returns how long to wait for a reply that may take long, such as that to a shutdown request.
    /// `None` means forever.
    pub(crate) fn long_patience(self) -> Option<Duration> {
        self.left().map(|left| left.max(LAST_REPLY_TIMEOUT))
    }

    /// Returns whether the limit has passed.
    pub(crate) fn has_passed(self) -> bool {
        self.left() == Some(Duration::ZERO)
    }

    /// Reads a state at intervals, until `is_done` accepts it or the limit has passed. Returns the
    /// last state in both cases, so that the caller can say what is still missing.
    ///
    /// The state is read at least once, and once more when the limit has passed. An error of `read`
    /// ends the wait.
    pub(crate) fn poll<T, E>(
        self,
        interval: Duration,
        mut read: impl FnMut() -> Result<T, E>,
        is_done: impl Fn(&T) -> bool,
    ) -> Result<T, E> {
        loop {
            let state = read()?;
            if is_done(&state) || self.has_passed() {
                return Ok(state);
            }
            self.sleep(interval);
        }
    }

    /// Checks a condition at intervals. Returns whether it became true within the limit.
    pub(crate) fn wait_until(self, interval: Duration, condition: impl Fn() -> bool) -> bool {
        let check = || Ok::<_, Infallible>(condition());
        let Ok(is_true) = self.poll(interval, check, |&is_true| is_true);
        is_true
    }

    /// The earlier of this limit and another one.
    pub(crate) fn min(self, other: Self) -> Self {
        Self(self.0.into_iter().chain(other.0).min())
    }

    /// Sleeps for `span`, but not beyond the limit.
    pub(crate) fn sleep(self, span: Duration) {
        std::thread::sleep(self.left().map_or(span, |left| left.min(span)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Polls a counter until it reaches 3, and returns its last value.
    fn count_to_three(deadline: Deadline) -> Result<u32, Infallible> {
        let mut count = 0;
        let read = || {
            count += 1;
            Ok(count)
        };
        deadline.poll(Duration::from_millis(1), read, |&count| count == 3)
    }

    #[test]
    fn a_limit_of_zero_never_ends_the_wait() {
        assert_eq!(count_to_three(Deadline::after(Some(Duration::ZERO))), Ok(3));
    }

    #[test]
    fn the_state_is_read_once_if_the_limit_has_already_passed() {
        assert_eq!(count_to_three(Deadline(Some(Instant::now()))), Ok(1));
    }
}
