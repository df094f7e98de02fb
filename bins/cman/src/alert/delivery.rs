//! Runs the alert command, which is a shell command that the operator has configured (AL-07).
//!
//! The command gets the message as data, through standard input, a file and the environment, so the
//! shell never interprets it. The command itself may contain a password, so errors must not repeat
//! it (AL-10).

use super::message::Message;
use crate::{
    fencing::printed::{OUTPUT_BYTES_MAX, Printed},
    ui::json,
};
use cman_io::child::{self, Capture, Group, OutputFile, input_file};
use cman_service::steps::is_worth_hiding;
use cman_types::{Span, secret::secrets_within};
use std::{
    io,
    os::fd::AsRawFd,
    process::{self, Command, ExitStatus, Stdio},
    time::Duration,
};

/// A command that takes longer is killed.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// How many of the last lines of standard error are shown to explain a failure.
const ERROR_LINES: usize = 3;

/// Sends a message by running `command`. The error says why that failed, as a part of a sentence
/// for operators, and has no secrets.
pub(super) fn send(command: &str, message: &Message, timeout: Duration) -> Result<(), String> {
    let (status, errors) = execute(command, message, timeout)
        .map_err(|error| format!("the command could not be started: {error}"))?;
    let what = match status {
        Some(status) if status.success() => return Ok(()),
        Some(status) => format!("the command failed ({status})"),
        None => format!("the command did not finish within {}", Span(timeout)),
    };

    // This hides the secrets in what the command has printed.
    let errors = errors.text(&possible_secrets(command));
    let lines: Vec<_> = errors.lines().collect();
    let details = lines[lines.len().saturating_sub(ERROR_LINES)..].join("; ");
    Err(if details.is_empty() {
        what
    } else {
        format!("{what}: {}", details.trim_end_matches('.'))
    })
}

/// Returns the exit status, which is `None` after a timeout, and what the command wrote to standard
/// error. All files are in memory, so that a node with a full disk can still send alerts.
fn execute(
    command: &str,
    message: &Message,
    timeout: Duration,
) -> io::Result<(Option<ExitStatus>, Printed)> {
    let json = input_file(format!("{}\n", json::value(message)))?;
    // Standard error is a file rather than a pipe. `mail` leaves a process behind that does the
    // delivery, and a closed pipe could kill that process.
    let errors = OutputFile::new()?;

    // The command is passed in the environment, because every user can read the arguments of a
    // process. The shell removes the variable first, so that its children do not inherit it.
    let mut shell = Command::new("/bin/sh");
    shell
        .args(["-c", "eval \"unset CMAN_COMMAND; $CMAN_COMMAND\""])
        .env("CMAN_COMMAND", command)
        .env("CMAN_SUBJECT", &message.subject)
        .env("CMAN_HEALTH", message.health.exit_status().to_string())
        .env("CMAN_ALERT_JSON", format!("/proc/{}/fd/{}", process::id(), json.as_raw_fd()))
        .stdin(input_file(&message.text)?)
        .stdout(Stdio::null())
        .stderr(errors.stream()?);
    let finished = child::run(&mut shell, Group::Own, Capture::Nothing, timeout)?;
    Ok((finished.status, Printed(errors.read(OUTPUT_BYTES_MAX)?)))
}

/// The parts of a command that its error messages must not repeat. Any argument may be or contain a
/// token. Only the names of the programs are kept, for messages such as "mail: not found".
fn possible_secrets(command: &str) -> Vec<&str> {
    let arguments = command.split(" | ").flat_map(|stage| {
        // The first word of a stage is the program, unless it is an assignment or a URL.
        let words = stage.split_whitespace().enumerate();
        words.filter(|(index, word)| *index > 0 || word.contains(['=', ':'])).map(|(_, word)| word)
    });
    // An error may quote a whole argument, or only a piece of it, such as a part of a URL.
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"-_".contains(letter);
    let parts = arguments.flat_map(|word| word.split(is_separator).chain([word]));
    let is_known_secret = false;
    parts
        .filter(|part| is_worth_hiding(part, is_known_secret))
        .chain(secrets_within(command))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alert::message::Origin;
    use cman_overview::Health;

    fn run(command: &str, timeout: Duration) -> Result<(), String> {
        let origin = Origin { cluster: "$(exit)'".into(), node: "n1".into(), nodes: Vec::new() };
        send(command, &Message::test(&origin, Health::Warning), timeout)
    }

    /// The cluster's name contains shell syntax, which must arrive unchanged in all three places
    /// (AL-10).
    #[test]
    fn the_message_reaches_the_command_as_data() {
        // The first line of the input is the subject, and 1 is the status of `Health::Warning`.
        let command = r#"read -r first && test "$first $CMAN_HEALTH" = "$CMAN_SUBJECT 1" &&
                         grep -qF "$first" "$CMAN_ALERT_JSON""#;
        assert_eq!(run(command, COMMAND_TIMEOUT), Ok(()));
    }

    /// The error is shown to operators, so it must not reveal a secret of the command (AL-10).
    #[test]
    fn an_error_names_the_program_but_no_token() {
        let error = run("ls /no/such/hook/T0KEN?x=hush", COMMAND_TIMEOUT).unwrap_err();
        assert!(error.contains("ls: ") && !error.contains("T0KEN") && !error.contains("hush"));

        let error = run("true | https://hook.invalid/T0KEN", COMMAND_TIMEOUT).unwrap_err();
        assert!(!error.contains("T0KEN"), "{error}");

        let error = run("no-such-mailer root", COMMAND_TIMEOUT).unwrap_err();
        assert!(error.contains("no-such-mailer"), "{error}");
    }

    /// A faulty command must neither block the sender nor fill its memory (AL-07).
    #[test]
    fn a_command_that_hangs_or_floods_fails() {
        let error = run("sleep 600", Duration::from_millis(50)).unwrap_err();
        assert_eq!(error, "the command did not finish within 50 ms");
        assert!(run("yes >&2", COMMAND_TIMEOUT).unwrap_err().starts_with("the command failed"));
    }
}
