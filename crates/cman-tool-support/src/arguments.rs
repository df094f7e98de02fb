//! Parses command lines with Clap, in the same way for all of cman's tools.

use clap::{Arg, Command, Parser, builder::Resettable};
use clap_complete::Shell;
use std::ffi::OsString;

/// Parses a command line, together with the environment variables of its options.
///
/// # Errors
/// The options are invalid, or the user has asked for help. [`usage`] tells these cases apart.
pub fn read<T: Parser>(args: &[OsString]) -> Result<T, clap::Error> {
    let command = tolerant(T::command());
    T::from_arg_matches(&command.try_get_matches_from(args)?)
}

/// Makes a command and its subcommands accept enumerated values in any case, as the configuration
/// does, and ignore empty environment variables.
fn tolerant(command: Command) -> Command {
    let any_case = |arg: Arg| {
        let has_value = arg.get_action().takes_values();
        arg.ignore_case(has_value)
    };
    command.mut_args(ignore_empty_variable).mut_args(any_case).mut_subcommands(tolerant)
}

/// Treats an empty environment variable as unset, because scripts often export every variable, even
/// without a value.
fn ignore_empty_variable(arg: Arg) -> Arg {
    let value = arg.get_env().and_then(std::env::var_os);
    if value.is_some_and(|value| value.is_empty()) { arg.env(Resettable::Reset) } else { arg }
}

/// Clap reports a request for help or for the version as an error. This returns the requested text
/// as `Ok`, and the message of a real error as `Err`.
pub fn usage(error: &clap::Error) -> Result<String, String> {
    let text = error.render().to_string();
    if !error.use_stderr() {
        return Ok(text);
    }
    Err(text.strip_prefix("error: ").unwrap_or(&text).trim_end().to_owned())
}

/// Whether a command line has `--json`. This works even if the rest cannot be parsed.
#[must_use]
pub fn requests_json(args: &[OsString]) -> bool {
    args.iter().any(|arg| arg == "--json")
}

/// The completion script for this command line in the given shell.
#[must_use]
pub fn completions<T: Parser>(shell: Shell) -> Vec<u8> {
    let mut command = T::command();
    let mut script = Vec::new();
    let name = command.get_name().to_owned();
    clap_complete::generate(shell, &mut command, name, &mut script);
    script
}
