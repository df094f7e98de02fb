//! Decides which stages `cargo xtask check`, `lint` and `test` run, and in which order.
//!
//! A *stage* is one named step, such as clippy or a *suite*: a group of tests with the same needs.
//! The basic stages test cman by itself. `--all` and `--rest` add the further ones, which take
//! long, or need root and third-party programs.
//!
//! | module | content |
//! |---|---|
//! | [`lints`] | formatting, tidy, clippy, rustdoc and the book |
//! | [`nextest`] | the test runner, and its report |
//! | [`suites`] | the groups of tests, and what they need |
//! | [`inventory`] | the check that no test has dropped out of its suite |
//! | [`second_attempt`] | which failed tests are repeated |
//! | [`simulations`] | seeds of the simulator, and the model |

pub(crate) mod inventory;
mod lints;
pub(crate) mod nextest;
mod second_attempt;
mod simulations;
mod suites;

use crate::{
    capi, dist, machines,
    namespaces::Namespaces,
    packages,
    repository::{self, PROFILE, cargo_with},
    runner::{Counting, Runner},
};
use anyhow::{Result, anyhow, ensure};
use std::process::ExitCode;
use suites::Selection;

pub(crate) use lints::rustdoc;

/// Options of `cargo xtask test`.
#[derive(Debug, clap::Args)]
pub(crate) struct TestOptions {
    /// Run only the tests whose names contain this text
    name: Option<String>,
    /// Add lints, rustdoc, longer runs, the package on machines, and the programs of others. This
    /// needs root, and installs corosync, Prometheus and Chromium
    #[arg(long)]
    all: bool,
    /// Run all that `cargo xtask lint` and `cargo test` leave out
    #[arg(long, conflicts_with = "all")]
    rest: bool,
    /// Leave out the tests with real daemons
    #[arg(long, conflicts_with_all = ["all", "rest"])]
    quick: bool,
    /// Run only the tests with real daemons that take too long for CI
    #[arg(long, conflicts_with_all = ["all", "rest", "quick"])]
    long: bool,
}

/// Options of `cargo xtask check`.
#[derive(Debug, clap::Args)]
pub(crate) struct CheckOptions {
    /// Check only these crates, instead of the whole workspace
    #[arg(value_name = "CRATE")]
    crates: Vec<String>,
}

/// Runs all lints.
pub(crate) fn lint() -> ExitCode {
    Runner::run(lints::all)
}

/// Runs the quick lints, and the tests without daemons.
pub(crate) fn check(options: &CheckOptions) -> ExitCode {
    Runner::run(|runner| {
        let mut selection = Selection::of_crates(&options.crates)?;
        nextest::ensure()?;
        lints::quick(runner, &options.crates)?;
        selection.leave_out_unavailable(runner);
        if options.crates.iter().any(|name| name == "cman-model") {
            suites::MODELS.run(runner, &selection)?;
        }
        suites::WITHOUT_DAEMONS.run(runner, &selection)
    })
}

/// Runs tests, up to the first stage that fails.
pub(crate) fn test(options: &TestOptions) -> ExitCode {
    Runner::run(|runner| {
        let with_further_tests = options.all || options.rest;
        if with_further_tests {
            packages::ensure_root("this size of the tests", "`cargo xtask test` needs none")?;
            // A missing prerequisite is an error here, so that CI cannot pass by skipping tests.
            daemons_available()?;
            suites::install_optional()?;
            packages::ensure(&[("lowdown", "lowdown")])?;
        }
        if options.all && options.name.is_none() {
            lints::all(runner)?;
        }

        let mut selection = Selection::named(options.name.as_deref());
        selection.leave_out_unavailable(runner);
        nextest::ensure()?;
        if options.quick {
            selection.build_only_without_daemons();
        } else {
            build(runner)?;
        }
        if with_further_tests && options.name.is_none() {
            runner.check("every test is in a suite", "cargo xtask suites", inventory::check)?;
        }

        if options.long {
            let namespaces = daemons_available()?;
            suites::LONG.run_with(runner, &selection, |tests| Ok(namespaces.wrap(tests)))?;
        } else {
            basic_tests(runner, options, selection.clone())?;
        }
        if with_further_tests {
            further_tests(runner, options, &selection)?;
        }

        ensure!(
            runner.has_run_tests(),
            "no test of this size has such a name: try a shorter part of it, --all or --long"
        );
        Ok(())
    })
}

/// The arguments with which cargo selects these crates, or the whole workspace if there are none.
fn crate_arguments(crates: &[String]) -> Vec<&str> {
    if crates.is_empty() {
        return vec!["--workspace"];
    }
    crates.iter().flat_map(|name| ["--package", name]).collect()
}

/// Compiles everything, so that no compiler competes with daemons that have to be on time.
fn build(runner: &mut Runner) -> Result<()> {
    runner.check("build", "cargo xtask test", || {
        crate::runner::in_terminal(&mut repository::build_tested())
    })
}

/// Runs the tests of cman by itself. Those with real daemons are left out if they cannot run here.
fn basic_tests(runner: &mut Runner, options: &TestOptions, mut selection: Selection) -> Result<()> {
    if !options.rest {
        suites::WITHOUT_DAEMONS.run(runner, &selection)?;
    }
    if options.name.is_none() {
        simulations::short(runner)?;
    }

    let available = if options.quick { Err(anyhow!("--quick")) } else { daemons_available() };
    let namespaces = match available {
        Ok(namespaces) => namespaces,
        Err(why) => {
            runner.leave_out("all tests with real daemons", &format!("{why:#}"));
            return Ok(());
        }
    };
    if namespaces == Namespaces::AsUser {
        selection.leave_out_root(runner);
    }
    runner.check("C libraries", "cargo xtask capi --tested", || capi::build(PROFILE).map(drop))?;
    suites::SIDE_BY_SIDE.run_with(runner, &selection, |tests| Ok(namespaces.wrap(tests)))
}

/// Checks that real daemons can be tested here, and returns how to give them network namespaces.
fn daemons_available() -> Result<Namespaces> {
    packages::ensure(&[packages::LAB, capi::NEEDS, &[("python3", "python3")]].concat())?;
    Namespaces::find().map_err(|why| anyhow!("there are no network namespaces here ({why})"))
}

/// Runs the tests that take long, or need root and third-party programs.
fn further_tests(runner: &mut Runner, options: &TestOptions, selection: &Selection) -> Result<()> {
    // The installations take minutes on a fresh machine, and much of that is waiting. So they run
    // in the background.
    let name = "programs of others, and the file system of the machines";
    let preparation = Runner::start(name, Counting::One, machines::prepare());
    let tested = tests_during_installations(runner, options, selection);
    runner.finish(preparation).and(tested)?;
    suites::ALONE.run(runner, selection)?;

    let mut environment = Vec::new();
    runner.check("package", "cargo xtask machines up 1", || {
        environment.extend(machines::environment(&dist::deb(&dist::TESTED)?)?);
        Ok(())
    })?;
    suites::OTHER_PROGRAMS.run_with(runner, selection, |mut tests| {
        tests.envs(environment.clone());
        Ok(tests)
    })
}

/// Runs the long tests that need neither third-party programs nor an idle machine.
fn tests_during_installations(
    runner: &mut Runner,
    options: &TestOptions,
    selection: &Selection,
) -> Result<()> {
    suites::SLOW_CLUSTERS.run(runner, selection)?;
    if options.name.is_none() {
        simulations::long(runner)?;
        let mut examples = vec!["test", "--quiet", "--workspace", "--doc"];
        if options.rest {
            // `cargo test` runs the examples of the other crates.
            examples.extend(["--", "testing/cman-e2e", "testing/cman-model"]);
        }
        runner.command("examples in the documentation", Counting::Tests, cargo_with(&examples))?;
    }
    suites::LONG_SCENARIOS.run(runner, selection)?;
    suites::MODELS.run(runner, selection)
}
