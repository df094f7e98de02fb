//! A *figure* is one number that a scenario has measured, together with its limit.
//!
//! Tests check the figures of a single run. The program `measure` repeats a scenario, and judges
//! the runs together.

use anyhow::{Result, ensure};
use std::fmt;

/// How the runs of one figure are judged together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Judged {
    /// For a time or an amount: the median of the runs must be within the limit.
    ByMedian,
    /// For a count of events: every run must be within the limit.
    EveryRun,
    /// For information only.
    NotAtAll,
}

/// One measured number and its limit.
#[derive(Clone, Debug, PartialEq)]
pub struct Figure {
    /// The name of the measured value, the same in each run.
    pub what: String,
    /// The number.
    pub value: f64,
    /// The highest permitted value.
    pub limit: f64,
    /// Its unit: `ms`, `s`, `views`, ...
    pub unit: &'static str,
    /// How it is judged.
    pub judged: Judged,
}

impl Figure {
    /// A time or an amount, judged by its median.
    pub fn amount(what: impl Into<String>, value: f64, unit: &'static str, limit: f64) -> Self {
        Self { what: what.into(), value, limit, unit, judged: Judged::ByMedian }
    }

    /// A count, or something else that must hold in every run.
    pub fn strict(what: impl Into<String>, value: f64, unit: &'static str, limit: f64) -> Self {
        Self { what: what.into(), value, limit, unit, judged: Judged::EveryRun }
    }

    /// A number without a limit.
    pub fn information(what: impl Into<String>, value: f64, unit: &'static str) -> Self {
        Self { what: what.into(), value, limit: f64::INFINITY, unit, judged: Judged::NotAtAll }
    }

    /// Puts `prefix` before the name.
    #[must_use]
    pub fn of(mut self, prefix: &str) -> Self {
        self.what = format!("{prefix}: {}", self.what);
        self
    }

    /// Fails if the value exceeds the limit. For a time or an amount, the limit is first multiplied
    /// by `generosity`, because tests share their machine with other load.
    pub fn check(&self, generosity: f64) -> Result<()> {
        let limit = match self.judged {
            Judged::ByMedian => self.limit * generosity,
            Judged::EveryRun => self.limit,
            Judged::NotAtAll => return Ok(()),
        };
        ensure!(self.value <= limit, "{self}: more than {limit} {}", self.unit);
        Ok(())
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:.4} {}", self.what, self.value, self.unit)?;
        if self.judged != Judged::NotAtAll {
            write!(f, " (limit {})", self.limit)?;
        }
        Ok(())
    }
}

/// The factor by which a time or an amount may exceed its limit in a test.
pub const GENEROSITY: f64 = 3.0;

/// Checks every figure with [`GENEROSITY`]. Prints all of them first, to help explain a failure.
pub fn check_all(figures: &[Figure]) -> Result<()> {
    for figure in figures {
        println!("{figure}");
    }
    figures.iter().try_for_each(|figure| figure.check(GENEROSITY))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generosity_applies_to_amounts_but_not_to_counts() {
        assert!(Figure::amount("time", 2.9, "s", 1.0).check(3.0).is_ok());
        assert!(Figure::amount("time", 3.1, "s", 1.0).check(3.0).is_err());
        assert!(Figure::strict("views", 1.0, "views", 0.0).check(3.0).is_err());
        assert!(Figure::information("cpu", 1e9, "s").check(1.0).is_ok());
    }

    #[test]
    fn a_figure_that_is_not_a_number_fails() {
        assert!(Figure::amount("time", f64::NAN, "s", 1.0).check(3.0).is_err());
    }
}
