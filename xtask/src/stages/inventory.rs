//! `cargo xtask suites` lists the tests of each *suite* (a group of tests that run together), and
//! checks that no test has dropped out unnoticed.
//!
//! Tests are selected by patterns of their names: for suites, for retries, for the settings
//! of nextest and for the release checks. If a test is renamed, such a pattern silently stops
//! matching it. So CI checks two things. Every alternative of every pattern must match a test, and
//! every test that is not marked as ignored must belong to a suite.

use super::{nextest, second_attempt, suites};
use crate::{release_checks, repository};
use anyhow::{Result, ensure};
use std::{collections::BTreeSet, fs};

/// Prints one line for each test of each suite, and then the size of each suite. Comparing this
/// output before and after a change shows which tests have been added, renamed or moved.
pub(crate) fn print() -> Result<()> {
    nextest::ensure()?;
    let mut sizes = Vec::new();
    for suite in suites::ALL {
        let tests = suite.tests()?;
        for test in &tests {
            println!("{}: {} {}", suite.name, test.binary, test.name);
        }
        sizes.push(format!("{:>6} {}", tests.len(), suite.name));
    }
    println!("{}", sizes.join("\n"));
    check()
}

/// Fails if a pattern matches no test, or if a test belongs to no suite.
pub(super) fn check() -> Result<()> {
    let mut outside_suites = nextest::list("all()", "default")?;
    for suite in suites::ALL {
        let members = suite.tests()?;
        outside_suites.retain(|test| !members.contains(test));
    }

    let mut findings = Vec::new();
    for test in outside_suites {
        findings.push(format!("the test {} of {} is in no suite", test.name, test.binary));
    }
    let all_tests = nextest::list("all()", "all")?;
    for pattern in patterns()? {
        if !all_tests.iter().any(|test| matches(&pattern, &test.name)) {
            findings.push(format!("the pattern `{pattern}` matches no test"));
        }
    }
    ensure!(
        findings.is_empty(),
        "{}\nIf a test was renamed, update its patterns in xtask/src and .config/nextest.toml.",
        findings.join("\n")
    );
    Ok(())
}

/// Collects all patterns. Each is a part of a test's name, or its beginning if it starts with `^`.
fn patterns() -> Result<BTreeSet<String>> {
    let mut patterns = BTreeSet::new();
    for file in repository::files()? {
        let has_filters = file.starts_with("xtask/src") || file.starts_with(".config");
        if has_filters && !file.ends_with(file!()) {
            patterns.extend(patterns_in(&fs::read_to_string(repository::root().join(file))?));
        }
    }
    patterns.extend(second_attempt::NOT_ABOUT_SAFETY.iter().map(|module| format!("^{module}")));
    patterns.extend(suites::NEED_ROOT.iter().map(|(test, _)| (*test).to_owned()));
    patterns.extend(release_checks::test_modules().map(str::to_owned));
    Ok(patterns)
}

/// Finds the filters of the form `test(/EXPRESSION/)` in a file, and returns their alternatives.
fn patterns_in(text: &str) -> Vec<String> {
    let mut patterns = Vec::new();
    for filter in text.split("test(/").skip(1) {
        let Some((expression, _)) = filter.split_once("/)") else { continue };
        // A long string in Rust continues after a backslash on the next line.
        let expression = expression.replace(|c: char| c == '\\' || c.is_whitespace(), "");
        patterns.extend(alternatives(&mut expression.chars()));
    }
    patterns
}

/// Multiplies out a regular expression that has only groups and alternatives: `^(a|b)::|c` gives
/// `^a::`, `^b::` and `c`. It stops after the parenthesis that closes the current group.
fn alternatives(expression: &mut impl Iterator<Item = char>) -> Vec<String> {
    let mut finished = Vec::new();
    let mut current = vec![String::new()];
    while let Some(character) = expression.next() {
        let endings = match character {
            ')' => break,
            '|' => {
                finished.append(&mut current);
                current.push(String::new());
                continue;
            }
            '(' => alternatives(expression),
            literal => vec![literal.to_string()],
        };
        current = current
            .iter()
            .flat_map(|start| endings.iter().map(move |ending| format!("{start}{ending}")))
            .collect();
    }
    finished.extend(current);
    finished
}

fn matches(pattern: &str, test_name: &str) -> bool {
    match pattern.strip_prefix('^') {
        Some(start) => test_name.starts_with(start),
        None => test_name.contains(pattern),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_alternative_of_a_filter_is_a_pattern_of_its_own() {
        let source = "binary(small) & test(/^(witness|guard::(a|b))::\\\n    |under_load/)";

        let expected = ["^witness::", "^guard::a::", "^guard::b::", "under_load"];
        assert_eq!(patterns_in(source), expected);
    }

    #[test]
    fn only_a_pattern_with_a_caret_is_tied_to_the_start_of_the_name() {
        assert!(matches("^guard::", "guard::resets"));
        assert!(!matches("^guard::", "fencing::guard::resets"));
        assert!(matches("guard::", "fencing::guard::resets"));
    }
}
