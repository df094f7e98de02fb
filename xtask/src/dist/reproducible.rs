//! Checks that two builds of the last commit, in different directories, give identical packages.

use super::{hardening, make_empty, text_of};
use crate::{repository, runner::in_terminal};
use anyhow::{Context, Result, ensure};
use cman_e2e::command::run as run_command;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Builds all formats for this machine twice. The packages stay in `target/dist-reproducible`.
pub(super) fn check() -> Result<()> {
    let directory = repository::target().join("dist-reproducible");
    make_empty(&directory)?;
    // Both builds use this commit, even if the developer makes another one meanwhile.
    let commit = run_command("git", &["-C", text_of(repository::root())?, "rev-parse", "HEAD"])?;

    // The names differ in length, so that a path in a program would also move what follows it.
    let first = build(commit.trim(), &directory.join("first"), "UTC0")?;
    let second = build(commit.trim(), &directory.join("the-second"), "JST-9")?;

    let first_sums = fs::read_to_string(first.join("SHA256SUMS"))?;
    let second_sums = fs::read_to_string(second.join("SHA256SUMS"))?;
    println!("first build:\n{first_sums}second build:\n{second_sums}");
    ensure!(
        first_sums == second_sums,
        "the packages differ: `diffoscope {} {}` shows where",
        first.display(),
        second.display()
    );
    println!("the packages of both builds are identical");

    let deb = first_sums.split_whitespace().find(|name| name.ends_with(".deb"));
    hardening::check(&first.join(deb.context("no Debian package was built")?))
}

/// Builds a commit in a new checkout, which is then deleted. Returns the directory of the packages.
fn build(commit: &str, checkout: &Path, time_zone: &str) -> Result<PathBuf> {
    let path = text_of(checkout)?;
    run_command("git", &["clone", "--quiet", "--no-checkout", text_of(repository::root())?, path])?;
    run_command("git", &["-C", path, "checkout", "--quiet", "--detach", commit])?;

    let mut cargo = repository::cargo_with(&["xtask", "dist", "--format", "deb,rpm,tar"]);
    in_terminal(cargo.current_dir(checkout).env_remove("CARGO_TARGET_DIR").env("TZ", time_zone))?;

    let packages = checkout.with_extension("packages");
    fs::rename(checkout.join("target/dist"), &packages)?;
    fs::remove_dir_all(checkout)?;
    Ok(packages)
}
