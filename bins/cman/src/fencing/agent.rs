//! Runs a *fence agent*, which is the program that controls a fence device such as a power switch.
//!
//! An agent reads its options as `key=value` lines from standard input, and exits with status 0 on
//! success. It is ended early, together with the processes that it has started, if it exceeds its
//! time limit, if this program gets a signal, or if its [`Supervisor`] no longer allows it to run.

use crate::fencing::{
    printed::{OUTPUT_BYTES_MAX, Printed},
    signals::Signals,
};
use cman_io::child::{Capture, Group, Running, Waited};
use rustix::{
    fs::{Access, access},
    process::Signal,
};
use std::{
    ffi::{OsStr, OsString},
    fmt, fs,
    io::{self, ErrorKind, Write},
    os::{
        fd::AsFd,
        unix::{fs::MetadataExt, process::ExitStatusExt},
    },
    path::PathBuf,
    process::{Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

/// Where agents are installed. Programs such as cron have a `PATH` without it.
const AGENT_DIRS: &str = ":/usr/sbin:/sbin";
/// How long an agent may take to end on request, before it is killed.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the supervisor is asked while an agent runs, or while a fencing waits to start one.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The prefixes of environment variables that are meant for this program, and that agents must not
/// inherit. If the standard agents see Pacemaker's variables, they disable their own time limits.
const CALLER_VARIABLES: [&str; 5] = ["PCMK_", "OCF_", "HA_", "CRM_", "NOTIFY_SOCKET"];

/// When a supervisor is asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    /// Before an agent starts.
    Before,
    /// While an agent runs.
    During,
}

/// Decides whether an agent may start or continue. A fencing takes seconds, and its reason can
/// disappear in that time, for example because the node rejoins.
pub(crate) trait Supervisor {
    /// Returns an error if the agent must not run. Its text is a clause that can follow "because".
    fn check(&mut self, moment: Moment) -> Result<(), String>;

    /// Whether the victim, the node to be fenced, was not a member when its fencing was decided.
    fn is_victim_absent(&self) -> bool {
        false
    }

    /// Whether the agent keeps running even after a signal, or after the calling program has ended.
    fn must_finish(&self) -> bool {
        false
    }
}

impl<F: FnMut(Moment) -> Result<(), String>> Supervisor for F {
    fn check(&mut self, moment: Moment) -> Result<(), String> {
        self(moment)
    }
}

/// The supervisor that allows everything.
pub(crate) const fn allow_always(_: Moment) -> Result<(), String> {
    Ok(())
}

/// How an agent ended.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// It exited by itself.
    Ended(ExitStatus),
    /// It took longer than this, and was ended.
    TimedOut(Duration),
    /// This program got a signal, and has ended the agent.
    Interrupted,
    /// The supervisor has ended it, for this reason.
    Revoked(String),
    /// It could not be started.
    NotStarted(io::Error),
}

impl Outcome {
    pub(crate) fn is_success(&self) -> bool {
        matches!(self, Self::Ended(status) if status.success())
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ended(status) => match (status.code(), status.signal()) {
                (Some(code), _) => write!(f, "exit status {code}"),
                (None, Some(signal)) => write!(f, "killed by signal {signal}"),
                (None, None) => write!(f, "{status}"),
            },
            Self::TimedOut(limit) => write!(f, "no result within {} s", limit.as_secs()),
            Self::Revoked(why) => write!(f, "ended, because {why}"),
            Self::Interrupted => f.write_str("interrupted by a signal"),
            Self::NotStarted(error) if error.kind() == ErrorKind::NotFound => {
                f.write_str("there is no such program")
            }
            Self::NotStarted(error) => write!(f, "cannot be started: {error}"),
        }
    }
}

/// The description of one run of an agent.
#[derive(Debug)]
pub(crate) struct Run<'a> {
    pub(crate) program: &'a str,
    pub(crate) arguments: &'a [&'a str],
    pub(crate) variables: &'a [(&'a str, &'a OsStr)],
    /// The text for its standard input.
    pub(crate) input: &'a str,
    /// Whether what it writes to standard error is part of its output.
    pub(crate) with_errors: bool,
    /// How long the agent may take.
    pub(crate) limit: Duration,
}

impl Run<'_> {
    /// Runs the agent to its end, and returns what it printed.
    pub(crate) fn execute(&self, signals: &Signals) -> (Outcome, Printed) {
        self.execute_supervised(Some(signals), &mut allow_always, || self.limit)
    }

    /// Like [`Self::execute`], but ends the agent if `supervisor` objects. If `signals` is `None`,
    /// signals do not end the agent.
    ///
    /// When the time limit is reached, `extended_limit` is called once, and may return a higher
    /// limit.
    pub(crate) fn execute_supervised(
        &self,
        signals: Option<&Signals>,
        supervisor: &mut dyn Supervisor,
        extended_limit: impl FnOnce() -> Duration,
    ) -> (Outcome, Printed) {
        if let Err(why) = supervisor.check(Moment::Before) {
            return (Outcome::Revoked(why), Printed::default());
        }
        let mut agent = match self.start() {
            Ok(agent) => agent,
            Err(error) => return (Outcome::NotStarted(error), Printed::default()),
        };
        let outcome = self.watch(&mut agent, signals, supervisor, extended_limit);
        (outcome.unwrap_or_else(Outcome::NotStarted), Printed(agent.take_output()))
    }

    fn start(&self) -> io::Result<Running> {
        let mut command = Command::new(self.program);
        command
            .args(self.arguments)
            .env("PATH", search_path())
            // `sg_persist` would open a disk for writing, and udev would recreate its partitions.
            .env("SG_PERSIST_IN_RDONLY", "1")
            .envs(self.variables.iter().copied());
        for (name, _) in std::env::vars_os() {
            if CALLER_VARIABLES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                command.env_remove(name);
            }
        }

        let (stdin, mut feed) = io::pipe()?;
        let input = self.input.to_owned();
        // Writing blocks if the agent does not read, so a thread does it. The thread is started
        // first, because that can fail, and an agent must not run without its options.
        thread::Builder::new().spawn(move || feed.write_all(input.as_bytes()))?;
        command.stdin(stdin).stderr(Stdio::null());

        let capture = if self.with_errors {
            Capture::Both(OUTPUT_BYTES_MAX)
        } else {
            Capture::Output(OUTPUT_BYTES_MAX)
        };
        // If this program is killed, nobody supervises the agent any more, so it must end too.
        Running::start(&mut command, Group::Tied, capture)
    }

    /// Waits until the agent ends, or has to be ended.
    fn watch(
        &self,
        agent: &mut Running,
        signals: Option<&Signals>,
        supervisor: &mut dyn Supervisor,
        extended_limit: impl FnOnce() -> Duration,
    ) -> io::Result<Outcome> {
        let start = Instant::now();
        let mut limit = self.limit;
        let mut extended_limit = Some(extended_limit);
        let outcome = loop {
            match agent.wait(CHECK_INTERVAL, signals.map(AsFd::as_fd))? {
                Waited::Exited => return Ok(Outcome::Ended(agent.reap()?)),
                Waited::Cancelled => break Outcome::Interrupted,
                Waited::TimedOut => {}
            }

            if let Err(why) = supervisor.check(Moment::During) {
                // After a mere SIGTERM, the agent could still switch the node off.
                agent.signal(Signal::KILL);
                break Outcome::Revoked(why);
            }

            if start.elapsed() >= limit {
                match extended_limit.take().map(|compute| compute()) {
                    Some(extended) if extended > limit => limit = extended,
                    _ => break Outcome::TimedOut(limit),
                }
            }
        };

        agent.signal(Signal::TERM);
        agent.wait(END_TIMEOUT, None)?;
        agent.kill()?;
        Ok(outcome)
    }
}

fn search_path() -> OsString {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    path.push(AGENT_DIRS);
    path
}

/// The message about an agent that does not exist.
pub(crate) fn missing(agent: &str) -> String {
    format!(
        "There is no agent {agent}: install the package that contains it (on Debian: \
         fence-agents), or correct `agent` in the configuration."
    )
}

/// Whether there is an agent with this name or path.
pub(crate) fn is_installed(agent: &str) -> bool {
    path_of(agent).is_some()
}

/// Changes when the file of an agent is edited or replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FileVersion {
    inode: u64,
    /// The `ctime`, as seconds and nanoseconds.
    changed: (i64, i64),
}

/// `None` if the agent is not installed.
pub(crate) fn file_version(agent: &str) -> Option<FileVersion> {
    let file = fs::metadata(path_of(agent)?).ok()?;
    Some(FileVersion { inode: file.ino(), changed: (file.ctime(), file.ctime_nsec()) })
}

/// Finds the program with this name or path.
pub(crate) fn path_of(agent: &str) -> Option<PathBuf> {
    // If `agent` is an absolute path, `join` ignores the directory.
    let is_program = |path: &PathBuf| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    std::env::split_paths(&search_path()).map(|directory| directory.join(agent)).find(is_program)
}

/// Whether the file of an agent shows that it supports `-o metadata`. A script that ignores its
/// arguments may fence a node whenever it runs, so it must not run for a routine check.
pub(crate) fn knows_metadata(agent: &str) -> bool {
    let content = path_of(agent).and_then(|path| fs::read(path).ok()).unwrap_or_default();
    let content = String::from_utf8_lossy(&content);
    // The standard agents get this action from the Python library `fencing`, which they import.
    ["metadata", "<resource-agent", "from fencing"].iter().any(|sign| content.contains(sign))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_io::process_stat::ProcessStat;

    fn run(script: &str, input: &str, limit: Duration) -> (Outcome, String) {
        let arguments = ["-c", script];
        let run = Run {
            program: "sh",
            variables: &[],
            arguments: &arguments,
            input,
            with_errors: true,
            limit,
        };
        let (outcome, printed) = run.execute(&Signals::catch().unwrap());
        let secrets = [];
        (outcome, printed.text(&secrets))
    }

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn an_agent_reads_its_options_and_its_output_is_kept() {
        let (outcome, text) = run("cat; echo problem >&2", "port=1\naction=off\n", LONG);
        assert!(outcome.is_success(), "{outcome}");
        assert_eq!(text, "port=1\naction=off\nproblem");
    }

    #[test]
    fn the_outcome_says_how_an_agent_has_failed() {
        let (outcome, _) = run("exit 3", "", LONG);
        assert_eq!((outcome.is_success(), outcome.to_string()), (false, "exit status 3".into()));

        let (outcome, _) = run("kill -9 $$", "", LONG);
        assert_eq!(outcome.to_string(), "killed by signal 9");
    }

    #[test]
    fn an_agent_need_not_read_its_options() {
        // The input is larger than the buffer of a pipe.
        let (outcome, _) = run("exit 0", &"x=1\n".repeat(100_000), LONG);
        assert!(outcome.is_success(), "{outcome}");
    }

    #[test]
    fn an_agent_that_hangs_is_ended_with_what_it_started() {
        let start = Instant::now();
        // The agent ignores SIGTERM, starts a child, prints the child's id, and waits for it.
        let script = "trap '' TERM; echo begin; sleep 600 & echo $!; wait; wait";
        let (outcome, text) = run(script, "", Duration::from_millis(300));
        assert!(matches!(outcome, Outcome::TimedOut(_)), "{outcome}");
        assert!(start.elapsed() < Duration::from_secs(30));
        let (begin, child) = text.split_once('\n').unwrap();
        assert_eq!(begin, "begin");

        // The child has been sent SIGKILL, but may need a moment to die.
        let is_gone =
            || ProcessStat::read(child.parse().unwrap()).is_none_or(|stat| stat.has_ended());
        let end = Instant::now() + Duration::from_secs(30);
        while !is_gone() {
            assert!(Instant::now() < end, "process {child} still runs");
            thread::sleep(Duration::from_millis(10));
        }
    }

    #[test]
    fn an_agent_may_get_more_time() {
        let run = Run {
            program: "sh",
            variables: &[],
            arguments: &["-c", "sleep 0.3"],
            input: "",
            with_errors: true,
            limit: Duration::from_millis(50),
        };
        let (outcome, _) =
            run.execute_supervised(Some(&Signals::catch().unwrap()), &mut allow_always, || LONG);
        assert!(outcome.is_success(), "{outcome}");
    }

    #[test]
    fn what_an_agent_leaves_running_is_not_awaited() {
        let start = Instant::now();
        let (outcome, text) = run("echo done; sleep 20 &", "", LONG);
        assert!(outcome.is_success(), "{outcome}");
        assert_eq!(text, "done");
        assert!(start.elapsed() < Duration::from_secs(15));
    }

    #[test]
    fn an_agent_that_prints_without_end_times_out() {
        let (outcome, text) = run("while :; do echo line; done", "", Duration::from_millis(300));
        assert!(matches!(outcome, Outcome::TimedOut(_)), "{outcome}");
        assert!(text.ends_with("line") && text.len() < OUTPUT_BYTES_MAX);
    }

    #[test]
    fn a_missing_agent_is_named() {
        let run = Run {
            program: "fence_that_nobody_has",
            variables: &[],
            arguments: &[],
            input: "",
            with_errors: true,
            limit: LONG,
        };
        let (outcome, _) = run.execute(&Signals::catch().unwrap());
        assert_eq!(outcome.to_string(), "there is no such program");
    }
}
