//! The development tasks of cman: building, testing, packaging and releasing. Contributors and CI
//! run them as `cargo xtask TASK`, and `cargo xtask --help` lists them.
//!
//! | module | content |
//! |---|---|
//! | [`stages`] | `check`, `lint` and `test`: their stages |
//! | [`runner`] | runs a stage: heading, duration, counts, the command that repeats it |
//! | [`test_counts`] | counts passed and failed tests in the output of test runners |
//! | [`tidy`] | `tidy`: the rules that no compiler checks |
//! | [`spec`] | `spec`: the code that obeys each rule of the specification, and its tests |
//! | [`simulation`] | `sim`: the simulator, built in its profile |
//! | [`releases`] | the releases, and the package of the last one |
//! | [`release_checks`] | `release-checks`: the checks before a release |
//! | [`model`] | `model`: all interleavings of one view change |
//! | [`mutants`] | `mutants`: checks that the simulator detects each deliberate fault |
//! | [`capi`] | `capi`: the C libraries |
//! | [`book`] | `book`: the manual as a web site |
//! | [`dist`] | `dist`: the packages; `dist-check`: their checks |
//! | [`machines`] | `machines`: machines with systemd and the package |
//! | [`trial`] | `trial`: a database under random faults, judged from outside |
//! | [`vm`] | `vm`: the lock manager of the kernel and GFS2, in virtual machines |
//! | [`mod@bench`] | `bench`: compares cman with corosync, Pacemaker, keepalived and etcd |
//! | [`toolchain`] | the compilers of this machine, and portable ones |
//! | [`tools`] | builds the tools of the Rust ecosystem that a task needs |
#![forbid(unsafe_code)]

mod bench;
mod book;
mod capi;
mod dist;
mod machines;
mod model;
mod mutants;
mod release_checks;
mod releases;
mod runner;
mod simulation;
mod spec;
mod stages;
mod test_counts;
mod tidy;
mod toolchain;
mod tools;
mod trial;
mod vm;

use anyhow::Result;
use clap::{Parser, Subcommand};
use cman_lab::{interrupt, namespaces, packages, repository};
use std::{os::unix::process::CommandExt, process::ExitCode};

/// Development tasks of cman.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// After a small change: format, tidy, clippy, and the tests without daemons
    Check(stages::CheckOptions),
    /// Run the tests of cman, with real daemons
    Test(stages::TestOptions),
    /// List the tests of each suite, and check that none has dropped out
    Suites,
    /// Run all lints: format, tidy, clippy, rustdoc and the book
    Lint,
    /// Check the rules of the house that no compiler checks
    Tidy,
    /// Run the simulator; without arguments, list its commands
    Sim(simulation::Options),
    /// Try all interleavings of one view change, from fixed starts
    Model(model::Options),
    /// Start a cluster on this machine and show it live; `cargo sandbox` has less to build
    #[command(disable_help_flag = true)]
    Sandbox {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Apply each deliberate fault and see that the simulator catches it
    Mutants(mutants::Options),
    /// Run the checks before a release, or some parts of them: hours
    #[command(alias = "promises")]
    ReleaseChecks(release_checks::Options),
    /// List the rules of the specification with the code and the tests that cite them
    Spec(spec::Options),
    /// Build the C libraries, and check what they export and need
    Capi(capi::Options),
    /// Build the manual as a web site, in target/book
    Book,
    /// Build the package for this machine, or packages for others, in target/dist
    Dist(dist::Options),
    /// Check the packages, the crates, or the build with the oldest Rust
    DistCheck(dist::checks::Options),
    /// Run Debian machines with systemd and the package of this checkout
    Machines(machines::Options),
    /// Run PostgreSQL and a job under random faults and commands, and judge from outside
    Trial(trial::Options),
    /// Run GFS2 on cman in virtual machines that fail
    Vm(vm::Options),
    /// Measure cman beside its peers
    Bench(bench::Options),
}

fn main() -> ExitCode {
    match run(&Arguments::parse().task) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(task: &Task) -> Result<ExitCode> {
    match task {
        // These three print their own errors, so that their last line can be the count of tests.
        Task::Test(options) => return Ok(stages::test(options)),
        Task::Check(options) => return Ok(stages::check(options)),
        Task::Lint => return Ok(stages::lint()),
        Task::Suites => stages::inventory::print(),
        Task::Tidy => tidy::run(),
        Task::Sim(options) => simulation::run(options),
        Task::Model(options) => model::run(options),
        Task::Sandbox { arguments } => {
            Err(repository::cargo_with(&["sandbox"]).args(arguments).exec().into())
        }
        Task::Mutants(options) => mutants::run(options),
        Task::ReleaseChecks(options) => release_checks::run(options),
        Task::Spec(options) => spec::run(options),
        Task::Capi(options) => capi::run(options),
        Task::Book => book::run(),
        Task::Dist(options) => dist::run(options),
        Task::DistCheck(options) => dist::checks::run(options),
        Task::Bench(options) => bench::run(options),
        Task::Machines(options) => machines::run(options),
        Task::Trial(options) => trial::run(options),
        Task::Vm(options) => vm::run(options),
    }?;
    Ok(ExitCode::SUCCESS)
}
