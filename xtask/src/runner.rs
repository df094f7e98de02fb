//! Runs the *stages* of `cargo xtask check`, `lint` and `test`. A stage is one named step, such as
//! clippy or a suite of tests.
//!
//! The runner prints a heading and a verdict for each stage, counts the tests, and ends with a
//! summary. If a stage fails, the error names the command that repeats it. A stage can also run in
//! the background, while others go on.

use crate::{
    repository::root,
    test_counts::{TestCounts, TestResult},
};
use anyhow::{Context, Result, anyhow, bail};
use std::{
    io::{BufRead, BufReader, Read},
    process::{Command, ExitCode, Stdio},
    sync::mpsc::{Sender, channel},
    thread::{JoinHandle, spawn},
    time::{Duration, Instant},
};

/// How many of the slowest tests the end of a run lists.
const SLOWEST: usize = 10;

/// Runs stages one after the other and stores their results.
#[derive(Debug, Default)]
pub(crate) struct Runner {
    test_counts: TestCounts,
    results: Vec<TestResult>,
    /// The name and the duration of each stage that has ended.
    stages: Vec<(String, Duration)>,
    /// What could not run here, with the reason.
    left_out: Vec<String>,
}

/// How to count the tests of a stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counting {
    /// The stage counts as one test, which passes if its command succeeds.
    One,
    /// The counts are taken from the `test result:` lines that the command prints.
    Tests,
}

/// A stage that runs while others do.
#[derive(Debug)]
pub(crate) struct Background {
    name: String,
    repeat_command: String,
    counting: Counting,
    start: Instant,
    /// The outcome, and what the command printed.
    thread: JoinHandle<(Result<(TestCounts, bool)>, String)>,
}

impl Runner {
    /// Runs stages up to the first that fails, and prints a summary. Its last line counts the tests
    /// that passed and failed; a check without tests of its own counts as one.
    pub(crate) fn run(stages: impl FnOnce(&mut Self) -> Result<()>) -> ExitCode {
        let start = Instant::now();
        let mut runner = Self::default();
        let outcome = stages(&mut runner);

        runner.print_lists();
        if let Err(error) = &outcome {
            println!("\nerror: {error:#}");
        }
        println!("\nall stages took {:.0} s", start.elapsed().as_secs_f64());
        let TestCounts { passed, failed } = runner.test_counts;
        println!("{passed} passed, {} failed", failed.max(outcome.is_err().into()));
        if outcome.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    fn print_lists(&mut self) {
        let mut stages = Vec::new();
        for (name, took) in &self.stages {
            stages.push(format!("{:5.1} s  {name}", took.as_secs_f64()));
        }

        self.results.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
        let slowest: Vec<_> = self.results.iter().take(SLOWEST).map(summary_line).collect();
        let mut repeated = Vec::new();
        let mut failed = Vec::new();
        for test in &self.results {
            if let Some(first_error) = &test.first_error {
                repeated.push(summary_with_error(test, first_error));
            }
            if !test.passed {
                failed.push(summary_with_error(test, &test.error));
            }
        }

        print_list("stages", &stages);
        print_list("slowest tests", &slowest);
        print_list("timed out at the first attempt", &repeated);
        print_list("left out", &self.left_out);
        print_list("failed", &failed);
    }

    /// Notes that something cannot run here. The summary repeats it.
    pub(crate) fn leave_out(&mut self, what: &str, why: &str) {
        println!("\n=== left out: {what}: {why}");
        self.left_out.push(format!("{what}: {why}"));
    }

    /// Whether a stage has run a test.
    pub(crate) const fn has_run_tests(&self) -> bool {
        !self.results.is_empty()
    }

    /// Runs a stage that returns the results of its tests.
    pub(crate) fn tests(
        &mut self,
        name: &str,
        repeat_command: &str,
        tests: impl FnOnce() -> Result<Vec<TestResult>>,
    ) -> Result<()> {
        let mut results = Vec::new();
        let outcome = self.stage(name, repeat_command, || {
            results = tests()?;
            Ok(TestCounts::of(&results))
        });
        self.results.append(&mut results);
        outcome
    }

    /// Runs a stage that counts as one test.
    pub(crate) fn check(
        &mut self,
        name: &str,
        repeat_command: &str,
        check: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        self.stage(name, repeat_command, || check().map(|()| TestCounts { passed: 1, failed: 0 }))
    }

    /// Runs a stage that is a command. A failure names the command that repeats it.
    pub(crate) fn command(
        &mut self,
        name: &str,
        counting: Counting,
        mut command: Command,
    ) -> Result<()> {
        let repeat_command = in_shell(&command);
        self.stage(name, &repeat_command, || {
            let (test_counts, success) = run_and_count(&mut command, |line| print!("{line}"))?;
            counting.judge(test_counts, success)
        })
    }

    /// Starts a stage that runs beside the following ones, until [`Runner::finish`].
    pub(crate) fn start(name: &str, counting: Counting, mut command: Command) -> Background {
        println!("\n=== {name}: started, and shown when the stages beside are done");
        let repeat_command = in_shell(&command);
        let start = Instant::now();
        let thread = spawn(move || {
            let mut printed = String::new();
            let outcome = run_and_count(&mut command, |line| printed.push_str(line));
            (outcome, printed)
        });
        Background { name: name.to_owned(), repeat_command, counting, start, thread }
    }

    /// Waits for a stage that was started before, and shows what it printed.
    pub(crate) fn finish(&mut self, stage: Background) -> Result<()> {
        let Background { name, repeat_command, counting, start, thread } = stage;
        println!("\n=== {name}");
        let (outcome, printed) =
            thread.join().unwrap_or_else(|_| (Err(anyhow!("its thread panicked")), String::new()));
        print!("{printed}");
        let outcome =
            outcome.and_then(|(test_counts, success)| counting.judge(test_counts, success));
        self.conclude(&name, &repeat_command, start, outcome)
    }

    /// Runs a stage that is a function.
    pub(crate) fn stage(
        &mut self,
        name: &str,
        repeat_command: &str,
        stage: impl FnOnce() -> Result<TestCounts>,
    ) -> Result<()> {
        println!("\n=== {name}");
        let start = Instant::now();
        self.conclude(name, repeat_command, start, stage())
    }

    /// Counts the outcome of a stage and prints its verdict. Returns an error if it has failed.
    fn conclude(
        &mut self,
        name: &str,
        repeat_command: &str,
        start: Instant,
        outcome: Result<TestCounts>,
    ) -> Result<()> {
        self.test_counts += *outcome.as_ref().unwrap_or(&TestCounts { passed: 0, failed: 1 });
        let failed = !matches!(outcome, Ok(TestCounts { failed: 0, .. }));
        let verdict = if failed { "FAILED" } else { "ok" };
        println!("=== {name}: {verdict} after {:.1} s", start.elapsed().as_secs_f64());
        self.stages.push((name.to_owned(), start.elapsed()));

        if failed {
            let why = outcome.err().map_or_else(String::new, |error| format!(" ({error:#})"));
            bail!("{name} failed{why}; to repeat it: {repeat_command}");
        }
        Ok(())
    }
}

fn summary_line(test: &TestResult) -> String {
    format!("{:5.1} s  {}", test.seconds, test.name)
}

fn summary_with_error(test: &TestResult, error: &[String]) -> String {
    [&[summary_line(test)], error].concat().join("\n      ")
}

fn print_list(heading: &str, lines: &[String]) {
    if !lines.is_empty() {
        println!("\n{heading}:\n  {}", lines.join("\n  "));
    }
}

impl Counting {
    /// Combines the counts that a command has printed with its exit status.
    fn judge(self, test_counts: TestCounts, success: bool) -> Result<TestCounts> {
        Ok(match (self, success) {
            (Self::Tests, true) if test_counts == TestCounts::default() => {
                bail!("no tests ran: a stage without tests proves nothing")
            }
            (Self::Tests, true) => test_counts,
            // If the build fails, the command prints no counts, so at least one failure is counted.
            (Self::Tests, false) => TestCounts { failed: test_counts.failed.max(1), ..test_counts },
            (Self::One, true) => TestCounts { passed: 1, failed: 0 },
            (Self::One, false) => TestCounts { passed: 0, failed: 1 },
        })
    }
}

/// Runs a command without capturing its output, and fails if it does.
pub(crate) fn in_terminal(command: &mut Command) -> Result<()> {
    let status = command
        .status()
        .with_context(|| format!("cannot run {}", command.get_program().display()))?;
    if !status.success() {
        bail!("`{}` failed", in_shell(command));
    }
    Ok(())
}

/// Formats a command as one would type it in the root of the repository.
pub(crate) fn in_shell(command: &Command) -> String {
    let mut words = Vec::new();
    for (name, value) in command.get_envs() {
        if let Some(value) = value
            && name != "PATH"
        {
            words.push(format!("{}={}", name.to_string_lossy(), quoted(&value.to_string_lossy())));
        }
    }
    let program = std::path::Path::new(command.get_program());
    words.push(program.file_name().unwrap_or_default().to_string_lossy().into_owned());
    words.extend(command.get_args().map(|argument| quoted(&argument.to_string_lossy())));
    words.join(" ")
}

fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./=:,+@%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

/// Runs a command, passes each line that it prints to `print`, and counts the tests in it. Also
/// returns whether the command succeeded.
fn run_and_count(command: &mut Command, mut print: impl FnMut(&str)) -> Result<(TestCounts, bool)> {
    let mut child = command
        .current_dir(root())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {}", command.get_program().display()))?;

    let (sender, lines) = channel();
    if let Some(stdout) = child.stdout.take() {
        forward(stdout, sender.clone());
    }
    if let Some(stderr) = child.stderr.take() {
        forward(stderr, sender);
    }

    let mut test_counts = TestCounts::default();
    // The loop ends when the child has closed both stdout and stderr.
    for line in lines {
        let line = String::from_utf8_lossy(&line);
        test_counts += TestCounts::of_line(&line);
        print(&line);
    }
    Ok((test_counts, child.wait()?.success()))
}

/// Starts a thread that sends each line of a pipe to a channel.
fn forward(from: impl Read + Send + 'static, to: Sender<Vec<u8>>) {
    spawn(move || {
        let mut from = BufReader::new(from);
        loop {
            let mut line = Vec::new();
            match from.read_until(b'\n', &mut line) {
                Ok(1..) if to.send(line).is_ok() => {}
                _ => return,
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_can_be_typed_again() {
        let mut command = Command::new("/usr/bin/cargo");
        command.env("RUSTDOCFLAGS", "-D warnings").args(["doc", "it's"]);
        assert_eq!(in_shell(&command), "RUSTDOCFLAGS='-D warnings' cargo doc 'it'\\''s'");
    }

    #[test]
    fn a_failing_command_counts_as_a_failure_even_if_it_reports_none() {
        let mut shell = Command::new("sh");
        shell.args(["-c", "echo 'test result: ok. 3 passed; 0 failed;' >&2; exit 1"]);
        let counted = run_and_count(&mut shell, |_| {}).unwrap();
        assert_eq!(counted, (TestCounts { passed: 3, failed: 0 }, false));

        let mut runner = Runner::default();
        assert!(runner.command("it", Counting::Tests, shell).is_err());
        assert_eq!(runner.test_counts, TestCounts { passed: 3, failed: 1 });
    }

    #[test]
    fn a_stage_in_the_background_counts_when_it_is_finished() {
        let mut shell = Command::new("sh");
        shell.args(["-c", "echo 'test result: FAILED. 3 passed; 1 failed;'; exit 1"]);
        let mut runner = Runner::default();
        let stage = Runner::start("it", Counting::Tests, shell);
        runner.command("beside", Counting::One, Command::new("true")).unwrap();
        let error = runner.finish(stage).unwrap_err().to_string();
        assert!(error.contains("to repeat it: sh -c"), "{error}");
        assert_eq!(runner.test_counts, TestCounts { passed: 4, failed: 1 });
    }

    #[test]
    fn a_test_stage_without_tests_fails() {
        let mut runner = Runner::default();
        assert!(runner.command("it", Counting::Tests, Command::new("true")).is_err());
    }
}
