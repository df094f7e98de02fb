//! `cargo xtask book` builds the manual as a web site, with mdBook. The manual's links and its
//! table of contents are checked separately, by `cargo xtask tidy`.

use crate::{repository, tools::Tool};
use anyhow::{Context, Result, ensure};

const MDBOOK: Tool = Tool {
    name: "mdbook",
    // Earlier versions do not know the definition lists of the manual pages.
    accepted: "v0.5.",
    version: "0.5.2",
    options: &["--no-default-features", "--features", "search"],
};

/// Builds the book, and prints the path of its first page.
pub(crate) fn run() -> Result<()> {
    MDBOOK.ensure()?;
    let directory = repository::target().join("book");
    let mut build = MDBOOK.command();
    build.args(["build", "--dest-dir"]).arg(&directory).current_dir(repository::root());
    let output = build.env("MDBOOK_LOG", "warn").output().context("cannot run mdbook")?;

    // mdBook only warns about text that it drops, such as a `<name>` outside of code.
    let problems = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && problems.is_empty(), "mdbook: {}", problems.trim());
    println!("{}", directory.join("index.html").display());
    Ok(())
}
