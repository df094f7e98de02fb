//! Runs tests with nextest, and reads the result of each from its JUnit report. The settings of
//! nextest are in `.config/nextest.toml`.

use crate::{
    capi,
    repository::{self, PROFILE, cargo_with},
    runner::in_terminal,
    test_counts::TestResult,
    tools::Tool,
};
use anyhow::{Context, Result, ensure};
use cman_lab::timeout::TimedOut;
use roxmltree::{Document, Node};
use rustix::fs::{StatVfsMountFlags, statvfs};
use std::{
    collections::BTreeSet,
    fs,
    process::{Command, Stdio},
};

const NEXTEST: Tool =
    Tool { name: "cargo-nextest", accepted: "cargo-nextest", version: "0.9.143", options: &[] };

/// The summary shows this many lines of each end of an error. The cause is at one of the ends, and
/// logs are between them.
const ERROR_END_LINES: usize = 8;

/// Builds nextest in the target directory, unless the machine has it.
pub(crate) fn ensure() -> Result<()> {
    // Nextest needs the manifests of all dependencies, and may run without a network.
    in_terminal(&mut cargo_with(&["fetch", "--quiet"]))?;
    NEXTEST.ensure()
}

/// Returns the command that runs the tests of these crates, or of all if the list is empty.
pub(crate) fn command(crates: &[String]) -> Command {
    let mut tests = NEXTEST.command();
    tests.args(["nextest", "run", "--cargo-quiet"]);
    // Retries could hide rare faults, so only `second_attempt` may repeat a test. This option
    // overrides NEXTEST_RETRIES and every configuration file.
    tests.args(["--retries", "0"]);
    tests.args(super::crate_arguments(crates)).current_dir(repository::root());
    tests.env("CMAN_BIN_DIR", repository::output(PROFILE));
    tests.env("CMAN_CAPI_DIR", capi::directory(PROFILE));
    tests.env("PROPTEST_RNG_SEED", repository::seed().to_string());
    if let Some(directory) = directory_in_memory() {
        tests.env("TMPDIR", directory);
    }
    tests
}

/// A test, and the test program that contains it.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Test {
    pub(super) binary: String,
    pub(super) name: String,
}

/// Lists the tests that match a filter. `run_ignored` is the value for nextest's option of that
/// name: `default`, `only` or `all`.
pub(super) fn list(filter: &str, run_ignored: &str) -> Result<BTreeSet<Test>> {
    let mut list = NEXTEST.command();
    list.args(["nextest", "list", "--cargo-quiet", "--workspace", "--message-format", "oneline"]);
    list.args(["--filterset", filter, "--run-ignored", run_ignored]);
    let output = list.current_dir(repository::root()).output().context("cannot run nextest")?;
    ensure!(output.status.success(), "nextest: {}", String::from_utf8_lossy(&output.stderr));

    let mut tests = BTreeSet::new();
    for line in String::from_utf8(output.stdout)?.lines() {
        let (binary, name) = line.split_once(' ').context("nextest has listed a nameless test")?;
        tests.insert(Test { binary: binary.to_owned(), name: name.to_owned() });
    }
    Ok(tests)
}

/// Returns a directory in memory for the files of the daemons under test, if the machine has a
/// suitable one. On a disk that all tests share, a daemon can be blocked by the writes of others
/// for so long that its cluster considers it dead.
fn directory_in_memory() -> Option<&'static str> {
    const DIRECTORY: &str = "/dev/shm";
    const FREE_BYTES_MIN: u64 = 4 << 30;
    let found = statvfs(DIRECTORY).ok()?;
    let runs_programs = !found.f_flag.contains(StatVfsMountFlags::NOEXEC);
    (runs_programs && found.f_bavail * found.f_frsize >= FREE_BYTES_MIN).then_some(DIRECTORY)
}

/// Runs a command from [`command`], and returns the result of each test.
pub(super) fn run(mut tests: Command) -> Result<Vec<TestResult>> {
    // Nextest writes the report here even if cargo has another target directory.
    let report = repository::root().join("target/nextest/default/junit.xml");
    if report.exists() {
        fs::remove_file(&report)?;
    }
    let status = tests.stdin(Stdio::null()).status().context("cannot run nextest")?;
    let report = fs::read_to_string(&report).with_context(|| format!("nextest: {status}"))?;
    let results = read_report(&report)?;
    ensure!(status.success() || results.iter().any(|test| !test.passed), "nextest: {status}");
    Ok(results)
}

fn read_report(text: &str) -> Result<Vec<TestResult>> {
    let has_child = |test: Node<'_, '_>, names: &[&str]| {
        test.children().any(|child| names.contains(&child.tag_name().name()))
    };
    let result = |test: Node<'_, '_>| {
        // The report has no output of tests that passed.
        let errors = test.descendants().find(|node| node.has_tag_name("system-err"));
        let errors = errors.and_then(|node| node.text()).unwrap_or_default();
        TestResult {
            name: test.attribute("name").unwrap_or_default().to_owned(),
            seconds: test.attribute("time").and_then(|time| time.parse().ok()).unwrap_or_default(),
            passed: !has_child(test, &["failure", "error"]),
            // If a daemon or a thread of the test has panicked, a timeout is only the consequence.
            timed_out: errors.contains(TimedOut::TAG) && !errors.contains("panicked"),
            error: excerpt(errors),
            first_error: None,
        }
    };

    let document = Document::parse(text).context("cannot read the report of nextest")?;
    let tests = document.descendants().filter(|node| node.has_tag_name("testcase"));
    Ok(tests.filter(|test| !has_child(*test, &["skipped"])).map(result).collect())
}

/// The first and the last lines of an error, without its backtrace.
fn excerpt(error: &str) -> Vec<String> {
    let lines = error.lines().map(str::trim_end);
    let lines = lines.take_while(|line| !line.eq_ignore_ascii_case("stack backtrace:"));
    let mut lines: Vec<_> = lines.filter(|line| !line.is_empty()).map(str::to_owned).collect();
    if lines.len() > 2 * ERROR_END_LINES {
        let middle = ERROR_END_LINES..lines.len() - ERROR_END_LINES;
        lines.splice(middle, ["...".to_owned()]);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(error: &str) -> TestResult {
        let report = format!("<testcase><failure/><system-err>{error}</system-err></testcase>");
        read_report(&report).unwrap().remove(0)
    }

    #[test]
    fn a_report_shows_times_and_failures() {
        let report = r#"<testsuites><testsuite><testcase name="a" time="1.5"/>
            <testcase name="b" time="3"><failure/></testcase>
            <testcase name="c"><skipped/></testcase></testsuite></testsuites>"#;
        let results = read_report(report).unwrap();
        let seen: Vec<_> =
            results.iter().map(|test| (&*test.name, test.seconds, test.passed)).collect();
        assert_eq!(seen, [("a", 1.5, true), ("b", 3.0, false)]);
    }

    #[test]
    fn only_a_wait_without_a_panic_counts_as_a_timeout() {
        let timeout = anyhow::Error::new(TimedOut("no view".into())).context("in step 2");
        assert!(failure(&format!("Error: {timeout:#}")).timed_out);
        assert!(!failure(&format!("Error: {timeout:#}\nthread 'engine' panicked")).timed_out);
        assert!(!failure("Error: postgres was on both nodes").timed_out);
    }

    #[test]
    fn a_failure_keeps_both_ends_and_drops_its_backtrace() {
        let journal = "journal\n".repeat(100);
        let error = failure(&format!("what\n{journal}\ncause\n\nStack backtrace:\n 0: main")).error;
        assert_eq!(error.len(), 2 * ERROR_END_LINES + 1);
        assert_eq!([&error[0], error.last().unwrap()], ["what", "cause"]);
    }
}
