//! Command lines.

use clap::{Arg, Command, Parser, builder::Resettable};
use clap_complete::Shell;
use std::ffi::OsString;

/// Reads a command line and the environment.
///
/// # Errors
/// The options are invalid, or the user requests help: see [`usage`].
pub fn read<T: Parser>(args: &[OsString]) -> Result<T, clap::Error> {
    let command = tolerant(T::command());
    T::from_arg_matches(&command.try_get_matches_from(args)?)
}

/// Words from a list of choices may have any case, as in the configuration.
fn tolerant(command: Command) -> Command {
    let any_case = |arg: Arg| {
        let has_value = arg.get_action().takes_values();
        arg.ignore_case(has_value)
    };
    command.mut_args(unless_empty).mut_args(any_case).mut_subcommands(tolerant)
}

/// An empty variable of the environment counts as none: scripts set all of them.
fn unless_empty(arg: Arg) -> Arg {
    let value = arg.get_env().and_then(std::env::var_os);
    if value.is_some_and(|value| value.is_empty()) { arg.env(Resettable::Reset) } else { arg }
}

/// The help or the version that a command line requests.
///
/// # Errors
/// The command line is wrong for this reason.
pub fn usage(error: &clap::Error) -> Result<String, String> {
    let text = error.render().to_string();
    if !error.use_stderr() {
        return Ok(text);
    }
    Err(text.strip_prefix("error: ").unwrap_or(&text).trim_end().to_owned())
}

/// Whether a command line requests JSON, also if it is invalid.
#[must_use]
pub fn requests_json(args: &[OsString]) -> bool {
    args.iter().any(|arg| arg == "--json")
}

/// The script with which a shell completes this command line.
#[must_use]
pub fn completions<T: Parser>(shell: Shell) -> Vec<u8> {
    let (mut command, mut script) = (T::command(), Vec::new());
    let name = command.get_name().to_owned();
    clap_complete::generate(shell, &mut command, name, &mut script);
    script
}
