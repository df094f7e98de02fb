//! The test runner nextest, and its report. Its settings are in `.config/nextest.toml`.

use crate::{
    capi,
    repository::{self, PROFILE, cargo_with},
    runner::in_terminal,
    test_counts::TestResult,
    tools::Tool,
};
use anyhow::{Context, Result, ensure};
use roxmltree::{Document, Node};
use std::{
    fs,
    process::{Command, Stdio},
};

const NEXTEST: Tool =
    Tool { name: "cargo-nextest", accepted: "cargo-nextest", version: "0.9.143", options: &[] };

/// An error ends with its cause, which is seldom longer than this.
const ERROR_LINES_MAX: usize = 12;

/// Builds nextest in the target directory, unless the machine has it.
pub(crate) fn ensure() -> Result<()> {
    // Nextest needs the manifests of all dependencies, and may run without a network.
    in_terminal(&mut cargo_with(&["fetch", "--quiet"]))?;
    NEXTEST.ensure()
}

/// The command that runs all tests of the workspace.
pub(crate) fn command() -> Command {
    let mut tests = NEXTEST.command();
    tests.args(["nextest", "run", "--cargo-quiet", "--cargo-profile", PROFILE]);
    tests.args(repository::TESTED).current_dir(repository::root());
    tests.env("CMAN_BIN_DIR", repository::target().join(PROFILE));
    tests.env("CMAN_CAPI_DIR", capi::directory(PROFILE));
    tests.env("PROPTEST_RNG_SEED", repository::seed().to_string());
    tests
}

/// Runs such a command, and returns the result of each test.
pub(super) fn run(mut tests: Command) -> Result<Vec<TestResult>> {
    // Nextest writes it here also if cargo has another target directory.
    let report = repository::root().join("target/nextest/default/junit.xml");
    if report.exists() {
        fs::remove_file(&report)?;
    }
    let status = tests.stdin(Stdio::null()).status().context("cannot run nextest")?;
    let report = fs::read_to_string(&report).with_context(|| format!("nextest: {status}"))?;
    let results = read_report(&report)?;
    ensure!(status.success() || results.iter().any(|it| !it.passed), "nextest: {status}");
    Ok(results)
}

fn read_report(text: &str) -> Result<Vec<TestResult>> {
    let has = |test: Node<'_, '_>, names: &[&str]| {
        test.children().any(|child| names.contains(&child.tag_name().name()))
    };
    let result = |test: Node<'_, '_>| TestResult {
        name: test.attribute("name").unwrap_or_default().to_owned(),
        seconds: test.attribute("time").and_then(|time| time.parse().ok()).unwrap_or_default(),
        passed: !has(test, &["failure", "error"]),
        was_repeated: has(test, &["flakyFailure", "flakyError"]),
        error: end_of_error(test),
    };
    let document = Document::parse(text).context("cannot read the report of nextest")?;
    let tests = document.descendants().filter(|node| node.has_tag_name("testcase"));
    Ok(tests.filter(|test| !has(*test, &["skipped"])).map(result).collect())
}

/// The last lines that a failed attempt has printed before its backtrace. The report has no output
/// of attempts that passed.
fn end_of_error(test: Node<'_, '_>) -> Vec<String> {
    let errors = test.descendants().find(|node| node.has_tag_name("system-err"));
    let lines = errors.and_then(|node| node.text()).unwrap_or_default().lines().map(str::trim_end);
    let lines = lines.take_while(|line| !line.eq_ignore_ascii_case("stack backtrace:"));
    let mut lines: Vec<_> = lines.filter(|line| !line.is_empty()).map(str::to_owned).collect();
    lines.split_off(lines.len().saturating_sub(ERROR_LINES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_shows_failures_and_second_attempts() {
        let report = r#"<testsuites><testsuite><testcase name="a" time="1.5"/>
            <testcase name="b" time="2"><flakyFailure/></testcase>
            <testcase name="c" time="3"><failure/><rerunFailure/></testcase>
            <testcase name="d"><skipped/></testcase></testsuite></testsuites>"#;
        let results = read_report(report).unwrap();
        let seen: Vec<_> =
            results.iter().map(|it| (&*it.name, it.seconds, it.passed, it.was_repeated)).collect();
        assert_eq!(
            seen,
            [("a", 1.5, true, false), ("b", 2.0, true, true), ("c", 3.0, false, false)]
        );
    }

    #[test]
    fn a_failure_keeps_its_cause_and_drops_its_backtrace() {
        let report = format!(
            "<testcase><failure/><system-err>{}\ncause\n\nStack backtrace:\n 0: main</system-err>\
             </testcase>",
            "journal\n".repeat(100)
        );
        let error = read_report(&report).unwrap().remove(0).error;
        assert_eq!((error.len(), error.last().unwrap().as_str()), (ERROR_LINES_MAX, "cause"));
    }
}
