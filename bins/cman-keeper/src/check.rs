//! Runs the health check and the readiness check of a service.

mod port;

use crate::{
    child::{self, RunOptions, Stream},
    inbox::{Message, Outbox},
    records,
    shortage::{self, Shortage},
};
use cman_config::ServiceAddress;
use cman_io::{clock, waker::Waker};
use cman_service::{
    Work,
    check_result::{self, CheckFailure, CheckResult, FailureKind},
};
use cman_types::{secret::secrets_within, text::one_line};
use std::{io, process::Command, time::Duration};

/// The command comes in the environment, because every user can read the arguments of a process.
/// The shell gives up the keeper's protection from the OOM killer before it has any child.
const SCRIPT: &str =
    r#"echo 0 2>/dev/null >/proc/self/oom_score_adj; eval "unset CMAN_CHECK; $CMAN_CHECK""#;

/// How much of a check's standard error is kept.
const OUTPUT_BYTES_MAX: usize = 2048;

/// How one run of a check has ended.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) result: CheckResult,
    /// Its standard error as one line, for the log of this node only.
    pub(crate) output: String,
}

/// One run of a check. It has no `Debug`, because its command may contain a password.
pub(crate) struct Check {
    command: Option<String>,
    port: Option<u16>,
    /// The limit for the port and the command together.
    timeout: Duration,
    addresses: Vec<ServiceAddress>,
    variables: Vec<(&'static str, String)>,
}

impl Check {
    /// A check for a service that runs under the fencing token `token`.
    pub(crate) fn new(
        command: Option<String>,
        port: Option<u16>,
        timeout: Duration,
        work: &Work,
        token: u64,
    ) -> Self {
        let variables = records::variables(work, token);
        Self { command, port, timeout, addresses: work.addresses.clone(), variables }
    }

    /// Tells the command where the service mounts its disks, one directory on each line.
    pub(crate) fn with_mounts(mut self, directories: impl IntoIterator<Item = String>) -> Self {
        self.variables.push(("CMAN_MOUNTS", Vec::from_iter(directories).join("\n")));
        self
    }

    /// Tries the port and then the command. Returns when the check has ended, its time is over, or
    /// `cancel` is woken, so the main thread must not call this.
    pub(crate) fn run(&self, cancel: &Waker) -> Result<Outcome, Shortage> {
        let outcome = self.try_port_and_command(cancel);
        if outcome.result.is_err() {
            shortage::rule_out()?;
        }
        Ok(outcome)
    }

    fn try_port_and_command(&self, cancel: &Waker) -> Outcome {
        let began = clock::now();
        let of_port = self.port.map_or(Ok(()), |port| {
            port::check(&self.addresses, port, began + self.timeout, cancel)
        });
        // Whole seconds, because the message about a timeout names this time.
        let used = Duration::from_secs(clock::now().since(began).as_secs());
        let timeout = self.timeout.saturating_sub(used);
        let has_time = of_port.is_ok() || !timeout.is_zero();
        let Some(command) = self.command.as_ref().filter(|_| has_time) else {
            return Outcome { result: of_port, output: String::new() };
        };
        // A closed port does not show why it is closed, but the command may know.
        let outcome = run_command(command, &self.variables, timeout, cancel);
        let names_cause = outcome.result.as_ref().is_err_and(|failure| {
            matches!(failure.kind, FailureKind::NodeFault | FailureKind::Busy)
        });
        if of_port.is_ok() || names_cause {
            outcome
        } else {
            Outcome { result: of_port, output: String::new() }
        }
    }
}

/// The runs of one check, one after the other.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    /// The number of the present run, and what cancels it.
    current: Option<(u64, Waker)>,
    /// The output of the last run if it failed, so that the same text is not logged again.
    output: String,
}

impl Runs {
    /// Starts a run in a new thread, which sends [`Message::Checked`] with this number.
    pub(crate) fn start(&mut self, check: Check, number: u64, outbox: &Outbox) -> io::Result<()> {
        let cancel = Waker::new()?;
        let (its_cancel, outbox) = (cancel.clone(), outbox.clone());
        let report =
            move || outbox.send(Message::Checked { number, outcome: check.run(&its_cancel) });
        std::thread::Builder::new().spawn(report)?;
        self.current = Some((number, cancel));
        Ok(())
    }

    pub(crate) fn cancel(&mut self) {
        if let Some((_, cancel)) = self.current.take() {
            cancel.wake();
        }
    }

    /// Returns whether this is the number of the current run, which has now ended.
    pub(crate) fn finish(&mut self, number: u64) -> bool {
        self.current.take_if(|(own, _)| *own == number).is_some()
    }

    /// Returns the output of a run if it has failed with a different text than the previous one.
    pub(crate) fn news_in<'a>(&mut self, outcome: &'a Outcome) -> Option<&'a str> {
        let output = if outcome.result.is_ok() { "" } else { &outcome.output };
        let is_news = output != self.output && !output.is_empty();
        output.clone_into(&mut self.output);
        is_news.then_some(output)
    }
}

/// Runs a command line in the shell. Nothing of its process group remains, because that could keep
/// a file system busy.
pub(crate) fn run_command(
    command: &str,
    variables: &[(&str, String)],
    timeout: Duration,
    cancel: &Waker,
) -> Outcome {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", SCRIPT]).env("CMAN_CHECK", command).envs(variables.iter().cloned());
    let options = RunOptions {
        timeout,
        cancel,
        stream: Stream::Errors,
        output_bytes_max: OUTPUT_BYTES_MAX,
        starts_daemons: false,
    };
    let (status, output) = child::run(&mut shell, options);
    let result = match status {
        Ok(status) => check_result::of_status(status),
        Err(error @ child::Error::Timeout(_)) => {
            Err(CheckFailure::new(FailureKind::TimedOut, error.to_string()))
        }
        Err(error) => Err(CheckFailure::new(FailureKind::Unexplained, error.to_string())),
    };
    let output = child::hide(&output, secrets_within(command));
    Outcome { result, output: one_line(&Vec::from_iter(output.split_whitespace()).join(" ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    fn result(command: &str, cancel: &Waker) -> Result<(), String> {
        outcome(command, cancel).result.map_err(|failure| failure.text)
    }

    fn outcome(command: &str, cancel: &Waker) -> Outcome {
        let variables = [("CMAN_SERVICE", "web".to_owned())];
        run_command(command, &variables, Duration::from_secs(1), cancel)
    }

    #[test]
    fn the_status_is_the_result() {
        let never = Waker::new().unwrap();
        assert_eq!(result("test $CMAN_SERVICE = web", &never), Ok(()));
        assert_eq!(result("exit 7", &never), Err("status 7".to_owned()));
        assert_eq!(result("sytemctl", &never), Err("status 127, command not found".to_owned()));
        assert_eq!(result("kill -9 $$", &never), Err("signal 9".to_owned()));
    }

    /// KP-43
    #[test]
    fn only_two_statuses_name_a_cause() {
        use FailureKind::{Busy, NodeFault, TimedOut, Unexplained};
        let kind = |command| outcome(command, &Waker::new().unwrap()).result.unwrap_err().kind;
        let commands = ["exit 198", "exit 199", "exit 75", "exit 1", "sleep 600"];
        assert_eq!(commands.map(kind), [NodeFault, Busy, Unexplained, Unexplained, TimedOut]);
    }

    #[test]
    fn the_children_of_a_check_that_takes_too_long_end() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        // `timeout` leaves the process group.
        let command = format!("timeout 600 sleep 600 > {} & wait", pipe.display());
        let reader = std::thread::spawn(|| std::fs::File::open(pipe)?.read(&mut [0]));
        let never = Waker::new().unwrap();
        assert_eq!(result(&command, &never), Err("no result within 1 s".to_owned()));
        assert_eq!(reader.join().unwrap().unwrap(), 0);
    }

    #[test]
    fn the_output_is_one_short_line_without_the_password() {
        let output = |command| outcome(command, &Waker::new().unwrap()).output;
        assert_eq!(output("PASS=hush; printf 'no\\n%s\\n' $PASS >&2"), "no ***");
        assert_eq!(output(r#"printf '%s="x y"' PGPASSWORD >&2"#), r#"PGPASSWORD="***""#);
        assert!(!output("printf '\\033[2J' >&2").contains('\x1b'));
        let flood = output("yes word >&2");
        assert!(flood.ends_with("word ...") && flood.len() < 2 * OUTPUT_BYTES_MAX);
    }

    #[test]
    fn no_list_of_processes_shows_the_command() {
        let hidden = "! grep -q hush /proc/$$/cmdline && ! env | grep -q hush";
        assert_eq!(result(hidden, &Waker::new().unwrap()), Ok(()));
    }
}
