//! How long a test waits, and the error of a wait that has reached its limit.

use std::{fmt, time::Duration};

/// How long a test waits for something that should take a few seconds at most. It is generous,
/// because many tests share a busy machine. A test of a promised time uses a limit of its own.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Something that a test waited for did not happen in time.
///
/// This is the only failure that a busy machine can excuse. Never use it for something that
/// happened and should not have.
#[derive(Debug)]
pub struct TimedOut(pub String);

impl TimedOut {
    /// Marks this error in the output of a test. A test process has no other way to tell
    /// `cargo xtask test` how it failed, because its exit status is always the same.
    pub const TAG: &str = "[timed-out]";
}

impl fmt::Display for TimedOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", Self::TAG, self.0)
    }
}

impl std::error::Error for TimedOut {}
