//! Durations as text for operators: rounded, with a fitting unit.

use core::{fmt, time::Duration};

/// Shows a duration in at most two units, such as `87 ms`, `2.5 s`, `42 s` or `3 min 20 s`.
///
/// The duration is rounded before the unit is chosen, so 999.6 ms become `1 s`, not `1000 ms`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span(pub Duration);

/// Durations below this number of seconds are shown with tenths.
const TENTHS_BELOW: u128 = 10;

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos = self.0.as_nanos();
        let rounded = |unit: Duration| (nanos + unit.as_nanos() / 2) / unit.as_nanos();

        let milliseconds = rounded(Duration::from_millis(1));
        if milliseconds < 1000 {
            return write!(f, "{milliseconds} ms");
        }

        let tenths = rounded(Duration::from_millis(100));
        if tenths < TENTHS_BELOW * 10 {
            return match tenths % 10 {
                0 => write!(f, "{} s", tenths / 10),
                tenth => write!(f, "{}.{tenth} s", tenths / 10),
            };
        }

        let seconds = rounded(Duration::from_secs(1));
        let minutes = rounded(Duration::from_secs(60));
        let hours = rounded(Duration::from_secs(3600));
        if seconds < 120 {
            write!(f, "{seconds} s")
        } else if seconds < 3600 {
            write_two_units(f, (seconds / 60, "min"), (seconds % 60, "s"))
        } else if minutes < 48 * 60 {
            write_two_units(f, (minutes / 60, "h"), (minutes % 60, "min"))
        } else {
            write_two_units(f, (hours / 24, "d"), (hours % 24, "h"))
        }
    }
}

/// Writes an amount of a large unit, followed by an amount of a small unit unless that is zero.
fn write_two_units(
    f: &mut fmt::Formatter<'_>,
    (large, large_unit): (u128, &str),
    (small, small_unit): (u128, &str),
) -> fmt::Result {
    if small == 0 {
        write!(f, "{large} {large_unit}")
    } else {
        write!(f, "{large} {large_unit} {small} {small_unit}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(milliseconds: u64) -> String {
        Span(Duration::from_millis(milliseconds)).to_string()
    }

    #[test]
    fn nearly_a_second_is_rounded_up() {
        assert_eq!(Span(Duration::from_secs_f32(0.999_999_7)).to_string(), "1 s");
        assert_eq!(Span(Duration::from_micros(999_400)).to_string(), "999 ms");
        assert_eq!(Span(Duration::ZERO).to_string(), "0 ms");
    }

    #[test]
    fn each_size_has_its_unit() {
        for (milliseconds, expected) in [
            (87, "87 ms"),
            (1000, "1 s"),
            (2450, "2.5 s"),
            (9949, "9.9 s"),
            (9950, "10 s"),
            (42_499, "42 s"),
            (119_499, "119 s"),
            (120_000, "2 min"),
            (200_000, "3 min 20 s"),
            (3_599_499, "59 min 59 s"),
            (3_599_500, "1 h"),
            (18_720_000, "5 h 12 min"),
            (172_800_000, "2 d"),
            (187_200_000, "2 d 4 h"),
        ] {
            assert_eq!(shown(milliseconds), expected, "{milliseconds} ms");
        }
        assert!(Span(Duration::MAX).to_string().contains(" d "));
    }
}
