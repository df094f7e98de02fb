//! A lock for asynchronous programs.

use super::{Hindrance, LockEnd, LockName, single::Single};
use crate::error::Error;
use std::{
    io,
    os::{fd::AsFd, unix::net},
    path::Path,
    time::Duration,
};
use tokio::{io::Interest, net::UnixStream, task::spawn_blocking, time::timeout};

/// Like [`super::Lock`], but no method blocks the thread. Wrap a call in `tokio::time::timeout` to
/// limit it: a request that is cancelled ends. The runtime needs I/O and time.
#[derive(Debug)]
pub struct Lock {
    /// A second descriptor of the socket, which the runtime watches.
    watched: UnixStream,
    single: Single,
}

impl Lock {
    /// See [`super::Lock::acquire`].
    ///
    /// # Errors
    /// As there.
    pub async fn acquire(run_dir: &Path, name: &LockName) -> Result<Self, Error> {
        Self::request(run_dir, name, false).await?.map_err(|_| Error::Unexpected)
    }

    /// See [`super::Lock::try_acquire`].
    ///
    /// # Errors
    /// As there.
    pub async fn try_acquire(
        run_dir: &Path,
        name: &LockName,
    ) -> Result<Result<Self, Hindrance>, Error> {
        Self::request(run_dir, name, true).await
    }

    async fn request(
        run_dir: &Path,
        name: &LockName,
        is_try: bool,
    ) -> Result<Result<Self, Hindrance>, Error> {
        let failed = |source: io::Error| Error::Io { socket: run_dir.to_owned(), source };
        let (run_dir, name) = (run_dir.to_owned(), name.clone());
        let request = spawn_blocking(move || Single::request(&run_dir, &name, is_try));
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

    /// The caller then reads until nothing is left.
    async fn readable(&self) -> Result<(), Error> {
        self.watched.readable().await.map_err(|_| Error::Closed)?;
        // Only this error makes the runtime wait again.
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
            if let Some(end) = self.single.end(Duration::ZERO) {
                return end;
            }
            if let Ok(Err(_)) = timeout(self.single.time_left(), self.readable()).await {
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
