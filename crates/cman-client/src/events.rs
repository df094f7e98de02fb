//! Events as an iterator.

use crate::{error::Error, wire::Wire};
use cman_ipc::{EventMessage, Message};
use std::{
    os::fd::{AsFd, BorrowedFd},
    time::Duration,
};

/// The events of a subscription, in order. As an iterator it waits for the next event without a
/// limit and ends when the daemon closes the connection.
#[derive(Debug)]
pub struct Events {
    wire: Wire,
}

impl Events {
    pub(crate) const fn new(wire: Wire) -> Self {
        Self { wire }
    }

    /// Returns the next event, or `None` when the daemon closed the connection. `timeout` limits
    /// the wait; `None` is no limit. With [`Duration::ZERO`] it returns only events that have
    /// already arrived: a program that waits with poll(2) first takes events this way until there
    /// are none.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when no event came in time. The stream is still usable then.
    pub fn next_within(
        &mut self,
        timeout: Option<Duration>,
    ) -> Result<Option<EventMessage>, Error> {
        match self.wire.receive(timeout)? {
            Some(Message::Event(event)) => Ok(Some(event)),
            Some(_) => Err(Error::Unexpected),
            None => Ok(None),
        }
    }
}

impl Iterator for Events {
    type Item = Result<EventMessage, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_within(None).transpose()
    }
}

/// Readable when an event arrives or the daemon closes the connection.
impl AsFd for Events {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.wire.socket.as_fd()
    }
}
