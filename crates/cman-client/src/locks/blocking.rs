//! A cluster-wide lock with a blocking interface.
//!
//! A program acquires the lock, does the work that the lock protects, and meanwhile watches
//! [`Lock::wait_for_end`], because it can lose the lock at any time, for example with its node's
//! quorum.

use super::{
    Hindrance, LockEnd, LockName,
    single::{IfBusy, SingleRequest},
};
use crate::{connection::REPLY_TIMEOUT, daemon_socket::from_now, error::Error};
use std::{
    os::fd::{AsFd, BorrowedFd},
    path::Path,
    time::{Duration, Instant},
};

/// A lock that this process holds, or has held. Dropping it releases the lock. See the
/// [module](super).
#[derive(Debug)]
pub struct Lock(SingleRequest);

/// Readable when [`Lock::wait_for_end`] may have a result. A daemon that hangs sends nothing.
impl AsFd for Lock {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.session.as_fd()
    }
}

impl Lock {
    /// Waits until this process holds the lock.
    ///
    /// # Errors
    /// Fails when no daemon runs in `run_dir`, when it ends, or when the configuration does not
    /// allow locks: it sets `two_node` without fencing.
    pub fn acquire(run_dir: &Path, name: &LockName) -> Result<Self, Error> {
        Self::acquire_within(run_dir, name, Duration::MAX)?.ok_or(Error::Unexpected)
    }

    /// Like [`acquire`](Self::acquire), but gives up and returns `None` after `timeout`.
    pub fn acquire_within(
        run_dir: &Path,
        name: &LockName,
        timeout: Duration,
    ) -> Result<Option<Self>, Error> {
        let mut single = SingleRequest::request(run_dir, name, IfBusy::Wait)?;
        match single.answer(Some(timeout))? {
            Some(Ok(())) => Ok(Some(Self(single))),
            Some(Err(_)) | None => Ok(None),
        }
    }

    /// Takes the lock if it is free, and otherwise returns why not. This waits for up to three
    /// seconds after a change of the members.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire), or the daemon does not answer.
    pub fn try_acquire(run_dir: &Path, name: &LockName) -> Result<Result<Self, Hindrance>, Error> {
        let mut single = SingleRequest::request(run_dir, name, IfBusy::GiveUp)?;
        let answer = single.answer(Some(REPLY_TIMEOUT))?;
        Ok(answer.ok_or(Error::TimedOut { after: REPLY_TIMEOUT })?.map(|()| Self(single)))
    }

    /// The fencing token: a number that is greater than that of each earlier holder, and less than
    /// 2^53. If quorum has passed to nodes that were absent until then, the token is only certain
    /// to grow if the wall clocks of the nodes agree.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.0.grant.map_or(0, |grant| grant.token)
    }

    /// Returns whether this process holds the lock now. This does not wait for the daemon.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.0.is_held()
    }

    /// Waits until the lock is lost or revoked, so that the work under it has to stop. Returns
    /// `None` if neither happens within `timeout`. Without a timeout it waits indefinitely.
    pub fn wait_for_end(&mut self, timeout: Option<Duration>) -> Option<LockEnd> {
        let deadline = timeout.and_then(from_now);
        loop {
            let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            // A daemon that hangs sends no event, so wake up when its quorum lease would expire.
            let wait = self.0.lease_left().min(left.unwrap_or(Duration::MAX));
            let end = self.0.check_for_end(wait);
            if end.is_some() || left == Some(Duration::ZERO) {
                return end;
            }
        }
    }

    /// Releases the lock, and waits until no later request of any node finds it held.
    ///
    /// # Errors
    /// The daemon has ended, or does not answer. The next holder still gets the lock.
    pub fn release(mut self) -> Result<(), Error> {
        self.0.release()?;
        let is_complete = self.0.is_release_complete(REPLY_TIMEOUT)?;
        if is_complete { Ok(()) } else { Err(Error::TimedOut { after: REPLY_TIMEOUT }) }
    }
}
