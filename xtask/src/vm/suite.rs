//! Chooses scenarios by their names, runs them on one set of guests, and counts the results.

use super::{cluster::Cluster, load::seconds, scenarios::Outcome};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result, ensure};
use std::{
    io, iter,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// A scenario. `Run` is the type of its function, which depends on the set-up.
#[derive(Debug)]
pub(super) struct Scenario<Run> {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) run: Run,
}

/// Guests that have followed one of the guides.
pub(super) trait SetUp<'guests> {
    /// The type of the function of its scenarios.
    type Run: 'static;

    /// All of its scenarios, in the order in which they run.
    const SCENARIOS: &'static [Scenario<Self::Run>];

    fn cluster(&mut self) -> &mut Cluster<'guests>;

    /// Runs a scenario, with the preparation and the checks that all of them share.
    fn play(&mut self, run: &Self::Run) -> Outcome;

    /// Prints the state of the guests after a failure.
    fn explain(&mut self);
}

pub(super) fn list<Run>(scenarios: &[Scenario<Run>]) {
    for scenario in scenarios {
        println!("{:14} {}", scenario.name, scenario.about);
    }
}

/// The scenarios with these names in this order, or all.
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
    /// Runs one scenario, and prints its line.
    pub(super) fn add(&mut self, name: &str, run: impl FnOnce() -> Outcome) {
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

    /// Runs the scenarios until one fails. With `keep`, it then runs those that are typed.
    pub(super) fn add_all<'guests, S: SetUp<'guests>>(
        &mut self,
        set_up: &mut S,
        scenarios: &[&Scenario<S::Run>],
        keep: bool,
        interrupt: &Interrupt,
    ) -> Result<()> {
        for scenario in scenarios {
            if self.failed > 0 || interrupt.raised() {
                break;
            }
            self.add(scenario.name, || set_up.play(&scenario.run));
        }
        if self.failed > 0 {
            set_up.explain();
        }
        if !keep {
            return Ok(());
        }
        println!("{}", set_up.cluster().advice()?);
        println!("Type the name of a scenario to run it, or `boot` for the guests that are off");
        println!("Ctrl-C ends the guests");
        for line in typed_lines(interrupt) {
            match line.as_str() {
                "boot" => set_up.cluster().boot_missing()?,
                name => self.add(name, || set_up.play(&find(S::SCENARIOS, name)?.run)),
            }
        }
        Ok(())
    }

    /// Prints the sum, and fails if a scenario has.
    pub(super) fn conclude(&self, start: Instant) -> Result<()> {
        println!("{} passed, {} failed, {}", self.passed, self.failed, seconds(start.elapsed()));
        ensure!(self.failed == 0, "a scenario failed");
        Ok(())
    }
}

/// The lines of a person who keeps the guests, because new ones would take minutes. They end with
/// Ctrl-C.
fn typed_lines(interrupt: &Interrupt) -> impl Iterator<Item = String> {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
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
