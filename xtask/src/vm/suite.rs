//! Chooses scenarios by their names, runs them one after another, and counts the results.
//!
//! Booting and setting up virtual machines takes minutes, so all scenarios of a suite run on the
//! same machines, the *guests*. A failed scenario leaves them in an unknown state, and so ends the
//! run.

use super::{cluster::Cluster, load::seconds};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result, ensure};
use std::{
    io, iter,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// The result of a scenario. On success, the text says what was measured.
pub(super) type Outcome = Result<String>;

/// A scenario. `Run` is the type of its function, which depends on the fixture.
#[derive(Debug)]
pub(super) struct Scenario<Run> {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) run: Run,
}

/// The guests of a suite, after they have been set up by its guide.
pub(super) trait Fixture<'guests> {
    /// The type of the function of its scenarios.
    type Run: 'static;

    /// All of its scenarios, in the order in which they run.
    const SCENARIOS: &'static [Scenario<Self::Run>];

    fn cluster(&mut self) -> &mut Cluster<'guests>;

    /// Runs a scenario, with the preparation and the checks that all of them share.
    fn run_scenario(&mut self, run: &Self::Run) -> Outcome;

    /// Prints the state of the guests after a failure.
    fn print_diagnostics(&mut self);
}

pub(super) fn list<Run>(scenarios: &[Scenario<Run>]) {
    for scenario in scenarios {
        println!("{:14} {}", scenario.name, scenario.about);
    }
}

/// Returns the named scenarios in the order of `names`, or all if there are no names.
pub(super) fn chosen<'a, Run>(
    scenarios: &'a [Scenario<Run>],
    names: &[String],
) -> Result<Vec<&'a Scenario<Run>>> {
    if names.is_empty() {
        return Ok(scenarios.iter().collect());
    }
    names.iter().map(|name| find(scenarios, name)).collect()
}

fn find<'a, Run>(scenarios: &'a [Scenario<Run>], name: &str) -> Result<&'a Scenario<Run>> {
    let found = scenarios.iter().find(|scenario| scenario.name == name);
    found.with_context(|| format!("there is no scenario {name}: add `--list` to see them"))
}

#[derive(Debug, Default)]
pub(super) struct Results {
    passed: usize,
    failed: usize,
}

impl Results {
    /// Runs one scenario, and prints a line with its result.
    pub(super) fn run_one(&mut self, name: &str, run: impl FnOnce() -> Outcome) {
        let start = Instant::now();
        let outcome = run();
        let time = seconds(start.elapsed());
        match outcome {
            Ok(measured) => {
                self.passed += 1;
                println!("PASS {name:14} {time:>8}  {measured}");
            }
            Err(why) => {
                self.failed += 1;
                println!("FAIL {name:14} {time:>8}  {why:#}");
            }
        }
    }

    /// Runs the scenarios until one fails. With `keep`, the guests then stay up until Ctrl-C, and
    /// the user can type the names of further scenarios to run.
    pub(super) fn run_all<'guests, F: Fixture<'guests>>(
        &mut self,
        fixture: &mut F,
        scenarios: &[&Scenario<F::Run>],
        keep: bool,
        interrupt: &Interrupt,
    ) -> Result<()> {
        for scenario in scenarios {
            if self.failed > 0 || interrupt.raised() {
                break;
            }
            self.run_one(scenario.name, || fixture.run_scenario(&scenario.run));
        }
        if self.failed > 0 {
            fixture.print_diagnostics();
        }

        if !keep {
            return Ok(());
        }
        println!("{}", fixture.cluster().login_command()?);
        println!("Type the name of a scenario to run it, or `boot` for the guests that are off");
        println!("Ctrl-C ends the guests");
        for line in typed_lines(interrupt) {
            match line.as_str() {
                "boot" => fixture.cluster().boot_missing()?,
                name => self.run_one(name, || fixture.run_scenario(&find(F::SCENARIOS, name)?.run)),
            }
        }
        Ok(())
    }

    /// Prints the totals. Fails if any scenario has failed.
    pub(super) fn conclude(&self, start: Instant) -> Result<()> {
        println!("{} passed, {} failed, {}", self.passed, self.failed, seconds(start.elapsed()));
        ensure!(self.failed == 0, "a scenario failed");
        Ok(())
    }
}

/// Yields the lines of the standard input until Ctrl-C. A separate thread reads them, because a
/// blocked read would not notice the interrupt.
fn typed_lines(interrupt: &Interrupt) -> impl Iterator<Item = String> {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                break;
            }
        }
    });

    iter::from_fn(move || {
        while !interrupt.raised() {
            match lines.try_recv() {
                Ok(line) => return Some(line),
                Err(_) => interrupt.wait(Duration::from_secs(1)),
            }
        }
        None
    })
}
