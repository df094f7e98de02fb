//! Runs the two checks of a service: the health check, which tests the running service, and the
//! readiness check, which tests whether this node could run it. This program, the *keeper*, runs
//! them in background threads.
//!
//! A check consists of a TCP port that must accept connections, a shell command that must succeed,
//! or both. With two special exit statuses, the command can name the cause of a failure: 198 means
//! that this node is at fault, and 199 that the service is only busy (KP-43).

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
use cman_types::{Instant, secret::secrets_within, text::one_line};
use std::{io, net::IpAddr, process::Command, time::Duration};

/// The shell script that runs the command of a check. It takes the command from the environment,
/// because every user can read the arguments of a process. Before it starts any child, it gives up
/// the protection from the OOM killer that it has inherited from the keeper.
const SCRIPT: &str =
    r#"echo 0 2>/dev/null >/proc/self/oom_score_adj; eval "unset CMAN_CHECK; $CMAN_CHECK""#;

/// How much of a check's standard error is read, how much of that is logged, and how much of its
/// last line is shown in the status.
const OUTPUT_BYTES_MAX: usize = 64 << 10;
const LOGGED_CHARS_MAX: usize = 2048;
const SHOWN_CHARS_MAX: usize = 160;
/// A check may word each failure differently, for example with the time in it. Every new text
/// reaches all nodes and their logs, so a text stays for at least this long.
const TEXT_LIFETIME_MIN: Duration = Duration::from_secs(10);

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
    /// The port and the command each have this much time.
    timeout: Duration,
    addresses: Vec<ServiceAddress>,
    variables: Vec<(&'static str, String)>,
}

impl Check {
    /// `work` describes the service. `token` is the fencing token of its lock, a number that grows
    /// with each new holder. The command gets both in its environment.
    pub(crate) fn new(
        command: Option<String>,
        port: Option<u16>,
        timeout: Duration,
        work: &Work,
        token: u64,
    ) -> Self {
        let mut variables = records::variables(work, token);
        if let Some(address) = work.addresses.first() {
            variables.push(("CMAN_URL_HOST", url_host(address.ip)));
        }
        Self { command, port, timeout, addresses: work.addresses.clone(), variables }
    }

    /// Tells the command where the service mounts its disks, one directory on each line.
    pub(crate) fn with_mounts(mut self, directories: impl IntoIterator<Item = String>) -> Self {
        self.variables.push(("CMAN_MOUNTS", Vec::from_iter(directories).join("\n")));
        self
    }

    /// Tells the command which units belong to the service, one on each line.
    pub(crate) fn with_units(mut self, units: &[String]) -> Self {
        self.variables.push(("CMAN_UNITS", units.join("\n")));
        self
    }

    /// Tries the port and then the command. Blocks until the check has ended, has timed out, or
    /// `cancel` is woken, so the main thread must not call this.
    ///
    /// Returns [`Shortage`] if the check has failed while this node is short of processes or file
    /// descriptors, because such a failure says nothing about the service.
    pub(crate) fn run(&self, cancel: &Waker) -> Result<Outcome, Shortage> {
        let outcome = self.try_port_and_command(cancel);
        if outcome.result.is_err() {
            shortage::rule_out()?;
        }
        Ok(outcome)
    }

    fn try_port_and_command(&self, cancel: &Waker) -> Outcome {
        let port_result = self
            .port
            .map(|port| port::check(&self.addresses, port, clock::now() + self.timeout, cancel));
        let Some(command) = &self.command else {
            return Outcome { result: port_result.unwrap_or(Ok(())), output: String::new() };
        };

        // If the port is closed or overloaded, the command may be able to find out why, so it runs
        // in any case. It is told the result of the port, because it may not be able to judge by
        // itself. If a database refuses its login, for example, an open port shows that the
        // database is only busy.
        let mut variables = self.variables.clone();
        if let Some(result) = &port_result {
            let verdict = match result {
                Ok(()) => "passed",
                Err(failure) if failure.kind == FailureKind::TimedOut => "timed-out",
                Err(_) => "failed",
            };
            variables.push(("CMAN_PORT_CHECK", verdict.to_owned()));
        }
        let outcome = run_command(command, &variables, self.timeout, cancel);

        // A failure of the port is the result, unless the command has named a cause.
        let names_cause = outcome.result.as_ref().is_err_and(|failure| {
            matches!(failure.kind, FailureKind::NodeFault | FailureKind::Busy)
        });
        match port_result {
            Some(Err(failure)) if !names_cause => Outcome { result: Err(failure), ..outcome },
            _ => outcome,
        }
    }
}

/// An address in the form that a URL needs.
fn url_host(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    }
}

/// Starts and cancels the successive runs of one check. Each run has a number, so that the late
/// result of a cancelled run can be ignored.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    /// The number of the run in progress, and the waker that cancels it.
    current: Option<(u64, Waker)>,
    /// The output of the last run if it failed, so that the same text is not logged again.
    output: String,
    /// The failure that is being reported, and since when.
    reported: Option<(CheckFailure, Instant)>,
}

impl Runs {
    /// Starts a run in a new thread, which sends [`Message::Checked`] with this number.
    pub(crate) fn start(&mut self, check: Check, number: u64, outbox: &Outbox) -> io::Result<()> {
        let cancel = Waker::new()?;
        let thread_cancel = cancel.clone();
        let outbox = outbox.clone();
        let report =
            move || outbox.send(Message::Checked { number, outcome: check.run(&thread_cancel) });
        std::thread::Builder::new().spawn(report)?;
        self.current = Some((number, cancel));
        Ok(())
    }

    pub(crate) fn cancel(&mut self) {
        if let Some((_, cancel)) = self.current.take() {
            cancel.wake();
        }
    }

    /// Records that the run with this number has ended. Returns false if it is not the current run.
    pub(crate) fn finish(&mut self, number: u64) -> bool {
        self.current.take_if(|(own, _)| *own == number).is_some()
    }

    /// The result to report for a run. See [`TEXT_LIFETIME_MIN`].
    pub(crate) fn steadied(&mut self, now: Instant, result: &CheckResult) -> CheckResult {
        let Err(failure) = result else {
            self.reported = None;
            return Ok(());
        };
        self.reported.take_if(|(reported, since)| {
            let may_reword = now.since(*since) >= TEXT_LIFETIME_MIN;
            reported.kind != failure.kind || (may_reword && reported != failure)
        });
        Err(self.reported.get_or_insert_with(|| (failure.clone(), now)).0.clone())
    }

    /// Returns the output of a failed run, unless it is empty or the previous run failed with the
    /// same output.
    pub(crate) fn new_failure_output<'a>(&mut self, outcome: &'a Outcome) -> Option<&'a str> {
        let output = if outcome.result.is_ok() { "" } else { &outcome.output };
        let is_new = output != self.output && !output.is_empty();
        output.clone_into(&mut self.output);
        if is_new { Some(output) } else { None }
    }
}

/// Runs a command line in the shell. Afterwards its whole process group is killed, because a
/// remaining process could keep a file system busy.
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
    // A password in quotes may have spaces, and a command in quotes has words of its own.
    let arguments = shlex::split(command).unwrap_or_default();
    let words = command.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
    let words: Vec<_> = arguments.iter().map(String::as_str).chain(words).collect();
    let output = child::hide(&output, secrets_within(command).chain(passwords_in_options(&words)));

    let last_line = output.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default();
    let result = match status {
        Ok(status) => check_result::of_status(status, &squeezed(last_line, SHOWN_CHARS_MAX)),
        Err(error @ child::Error::Timeout(_)) => {
            Err(CheckFailure::new(FailureKind::TimedOut, error.to_string()))
        }
        Err(error) => Err(CheckFailure::new(FailureKind::Unexplained, error.to_string())),
    };

    Outcome { result, output: squeezed(&output, LOGGED_CHARS_MAX) }
}

/// The beginning of a text as one printable line.
fn squeezed(text: &str, chars_max: usize) -> String {
    let line = one_line(&Vec::from_iter(text.split_whitespace()).join(" "));
    line.chars().take(chars_max).collect()
}

/// The passwords that common clients take without naming them so: `redis-cli -a`, `mariadb -p`,
/// `curl -u`, and the token of an HTTP header.
fn passwords_in_options<'a>(words: &[&'a str]) -> impl Iterator<Item = &'a str> {
    let mut passwords = Vec::new();
    for (&word, next) in words.iter().zip(words.iter().skip(1).chain([&""])) {
        passwords.extend(match word {
            "-a" | "--pass" | "Bearer" | "Basic" => Some(*next),
            "-u" | "--user" => next.split_once(':').map(|(_, password)| password),
            // Other clients take a port with `-p`.
            _ => word.strip_prefix("-p").filter(|rest| rest.parse::<u16>().is_err()),
        });
    }
    // A very short word would hide parts of every sentence.
    passwords.into_iter().filter(|password| password.len() > 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::Read,
        net::{TcpListener, TcpStream},
    };

    fn result(command: &str, cancel: &Waker) -> Result<(), String> {
        outcome(command, cancel).result.map_err(|failure| failure.text)
    }

    fn outcome(command: &str, cancel: &Waker) -> Outcome {
        let variables = [("CMAN_SERVICE", "web".to_owned())];
        run_command(command, &variables, Duration::from_secs(1), cancel)
    }

    #[test]
    fn the_exit_status_of_the_command_decides_the_result() {
        let never = Waker::new().unwrap();
        assert_eq!(result("test $CMAN_SERVICE = web", &never), Ok(()));
        assert_eq!(result("exit 7", &never), Err("status 7".to_owned()));
        assert_eq!(
            result("sytemctl 2>&-", &never),
            Err("status 127, command not found".to_owned())
        );
        assert_eq!(result("kill -9 $$", &never), Err("signal 9".to_owned()));
    }

    /// Any other failure is unexplained, or a timeout (KP-43).
    #[test]
    fn only_two_statuses_name_a_cause() {
        use FailureKind::{Busy, NodeFault, TimedOut, Unexplained};
        let kind = |command| outcome(command, &Waker::new().unwrap()).result.unwrap_err().kind;
        let commands = ["exit 198", "exit 199", "exit 75", "exit 1", "sleep 600"];
        assert_eq!(commands.map(kind), [NodeFault, Busy, Unexplained, Unexplained, TimedOut]);
    }

    /// Runs a check of a service that has only this address.
    fn run_with_port(ip: &str, port: Option<u16>, command: &str) -> Result<(), FailureKind> {
        let work = Work {
            name: "web".to_owned(),
            addresses: vec![ServiceAddress {
                ip: ip.parse().unwrap(),
                prefix: None,
                interface: None,
            }],
            address_last: false,
            address_source: false,
            steps: Vec::new(),
            unit: None,
            fencing: false,
            stop_time: Duration::ZERO,
        };

        let check = Check::new(Some(command.to_owned()), port, Duration::from_secs(2), &work, 1);
        let outcome = check.try_port_and_command(&Waker::new().unwrap());
        outcome.result.map_err(|failure| failure.kind)
    }

    /// The listener is bound to 127.0.0.1 only, so its port is closed on 127.0.0.2 (KP-43).
    #[test]
    fn the_command_learns_the_result_of_the_port_and_may_explain_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = Some(listener.local_addr().unwrap().port());
        let with_open_port = |command| run_with_port("127.0.0.1", port, command);
        let with_closed_port = |command| run_with_port("127.0.0.2", port, command);

        // This command acts like one whose login is refused: it reports the service as busy, unless
        // the port has failed too.
        let refused_login = "test $CMAN_PORT_CHECK = failed || exit 199; exit 1";
        assert_eq!(with_open_port(refused_login), Err(FailureKind::Busy));
        assert_eq!(with_closed_port(refused_login), Err(FailureKind::Unexplained));

        // The command can name the cause of a closed port, but cannot turn it into a success.
        assert_eq!(with_closed_port("exit 199"), Err(FailureKind::Busy));
        assert_eq!(with_closed_port("true"), Err(FailureKind::Unexplained));
    }

    /// The port and the command each have the full timeout (KP-43).
    #[test]
    fn a_port_that_is_overrun_leaves_the_command_time_to_say_busy() {
        // The kernel ignores further requests while the queue of a listener is full.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        rustix::net::listen(&listener, 0).unwrap();
        let address = listener.local_addr().unwrap();
        let _queued = TcpStream::connect(address).unwrap();

        let command = "test $CMAN_PORT_CHECK = timed-out && exit 199";
        let result = run_with_port("127.0.0.1", Some(address.port()), command);
        assert_eq!(result, Err(FailureKind::Busy));
    }

    #[test]
    fn only_an_ipv6_address_gets_brackets_for_a_url() {
        assert_eq!(run_with_port("::1", None, r#"test "$CMAN_URL_HOST" = '[::1]'"#), Ok(()));
        assert_eq!(run_with_port("127.0.0.1", None, "test $CMAN_URL_HOST = 127.0.0.1"), Ok(()));
    }

    #[test]
    fn the_children_of_a_check_that_takes_too_long_end() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        // `timeout` leaves the process group of the check. Its child keeps the pipe open, so the
        // reader sees the end of the file only when that child has been killed.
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
        assert!(flood.starts_with("word word") && flood.len() <= LOGGED_CHARS_MAX);
    }

    #[test]
    fn a_failure_is_given_in_the_last_line_of_the_check() {
        let text = |command| result(command, &Waker::new().unwrap()).unwrap_err();
        assert_eq!(
            text("seq 2000 >&2; printf 'no primary.\\n\\n' >&2; exit 199"),
            "no primary (status 199)"
        );
        assert_eq!(text("exit 198"), "status 198");

        let traced = text("set -x; false -a hush1 -phush2 -u 'admin:hush 3' -p5432");
        assert_eq!(traced, "+ false -a *** -p*** -u admin:*** -p5432 (status 1)");
    }

    #[test]
    fn a_text_that_keeps_changing_is_reported_only_now_and_then() {
        let mut runs = Runs::default();
        let mut report = |after, words| {
            let result = check_result::of_status(1, words);
            runs.steadied(Instant::ZERO + after, &result).unwrap_err().text
        };

        assert_eq!(report(Duration::ZERO, "lag 1"), "lag 1 (status 1)");
        assert_eq!(report(TEXT_LIFETIME_MIN / 2, "lag 2"), "lag 1 (status 1)");
        assert_eq!(report(TEXT_LIFETIME_MIN, "lag 3"), "lag 3 (status 1)");
    }

    #[test]
    fn no_list_of_processes_shows_the_command() {
        let hidden = "! grep -q hush /proc/$$/cmdline && ! env | grep -q hush";
        assert_eq!(result(hidden, &Waker::new().unwrap()), Ok(()));
    }
}
