//! A cluster-wide lock for programs that run on tokio.
//!
//! It wraps the same request as the blocking lock, but only ever polls it with a timeout of zero,
//! and lets the runtime wait until the socket is readable.

use super::{
    Hindrance, LockEnd, LockName,
    single::{IfBusy, SingleRequest},
};
use crate::error::Error;
use std::{
    io,
    os::{fd::AsFd, unix::net},
    path::Path,
    time::Duration,
};
use tokio::{io::Interest, net::UnixStream, task::spawn_blocking, time::timeout};

/// Like [`super::Lock`], but no method blocks the thread. Wrap a call in `tokio::time::timeout` to
/// limit it: cancelling the call withdraws the request. The runtime must have I/O and timers
/// enabled.
#[derive(Debug)]
pub struct Lock {
    /// A second descriptor of the socket, which the runtime watches.
    watched: UnixStream,
    single: SingleRequest,
}

impl Lock {
    /// See [`super::Lock::acquire`].
    pub async fn acquire(run_dir: &Path, name: &LockName) -> Result<Self, Error> {
        Self::request(run_dir, name, IfBusy::Wait).await?.map_err(|_| Error::Unexpected)
    }

    /// See [`super::Lock::try_acquire`].
    pub async fn try_acquire(
        run_dir: &Path,
        name: &LockName,
    ) -> Result<Result<Self, Hindrance>, Error> {
        Self::request(run_dir, name, IfBusy::GiveUp).await
    }

    async fn request(
        run_dir: &Path,
        name: &LockName,
        if_busy: IfBusy,
    ) -> Result<Result<Self, Hindrance>, Error> {
        let failed = |source: io::Error| Error::Io { socket: run_dir.to_owned(), source };

        // Connecting blocks, so it runs on another thread.
        let run_dir = run_dir.to_owned();
        let name = name.clone();
        let request = spawn_blocking(move || SingleRequest::request(&run_dir, &name, if_busy));
        let single = request.await.map_err(|_| Error::Closed)??;

        let socket =
            net::UnixStream::from(single.session.as_fd().try_clone_to_owned().map_err(failed)?);
        let watched = socket.set_nonblocking(true).and_then(|()| UnixStream::from_std(socket));

        let mut lock = Self { watched: watched.map_err(failed)?, single };
        loop {
            match lock.single.answer(Some(Duration::ZERO))? {
                Some(answer) => return Ok(answer.map(|()| lock)),
                None => lock.readable().await?,
            }
        }
    }

    /// Waits until the socket is readable, and clears the runtime's readiness flag. The caller must
    /// then read until nothing is left.
    async fn readable(&self) -> Result<(), Error> {
        self.watched.readable().await.map_err(|_| Error::Closed)?;
        // Tokio clears the flag only when an operation fails with `WouldBlock`.
        let cleared = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _would_block = self.watched.try_io(Interest::READABLE, cleared);
        Ok(())
    }

    /// See [`super::Lock::token`].
    #[must_use]
    pub fn token(&self) -> u64 {
        self.single.grant.map_or(0, |grant| grant.token)
    }

    /// See [`super::Lock::is_held`].
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.single.is_held()
    }

    /// Waits until the work has to end. It may be cancelled and called again, as in `select!`.
    pub async fn wait_for_end(&mut self) -> LockEnd {
        loop {
            if let Some(end) = self.single.check_for_end(Duration::ZERO) {
                return end;
            }

            // A daemon that hangs sends no event, so wake up when its quorum lease would expire.
            if let Ok(Err(_)) = timeout(self.single.lease_left(), self.readable()).await {
                return LockEnd::Lost;
            }
        }
    }

    /// See [`super::Lock::release`].
    ///
    /// # Errors
    /// The daemon has ended.
    pub async fn release(mut self) -> Result<(), Error> {
        self.single.release()?;
        while !self.single.is_release_complete(Duration::ZERO)? {
            self.readable().await?;
        }
        Ok(())
    }
}
