//! Runs fence agents: options as `key=value` lines on standard input, exit status 0 is success.

use crate::fencing::{
    printed::{OUTPUT_BYTES_MAX, Printed},
    process_group::ProcessGroup,
    signals::{Signals, wait_for},
};
use rustix::{
    fs::{Access, access},
    io::ioctl_fionbio,
    process::{Pid, PidfdFlags, Signal, pidfd_open},
};
use std::{
    ffi::{OsStr, OsString},
    fmt, fs,
    io::{self, ErrorKind, PipeReader, Read, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{fs::MetadataExt, process::ExitStatusExt},
    },
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

/// Where agents are installed. Programs such as cron have a `PATH` without it.
const AGENT_DIRS: &str = ":/usr/sbin:/sbin";
/// How long an agent may take to end on request, before it is killed.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the supervisor is asked during a delay, and while an agent runs.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Beginnings of the variables that callers set for this program only. With those of Pacemaker, the
/// standard agents switch their own time limits off.
const CALLER_VARIABLES: [&str; 5] = ["PCMK_", "OCF_", "HA_", "CRM_", "NOTIFY_SOCKET"];

/// When a supervisor is asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    /// Before an agent starts.
    Before,
    /// While an agent runs.
    During,
}

/// Decides whether agents may act.
pub(crate) trait Supervisor {
    /// The error is the reason why they may not, as a clause.
    fn check(&mut self, moment: Moment) -> Result<(), String>;

    /// Whether the node is fenced only because it is absent.
    fn is_victim_absent(&self) -> bool {
        false
    }

    /// Whether the agent runs on after a signal, and after the end of the calling program.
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
pub(crate) const fn always(_: Moment) -> Result<(), String> {
    Ok(())
}

/// How an agent ended.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// By itself.
    Ended(ExitStatus),
    /// It took longer than this, and was ended.
    TimedOut(Duration),
    /// A signal ended this program, which ended the agent.
    Interrupted,
    /// The supervisor has ended it, for this reason.
    Revoked(String),
    /// It could not be started.
    NotStarted(io::Error),
}

impl Outcome {
    /// Whether it reported success.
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

/// A run of an agent.
#[derive(Debug)]
pub(crate) struct Run<'a> {
    pub(crate) program: &'a str,
    pub(crate) arguments: &'a [&'a str],
    pub(crate) variables: &'a [(&'a str, &'a OsStr)],
    /// The text for its standard input.
    pub(crate) input: &'a str,
    /// Whether what it writes to standard error is part of its output.
    pub(crate) with_errors: bool,
    pub(crate) limit: Duration,
}

impl Run<'_> {
    /// Runs the agent to its end, and returns what it printed.
    pub(crate) fn execute(&self, signals: &Signals) -> (Outcome, Printed) {
        self.execute_within(Some(signals), &mut always, || self.limit)
    }

    /// The same for an agent that may need longer than the limit: `longer` returns another one.
    /// Without `signals`, no signal ends it.
    pub(crate) fn execute_within(
        &self,
        signals: Option<&Signals>,
        supervisor: &mut dyn Supervisor,
        longer: impl FnOnce() -> Duration,
    ) -> (Outcome, Printed) {
        let mut printed = Printed::default();
        if let Err(why) = supervisor.check(Moment::Before) {
            return (Outcome::Revoked(why), printed);
        }
        let outcome = match self.start() {
            Ok(started) => self.watch(started, signals, supervisor, longer, &mut printed),
            Err(error) => Err(error),
        };
        (outcome.unwrap_or_else(Outcome::NotStarted), printed)
    }

    fn start(&self) -> io::Result<(ProcessGroup, Child, PipeReader)> {
        let (reader, writer) = io::pipe()?;
        ioctl_fionbio(&reader, true)?;
        let errors = if self.with_errors { writer.try_clone()?.into() } else { Stdio::null() };
        let mut command = Command::new(self.program);
        command
            .args(self.arguments)
            .env("PATH", search_path())
            .envs(self.variables.iter().copied());
        for (name, _) in std::env::vars_os() {
            if CALLER_VARIABLES.iter().any(|start| name.to_string_lossy().starts_with(start)) {
                command.env_remove(name);
            }
        }
        let ((stdin, mut feed), input) = (io::pipe()?, self.input.to_owned());
        // Writing blocks while the agent does not read, and it need not read at all. The thread
        // starts first, because an agent must not run without its options.
        thread::Builder::new().spawn(move || feed.write_all(input.as_bytes()))?;
        command.stdin(stdin).stdout(writer).stderr(errors);
        // Processes that the agent starts end with it.
        let group = ProcessGroup::new()?;
        let child = group.spawn(&mut command)?;
        Ok((group, child, reader))
    }

    /// Reads the output until the agent ends or has to be ended. Processes that it started may
    /// still hold the pipe, so the end of the output is not awaited.
    fn watch(
        &self,
        (group, mut child, mut output): (ProcessGroup, Child, PipeReader),
        signals: Option<&Signals>,
        supervisor: &mut dyn Supervisor,
        longer: impl FnOnce() -> Duration,
        printed: &mut Printed,
    ) -> io::Result<Outcome> {
        let pid = Pid::from_child(&child);
        let ended = pidfd_open(pid, PidfdFlags::empty())?;
        let (start, mut limit, mut longer) = (Instant::now(), self.limit, Some(longer));
        let (mut is_open, mut next_check) = (true, start + CHECK_INTERVAL);
        let signals = signals.map_or(ended.as_fd(), AsFd::as_fd);
        let outcome = loop {
            // A closed pipe is always readable.
            let source = if is_open { output.as_fd() } else { ended.as_fd() };
            let [has_ended, _, interrupted] =
                wait_for([ended.as_fd(), source, signals], next_check)?;
            is_open = is_open && read_available(&mut output, printed)?;
            if has_ended || interrupted && child.try_wait()?.is_some() {
                return Ok(Outcome::Ended(child.wait()?));
            }
            if interrupted {
                break Outcome::Interrupted;
            }
            if Instant::now() >= next_check {
                if let Err(why) = supervisor.check(Moment::During) {
                    // An agent that is asked to end could still switch the node off.
                    group.signal(Signal::KILL);
                    break Outcome::Revoked(why);
                }
                next_check = Instant::now() + CHECK_INTERVAL;
            }
            if start.elapsed() >= limit {
                match longer.take().map(|longer| longer()) {
                    Some(longer) if longer > limit => limit = longer,
                    _ => break Outcome::TimedOut(limit),
                }
            }
        };
        end_group(&mut child, &group, &ended)?;
        read_available(&mut output, printed)?;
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
    changed: (i64, i64),
}

/// `None` if the agent is not installed.
pub(crate) fn file_version(agent: &str) -> Option<FileVersion> {
    let file = fs::metadata(path_of(agent)?).ok()?;
    Some(FileVersion { inode: file.ino(), changed: (file.ctime(), file.ctime_nsec()) })
}

/// The program with this name or path.
pub(crate) fn path_of(agent: &str) -> Option<PathBuf> {
    // A path replaces the directory.
    let is_program = |path: &PathBuf| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    std::env::split_paths(&search_path()).map(|directory| directory.join(agent)).find(is_program)
}

/// Whether the file of an agent shows that it knows `-o metadata`. A script that ignores its
/// arguments may fence a node whenever it runs, so it must not run for a routine check.
pub(crate) fn knows_metadata(agent: &str) -> bool {
    let content = path_of(agent).and_then(|path| fs::read(path).ok()).unwrap_or_default();
    let content = String::from_utf8_lossy(&content);
    // The standard agents have it from their library.
    ["metadata", "<resource-agent", "from fencing"].iter().any(|sign| content.contains(sign))
}

/// Reads what is there. Returns whether more may come.
fn read_available(output: &mut PipeReader, printed: &mut Printed) -> io::Result<bool> {
    let mut bytes = [0; 4096];
    // An agent that prints without end must not keep us from looking at the time.
    for _ in 0..OUTPUT_BYTES_MAX / bytes.len() {
        match output.read(&mut bytes) {
            Ok(0) => return Ok(false),
            Ok(length) => printed.push(bytes.get(..length).unwrap_or_default()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(true),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Ends an agent and everything that it started.
fn end_group(child: &mut Child, group: &ProcessGroup, ended: &OwnedFd) -> io::Result<()> {
    group.signal(Signal::TERM);
    let [_has_ended] = wait_for([ended.as_fd()], Instant::now() + END_TIMEOUT)?;
    group.signal(Signal::KILL);
    let [has_ended] = wait_for([ended.as_fd()], Instant::now() + END_TIMEOUT)?;
    // A process that waits for a dead disk ends when it can.
    if has_ended {
        child.wait()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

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
        (outcome, printed.text(&[]))
    }

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn an_agent_reads_its_options_and_its_status_counts() {
        let (outcome, text) = run("cat; echo problem >&2", "port=1\naction=off\n", LONG);
        assert!(outcome.is_success(), "{outcome}");
        assert_eq!(text, "port=1\naction=off\nproblem");
        let (outcome, _) = run("exit 3", "", LONG);
        assert_eq!((outcome.is_success(), outcome.to_string()), (false, "exit status 3".into()));
        let (outcome, _) = run("kill -9 $$", "", LONG);
        assert_eq!(outcome.to_string(), "killed by signal 9");
    }

    #[test]
    fn options_need_not_be_read() {
        let (outcome, _) = run("exit 0", &"x=1\n".repeat(100_000), LONG);
        assert!(outcome.is_success(), "{outcome}");
    }

    #[test]
    fn an_agent_that_hangs_is_ended_with_what_it_started() {
        let start = Instant::now();
        let script = "trap '' TERM; echo begin; sleep 600 & echo $!; wait; wait";
        let (outcome, text) = run(script, "", Duration::from_millis(300));
        assert!(matches!(outcome, Outcome::TimedOut(_)), "{outcome}");
        assert!(start.elapsed() < Duration::from_secs(30));
        let (begin, child) = text.split_once('\n').unwrap();
        assert_eq!(begin, "begin");
        // It is killed, and gone as soon as it runs again.
        let is_gone = || {
            let stat = fs::read_to_string(format!("/proc/{child}/stat")).unwrap_or_default();
            stat.is_empty() || stat.contains(") Z ")
        };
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
            run.execute_within(Some(&Signals::catch().unwrap()), &mut always, || LONG);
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
    fn output_without_end_does_not_stop_the_clock() {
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
