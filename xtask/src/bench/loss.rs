//! The packet loss that a benchmark injects into the network. It is kept in tenths of a percent, so
//! that it can be compared exactly and used as a key.

use anyhow::{Context, Result, ensure};
use std::{fmt, str::FromStr};

/// The greatest loss that can be requested, in tenths of a percent.
const TENTHS_MAX: u16 = 500;

/// How many datagrams are lost on each path, in tenths of a percent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Loss(u16);

impl Loss {
    /// Nothing is lost.
    pub(crate) const NONE: Self = Self(0);

    /// 1 %.
    pub(crate) const ONE: Self = Self(10);
    /// 5 %.
    pub(crate) const FIVE: Self = Self(50);
    /// 30 %.
    pub(crate) const THIRTY: Self = Self(300);

    pub(crate) fn percent(self) -> f64 {
        f64::from(self.0) / 10.0
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} %", self.percent())
    }
}

impl FromStr for Loss {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (whole, tenths) = text.split_once('.').unwrap_or((text, "0"));
        let expected = "expected percent from 0 to 50 with at most one decimal place, as in 0.1";
        ensure!(tenths.len() == 1, expected);
        let whole: u16 = whole.parse().context(expected)?;
        let tenths: u16 = tenths.parse().context(expected)?;
        let all = whole.saturating_mul(10).saturating_add(tenths);
        ensure!(all <= TENTHS_MAX, expected);
        Ok(Self(all))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percents_are_read_with_one_decimal_place() {
        let read = |text: &str| text.parse::<Loss>().ok();
        assert_eq!(read("0"), Some(Loss::NONE));
        assert_eq!(read("0.1"), Some(Loss(1)));
        assert_eq!(read("30"), Some(Loss::THIRTY));
        for wrong in ["", "-1", "50.1", "0.01", "1.", ".", "99999", "1%"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
        assert_eq!(Loss(1).to_string(), "0.1 %");
    }
}
