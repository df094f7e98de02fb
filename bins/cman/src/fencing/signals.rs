//! Signals that end this program, as a descriptor that can be waited for together with others.

use cman_io::signals::while_blocked;
use cman_tool_support::Failure;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
};
use signal_hook::{
    consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM},
    low_level::pipe,
};
use std::{
    io,
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::UnixStream,
    },
    time::{Duration, Instant},
};

/// A socket that becomes readable once a signal has arrived. The signals no longer end this program
/// by themselves, because it has to end its running agents first.
#[derive(Debug)]
pub(crate) struct Signals(UnixStream);

impl Signals {
    /// Catches the signals by which people, terminals and service managers end programs.
    pub(crate) fn catch() -> io::Result<Self> {
        let (reader, writer) = UnixStream::pair()?;
        for signal in [SIGINT, SIGTERM, SIGHUP, SIGQUIT] {
            while_blocked(|| pipe::register(signal, writer.try_clone()?))?;
        }
        Ok(Self(reader))
    }

    /// Waits for up to `delay`, and returns whether a signal has arrived.
    pub(crate) fn interrupt(&self, delay: Duration) -> io::Result<bool> {
        let [arrived] = wait_for([self.0.as_fd()], Instant::now() + delay)?;
        Ok(arrived)
    }
}

/// The failure of [`Signals::catch`] or [`Signals::interrupt`].
pub(crate) fn unhandled(error: io::Error) -> Failure {
    Failure::new(format!("Cannot handle signals: {error}."), "")
}

impl AsFd for Signals {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Waits until one of these descriptors is readable or closed, but not beyond `end`. Returns for
/// each descriptor whether it is.
pub(crate) fn wait_for<const N: usize>(
    descriptors: [BorrowedFd<'_>; N],
    end: Instant,
) -> io::Result<[bool; N]> {
    let mut polled = descriptors.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN));
    loop {
        let left = end.saturating_duration_since(Instant::now());
        let timeout = Timespec::try_from(left).map_err(io::Error::other)?;
        match poll(&mut polled, Some(&timeout)) {
            Ok(_) => return Ok(polled.map(|fd| !fd.revents().is_empty())),
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}
