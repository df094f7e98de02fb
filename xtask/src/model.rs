//! `cargo xtask model` builds and runs `cman-model`, the model checker. It explores all
//! interleavings of the messages in one change of the cluster's membership, and the models of the
//! votes, of the proof of safety, and of a replicated PostgreSQL.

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

/// Builds the model checker, and returns the command that runs it with these arguments. `cargo run`
/// would not find it, because its crate is not a default member of the workspace.
pub(crate) fn command(arguments: &[&str]) -> Result<Command> {
    in_terminal(repository::build(&["--bin", "cman-model"]).arg("--quiet"))?;
    let mut checker = Command::new(repository::output(repository::PROFILE).join("cman-model"));
    checker.args(arguments);
    Ok(checker)
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let arguments: Vec<&str> = options.arguments.iter().map(String::as_str).collect();
    in_terminal(&mut command(&arguments)?)
}
