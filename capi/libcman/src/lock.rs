//! One cluster-wide lock of a C program, from its request to its release.
//!
//! Each lock has its own connection to the daemon. The holder has to end its work when the lock is
//! *revoked*, which is a request to give it up, or *lost*, which means that it is no longer
//! protected.

use crate::{
    error::{self, Result},
    guard::lock,
    handle::GREETING_LIMIT,
    thread_step::ThreadStep,
};
use cman_client::{
    Error, Instant, LockSession, Socket, boot_time,
    connection::REPLY_TIMEOUT,
    environment,
    ipc::ErrorCode,
    locks::{Grant, Hindrance, LockChange, LockName, LockTerms, RequestId},
};
use rustix::io::Errno;
use std::{
    ffi::c_int,
    os::fd::{AsFd, AsRawFd, RawFd},
    process,
    sync::{
        Mutex,
        atomic::{AtomicI32, Ordering},
    },
    time::Duration,
};

// The states of a lock, which are also the results of `cman_lock_wait`. The state only ever grows.
const HELD: c_int = 0;
pub(crate) const REVOKED: c_int = 1;
pub(crate) const LOST: c_int = 2;

/// How long a release is awaited. Without quorum it does not complete.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Lock {
    request: Request,
    grant: Grant,
    state: AtomicI32,
    /// A child of fork(2) has a copy of the connection, and must not release the lock.
    process: u32,
}

#[derive(Debug)]
struct Request {
    /// Never locked during a wait, in which the thread may end.
    session: Mutex<LockSession>,
    id: RequestId,
    descriptor: RawFd,
}

/// The deadline for a timeout. A negative timeout means no limit.
fn deadline_in(timeout_ms: c_int) -> Instant {
    u64::try_from(timeout_ms).map_or(Instant::FAR, |ms| boot_time() + Duration::from_millis(ms))
}

fn errno_of(error: &Error) -> Errno {
    match error.code() {
        Some(ErrorCode::Unsupported) => Errno::OPNOTSUPP,
        Some(_) => Errno::NOLCK,
        None => Errno::HOSTDOWN,
    }
}

/// A daemon that accepts no more connections accepts no more locks, because each lock needs one.
fn errno_of_connecting(error: &Error) -> Errno {
    if error.is_busy() { Errno::NOLCK } else { error::of_connecting(error) }
}

impl Request {
    fn send(name: LockName, is_try: bool) -> Result<Self> {
        let run_dir = environment::run_dir();
        let program = environment::program_name();
        let mut session =
            LockSession::open_within(&run_dir, Socket::Public, &program, GREETING_LIMIT)
                .map_err(|error| errno_of_connecting(&error))?;
        let note = format!("{program}, process {}", process::id());
        let terms = LockTerms { is_try, note, ..LockTerms::new(name) };
        let id = session.request(terms).map_err(|error| errno_of(&error))?;
        Ok(Self { descriptor: session.as_fd().as_raw_fd(), session: Mutex::new(session), id })
    }

    /// Returns the next change, or `None` at the deadline.
    async fn next(&self, deadline: Instant) -> Result<Option<LockChange>> {
        loop {
            let event = lock(&self.session).next_event(Some(Duration::ZERO));
            let change = event.map_err(|error| errno_of(&error))?.map(|event| event.change);
            let left = deadline.since(boot_time());
            if change.is_some() || left.is_zero() {
                return Ok(change);
            }
            let limit_ms = c_int::try_from(left.as_micros().div_ceil(1000)).unwrap_or(c_int::MAX);
            let step = ThreadStep::Wait { fd: self.descriptor, events: libc::POLLIN, limit_ms };
            step.run_on_caller().await;
        }
    }

    /// Releases the lock, or cancels the request. Otherwise a grant that is still in transit would
    /// delay the next holder.
    fn withdraw(&self) {
        let _daemon_has_ended = lock(&self.session).release(self.id);
    }
}

impl Lock {
    pub(crate) async fn acquire(name: LockName, timeout_ms: c_int) -> Result<Self> {
        let is_try = timeout_ms == 0;
        let deadline = if is_try { boot_time() + REPLY_TIMEOUT } else { deadline_in(timeout_ms) };
        let request = Request::send(name, is_try)?;
        match request.next(deadline).await? {
            Some(LockChange::Granted(grant)) => {
                Ok(Self { request, grant, state: AtomicI32::new(HELD), process: process::id() })
            }
            Some(LockChange::Busy(Hindrance::Held(_))) => Err(Errno::BUSY),
            Some(LockChange::Busy(_)) => Err(Errno::AGAIN),
            Some(LockChange::Refused(reply)) => Err(errno_of(&Error::Refused(reply))),
            Some(_) => Err(Errno::IO),
            None => {
                request.withdraw();
                Err(Errno::TIMEDOUT)
            }
        }
    }

    pub(crate) const fn token(&self) -> u64 {
        self.grant.token
    }

    pub(crate) const fn descriptor(&self) -> RawFd {
        self.request.descriptor
    }

    pub(crate) fn is_held(&self) -> bool {
        if lock(&self.request.session).held_at(&self.grant).is_none() {
            self.state.store(LOST, Ordering::Relaxed);
        }
        self.state.load(Ordering::Relaxed) != LOST
    }

    /// Waits until the lock is revoked or lost, or until the timeout. Returns the state.
    pub(crate) async fn wait(&self, timeout_ms: c_int) -> c_int {
        let deadline = deadline_in(timeout_ms);
        // The first round only takes the events that have arrived.
        let mut until = Instant::ZERO;
        loop {
            let seen = match self.request.next(until).await {
                Ok(None) if self.is_held() => HELD,
                Ok(Some(LockChange::Revoked)) if self.is_held() => REVOKED,
                _ => LOST,
            };
            let state = self.state.fetch_max(seen, Ordering::Relaxed).max(seen);
            if state != HELD || boot_time() >= deadline {
                return state;
            }
            // Wake up when the node's quorum expires, because a daemon that hangs would not report
            // that.
            until = deadline.min(lock(&self.request.session).lease_end().unwrap_or(Instant::ZERO));
        }
    }

    /// Waits a moment for the release, so that the next request of any node finds the lock free.
    pub(crate) async fn release(&self) {
        if self.process != process::id() {
            return;
        }
        self.state.store(LOST, Ordering::Relaxed);
        self.request.withdraw();
        let deadline = boot_time() + RELEASE_TIMEOUT;
        while let Ok(Some(change)) = self.request.next(deadline).await
            && change != LockChange::Released
        {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::ipc::ErrorReply;

    #[test]
    fn a_full_daemon_is_not_taken_for_a_dead_one() {
        let full = ErrorReply { code: ErrorCode::Busy, text: String::new(), advice: String::new() };
        assert_eq!(errno_of_connecting(&Error::Refused(full)), Errno::NOLCK);
        assert_eq!(errno_of_connecting(&Error::Stale { socket: "a".into() }), Errno::CONNREFUSED);
    }
}
