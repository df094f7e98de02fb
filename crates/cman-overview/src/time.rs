//! Formats times that are given in nanoseconds since 1970.

use jiff::{Timestamp, tz::TimeZone};

/// RFC 3339 in UTC with milliseconds.
#[must_use]
pub fn rfc3339_ms(unix_ns: u64) -> String {
    timestamp(unix_ns).strftime("%Y-%m-%dT%H:%M:%S.%3fZ").to_string()
}

/// RFC 3339 in UTC with microseconds.
#[must_use]
pub fn rfc3339_us(unix_ns: u64) -> String {
    timestamp(unix_ns).strftime("%Y-%m-%dT%H:%M:%S.%6fZ").to_string()
}

/// Local date and time in seconds.
#[must_use]
pub fn local(unix_ns: u64) -> String {
    local_as(unix_ns, "%F %H:%M:%S")
}

/// Local date and time in milliseconds.
#[must_use]
pub fn local_ms(unix_ns: u64) -> String {
    local_as(unix_ns, "%F %H:%M:%S.%3f")
}

/// Local time in seconds, without the date.
pub(crate) fn of_day(unix_ns: u64) -> String {
    local_as(unix_ns, "%H:%M:%S")
}

fn local_as(unix_ns: u64, format: &str) -> String {
    timestamp(unix_ns).to_zoned(TimeZone::system()).strftime(format).to_string()
}

/// The conversion cannot fail: the largest `u64` is in the year 2554, which a `Timestamp` can hold.
fn timestamp(unix_ns: u64) -> Timestamp {
    Timestamp::from_nanosecond(i128::from(unix_ns)).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_cut_and_never_rounded_up() {
        let ns = 1_795_359_845_123_999_999;
        assert_eq!(rfc3339_ms(ns), "2026-11-22T15:04:05.123Z");
        assert_eq!(rfc3339_us(ns), "2026-11-22T15:04:05.123999Z");
    }

    #[test]
    fn every_instant_has_a_text() {
        assert_eq!(rfc3339_ms(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(rfc3339_us(u64::MAX), "2554-07-21T23:34:33.709551Z");
    }
}
