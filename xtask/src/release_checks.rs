//! `cargo xtask release-checks` runs the checks that CI leaves out, because they take long or need
//! an otherwise idle machine.
//!
//! Each check is a shell command, which can also be typed by itself.

use crate::repository;
use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use std::{
    process::Command,
    time::{Duration, Instant},
};

/// Options of `cargo xtask release-checks`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Run only these parts
    parts: Vec<Part>,
    /// Print the commands instead of running them
    #[arg(long)]
    list: bool,
}

/// Checks that can run without the others.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// Seeds, clusters of a thousand nodes, and the models
    Simulation,
    /// The checkers detect the deliberate faults that have changed, and a rotating tenth of all
    Mutants,
    /// The promises to users of earlier releases
    Upgrades,
    /// Long tests with real daemons, and the guides on Debian 12
    Machines,
    /// A database under random faults, judged from outside
    Trial,
    /// GFS2, LVM, a SAN, DRBD, PostgreSQL, paused machines and real watchdogs
    Vm,
    /// The ways in which cman reaches its users
    Packages,
    /// The figures of the manual; nothing else may run meanwhile
    Benchmarks,
}

impl Part {
    const fn commands(self) -> &'static [&'static str] {
        match self {
            Self::Simulation => &[
                "cargo xtask sim run --silent --seeds 1000 --keep-going",
                "cargo xtask sim run --seeds 1000 --keep-going",
                "cargo xtask sim run --only permanent --seeds 100 --keep-going",
                "cargo xtask sim run --only services --seeds 2000 --keep-going",
                "cargo xtask sim run --only disk-witness --seeds 1000 --keep-going",
                "cargo xtask sim run --only drbd --seeds 500 --keep-going",
                "cargo xtask sim run --only postgresql --seeds 1000 --keep-going",
                "cargo xtask sim scale --nodes 100,1000",
                "cargo xtask sim scenario thousand-nodes-lose-100",
                "cargo xtask sim scenario thousand-nodes-heal-500-500",
                "cargo xtask model",
            ],
            Self::Mutants => {
                &["cargo xtask mutants --changed --tenth", "cargo xtask mutants --model"]
            }
            Self::Upgrades => &[
                "cargo xtask dist-check api",
                "cargo xtask machines upgrade",
                "cargo xtask machines compatibility",
            ],
            Self::Machines => &[
                "CMAN_DEBIAN=12 cargo xtask machines test handbook:: pacemaker:: postgresql:: \
                 haproxy:: shared_disk:: database_pair::",
                "CMAN_DEBIAN=12 cargo xtask machines test --long handbook:: pacemaker:: \
                 postgresql:: maintenance:: pcs:: quorum_device:: bad_week:: \
                 it_works_with_a_third_node",
                "cargo xtask machines test --long",
                "cargo xtask test --long",
            ],
            Self::Trial => &[
                "cargo xtask trial --minutes 10 three bucket disk",
                "cargo xtask trial --minutes 10 copies copies-three",
                // Two cores cannot emulate two pairs at once.
                "cargo xtask trial --minutes 10 copies-vm",
                "cargo xtask trial --minutes 10 hypervisor",
                "cargo xtask trial --minutes 10 san",
            ],
            // The scenarios `guard` and `poweroff` are left out because others cover them: `--san`
            // and `--disk` also fence by the watchdog, and `shutdown` also switches guests off.
            Self::Vm => &[
                "cargo xtask vm --release --only flock --only fcntl --only killed \
                 --only disconnected --only outage --only maintenance --only survivors \
                 --only paused --only coordinator --only restart --only shutdown --only unusable \
                 --only links --only volumes --only peer",
                "cargo xtask vm --release --san",
                "cargo xtask vm --release --disk",
                "cargo xtask vm --release --pause",
                "cargo xtask vm --release --drbd",
            ],
            Self::Packages => &[
                "cargo xtask dist-check oldest-rust",
                "cargo xtask dist-check crates",
                "cargo xtask dist-check rustdoc",
                "cargo xtask dist-check install",
                "cargo xtask dist-check packages",
                "cargo xtask dist-check reproducible",
            ],
            Self::Benchmarks => &[
                "cargo xtask bench peer --repeat 1",
                "cargo xtask bench locks",
                "cargo xtask bench database",
            ],
        }
    }
}

/// The modules of tests that the commands select by name, such as `handbook::`.
pub(crate) fn test_modules() -> impl Iterator<Item = &'static str> {
    let commands = Part::value_variants().iter().flat_map(|part| part.commands());
    commands.flat_map(|command| command.split(' ')).filter(|word| word.ends_with("::"))
}

/// The result of one command.
#[derive(Debug)]
struct Outcome {
    command: &'static str,
    has_passed: bool,
    took: Duration,
}

/// Runs the checks, also after a failure, and prints the result of each at the end.
pub(crate) fn run(options: &Options) -> Result<()> {
    let parts = if options.parts.is_empty() { Part::value_variants() } else { &options.parts };
    let commands: Vec<_> = parts.iter().flat_map(|part| part.commands()).collect();
    if options.list {
        for command in commands {
            println!("{command}");
        }
        return Ok(());
    }

    let mut outcomes = Vec::new();
    for (number, command) in (1..).zip(&commands) {
        println!("\n=== {number} of {}: {command}", commands.len());
        outcomes.push(run_command(command)?);
    }

    println!("\n=== all checks");
    for outcome in &outcomes {
        println!("{}", summary(outcome));
    }
    let failed = outcomes.iter().filter(|outcome| !outcome.has_passed).count();
    ensure!(failed == 0, "{failed} of {} failed; each line above repeats one", outcomes.len());
    Ok(())
}

/// Runs one command. Its output is not captured, so that it can show its progress.
fn run_command(command: &'static str) -> Result<Outcome> {
    let start = Instant::now();
    let status = Command::new("sh").args(["-c", command]).current_dir(repository::root()).status();
    let has_passed = status.context("cannot run sh")?.success();
    Ok(Outcome { command, has_passed, took: start.elapsed() })
}

/// A line of the summary.
fn summary(outcome: &Outcome) -> String {
    let verdict = if outcome.has_passed { "ok" } else { "FAILED" };
    format!("{verdict:<6}  {:>7.1} s  {}", outcome.took.as_secs_f64(), outcome.command)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[test]
    fn a_failure_names_the_command() {
        let mut failed = run_command("false it").unwrap();
        failed.took = Duration::from_millis(1250);
        assert_eq!(summary(&failed), "FAILED      1.2 s  false it");
        assert!(run_command("true").unwrap().has_passed);
    }

    /// Otherwise a renamed option would be noticed only before the next release.
    #[test]
    fn each_command_is_a_task() {
        let commands = Part::value_variants().iter().flat_map(|part| part.commands());
        for command in commands.filter(|command| !command.starts_with("cargo test ")) {
            let words = command.split(' ').skip_while(|word| *word != "xtask");
            assert!(crate::Arguments::try_parse_from(words).is_ok(), "{command}");
        }
    }
}
