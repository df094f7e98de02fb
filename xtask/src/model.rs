//! `model`: all interleavings of one view change, built as it has to be.

use crate::{repository, runner::in_terminal};
use anyhow::Result;
use std::process::Command;

/// Options of `cargo xtask model`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Arguments for the explorer, for example `--losses 2 member`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Builds the explorer, and returns the command that runs it with these arguments. `cargo run`
/// would not find it, because its crate is not a default member of the workspace.
pub(crate) fn command(arguments: &[&str]) -> Result<Command> {
    in_terminal(repository::build(&["--bin", "cman-model"]).arg("--quiet"))?;
    let mut explorer = Command::new(repository::output(repository::PROFILE).join("cman-model"));
    explorer.args(arguments);
    Ok(explorer)
}

/// Runs it.
pub(crate) fn run(options: &Options) -> Result<()> {
    let arguments: Vec<&str> = options.arguments.iter().map(String::as_str).collect();
    in_terminal(&mut command(&arguments)?)
}
