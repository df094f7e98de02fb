//! The main loop of `cman run`, which watches the lock and the job until the job has ended.
//!
//! A *job* is the command with all its descendants. Their parent is a separate process, the
//! *supervisor*, which signals them on behalf of this one. The job is terminated in two cases:
//!
//! - The lock is lost or revoked. Another node may get it soon, so no process may be left
//!   [`STOP_TIME`] after the lock was last known to be held.
//! - The command has exited, and some of its descendants linger for too long.
//!
//! In both cases the processes get SIGTERM first, and SIGKILL after a grace time.

use super::{
    FORWARDED,
    held_lock::HeldLock,
    job::{Job, Progress},
    supervisor::{Ending, Order},
};
use crate::ui::output;
use cman_client::locks::{LockEnd, STOP_TIME};
use cman_io::{clock, signal_queue::Arrival, terminal::is_in_foreground};
use cman_reports::JobMark;
use cman_types::Instant;
use rustix::process::Signal;
use std::{fs::File, os::fd::AsFd, time::Duration};

/// How long after the last successful check of the lock a terminated job gets SIGKILL. A kernel
/// timer kills this process too after [`STOP_TIME`], so this is 300 ms shorter, which leaves time
/// to release the lock.
const GRACE_TIME: Duration = STOP_TIME.saturating_sub(Duration::from_millis(300));

/// How long processes may outlive an interrupted command, so that `>(tee log)` can finish.
const INTERRUPTED_LINGER_TIME: Duration = Duration::from_millis(200);

/// What has happened to a job.
#[derive(Default, Debug)]
pub(super) struct Outcome {
    /// How the command has ended; `None` if it was killed together with its supervisor.
    pub(super) ending: Option<Ending>,
    /// Set if the lock was lost or revoked while the command was still running.
    pub(super) cut_short: Option<LockEnd>,
    /// The last signal that asked this process to end.
    pub(super) interrupt: Option<Signal>,
    /// Whether all processes have certainly ended.
    pub(super) is_clean: bool,
    /// The processes that had outlived the command, and were ended.
    pub(super) leftovers: Vec<String>,
}

impl Outcome {
    /// How the run is recorded. A signal that makes the command fail, as at a shutdown, cuts it
    /// short. Ctrl-C does not, because whoever presses it knows the result.
    pub(super) fn mark(&self) -> JobMark {
        let was_told_to_end = self.interrupt.is_some_and(|signal| signal != Signal::INT);
        match (self.cut_short, self.ending.map(Ending::status)) {
            (None, Some(status)) if status == 0 || !was_told_to_end => JobMark::Ended(status),
            _ => JobMark::CutShort,
        }
    }

    /// How long the remaining processes may outlive the command; `None` while it runs.
    fn linger_time(&self, usual: Duration) -> Option<Duration> {
        self.ending.map(|ending| match (ending, self.interrupt) {
            (Ending::Exited(_), None) => usual,
            _ => usual.min(INTERRUPTED_LINGER_TIME),
        })
    }
}

/// The next step in terminating a job, and when it is due.
#[derive(Clone, Copy, Debug)]
enum NextStep {
    /// Send SIGTERM. The time is [`Instant::FAR`] while there is no reason to.
    Terminate(Instant),
    Kill(Instant),
    /// SIGKILL has been sent.
    Nothing,
}

/// Returns when the job has ended. Its other processes may outlive the command for `linger`.
pub(super) fn run(lock: &mut HeldLock, mut job: Job, linger: Duration) -> Outcome {
    let mut outcome = Outcome::default();
    let mut next = NextStep::Terminate(Instant::FAR);
    // Whether the job has been stopped for using the terminal from the background.
    let mut needs_terminal = false;
    loop {
        let lock_end = lock.check();
        let progress = job.progress();
        // A lock that ends after the command has exited has not cut the command short.
        if outcome.ending.is_none() {
            outcome.cut_short = lock_end;
        }
        outcome.ending = job.ending;

        while let Some(arrival) = lock.signals().take() {
            needs_terminal |= on_signal(&job, arrival, needs_terminal);
            if is_interrupt(arrival.signal) {
                outcome.interrupt = Some(arrival.signal);
            }
        }
        if progress != Progress::Running {
            return Outcome { is_clean: progress == Progress::Ended, ..outcome };
        }

        // The command was stopped when it used the terminal from the background. The shell saw only
        // this process, which never stopped, so `fg` sends no SIGCONT. This process sends it
        // instead, once it is in the foreground.
        if needs_terminal && has_terminal() {
            needs_terminal = false;
            job.order(Order::SignalAll(Signal::CONT));
        }

        // Bring SIGTERM forward if there is a reason: to now if the lock has ended, or to the end
        // of the linger time if the command has.
        let time_left =
            if lock_end.is_some() { Some(Duration::ZERO) } else { outcome.linger_time(linger) };
        if let Some(time_left) = time_left
            && let NextStep::Terminate(at) = &mut next
        {
            *at = (clock::now() + time_left).min(*at);
        }
        next = next.advance(&job, lock.held_at, &mut outcome);
        lock.sleep(Some(job.as_fd()), next.due());
    }
}

impl NextStep {
    /// Takes this step if it is due, and returns the step that is next afterwards.
    fn advance(self, job: &Job, held_at: Instant, outcome: &mut Outcome) -> Self {
        let now = clock::now();
        match self {
            Self::Terminate(at) if at <= now => {
                if job.ending.is_some() {
                    outcome.leftovers = job.processes();
                }
                job.order(Order::SignalAll(Signal::TERM));
                // A stopped process handles SIGTERM only once it runs again.
                job.order(Order::SignalAll(Signal::CONT));
                Self::Kill(held_at + GRACE_TIME)
            }
            Self::Kill(at) if at <= now => {
                job.kill();
                Self::Nothing
            }
            other => other,
        }
    }

    const fn due(self) -> Instant {
        match self {
            Self::Terminate(at) | Self::Kill(at) => at,
            Self::Nothing => Instant::FAR,
        }
    }
}

/// Keeps a lock without work until `until`, unless it ends or a signal asks this process to end.
pub(super) fn keep(lock: &mut HeldLock, until: Instant) {
    while lock.check().is_none() && clock::now() < until {
        match lock.signals().take() {
            Some(arrival) if is_interrupt(arrival.signal) => return,
            Some(_) => {}
            None => lock.sleep(None, until),
        }
    }
}

/// Whether this process has to pass a signal on to the command. The two share a process group, so
/// signals that the kernel sends for keys such as Ctrl-C reach the command directly. A hangup is
/// the exception, because the kernel may send it only to the leader of the session.
pub(super) fn is_forwarded(Arrival { signal, is_from_kernel }: Arrival) -> bool {
    FORWARDED.contains(&signal) && (!is_from_kernel || signal == Signal::HUP)
}

const fn is_interrupt(signal: Signal) -> bool {
    matches!(signal, Signal::HUP | Signal::INT | Signal::QUIT | Signal::TERM)
}

/// Handles a signal that this process has received. Returns `true` if it newly shows that the job
/// was stopped for using the terminal from the background.
fn on_signal(job: &Job, arrival: Arrival, needs_terminal: bool) -> bool {
    match arrival.signal {
        Signal::TSTP => {
            output::remark("A command that holds a lock cannot be suspended. Ctrl-C ends it.");
        }
        Signal::TTIN | Signal::TTOU if !needs_terminal => {
            output::remark("The command holds its lock, and waits for the terminal: use `fg`.");
            return true;
        }
        signal if is_forwarded(arrival) => job.order(Order::SignalCommand(signal)),
        _ => {}
    }
    false
}

fn has_terminal() -> bool {
    File::open("/dev/tty").is_ok_and(|terminal| is_in_foreground(terminal) == Some(true))
}
