//! A lock for programs that block.

use super::{Hindrance, LockEnd, LockName, single::Single};
use crate::{connection::REPLY_TIMEOUT, daemon_socket::from_now, error::Error};
use std::{
    os::fd::{AsFd, BorrowedFd},
    path::Path,
    time::{Duration, Instant},
};

/// A lock that this process holds, or has held. Dropping it releases the lock. See the
/// [module](super).
#[derive(Debug)]
pub struct Lock(Single);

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
    /// Fails when no daemon runs in `run_dir`, when it ends, or when it refuses: below feature
    /// level 2, or with `two_node` and no fencing.
    pub fn acquire(run_dir: &Path, name: &LockName) -> Result<Self, Error> {
        Self::acquire_within(run_dir, name, Duration::MAX)?.ok_or(Error::Unexpected)
    }

    /// The same, but returns `None` after `patience`.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire).
    pub fn acquire_within(
        run_dir: &Path,
        name: &LockName,
        patience: Duration,
    ) -> Result<Option<Self>, Error> {
        let mut single = Single::request(run_dir, name, false)?;
        Ok(single.answer(Some(patience))?.and_then(Result::ok).map(|()| Self(single)))
    }

    /// Takes the lock if it is free, and otherwise returns why not. This waits for up to three
    /// seconds after a change of the members.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire), or the daemon does not answer.
    pub fn try_acquire(run_dir: &Path, name: &LockName) -> Result<Result<Self, Hindrance>, Error> {
        let mut single = Single::request(run_dir, name, true)?;
        let answer = single.answer(Some(REPLY_TIMEOUT))?;
        Ok(answer.ok_or(Error::TimedOut { after: REPLY_TIMEOUT })?.map(|()| Self(single)))
    }

    /// A number that is greater than that of each earlier holder, and less than 2^53.
    /// After quorum has passed to nodes that were absent, that needs wall clocks that agree.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.0.grant.map_or(0, |grant| grant.token)
    }

    /// Returns whether this process holds the lock now. This does not wait for the daemon.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.0.is_held()
    }

    /// Waits until the work has to end. Returns `None` if the lock is still held after `patience`;
    /// `None` is no limit.
    pub fn wait_for_end(&mut self, patience: Option<Duration>) -> Option<LockEnd> {
        let deadline = patience.and_then(from_now);
        loop {
            let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            let end = self.0.end(self.0.time_left().min(left.unwrap_or(Duration::MAX)));
            if end.is_some() || left == Some(Duration::ZERO) {
                return end;
            }
        }
    }

    /// Releases the lock, and waits until no later request of any node finds it held.
    ///
    /// # Errors
    /// The daemon has ended, or does not answer. The lock passes on all the same.
    pub fn release(mut self) -> Result<(), Error> {
        self.0.release()?;
        let is_complete = self.0.is_release_complete(REPLY_TIMEOUT)?;
        if is_complete { Ok(()) } else { Err(Error::TimedOut { after: REPLY_TIMEOUT }) }
    }
}
