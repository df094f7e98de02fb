//! Parses times on the command line. A time is a number of seconds, or numbers with units.

use std::time::Duration;

/// The length of `1d`.
pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);

/// Reads a time such as `90`, `0.5`, `5m`, `1h 30m` or `2d`.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let expected = "expected seconds, or a time such as 90s, 5m, 2h or 1d";
    cman_config::parse_duration(text).ok_or_else(|| expected.to_owned())
}

/// Reads a time from one second to `HOURS_MAX` hours.
pub(crate) fn up_to_hours<const HOURS_MAX: u64>(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_secs(1)..=Duration::from_secs(HOURS_MAX * 3600);
    let time = parse(text).ok().filter(|time| allowed.contains(time));
    time.ok_or_else(|| format!("expected a time from 1s to {HOURS_MAX}h, such as 30m"))
}

/// Reads a time as a number of seconds, for a setting that cannot store fractions.
pub(crate) fn seconds(text: &str) -> Result<u32, String> {
    whole_units(parse(text)?, Duration::from_secs(1), "seconds")
}

/// Reads a time in which a number without a unit means days.
pub(crate) fn days(text: &str) -> Result<u32, String> {
    let days = text.trim().parse().or_else(|_| whole_units(parse(text)?, DAY, "days"));
    days.map_err(|_| "expected whole days, such as 30, 30d or 4w".to_owned())
}

/// Converts `time` to a number of `unit`s. Fails if that would need rounding.
fn whole_units(time: Duration, unit: Duration, unit_name: &str) -> Result<u32, String> {
    let count = u32::try_from(time.as_secs() / unit.as_secs());
    let count = count.map_err(|_| format!("expected at most {} {unit_name}", u32::MAX))?;
    if unit * count == time { Ok(count) } else { Err(format!("expected whole {unit_name}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_seconds_or_has_units() {
        for (text, ms) in [
            ("0", 0),
            ("0.5", 500),
            (" 90 ", 90_000),
            ("1m30s", 90_000),
            ("1.5 min", 90_000),
            ("PT90S", 90_000),
            ("250ms", 250),
            ("2H", 7_200_000),
            ("1d", 86_400_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        assert_eq!(parse(&u64::MAX.to_string()), Ok(Duration::from_secs(u64::MAX)));

        for text in ["", "-1", "-1s", "5m ago", "nan", "inf", "1e30", "1 month", "soon"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_that_is_not_a_whole_number_of_units_is_refused() {
        assert_eq!([seconds("5"), seconds("2m"), days("30"), days("4w")], [5, 120, 30, 28].map(Ok));
        for refused in [seconds("1500ms"), seconds("99999999999"), days("36h")] {
            assert!(refused.is_err(), "{refused:?}");
        }
    }

    #[test]
    fn a_limited_time_includes_its_limits() {
        // The limits are 1 s and 24 hours, which is 86400 s.
        let accepted = ["0", "1", "1d", "86401"].map(|text| up_to_hours::<24>(text).is_ok());
        assert_eq!(accepted, [false, true, true, false]);
    }
}
