//! Formats the time at the beginning of a line of the log.

use jiff::Timestamp;
use std::time::Duration;

/// Formats a time as RFC 3339, in UTC and with milliseconds.
pub(crate) fn format(since_1970: Duration) -> String {
    let time = Timestamp::UNIX_EPOCH.checked_add(since_1970).unwrap_or(Timestamp::MAX);
    format!("{time:.3}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_three_decimals_and_are_never_rounded_up() {
        assert_eq!(format(Duration::ZERO), "1970-01-01T00:00:00.000Z");
        assert_eq!(format(Duration::from_millis(951_782_400_007)), "2000-02-29T00:00:00.007Z");
        assert_eq!(format(Duration::from_secs(1_795_359_845)), "2026-11-22T15:04:05.000Z");
        assert_eq!(format(Duration::from_nanos(999_999_999)), "1970-01-01T00:00:00.999Z");
    }
}
