//! The name under which the program runs, and advice in the words of that name.
//!
//! Some advice names classic commands: scripts compare it, or it comes from a daemon of an earlier
//! release. Under the name `cman`, messages have the equivalent commands instead.

use std::sync::OnceLock;

/// The name that is not classic.
pub const CMAN: &str = "cman";

/// Classic commands that occur in advice, and their equivalents. A command precedes its prefixes.
pub const EQUIVALENTS: &[(&str, &str)] = &[
    ("cman_tool accept", "cman join"),
    ("cman_tool expected -e", "cman quorum expect"),
    ("cman_tool expected", "cman quorum expect"),
    ("cman_tool invite", "cman invite"),
    ("cman_tool join", "cman start"),
    ("cman_tool keygen", "cman key create"),
    ("cman_tool leave force", "cman stop --force"),
    ("cman_tool leave remove", "cman stop --remove"),
    ("cman_tool leave", "cman stop"),
    ("cman_tool links", "cman links"),
    ("cman_tool nodes", "cman node list"),
    ("cman_tool status", "cman status"),
    ("cman_tool wait", "cman wait"),
    ("ccs_tool addnodeids", "cman config import"),
    ("ccs_tool addnode", "cman node add"),
    ("ccs_tool check", "cman config check"),
    ("ccs_tool delnode", "cman node remove"),
    ("ccs_tool diff", "cman config diff"),
    ("ccs_tool edit", "cman config edit"),
    ("ccs_tool update", "cman config apply"),
    ("fence_node --ack", "cman fence confirm"),
    ("fence_node --status", "cman fence test"),
];

static PROGRAM: OnceLock<&'static str> = OnceLock::new();

/// Sets the name of this process. The first call counts.
pub fn set_program(name: &'static str) {
    PROGRAM.get_or_init(|| name);
}

/// The name that begins messages, and appears in the log of the daemon.
#[must_use]
pub fn program() -> &'static str {
    PROGRAM.get().copied().unwrap_or("cman_tool")
}

/// Whether the program runs under a classic name.
#[must_use]
pub fn is_classic() -> bool {
    program() != CMAN
}

/// A message in the words of this program.
#[must_use]
pub fn respelled(message: &str) -> String {
    if is_classic() { message.to_owned() } else { with_equivalents(message) }
}

fn with_equivalents(message: &str) -> String {
    EQUIVALENTS.iter().fold(message.to_owned(), |text, (classic, new)| text.replace(classic, new))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_classic_command_is_replaced_as_a_whole() {
        for (classic, new) in EQUIVALENTS {
            assert_eq!(with_equivalents(&format!("run `{classic} 3`")), format!("run `{new} 3`"));
        }
    }
}
