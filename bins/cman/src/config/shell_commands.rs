//! Finds mistakes in the shell commands of a configuration: the alert command and the checks of the
//! services. No message repeats a command, because it may contain a token or a password.

use cman_config::Config;
use cman_edit::{EditableFile, find};
use cman_tool_support::Failure;
use std::process::{Command, Stdio};

/// Checks the commands of `new` that `old` does not have. A mistake that is in force already must
/// not block other changes.
pub(crate) fn refuse_new_mistakes(old: Option<&EditableFile>, new: &Config) -> Result<(), Failure> {
    // The old file is read as plain XML, because the change may be the one that makes it valid.
    let document = old.and_then(|old| old.document().ok());
    let root = document.as_ref().map(|document| document.root_element());
    let is_same = |old: Option<&str>, new: &str| old.is_some_and(|old| old.trim() == new.trim());

    if let Some(alert) = &new.alert {
        let former = root.and_then(|root| find::child(root, "alert")?.attribute("command"));
        if !is_same(former, &alert.command) {
            refuse_bad_alert(&alert.command)?;
        }
    }

    let old_services = root.map_or_else(Vec::new, |root| find::listed(root, "services", "service"));
    for service in &new.services {
        let name = service.name.as_str();
        let former = old_services.iter().find(|old| is_same(old.attribute("name"), name));
        let check = service.check.as_ref().and_then(|check| check.command.as_deref());
        let ready = service.ready.as_ref().map(|ready| ready.command.as_str());
        for (attribute, kind, command) in
            [("check", "check", check), ("ready", "readiness check", ready)]
        {
            if let Some(command) = command
                && !is_same(former.and_then(|old| old.attribute(attribute)), command)
            {
                refuse_bad_syntax(&format!("{kind} of {name}"), command)?;
            }
        }
    }
    Ok(())
}

/// Keeps a mistyped alert command from replacing one that works.
pub(crate) fn refuse_bad_alert(command: &str) -> Result<(), Failure> {
    let is_url = |word: &str| word.starts_with("http://") || word.starts_with("https://");
    let mut words = code_lines(command).flat_map(str::split_whitespace).peekable();
    if words.peek().is_some_and(|first| is_url(first)) {
        return Err(Failure::new(
            "The alert command is a URL, but a shell command is expected.",
            "Nothing was changed. Try `cman alert set 'curl -fsS --data-binary @- \"URL\"'`.",
        ));
    }

    // At an unquoted `&`, the shell would run the first part in the background, and report success.
    let has_ampersand = |word: &str| word.replace("\\&", "").replace("&&", "").contains('&');
    if words.any(|word| is_url(word) && has_ampersand(word)) {
        return Err(Failure::new(
            "A URL in the alert command contains `&`, at which the shell would end the command.",
            "Nothing was changed. Put the URL in double quotes.",
        ));
    }
    refuse_bad_syntax("alert command", command)
}

/// Refuses a command that /bin/sh cannot run, or that would succeed without doing anything.
pub(crate) fn refuse_bad_syntax(kind: &str, command: &str) -> Result<(), Failure> {
    if code_lines(command).next().is_none() {
        return Err(Failure::new(
            format!("The {kind} is refused, because it is blank or has only comments."),
            "Nothing was changed. Such a command would always succeed, without doing anything.",
        ));
    }
    if names_other_interpreter(command) {
        return Err(Failure::new(
            format!(
                "The {kind} is refused, because /bin/sh would run it and ignore its `#!` line."
            ),
            "Nothing was changed. Install the script on each node, and give its path as the \
             command.",
        ));
    }

    // `sh -n` only checks the syntax. The command is passed in the environment, because every user
    // can read the arguments of a process.
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"printf '%s\n' "$CMAN_CHECK" | /bin/sh -n"#]).env("CMAN_CHECK", command);
    // The shell's own message is dropped, because it may quote a password.
    if shell.stderr(Stdio::null()).status().is_ok_and(|status| !status.success()) {
        return Err(Failure::new(
            format!("The {kind} is refused, because /bin/sh finds a syntax error in it."),
            "Nothing was changed. Look for a quote or a bracket that is not closed.",
        ));
    }
    Ok(())
}

/// The lines that are neither blank nor comments.
fn code_lines(command: &str) -> impl Iterator<Item = &str> {
    command.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Whether a script asks for anything but a plain `sh`. An option such as `-e` would be lost too.
fn names_other_interpreter(command: &str) -> bool {
    let interpreter = command.lines().next().and_then(|line| line.strip_prefix("#!"));
    interpreter.is_some_and(|line| line.trim().rsplit(['/', ' ']).next() != Some("sh"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_mistakes_are_refused_without_repeating_the_command() {
        for wrong in [
            "https://h/T0KEN",
            "curl https://h/?a&b=T0KEN",
            "curl \"https://h/T0KEN",
            "#!/bin/sh\n\n  # curl T0KEN",
            "#!/bin/bash\ncurl T0KEN",
        ] {
            assert!(!refuse_bad_alert(wrong).unwrap_err().to_string().contains("T0KEN"));
        }
        for right in [
            "curl \"https://h/?a&b\"",
            "curl https://h/?a\\&b",
            "curl https://h/&& true",
            "#!/usr/bin/env sh\n# See https://h/?a&b\ntrue",
        ] {
            refuse_bad_alert(right).unwrap();
        }
    }
}
