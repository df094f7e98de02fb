//! `cman run NAME -- COMMAND`: runs a command under a cluster-wide lock, so that it runs on at most
//! one node at a time.
//!
//! It waits for the lock, starts the command, and releases the lock when the command and all its
//! descendants, together called a *job*, have ended. If the lock is lost, the job is terminated.
//! While this process holds the lock, it has to check it regularly, or else a kernel timer kills
//! it.

use super::{
    admission::Admission,
    cannot,
    containment::ContainmentOptions,
    held_lock::{HeldLock, Miss},
    holding::{self, Outcome},
    job::Job,
    parse_name,
    supervisor::{self, Ending},
};
use crate::ui::{Common, duration, output};
use clap::Args;
use cman_client::{
    connection::REPLY_TIMEOUT,
    locks::{Hindrance, LockEnd, LockName, LockTerms},
};
use cman_io::clock;
use cman_overview::history;
use cman_reports::{Content, JobMark};
use cman_tool_support::Failure;
use cman_types::{Instant, Span};
use rustix::process::{Signal, getpid};
use signal_hook::low_level::emulate_default_handler;
use std::{
    ffi::OsString,
    io::{self, IsTerminal},
    path::Path,
    process,
    time::Duration,
};

/// The exit status if the command did not start because of the lock.
const NOT_OBTAINED: u8 = 75;
/// The exit status if the command was ended because of the lock.
const LOST: u8 = 76;

/// The longest time that an option accepts.
const TIME_MAX: Duration = duration::DAY.saturating_mul(366);

/// How many leftover processes a message lists by name.
const NAMED_MAX: usize = 10;

#[derive(Args, Debug)]
pub(crate) struct Run {
    /// The name of the lock
    #[arg(value_parser = parse_name)]
    name: LockName,
    /// Do not wait for another holder, for quorum or for fencing
    #[arg(long = "try", conflicts_with = "timeout")]
    is_try: bool,
    /// Give up waiting after this time; 0 means no limit
    #[arg(long, value_name = "SECONDS", value_parser = parse_time)]
    timeout: Option<Duration>,
    /// Keep the lock for at least this time, such as 30s or 5m
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    hold_for: Option<Duration>,
    /// Wait this long for processes that outlive the command, and then kill them
    #[arg(long, value_name = "TIME", value_parser = parse_time, default_value = "10s")]
    linger: Duration,
    #[command(flatten)]
    containment: ContainmentOptions,
    /// Report a busy lock or a missing control group, even without a terminal
    #[arg(short, long)]
    verbose: bool,
    /// The program and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

fn parse_time(text: &str) -> Result<Duration, String> {
    let expected = "expected seconds, or a time such as 90s, 5m or 2h, of at most a year";
    duration::parse(text).ok().filter(|time| *time <= TIME_MAX).ok_or_else(|| expected.to_owned())
}

impl Run {
    pub(crate) fn run(&self, common: &Common) -> Result<(), Failure> {
        // The timer cannot kill process 1 of a container, so a child has to hold the lock there.
        let status = if getpid().is_init() {
            supervisor::repeat_as_child()?
        } else {
            self.run_locked(self.obtain(common)?)?
        };
        if status == 0 { Ok(()) } else { Err(Failure::silent(status)) }
    }

    fn obtain(&self, common: &Common) -> Result<HeldLock, Failure> {
        // A try does not wait for the lock, but still needs a limit for the daemon's reply.
        let limit = self.timeout.filter(|timeout| !timeout.is_zero());
        let limit = limit.or(self.is_try.then_some(REPLY_TIMEOUT));
        let deadline = limit.map_or(Instant::FAR, |limit| clock::now() + limit);

        // A try fails at once with the reason why the lock is busy. In verbose mode the first
        // request is always a try, so that the user can be told what the wait is for.
        let is_verbose = self.is_verbose();
        let is_try = self.is_try || is_verbose;
        let note = self.note_text();
        let payload = JobMark::Waiting.to_payload();
        let mut terms = LockTerms { is_try, note, payload, ..LockTerms::new(self.name.clone()) };

        let name = &self.name;
        let reason = loop {
            let admission = Some(Admission::new(&common.run_dir));
            match HeldLock::obtain(&common.run_dir, &terms, admission, deadline)? {
                Ok(lock) => return Ok(lock),
                Err(Miss::Busy(why)) if !self.is_try => {
                    output::remark(&format!(
                        "Waiting for {name}: {}.",
                        describe_hindrance(common, &why)
                    ));
                    terms.is_try = false;
                }
                // If cron starts the job on every node, all but one find the lock held. They stay
                // silent, because cron would mail any output.
                Err(Miss::Busy(Hindrance::Held(_))) if !is_verbose && !common.json => {
                    return Err(Failure::silent(NOT_OBTAINED));
                }
                Err(Miss::Busy(why)) => break format!(": {}", describe_hindrance(common, &why)),
                Err(Miss::TimedOut) => break format!(" in {}", Span(limit.unwrap_or_default())),
                Err(Miss::Drained(node)) => {
                    break format!(": {node} is drained until `cman node resume {node}`");
                }
                Err(Miss::Closed) => break ": the cluster daemon has stopped".to_owned(),
            }
        };
        let sentence = format!("The lock {name} was not obtained{reason}.");
        Err(Failure { status: NOT_OBTAINED, ..Failure::new(sentence, "") })
    }

    fn is_verbose(&self) -> bool {
        self.verbose || io::stderr().is_terminal()
    }

    /// The text that `cman lock list` shows for this job. It leaves out the arguments of the
    /// command, because they may be secret.
    fn note_text(&self) -> String {
        let program = self.command.first().and_then(|path| Path::new(path).file_name());
        format!("{}, process {}", program.unwrap_or_default().display(), process::id())
    }

    /// Runs the job, releases the lock, and returns the exit status for this process.
    fn run_locked(&self, mut lock: HeldLock) -> Result<u8, Failure> {
        let hold_until = lock.held_at + self.hold_for.unwrap_or_default();
        lock.mark(JobMark::Running);
        let job = match self.start(lock.token()) {
            Ok(job) => job,
            Err(failure) => {
                lock.mark(JobMark::Ended(failure.status));
                lock.release();
                return Err(failure);
            }
        };

        let outcome = holding::run(&mut lock, job, self.linger);
        // The supervisor is the parent process of the command. If it was killed, it is not always
        // known whether all processes have ended.
        if !outcome.is_clean {
            // A release would let the next holder start at once, so the lock is only dropped.
            drop(lock);
            let advice = "The command was killed with it, but its children may still run.";
            return Err(Failure::new("The supervisor of the command was killed.", advice));
        }

        // From now on the lock is kept only for `--hold-for`, so `cman node drain`, which frees
        // this node of all work, does not wait for it.
        lock.mark(outcome.mark());
        if outcome.interrupt.is_none() && clock::now() < hold_until {
            holding::keep(&mut lock, hold_until);
        }
        lock.release();
        report_leftovers(&outcome.leftovers);
        self.exit_status(&outcome)
    }

    fn start(&self, token: u64) -> Result<Job, Failure> {
        let containment = self.containment.prepare(self.is_verbose())?;
        Job::start(&self.command, token, containment).map_err(cannot("start a process"))
    }

    fn exit_status(&self, outcome: &Outcome) -> Result<u8, Failure> {
        if let Some(end) = outcome.cut_short {
            let why = match end {
                LockEnd::Revoked => "was handed over, because this node is leaving the cluster",
                LockEnd::Lost => "was lost, because this node has lost its quorum or its daemon",
            };
            let sentence = format!("The lock {} {why}. The command was terminated.", self.name);
            return Err(Failure { status: LOST, ..Failure::new(sentence, "") });
        }

        let killed_by = |signal: Signal| Ending::Killed(signal.as_raw().try_into().unwrap_or(0));
        if (outcome.interrupt, outcome.ending) == (Some(Signal::INT), Some(killed_by(Signal::INT)))
        {
            // After Ctrl-C, a shell aborts its script or loop only if its child died of SIGINT. So
            // this process dies of it, as the command did.
            let _returns_only_on_error = emulate_default_handler(Signal::INT.as_raw());
        }
        // The command has no ending if it was killed together with its supervisor.
        Ok(outcome.ending.unwrap_or(killed_by(Signal::KILL)).status())
    }
}

/// Call this after the release, because writing may block for longer than the timer permits.
fn report_leftovers(processes: &[String]) {
    let named = match processes.len() {
        0 => return,
        1..=NAMED_MAX => processes.join(", "),
        count => format!("{} and {} more", processes[..NAMED_MAX].join(", "), count - NAMED_MAX),
    };
    output::remark(&format!(
        "Processes that outlived the command were killed: {named}. Let the command wait for them, \
         or give them more time with --linger."
    ));
}

/// Describes why a lock is not available. Nodes are given by name if the daemon provides the names.
pub(super) fn describe_hindrance(common: &Common, hindrance: &Hindrance) -> String {
    let nodes = common.connect().and_then(|mut daemon| daemon.nodes());
    let nodes = nodes.map(|reply| reply.nodes).unwrap_or_default();
    let clause = hindrance.describe(|node| history::name(node, &nodes));
    match hindrance {
        // Only `cman status` can tell whether the fencing needs an operator.
        Hindrance::Fencing(_) => format!("{clause}; see `cman status`"),
        _ => clause,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_at_most_a_year() {
        assert!(parse_time("366d").is_ok());
        assert!(parse_time("9000h").is_err());
    }
}
