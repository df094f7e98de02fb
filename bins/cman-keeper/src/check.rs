//! Runs the health check and the readiness check of a service.

use crate::inbox::{Message, Outbox};
use cman_io::{clock, waker::Waker};
use cman_types::{
    secret::{HIDDEN, secrets_within},
    text::one_line,
};
use rustix::{
    event::{PollFd, PollFlags, poll},
    io::Errno,
    process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open},
};
use std::{
    io::{self, PipeReader, Read},
    os::fd::AsFd,
    os::unix::process::{CommandExt, ExitStatusExt},
    process::{Command, Stdio},
    time::Duration,
};

/// The kernel spares the keeper when memory is short, which a check must not inherit. The command
/// comes in the environment, because every user can read the arguments of a process.
const SCRIPT: &str =
    r#"echo 0 2>/dev/null >/proc/self/oom_score_adj; eval "unset CMAN_CHECK; $CMAN_CHECK""#;

/// So much of what a check writes to standard error is kept.
const OUTPUT_BYTES_MAX: usize = 2048;

/// How one run of a check has ended.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) result: Result<(), String>,
    /// Its standard error as one line, for the log of this node only.
    pub(crate) output: String,
}

/// A command line for the shell, which may contain a password.
pub(crate) struct Check {
    pub(crate) command: String,
    pub(crate) timeout: Duration,
    pub(crate) variables: Vec<(&'static str, String)>,
}

/// The runs of one check, one after the other.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    /// The number of the present run, and what cancels it.
    present: Option<(u64, Waker)>,
    /// What the check has written since it passed last.
    output: String,
}

impl Runs {
    /// [`Message::Checked`] follows, with this number.
    pub(crate) fn start(&mut self, check: Check, number: u64, outbox: &Outbox) -> io::Result<()> {
        let (cancel, outbox) = (Waker::new()?, outbox.clone());
        self.present = Some((number, cancel.clone()));
        let report =
            move || outbox.send(Message::Checked { number, outcome: run(&check, &cancel) });
        std::thread::Builder::new().spawn(report).map(drop)
    }

    pub(crate) fn cancel(&mut self) {
        self.present.take().iter().for_each(|(_, cancel)| cancel.wake());
    }

    /// The outcome if it is that of the present run. It has only output that is news for the log.
    pub(crate) fn finish(&mut self, number: u64, outcome: &Outcome) -> Option<Outcome> {
        self.present.take_if(|(own, _)| *own == number)?;
        let output = if outcome.result.is_ok() { "" } else { &outcome.output };
        let news = if output == self.output { "" } else { output };
        output.clone_into(&mut self.output);
        Some(Outcome { result: outcome.result.clone(), output: news.to_owned() })
    }
}

/// Waits until the check ends, its time is over, or `cancel` is woken. Nothing of its process
/// group remains, because that could keep a file system busy.
fn run(check: &Check, cancel: &Waker) -> Outcome {
    let mut output = Vec::new();
    let result = execute(check, cancel, &mut output);
    let text = String::from_utf8_lossy(&output);
    let mut secrets: Vec<_> = secrets_within(&check.command).chain(secrets_within(&text)).collect();
    // One secret may be a part of another one.
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    let text = secrets.iter().fold(text.to_string(), |text, it| text.replace(it, HIDDEN));
    let mut words: Vec<_> = text.split_whitespace().collect();
    // A word that was cut may be the beginning of a secret.
    if let Some(last) = words.last_mut().filter(|_| output.len() == OUTPUT_BYTES_MAX) {
        *last = "...";
    }
    Outcome { result, output: one_line(&words.join(" ")) }
}

fn execute(check: &Check, cancel: &Waker, output: &mut Vec<u8>) -> Result<(), String> {
    let failed = |error: io::Error| format!("it cannot be run: {error}");
    // `shell` keeps the pipe open, so that it is readable only when it has bytes.
    let (errors, writer) = io::pipe().map_err(failed)?;
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", SCRIPT]).env("CMAN_CHECK", &check.command).envs(check.variables.clone());
    shell.current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(writer);
    let mut shell = shell.process_group(0).spawn().map_err(failed)?;
    let pid = Pid::from_child(&shell);
    let has_ended = wait(pid, check.timeout, cancel, &errors, output);
    // The shell is not reaped yet, so no other group can have this number.
    let _is_empty = kill_process_group(pid, Signal::KILL);
    if !matches!(has_ended, Ok(true)) {
        // A process that waits for a dead disk does not end, and must not hide the failure.
        let _zombie = std::thread::Builder::new().spawn(move || shell.wait());
        has_ended.map_err(failed)?;
        return Err(format!("no result within {} s", check.timeout.as_secs()));
    }
    let status = shell.wait().map_err(failed)?;
    match status.code() {
        Some(0) => Ok(()),
        Some(code) => Err(format!("status {code}")),
        None => Err(format!("signal {}", status.signal().unwrap_or(0))),
    }
}

/// Collects the output of the process. Returns whether it has ended.
fn wait(
    pid: Pid,
    timeout: Duration,
    cancel: &Waker,
    mut errors: &PipeReader,
    output: &mut Vec<u8>,
) -> io::Result<bool> {
    let (process, end) = (pidfd_open(pid, PidfdFlags::empty())?, clock::now() + timeout);
    loop {
        let fds = [process.as_fd(), cancel.as_fd(), errors.as_fd()];
        let mut fds = fds.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN));
        let left = end.since(clock::now()).try_into().map_err(io::Error::other)?;
        match poll(&mut fds, Some(&left)) {
            Err(Errno::INTR) => continue,
            result => result?,
        };
        let [has_ended, is_cancelled, has_output] = fds.map(|fd| !fd.revents().is_empty());
        if has_output {
            let mut bytes = [0; OUTPUT_BYTES_MAX];
            let count = errors.read(&mut bytes)?;
            output.extend(&bytes[..count.min(OUTPUT_BYTES_MAX - output.len())]);
        }
        if has_ended || is_cancelled || clock::now() >= end {
            return Ok(has_ended);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(command: &str, cancel: &Waker) -> Result<(), String> {
        outcome(command, cancel).result
    }

    fn outcome(command: &str, cancel: &Waker) -> Outcome {
        let (command, timeout) = (command.to_owned(), Duration::from_secs(1));
        let variables = vec![("CMAN_SERVICE", "web".to_owned())];
        run(&Check { command, timeout, variables }, cancel)
    }

    #[test]
    fn the_status_is_the_result() {
        let never = Waker::new().unwrap();
        assert_eq!(result("test $CMAN_SERVICE = web", &never), Ok(()));
        assert_eq!(result("exit 7", &never), Err("status 7".to_owned()));
        assert_eq!(result("kill -9 $$", &never), Err("signal 9".to_owned()));
    }

    #[test]
    fn the_children_of_a_check_that_takes_too_long_end() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let command = format!("sleep 600 > {} & wait", pipe.display());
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
