//! Builds the page that `cman --help` prints. clap would put all commands into one long list, so
//! this module gives it a template in which they are grouped by task.

use super::cli::Verb;
use clap::{Command, Subcommand};

/// The title of each group, and its commands.
const GROUPS: &[(&str, &[&str])] = &[
    ("Set up", &["init", "join", "invite", "start", "stop", "backup", "restore", "reset"]),
    ("Watch", &["status", "check", "why", "log", "links", "groups", "wait", "metrics"]),
    ("Run on one node", &["service", "run", "lock"]),
    ("Change", &["node", "maintenance", "alert", "config", "fence", "witness", "quorum", "key"]),
    ("Support", &["report", "debug", "version", "completions"]),
];

/// The commands that are listed last, under "Advanced". `node confirm-off` has superseded the first
/// three, and only programs call the others.
const ADVANCED: &[&str] =
    &["fence confirm", "quorum expect", "witness take", "fence automatic", "lock ctdb", "notify"];

const COLUMNS_MAX: usize = 100;

const FOOTER: &str = "\
If the cluster cannot continue without a dead machine, `cman status` says so. Make sure that the
machine is powered off, and then run `cman node confirm-off NODE`.

Examples:
  cman init alpha n1 n2 n3
  cman status
  cman why n3
  cman service add web --address 192.0.2.10 --unit nginx
  cman fence watchdog

`cman help COMMAND` describes a command, and `man cman` all of them.
Exit status: 0 success; 1 refused, failed or wrong usage; 2 timed out.
";

/// Returns the template, in which clap fills in placeholders such as `{about}` and `{options}`.
pub(super) fn template() -> String {
    let verbs = Verb::augment_subcommands(Command::new("cman"));
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();

    for (title, names) in GROUPS {
        text.extend(["\n", title, ":\n"]);
        text.extend(names.iter().filter_map(|name| verbs.find_subcommand(name)).map(entry));
    }
    text.push_str("\nAdvanced:\n");
    text.extend(ADVANCED.iter().filter_map(|words| advanced_entry(&verbs, words)));
    format!("{text}\nOptions:\n{{options}}\n\n{FOOTER}")
}

/// Formats a command with its description and its subcommands. The subcommands get a line of their
/// own if they do not fit. Advanced ones are left out, because they have their own group.
fn entry(verb: &Command) -> String {
    let summary = format!("  {:<13}{}", verb.get_name(), about(verb));
    let is_everyday = |name: &&str| !ADVANCED.contains(&format!("{verb} {name}").as_str());
    let names: Vec<_> = verb.get_subcommands().map(Command::get_name).filter(is_everyday).collect();
    let subcommands = names.join(", ");

    if subcommands.is_empty() {
        format!("{summary}\n")
    } else if summary.len() + ": ".len() + subcommands.len() <= COLUMNS_MAX {
        format!("{summary}: {subcommands}\n")
    } else {
        format!("{summary}:\n{:17}{subcommands}\n", "")
    }
}

/// Formats an item of [`ADVANCED`]. Returns `None` if there is no such command.
fn advanced_entry(verbs: &Command, words: &str) -> Option<String> {
    let command = words.split(' ').try_fold(verbs, |parent, word| parent.find_subcommand(word))?;
    Some(format!("  {words:<17}{}\n", about(command)))
}

fn about(command: &Command) -> String {
    command.get_about().map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let verbs = Verb::augment_subcommands(Command::new("cman"));
        let mut all: Vec<&str> = verbs.get_subcommands().map(Command::get_name).collect();
        all.retain(|name| !ADVANCED.contains(name));
        assert!(ADVANCED.iter().all(|words| advanced_entry(&verbs, words).is_some()));
        // The groups list all other commands, in the order of their definition.
        assert_eq!(GROUPS.iter().flat_map(|(_, names)| *names).copied().collect::<Vec<_>>(), all);
    }
}
