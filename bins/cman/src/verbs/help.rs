//! The first page of the help, on which the commands are grouped by task.

use super::cli::Verb;
use clap::{Command, Subcommand};

const GROUPS: &[(&str, &[&str])] = &[
    ("Set up", &["init", "join", "invite", "start", "stop", "backup", "restore", "reset"]),
    ("Watch", &["status", "check", "why", "log", "links", "groups", "wait", "metrics", "notify"]),
    ("Run on one node", &["service", "run", "lock"]),
    ("Change", &["node", "maintenance", "alert", "config", "fence", "witness", "quorum", "key"]),
    ("Support", &["report", "debug", "version", "completions"]),
];

const END: &str = "Examples:
  cman init alpha n1 n2 n3
  cman status
  cman why n3
  cman service add web --address 192.0.2.10 --unit nginx
  cman fence watchdog pacemakerd

`cman help COMMAND` describes a command, and `man cman` all of them.
Exit: 0 done; 1 refused, failed or wrong usage; 2 timed out.
";

/// The template for clap, which has no groups of subcommands.
pub(super) fn template() -> String {
    let verbs = Verb::augment_subcommands(Command::new("cman"));
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        text.extend(["\n", title, ":\n"]);
        text.extend(names.iter().filter_map(|name| verbs.find_subcommand(name)).map(line));
    }
    format!("{text}\nOptions:\n{{options}}\n\n{END}")
}

fn line(verb: &Command) -> String {
    let about = verb.get_about().map(ToString::to_string).unwrap_or_default();
    let below: Vec<&str> = verb.get_subcommands().map(Command::get_name).collect();
    let below = if below.is_empty() { String::new() } else { format!(": {}", below.join(", ")) };
    format!("  {:<13}{about}{below}\n", verb.get_name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let verbs = Verb::augment_subcommands(Command::new("cman"));
        let all: Vec<&str> = verbs.get_subcommands().map(Command::get_name).collect();
        assert_eq!(GROUPS.iter().flat_map(|(_, names)| *names).copied().collect::<Vec<_>>(), all);
    }
}
