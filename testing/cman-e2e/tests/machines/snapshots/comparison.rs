//! Takes a snapshot of what all read-only commands print, and compares it with the stored text in
//! `texts`.
//!
//! The output is first *masked*: the rules in `masks.sed` replace whatever varies from run to run,
//! such as the time of day.

use super::commands::READ_ONLY;
use anyhow::{Context, Result, ensure};
use cman_e2e::machines::Machines;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Prints a command line and all its results. Lines on standard error are marked.
const RECORD: &str = r#"record() {
    echo "\$ $*"
    status=0
    "$@" >stdout 2>stderr || status=$?
    cat stdout
    sed 's/^/[stderr] /' stderr
    printf '[exit status %s]\n\n' $status
}"#;

/// Replaces the output of a command in a later state, so that a reader sees what has changed.
const UNCHANGED: &str = "[the same as in the healthy cluster]";

/// How a line of `cman log` begins after masking.
const LOG_LINE: &str = "<date> <time> <nodes>: ";

/// The snapshots of one cluster.
pub(super) struct Snapshots<'a> {
    machines: &'a Machines,
    cluster: &'static str,
    /// The masked text of the first state.
    healthy: Option<String>,
    /// The differences of all snapshots so far. They are reported together, so that one run shows
    /// them all.
    differences: String,
}

impl<'a> Snapshots<'a> {
    pub(super) const fn new(machines: &'a Machines, cluster: &'static str) -> Self {
        Self { machines, cluster, healthy: None, differences: String::new() }
    }

    /// Runs all commands on a machine. With `REWRITE=1`, their output replaces the stored text.
    pub(super) fn take(&mut self, machine: usize, state: &str) -> Result<()> {
        let calls: String = READ_ONLY.iter().map(|line| format!("\nrecord {line}")).collect();
        let printed = self.machines.run(machine, &format!("{RECORD}{calls}"))?;

        let name = format!("{}-{state}.txt", self.cluster);
        let actual = self.machines.lab().directory().join(&name);
        fs::write(&actual, &printed)?;
        let masked = mask(&actual)?;
        let text = match &self.healthy {
            Some(healthy) => without_repetitions(&masked, healthy),
            None => self.healthy.insert(masked).clone(),
        };
        let text = format!("All commands ran on n{machine}.\n\n{}\n", text.trim_end());

        let stored = directory().join("texts").join(name);
        if comparable(&fs::read_to_string(&stored).unwrap_or_default()) == comparable(&text) {
            return Ok(());
        }
        if std::env::var_os("REWRITE").is_some() {
            fs::write(&stored, text)?;
        } else {
            fs::write(&actual, text)?;
            let mut diff = Command::new("diff");
            let output = diff.args(["--unified", "--new-file"]).args([stored, actual]).output()?;
            self.differences += &String::from_utf8_lossy(&output.stdout);
        }
        Ok(())
    }

    /// Fails if a snapshot has differed from its stored text.
    pub(super) fn finish(self) -> Result<()> {
        let Self { differences, .. } = self;
        ensure!(differences.is_empty(), "{differences}\nIf that is intended, run with REWRITE=1.");
        Ok(())
    }
}

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/machines/snapshots")
}

fn mask(file: &Path) -> Result<String> {
    let mut sed = Command::new("sed");
    sed.args(["--null-data", "--regexp-extended", "--file"]).arg(directory().join("masks.sed"));
    let output = sed.arg(file).env("LC_ALL", "C.UTF-8").output().context("cannot run sed")?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Replaces the output of each command with [`UNCHANGED`] if it is the same as in the healthy
/// cluster.
fn without_repetitions(text: &str, healthy: &str) -> String {
    let shorten = |(now, before): (&str, &str)| match now.split_once('\n') {
        Some((command, _)) if now == before => format!("{command}\n{UNCHANGED}\n"),
        _ => now.to_owned(),
    };
    let commands: Vec<_> = text.split("\n$ ").zip(healthy.split("\n$ ")).map(shorten).collect();
    commands.join("\n$ ")
}

/// Returns the lines of `cman log` as a set, and the words of everything else, so that a comparison
/// ignores two kinds of noise.
///
/// Nodes record simultaneous events in any order, and the log merges their records only if those
/// are close in time. And in other output, the lengths of the masked numbers decide where a line is
/// broken.
fn comparable(text: &str) -> (BTreeSet<&str>, Vec<&str>) {
    let (log, others): (Vec<_>, Vec<_>) = text.lines().partition(|line| line.starts_with(LOG_LINE));
    (log.into_iter().collect(), others.into_iter().flat_map(str::split_whitespace).collect())
}
