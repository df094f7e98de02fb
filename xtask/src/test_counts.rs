//! Holds the results of tests, and extracts the numbers of passed and failed tests from the output
//! of `cargo test`.

use std::ops::AddAssign;

/// How many tests, or other checks, have passed and failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TestCounts {
    pub(crate) passed: u64,
    pub(crate) failed: u64,
}

/// How one test went.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestResult {
    pub(crate) name: String,
    pub(crate) seconds: f64,
    pub(crate) passed: bool,
    /// Whether it failed because one of its waits reached its limit.
    pub(crate) timed_out: bool,
    /// An excerpt of its error, if it failed.
    pub(crate) error: Vec<String>,
    /// The error of the first attempt, if this was the second one.
    pub(crate) first_error: Option<Vec<String>>,
}

impl AddAssign for TestCounts {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
    }
}

impl TestCounts {
    /// The counts of these tests.
    pub(crate) fn of(results: &[TestResult]) -> Self {
        let passed = results.iter().filter(|result| result.passed).count() as u64;
        Self { passed, failed: results.len() as u64 - passed }
    }

    /// Parses the `test result:` line with which `cargo test` ends. Any other line counts as zero.
    pub(crate) fn of_line(line: &str) -> Self {
        if !line.starts_with("test result: ") {
            return Self::default();
        }
        Self { passed: number_before(line, "passed"), failed: number_before(line, "failed") }
    }
}

/// The number that stands before a word: 12 in `12 passed`; 0 if there is none.
fn number_before(line: &str, word: &str) -> u64 {
    let number =
        line.split_once(word).and_then(|(before, _)| before.split_whitespace().next_back());
    number.and_then(|number| number.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closing_lines_count() {
        let cargo = "test result: FAILED. 10 passed; 2 failed; 0 ignored; 0 measured; 0 filtered";
        assert_eq!(TestCounts::of_line(cargo), TestCounts { passed: 10, failed: 2 });
    }

    #[test]
    fn other_lines_count_as_zero() {
        let nested = "    test result: FAILED. 0 passed; 1 failed; 0 ignored";
        for line in [nested, "test a::b ... ok", "12 passed, 0 failed", "", "test result"] {
            assert_eq!(TestCounts::of_line(line), TestCounts::default(), "{line}");
        }
    }
}
