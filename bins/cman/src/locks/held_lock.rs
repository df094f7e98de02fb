//! Obtains a lock, and lets the kernel kill this process if it would hold for too long (LK-03).

use super::{
    FORWARDED, STOPPING,
    admission::{self, Admission},
    cannot, wait_for,
};
use crate::{config::level, submit::Cluster, ui::output};
use cman_client::{
    Error, LockSession, Socket,
    connection::REPLY_TIMEOUT,
    ipc::ErrorCode,
    locks::{Grant, Hindrance, LockChange, LockEnd, LockTerms, RequestId, STOP_TIME},
};
use cman_io::{
    clock,
    kill_timer::KillTimer,
    sched,
    signal_queue::{self, SignalQueue},
};
use cman_tool_support::Failure;
use cman_types::{FeatureLevel, Instant};
use rustix::process::{Signal, getpid, kill_process};
use std::{
    os::fd::{AsFd, BorrowedFd},
    path::Path,
    time::Duration,
};

/// How often the lease is read, and the timer is moved.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a release is awaited. Without quorum it does not complete.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// How often a waiting job checks whether its node was drained.
const ADMISSION_INTERVAL: Duration = Duration::from_secs(1);

/// How long such a check may take. The timer runs meanwhile.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a lock was not obtained.
#[derive(Debug)]
pub(super) enum Miss {
    Busy(Hindrance),
    TimedOut,
    /// The daemon ended during the wait.
    Closed,
    /// This node, which has this name, takes no jobs.
    Drained(String),
}

/// The end of one request.
enum Answer {
    Granted(Grant, Instant),
    Missed(Miss),
    Signal(Signal),
    /// The grant was lost before this process saw it, or its admission is unknown.
    Outdated,
}

/// A lock that this process holds or has held. Until it is released or dropped, the kernel kills
/// the process [`STOP_TIME`] after the last successful check.
#[derive(Debug)]
pub(super) struct HeldLock {
    request: Request,
    grant: Grant,
    /// The last time at which the lock was certainly held.
    pub(super) held_at: Instant,
    end: Option<LockEnd>,
}

#[derive(Debug)]
struct Request {
    session: LockSession,
    id: RequestId,
    timer: KillTimer,
    signals: SignalQueue,
}

impl HeldLock {
    /// Waits for the lock until `deadline`, and raises the feature level if that is too low.
    pub(super) fn obtain(
        run_dir: &Path,
        cluster: impl Fn() -> Cluster,
        terms: &LockTerms,
        mut admission: Option<Admission<'_>>,
        deadline: Instant,
    ) -> Result<Result<Self, Miss>, Failure> {
        // A process that waits for swap misses its timer, which kills the work.
        let _needs_privilege = sched::lock_memory();
        let is_level = |error: &Error| error.code() == Some(ErrorCode::Unsupported);
        match Self::obtain_at_level(run_dir, terms, &mut admission, deadline)? {
            Err(error) if is_level(&error) => {}
            result => return Ok(result?),
        }
        let raised = level::raise(&cluster(), FeatureLevel::LOCKS);
        for message in raised.iter().flat_map(|answer| &answer.messages) {
            output::remark(message);
        }
        // Another node may have raised it, although this one has failed.
        match (Self::obtain_at_level(run_dir, terms, &mut admission, deadline)?, raised) {
            (Err(error), Err(failure)) if is_level(&error) => {
                let sentence = format!("Locks need feature level 2: {}", failure.sentence);
                Err(Failure { sentence, ..failure })
            }
            (result, _) => Ok(result?),
        }
    }

    fn obtain_at_level(
        run_dir: &Path,
        terms: &LockTerms,
        admission: &mut Option<Admission<'_>>,
        deadline: Instant,
    ) -> Result<Result<Result<Self, Miss>, Error>, Failure> {
        loop {
            let patience = deadline.since(clock::now()).clamp(STOP_TIME, REPLY_TIMEOUT);
            // Even a short request would make the tries of the other nodes give up.
            if let Some(admission) = admission
                && let Some(node) = admission.drained_node(patience)?
            {
                return Ok(Ok(Err(Miss::Drained(node))));
            }
            let mut request = Request::send(run_dir, terms, patience)?;
            let answer = request.admitted_answer(admission.as_mut(), deadline);
            if let Ok(Answer::Granted(grant, held_at)) = answer {
                return Ok(Ok(Ok(Self { request, grant, held_at, end: None })));
            }
            request.release();
            signal_queue::unblock_all();
            match answer {
                Ok(Answer::Missed(miss)) => return Ok(Ok(Err(miss))),
                // Without a request, the signal can do what it does to any program.
                Ok(Answer::Signal(signal)) => drop(kill_process(getpid(), signal)),
                Ok(Answer::Granted(..) | Answer::Outdated) => {}
                Err(Error::Closed) => return Ok(Ok(Err(Miss::Closed))),
                Err(error) => return Ok(Err(error)),
            }
        }
    }

    pub(super) const fn token(&self) -> u64 {
        self.grant.token
    }

    /// Replaces the note of the request.
    pub(super) fn describe(&mut self, note: &str) {
        let _next_check_fails = self.request.session.describe(self.request.id, note);
    }

    /// The signals that would otherwise end or stop this process.
    pub(super) const fn signals(&self) -> &SignalQueue {
        &self.request.signals
    }

    /// Moves the timer if the lock is held, and returns whether the work has to end.
    pub(super) fn check(&mut self) -> Option<LockEnd> {
        let Request { session, timer, .. } = &mut self.request;
        while self.end != Some(LockEnd::Lost) {
            match session.next_event(Some(Duration::ZERO)).map(|it| it.map(|event| event.change)) {
                Ok(Some(LockChange::Revoked)) => self.end = Some(LockEnd::Revoked),
                Ok(Some(_)) | Err(_) => self.end = Some(LockEnd::Lost),
                Ok(None) => match session.held_at(&self.grant) {
                    Some(held_at) => {
                        self.held_at = held_at;
                        timer.set(held_at + STOP_TIME);
                        break;
                    }
                    None => self.end = Some(LockEnd::Lost),
                },
            }
        }
        self.end
    }

    /// Sleeps until the next check is due, a signal arrives, `other` is readable, or `until`.
    pub(super) fn sleep(&self, other: Option<BorrowedFd<'_>>, until: Instant) {
        let session = Some(&self.request.session).filter(|_| self.end != Some(LockEnd::Lost));
        let lease_end = session.and_then(LockSession::lease_end).unwrap_or(Instant::FAR);
        let sources = [Some(self.signals().as_fd()), session.map(AsFd::as_fd), other];
        let left = until.min(lease_end).since(clock::now()).min(CHECK_INTERVAL);
        wait_for(&sources.into_iter().flatten().collect::<Vec<_>>(), Some(left));
    }

    /// Lets the successor start at once. The work must have ended.
    pub(super) fn release(self) {
        self.request.release();
    }
}

impl Request {
    fn send(run_dir: &Path, terms: &LockTerms, patience: Duration) -> Result<Self, Failure> {
        let mut session =
            LockSession::open_within(run_dir, Socket::Public, output::program(), patience)?;
        let mut timer = KillTimer::new().map_err(cannot("create a timer"))?;
        let signals = SignalQueue::new(&[&FORWARDED[..], &STOPPING].concat());
        let signals = signals.map_err(cannot("handle signals"))?;
        timer.set(clock::now() + STOP_TIME);
        Ok(Self { id: session.request(terms.clone())?, session, timer, signals })
    }

    /// Also ends the wait when the node is drained. A grant names its configuration, so a job is
    /// either refused here, or held its lock before the drain, which then waits for it.
    fn admitted_answer(
        &mut self,
        admission: Option<&mut Admission<'_>>,
        deadline: Instant,
    ) -> Result<Answer, Error> {
        let Some(admission) = admission else { return self.answer(deadline) };
        loop {
            let grant = match self.answer(deadline.min(clock::now() + ADMISSION_INTERVAL))? {
                Answer::Granted(grant, _) if !admission.covers(grant.config_version) => Some(grant),
                Answer::Missed(Miss::TimedOut) if clock::now() < deadline => None,
                answer => return Ok(answer),
            };
            match (admission.drained_node(ADMISSION_TIMEOUT / admission::REPLIES_MAX), grant) {
                (Ok(Some(node)), _) => return Ok(Answer::Missed(Miss::Drained(node))),
                (Ok(None), Some(grant)) => return Ok(self.confirm(grant)),
                (Err(_), Some(_)) => return Ok(Answer::Outdated),
                (_, None) => {}
            }
        }
    }

    fn confirm(&mut self, grant: Grant) -> Answer {
        let Some(held_at) = self.session.held_at(&grant) else { return Answer::Outdated };
        self.timer.set(held_at + STOP_TIME);
        Answer::Granted(grant, held_at)
    }

    fn answer(&mut self, deadline: Instant) -> Result<Answer, Error> {
        loop {
            // A waiter that is frozen would otherwise get the lock, and keep it for ever.
            let now = clock::now();
            self.timer.set(now + STOP_TIME);
            if let Some(arrival) = self.signals.take() {
                return Ok(Answer::Signal(arrival.signal));
            }
            match self.session.next_event(Some(Duration::ZERO))?.map(|event| event.change) {
                Some(LockChange::Granted(grant)) => return Ok(self.confirm(grant)),
                Some(LockChange::Busy(why)) => return Ok(Answer::Missed(Miss::Busy(why))),
                Some(LockChange::Refused(error)) => return Err(Error::Refused(error)),
                Some(_) => return Err(Error::Unexpected),
                None if now >= deadline => return Ok(Answer::Missed(Miss::TimedOut)),
                None => {
                    let left = deadline.since(now).min(CHECK_INTERVAL);
                    wait_for(&[self.session.as_fd(), self.signals.as_fd()], Some(left));
                }
            }
        }
    }

    /// Waits for the release, so that the next line of a script finds the lock free.
    fn release(mut self) {
        let sent = self.session.release(self.id);
        self.timer.clear();
        while sent.is_ok()
            && let Ok(Some(event)) = self.session.next_event(Some(RELEASE_TIMEOUT))
            && event.change != LockChange::Released
        {}
    }
}
