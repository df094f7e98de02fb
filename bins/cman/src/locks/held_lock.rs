//! Obtains a cluster lock, and makes sure that this process does not outlive it.
//!
//! A node holds its locks under a *lease*, which expires unless a majority of the cluster renews
//! it. Another node may get the lock soon afterwards, so the holder must have stopped its work
//! within [`STOP_TIME`] of the last moment at which it knew that it held the lock (LK-03). A
//! process that hangs or is suspended cannot see to that. So it arms a kernel timer that kills it
//! at that time, and postpones the timer after each successful check of the lock.
//!
//! A *job*, which is a command of `cman run`, also needs *admission*: it must not start on a node
//! that the operator has drained of all work.

use super::{
    FORWARDED, STOPPING,
    admission::{self, Admission},
    cannot, wait_for,
};
use crate::ui::output;
use cman_client::{
    Error, LockSession, Socket,
    connection::REPLY_TIMEOUT,
    locks::{Grant, Hindrance, LockChange, LockEnd, LockTerms, RequestId, STOP_TIME},
};
use cman_io::{
    clock,
    kill_timer::KillTimer,
    sched,
    signal_queue::{self, SignalQueue},
};
use cman_reports::{Content, JobMark};
use cman_tool_support::Failure;
use cman_types::Instant;
use rustix::process::{Signal, getpid, kill_process};
use std::{
    os::fd::{AsFd, BorrowedFd},
    path::Path,
    time::Duration,
};

/// How often the lock is checked, and the kill timer is postponed.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a release is awaited. Without quorum it does not complete.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// How often a waiting job checks whether its node was drained.
const ADMISSION_INTERVAL: Duration = Duration::from_secs(1);

/// How long such a check may take. The kill timer runs meanwhile, so this must be well below
/// [`STOP_TIME`].
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a lock was not obtained.
#[derive(Debug)]
pub(super) enum Miss {
    /// The lock is not available, and the request was only a try, which does not wait.
    Busy(Hindrance),
    TimedOut,
    /// The daemon ended during the wait.
    Closed,
    /// This node is drained. The string is its name.
    Drained(String),
}

/// How the wait for one request has ended.
enum Answer {
    /// The lock was granted, and was certainly still held at the given time.
    Granted(Grant, Instant),
    Missed(Miss),
    /// A signal has interrupted the wait.
    Signal(Signal),
    /// The grant was lost before this process saw it, or the check for admission has failed. The
    /// request has to be repeated.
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
    /// Set once the lock has been lost, or has been revoked. A revoked lock is still held, but has
    /// to be given up.
    end: Option<LockEnd>,
}

/// A request that has been sent to the daemon, and may or may not have been granted.
#[derive(Debug)]
struct Request {
    session: LockSession,
    id: RequestId,
    timer: KillTimer,
    signals: SignalQueue,
}

impl HeldLock {
    /// Waits for the lock until `deadline`. The request is repeated if a signal or an outdated
    /// grant ends the wait. A [`Miss`] is an ordinary reason why the lock was not obtained.
    pub(super) fn obtain(
        run_dir: &Path,
        terms: &LockTerms,
        mut admission: Option<Admission<'_>>,
        deadline: Instant,
    ) -> Result<Result<Self, Miss>, Failure> {
        // A process that waits for swap may be too late to postpone its kill timer.
        let _fails_without_privilege = sched::lock_memory();

        loop {
            let reply_timeout = deadline.since(clock::now()).clamp(STOP_TIME, REPLY_TIMEOUT);
            // A drained node must not request the lock at all. If it held it even briefly, a `cman
            // run --try` on another node could give up, and the job would run nowhere.
            if let Some(admission) = &mut admission
                && let Some(node) = admission.drained_node(reply_timeout)?
            {
                return Ok(Err(Miss::Drained(node)));
            }

            let mut request = Request::send(run_dir, terms, reply_timeout)?;
            let answer = request.admitted_answer(admission.as_mut(), deadline);
            if let Ok(Answer::Granted(grant, held_at)) = answer {
                return Ok(Ok(Self { request, grant, held_at, end: None }));
            }

            request.release();
            signal_queue::unblock_all();
            match answer {
                Ok(Answer::Missed(miss)) => return Ok(Err(miss)),
                // The request is withdrawn, so the signal may now have its default effect.
                Ok(Answer::Signal(signal)) => drop(kill_process(getpid(), signal)),
                Ok(Answer::Granted(..) | Answer::Outdated) => {}
                Err(Error::Closed) => return Ok(Err(Miss::Closed)),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// The fencing token: a number that is greater for each new holder of the lock.
    pub(super) const fn token(&self) -> u64 {
        self.grant.token
    }

    /// Tells all members how far the job has got.
    pub(super) fn mark(&mut self, mark: JobMark) {
        // If the connection is broken, the next check reports the lock as lost.
        let _ignored = self.request.session.amend(self.request.id, mark.to_payload());
    }

    /// The signals that would otherwise end or stop this process.
    pub(super) const fn signals(&self) -> &SignalQueue {
        &self.request.signals
    }

    /// Processes the daemon's events, and postpones the kill timer if the lock is still held.
    /// Returns the reason if the work has to stop.
    pub(super) fn check(&mut self) -> Option<LockEnd> {
        let Request { session, timer, .. } = &mut self.request;
        // A revoked lock is still held, so the timer is still postponed while the work stops.
        while self.end != Some(LockEnd::Lost) {
            let pending = session.next_event(Some(Duration::ZERO));
            match pending.map(|event| event.map(|event| event.change)) {
                Ok(Some(LockChange::Revoked)) => self.end = Some(LockEnd::Revoked),
                // After the grant, any other event means that the lock has gone, as does a broken
                // connection.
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

    /// Sleeps until the next check is due, a signal arrives, `other` is readable, or the time
    /// `until` is reached.
    pub(super) fn sleep(&self, other: Option<BorrowedFd<'_>>, until: Instant) {
        // The session of a lost lock is not polled. Otherwise, wake up when the lease ends.
        let is_lost = self.end == Some(LockEnd::Lost);
        let session = if is_lost { None } else { Some(&self.request.session) };
        let lease_end = session.and_then(LockSession::lease_end).unwrap_or(Instant::FAR);
        let sources = [Some(self.signals().as_fd()), session.map(AsFd::as_fd), other];
        let left = until.min(lease_end).since(clock::now()).min(CHECK_INTERVAL);
        wait_for(&sources.into_iter().flatten().collect::<Vec<_>>(), Some(left));
    }

    /// Releases the lock. The work must have ended, because the next holder may start at once.
    pub(super) fn release(self) {
        self.request.release();
    }
}

impl Request {
    fn send(run_dir: &Path, terms: &LockTerms, reply_timeout: Duration) -> Result<Self, Failure> {
        let mut session =
            LockSession::open_within(run_dir, Socket::Public, output::program(), reply_timeout)?;
        let mut timer = KillTimer::new().map_err(cannot("create a timer"))?;
        let signals = SignalQueue::new(&[&FORWARDED[..], &STOPPING].concat());
        let signals = signals.map_err(cannot("handle signals"))?;
        timer.set(clock::now() + STOP_TIME);
        Ok(Self { id: session.request(terms.clone())?, session, timer, signals })
    }

    /// Waits like [`Self::answer`], but also ends the wait when the node is drained.
    ///
    /// A drain may begin just as the lock is granted. A grant names the version of the
    /// configuration under which it was made, and admission is checked again if that version is
    /// new. So a job is either refused here, or got its lock before the drain, which then waits for
    /// it.
    fn admitted_answer(
        &mut self,
        admission: Option<&mut Admission<'_>>,
        deadline: Instant,
    ) -> Result<Answer, Error> {
        let Some(admission) = admission else { return self.answer(deadline) };
        loop {
            // Admission is checked after each interval without an answer, and for a grant under a
            // new version.
            let pending_grant = match self
                .answer(deadline.min(clock::now() + ADMISSION_INTERVAL))?
            {
                Answer::Granted(grant, _) if !admission.is_admitted_under(grant.config_version) => {
                    Some(grant)
                }
                Answer::Missed(Miss::TimedOut) if clock::now() < deadline => None,
                answer => return Ok(answer),
            };

            let drained_node = admission.drained_node(ADMISSION_TIMEOUT / admission::REPLIES_MAX);
            match (drained_node, pending_grant) {
                (Ok(Some(node)), _) => return Ok(Answer::Missed(Miss::Drained(node))),
                (Ok(None), Some(grant)) => return Ok(self.confirm(grant)),
                // The job must not start unchecked, so the lock is given back and requested again.
                (Err(_), Some(_)) => return Ok(Answer::Outdated),
                (_, None) => {}
            }
        }
    }

    /// Checks that a grant is still valid, and sets the kill timer accordingly.
    fn confirm(&mut self, grant: Grant) -> Answer {
        let Some(held_at) = self.session.held_at(&grant) else { return Answer::Outdated };
        self.timer.set(held_at + STOP_TIME);
        Answer::Granted(grant, held_at)
    }

    /// Waits for the daemon's answer, for a signal, or until `deadline`.
    fn answer(&mut self, deadline: Instant) -> Result<Answer, Error> {
        loop {
            // The kill timer runs during the wait too. A process that is suspended while it waits
            // would otherwise be granted the lock, and keep it for ever.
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

    /// Withdraws the request, and waits for the confirmation, so that the next line of a script
    /// finds the lock free.
    fn release(mut self) {
        let sent = self.session.release(self.id);
        self.timer.clear();
        while sent.is_ok()
            && let Ok(Some(event)) = self.session.next_event(Some(RELEASE_TIMEOUT))
            && event.change != LockChange::Released
        {}
    }
}
