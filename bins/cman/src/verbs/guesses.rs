//! Gives hints for commands that people try although they do not exist, and for options that they
//! repeat although a service has only one such setting.

use clap::error::{ContextKind, ErrorKind};
use std::ffi::OsString;

/// Two consecutive words of a command line, and the advice for someone who has typed them.
const HINTS: [([&str; 2], &str); 3] = [
    (
        ["alert", "show"],
        "`cman config show` prints the alert settings, and `cman alert test` tries them.",
    ),
    (
        ["node", "standby"],
        "`cman node drain NODE` moves all services off a node, until `cman node resume NODE`.",
    ),
    (
        ["service", "status"],
        "`cman service show NAME` shows one service, and `cman service list` all of them.",
    ),
];

/// Options of `cman service add` and `set`, and the advice for someone who has given one twice.
const REPEATED_OPTIONS: [(&str, &str); 4] = [
    (
        "--check-port",
        "A service has one port check. Test further ports in a command, such as `--check 'nc -z \
         $CMAN_ADDRESS 143 && nc -z $CMAN_ADDRESS 993'`.",
    ),
    ("--check", "Join the commands, as in `--check 'FIRST && SECOND'`."),
    ("--ready", "Join the commands, as in `--ready 'FIRST && SECOND'`."),
    ("--interface", "Give each address its own interface, as in `--address 10.0.0.9@eth1`."),
];

/// Returns the hint, if there is one, for a command line that clap has refused with `error`.
pub(super) fn hint(args: &[OsString], error: &clap::Error) -> Option<&'static str> {
    match error.kind() {
        ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument => for_unknown_command(args),
        ErrorKind::ArgumentConflict if args.iter().any(|arg| arg == "service") => {
            for_repeated_option(error)
        }
        _ => None,
    }
}

fn for_repeated_option(error: &clap::Error) -> Option<&'static str> {
    // clap reports a repeated option as a conflict of that option with itself.
    let option = error.get(ContextKind::InvalidArg)?;
    if error.get(ContextKind::PriorArg) != Some(option) {
        return None;
    }

    // The option is followed by the name of its value, as in `--check <COMMAND>`.
    let option = option.to_string();
    let name = option.split(' ').next()?;
    REPEATED_OPTIONS.iter().find(|&&(known, _)| known == name).map(|&(_, hint)| hint)
}

fn for_unknown_command(args: &[OsString]) -> Option<&'static str> {
    let is_typed = |words: &[&str; 2]| args.windows(2).any(|pair| pair == words);
    HINTS.iter().find(|(words, _)| is_typed(words)).map(|&(_, hint)| hint)
}
