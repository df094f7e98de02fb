//! Formatting, tidy, clippy, rustdoc and the book.

use crate::{
    book, packages,
    repository::{PROFILE, cargo_with},
    runner::{Counting, Runner},
    tidy,
};
use anyhow::Result;

/// The lints that take seconds after a small change.
pub(super) fn quick(runner: &mut Runner) -> Result<()> {
    runner.command("formatting", Counting::One, cargo_with(&["fmt", "--all", "--check"]))?;
    runner.stage("tidy", "cargo xtask tidy", tidy::test_counts)?;
    // The profile of the tests, because clippy needs the results of the same build scripts.
    let mut clippy = cargo_with(&["clippy", "--quiet", "--profile", PROFILE]);
    clippy.args(["--workspace", "--all-targets", "--", "--deny", "warnings"]);
    runner.command("clippy", Counting::One, clippy)
}

/// All lints.
pub(super) fn all(runner: &mut Runner) -> Result<()> {
    quick(runner)?;
    let mut rustdoc = cargo_with(&["doc", "--quiet", "--profile", PROFILE, "--workspace"]);
    // The documentation is for developers, so it includes private items.
    rustdoc.args(["--no-deps", "--document-private-items"]);
    rustdoc.env("RUSTDOCFLAGS", "--deny warnings --allow rustdoc::private_intra_doc_links");
    runner.command("documentation", Counting::One, rustdoc)?;
    runner.check("book", "cargo xtask book", book::run)?;
    if !packages::installed("cargo-deny") {
        runner.leave_out("the licences of dependencies", "cargo-deny is not installed");
        return Ok(());
    }
    let deny = ["deny", "--offline", "check", "bans", "licenses", "sources"];
    runner.command("dependencies", Counting::One, cargo_with(&deny))
}
