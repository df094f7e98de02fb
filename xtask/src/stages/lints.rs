//! Runs the lints of `cargo xtask lint` and `check`: rustfmt, the project's own rules (`tidy`),
//! clippy, and the checks of scripts, documentation, workflows and dependencies.
//!
//! If the program for an optional lint is missing, that lint is left out, and the summary says so.

use crate::{
    book,
    dist::checks::PUBLISHED,
    packages,
    repository::{self, cargo_with},
    runner::{Counting, Runner},
    tidy,
};
use anyhow::Result;
use cman_e2e::command::system_command;
use std::{fs, process::Command};

/// Runs the lints that take only seconds. Clippy checks these crates, or all if the list is empty.
pub(super) fn quick(runner: &mut Runner, crates: &[String]) -> Result<()> {
    runner.command("formatting", Counting::One, cargo_with(&["fmt", "--all", "--check"]))?;
    runner.stage("tidy", "cargo xtask tidy", tidy::test_counts)?;
    let mut clippy = cargo_with(&["clippy", "--quiet"]);
    clippy.args(super::crate_arguments(crates)).args(["--all-targets", "--", "--deny", "warnings"]);
    runner.command("clippy", Counting::One, clippy)
}

/// Checks the scripts that the packages run as root.
fn scripts(runner: &mut Runner) -> Result<()> {
    if let Err(why) = packages::ensure(&[("shellcheck", "shellcheck")]) {
        runner.leave_out("the scripts of the packages", &format!("{why:#}"));
        return Ok(());
    }

    let root = repository::root();
    let mut files = repository::files()?;
    files.retain(|file| {
        file.starts_with("packaging")
            && fs::read(root.join(file)).is_ok_and(|content| content.starts_with(b"#!"))
    });
    files.push("xtask/src/bench/commands.sh".into());
    let mut shellcheck = system_command("shellcheck");
    shellcheck.current_dir(root).args(["--external-sources", "--check-sourced"]).args(files);
    runner.command("scripts of the packages", Counting::One, shellcheck)
}

/// Checks the types and the style of the examples in Python.
fn python_examples(runner: &mut Runner) -> Result<()> {
    if let Err(why) = packages::ensure(&[("mypy", "mypy"), ("flake8", "flake8")]) {
        runner.leave_out("the examples in Python", &format!("{why:#}"));
        return Ok(());
    }

    let root = repository::root();
    let mut files = repository::files()?;
    files.retain(|file| file.starts_with("capi") && file.extension() == Some("py".as_ref()));

    let mut mypy = system_command("mypy");
    mypy.current_dir(root).args(["--strict", "--cache-dir=/dev/null"]).args(&files);
    runner.command("types of the examples in Python", Counting::One, mypy)?;

    let mut flake8 = system_command("flake8");
    flake8.current_dir(root).arg("--max-line-length=100").args(&files);
    runner.command("style of the examples in Python", Counting::One, flake8)
}

pub(super) fn all(runner: &mut Runner) -> Result<()> {
    // These two may install packages. They come first, so that they are done before tests that run
    // in parallel need the package manager.
    scripts(runner)?;
    python_examples(runner)?;
    quick(runner, &[])?;

    // Documenting all crates would take minutes, so only the release checks do that.
    let published = rustdoc(&PUBLISHED.map(str::to_owned));
    runner.command("documentation of the client", Counting::One, published)?;
    runner.check("book", "cargo xtask book", book::run)?;
    workflows(runner)?;
    dependencies(runner)
}

/// Returns the command that documents these crates, or all if the list is empty. It fails on a
/// warning.
pub(crate) fn rustdoc(crates: &[String]) -> Command {
    let mut rustdoc = cargo_with(&["doc", "--quiet"]);
    // The documentation is for developers, so it includes private items.
    rustdoc.args(super::crate_arguments(crates)).args(["--no-deps", "--document-private-items"]);
    rustdoc.env("RUSTDOCFLAGS", "--deny warnings --allow rustdoc::private_intra_doc_links");
    rustdoc
}

fn workflows(runner: &mut Runner) -> Result<()> {
    if !packages::installed("actionlint") {
        runner.leave_out("the workflows for GitHub", "actionlint is not installed");
        return Ok(());
    }
    let mut files = repository::files()?;
    files.retain(|file| file.starts_with(".github/workflows"));
    let mut actionlint = system_command("actionlint");
    actionlint.current_dir(repository::root()).args(files);
    runner.command("workflows for GitHub", Counting::One, actionlint)
}

/// Checks the rules of `deny.toml`, and the advisories if their database can be reached.
fn dependencies(runner: &mut Runner) -> Result<()> {
    if !packages::installed("cargo-deny") {
        runner.leave_out("the licences of dependencies", "cargo-deny is not installed");
        return Ok(());
    }
    let mut deny =
        cargo_with(&["deny", "--log-level=error", "check", "bans", "licenses", "sources"]);
    let mut fetch = system_command("timeout");
    fetch.args(["60", "cargo-deny", "fetch", "db"]).current_dir(repository::root());
    if fetch.output()?.status.success() {
        deny.arg("advisories");
    } else {
        runner.leave_out("the advisories on dependencies", "their database cannot be fetched");
    }
    runner.command("dependencies", Counting::One, deny)
}
