//! Gives hints for commands that people try although they do not exist.

use clap::error::ErrorKind;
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

/// Returns the hint, if there is one, for a command line that clap has refused with `error`.
pub(super) fn hint(args: &[OsString], error: ErrorKind) -> Option<&'static str> {
    if !matches!(error, ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument) {
        return None;
    }
    let is_typed = |words: &[&str; 2]| args.windows(2).any(|pair| pair == words);
    HINTS.iter().find(|(words, _)| is_typed(words)).map(|&(_, hint)| hint)
}
