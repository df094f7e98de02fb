//! `release-checks`: all simulations and models at the length that a release needs, upgrades,
//! and the packages.
//!
//! It runs a list of commands that can also be typed one by one. `cargo xtask test --all` runs the
//! same commands for a much shorter time.

use crate::{repository, runner::in_shell};
use anyhow::{Context, Result, ensure};
use std::{
    process::Command,
    time::{Duration, Instant},
};

/// The checks, as arguments of `cargo xtask`.
const COMMANDS: &[&[&str]] = &[
    &["sim", "run", "--silent", "--seeds", "20000", "--keep-going"],
    &["sim", "run", "--seeds", "100000", "--keep-going"],
    &["sim", "run", "--only", "permanent", "--seeds", "400", "--keep-going"],
    &["sim", "run", "--only", "services", "--seeds", "5000", "--keep-going"],
    &["sim", "run", "--only", "disk-witness", "--seeds", "3000", "--keep-going"],
    &["sim", "scale", "--nodes", "100,1000"],
    &["sim", "scenario", "thousand-nodes-idle"],
    &["sim", "scenario", "thousand-nodes-one-fails"],
    &["sim", "scenario", "thousand-nodes-lose-100"],
    &["sim", "scenario", "thousand-nodes-heal-500-500"],
    &["model"],
    &["mutants"],
    &["mutants", "--model"],
    &["machines", "upgrade"],
    &["machines", "test", "--long"],
    &["dist-check", "oldest-rust"],
    &["dist-check", "crates"],
    &["dist-check", "install"],
    &["dist-check", "packages"],
];

/// The result of one command.
#[derive(Debug)]
struct Outcome {
    /// The command for a shell.
    typed: String,
    kept: bool,
    took: Duration,
}

/// Runs all checks, also after a failure, and prints the result of each at the end.
pub(crate) fn run() -> Result<()> {
    let mut outcomes = Vec::new();
    for (at, arguments) in COMMANDS.iter().enumerate() {
        let mut command = repository::cargo();
        command.arg("xtask").args(*arguments);
        println!("\n=== {} of {}: {}", at + 1, COMMANDS.len(), in_shell(&command));
        outcomes.push(outcome(&mut command)?);
    }
    println!("\n=== all checks");
    outcomes.iter().for_each(|outcome| println!("{}", summary(outcome)));
    let broken = outcomes.iter().filter(|outcome| !outcome.kept).count();
    ensure!(broken == 0, "{broken} of {} failed; each line above repeats one", outcomes.len());
    Ok(())
}

/// Runs one command. It keeps the terminal, so that it can show its progress.
fn outcome(command: &mut Command) -> Result<Outcome> {
    let start = Instant::now();
    let status = command.status().context("cannot run cargo")?;
    Ok(Outcome { typed: in_shell(command), kept: status.success(), took: start.elapsed() })
}

/// A line of the summary.
fn summary(outcome: &Outcome) -> String {
    let verdict = if outcome.kept { "ok" } else { "FAILED" };
    format!("{verdict:<6}  {:>7.1} s  {}", outcome.took.as_secs_f64(), outcome.typed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_the_command() {
        let mut command = Command::new("false");
        command.arg("it");
        let mut failed = outcome(&mut command).unwrap();
        failed.took = Duration::from_millis(1250);
        assert_eq!(summary(&failed), "FAILED      1.2 s  false it");
        assert!(outcome(&mut Command::new("true")).unwrap().kept);
    }
}
