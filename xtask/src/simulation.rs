//! `cargo xtask sim` builds the cluster simulator `cman-sim` with assertions enabled, and runs it.

use crate::{repository, runner::in_terminal};
use anyhow::Result;
use std::process::Command;

/// Options of `cargo xtask sim`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Arguments for the simulator, for example `--seeds 1000 --nodes 5`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Returns the command that runs the simulator with these arguments.
pub(crate) fn command(arguments: &[&str]) -> Command {
    repository::checked_program("cman-sim", arguments)
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut arguments = options.arguments.clone();
    if let [verb, files @ ..] = arguments.as_mut_slice()
        && matches!(verb.as_str(), "replay" | "play")
    {
        for file in files {
            make_absolute(file);
        }
    }
    in_terminal(&mut command(&with_verb(&arguments)))
}

/// The simulator runs in the root of the repository, but the user names files relative to the
/// current directory.
fn make_absolute(file: &mut String) {
    if let Ok(path) = std::fs::canonicalize(&*file)
        && let Ok(path) = path.into_os_string().into_string()
    {
        *file = path;
    }
}

/// Supplies a missing subcommand: `--seeds 5` means `run --seeds 5`, and no arguments mean
/// `--help`.
fn with_verb(arguments: &[String]) -> Vec<&str> {
    let arguments = arguments.iter().map(String::as_str);
    match arguments.clone().next() {
        Some(first) if first.starts_with("--") && first != "--help" => {
            std::iter::once("run").chain(arguments).collect()
        }
        Some(_) => arguments.collect(),
        None => vec!["--help"],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_alone_mean_run() {
        let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(with_verb(&words("--seeds 5")), ["run", "--seeds", "5"]);
        assert_eq!(with_verb(&words("scenario old-hello")), ["scenario", "old-hello"]);
        assert_eq!(with_verb(&[]), ["--help"]);
    }
}
