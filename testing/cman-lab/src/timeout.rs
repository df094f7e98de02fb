//! The error of a wait that has reached its limit.

use std::fmt;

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
