//! The events and messages that wait for a program, and the descriptor that it polls for them.
//!
//! A call of `cman_dispatch` can ask to ignore either messages or events. Those are then
//! *deferred*: they are kept here for a later call. The descriptor must stay readable while any are
//! deferred, so the connection *holds* a part of the last one unread in the socket, until it is
//! *released*.

use crate::guard::lock;
use cman_client::{
    EventConnection,
    ipc::{Message, Notice},
    split_connection::Progress,
};
use rustix::{
    event::{Timespec, epoll},
    io::Errno,
};
use std::{
    collections::VecDeque,
    os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd},
    sync::{Mutex, OnceLock},
};

/// The messages that a dispatch leaves for a later one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Ignore {
    pub(crate) data: bool,
    pub(crate) events: bool,
}

impl Ignore {
    const fn covers(self, notice: &Notice) -> bool {
        if is_data(notice) { self.data } else { self.events }
    }

    const fn is_nothing(self) -> bool {
        !self.data && !self.events
    }
}

const fn is_data(notice: &Notice) -> bool {
    matches!(notice, Notice::PortMessage { .. })
}

/// A received message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Taken {
    /// A message for a callback.
    Notice(Notice),
    /// A message of a newer daemon that this library does not know.
    Unknown,
}

/// The receiving side of a handle.
///
/// Its descriptor is the socket itself, so that programs see `POLLHUP` when the daemon has ended.
#[derive(Debug)]
pub(crate) struct Inbox {
    events: EventConnection,
    /// Messages that a dispatch ignored, oldest first.
    deferred: Mutex<VecDeque<Notice>>,
    /// While deferred messages keep the socket readable, a blocking dispatch cannot wait on the
    /// socket. It waits on this edge-triggered epoll descriptor, which reports only new data. This
    /// is created when a dispatch first ignores messages, because most programs never do that.
    arrivals: OnceLock<OwnedFd>,
}

impl Inbox {
    pub(crate) fn new(events: EventConnection) -> Self {
        Self { events, deferred: Mutex::default(), arrivals: OnceLock::new() }
    }

    /// The descriptor for the program.
    pub(crate) fn fd(&self) -> RawFd {
        self.events.as_fd().as_raw_fd()
    }

    /// Returns the oldest message that is not ignored; ignored messages keep their order. `None` if
    /// there is none. Never blocks.
    pub(crate) fn take(&self, ignore: Ignore) -> Result<Progress<Option<Taken>>, Errno> {
        let mut deferred = lock(&self.deferred);
        if !ignore.is_nothing() {
            // Created before reading, because messages could not be deferred without it.
            self.watch_arrivals()?;
        }
        let wanted = deferred.iter().position(|notice| !ignore.covers(notice));
        let taken = match wanted.and_then(|index| deferred.remove(index)) {
            Some(notice) => Ok(Progress::Done(Some(Taken::Notice(notice)))),
            None => self.receive(&mut deferred, ignore),
        };
        if deferred.is_empty() {
            self.events.release();
        }
        taken
    }

    /// Reads until a message is not ignored.
    fn receive(
        &self,
        deferred: &mut VecDeque<Notice>,
        ignore: Ignore,
    ) -> Result<Progress<Option<Taken>>, Errno> {
        loop {
            let read = if ignore.is_nothing() {
                self.events.try_take()
            } else {
                self.events.try_take_and_hold()
            };
            // After an error the connection is unusable.
            let taken = match read.map_err(|_| Errno::HOSTDOWN)? {
                Progress::Waits(what) => return Ok(Progress::Waits(what)),
                Progress::Done(Some(Message::Notice(notice))) if ignore.covers(&notice) => {
                    deferred.push_back(notice);
                    continue;
                }
                Progress::Done(Some(Message::Notice(notice))) => Some(Taken::Notice(notice)),
                Progress::Done(Some(_)) => Some(Taken::Unknown),
                Progress::Done(None) => None,
            };
            return Ok(Progress::Done(taken));
        }
    }

    /// Creates `arrivals`, or resets it so that it reports only data that arrives from now on.
    fn watch_arrivals(&self) -> Result<(), Errno> {
        if let Some(arrivals) = self.arrivals.get() {
            let mut event = [epoll::Event { flags: epoll::EventFlags::empty(), data: NO_DATA }];
            epoll::wait(arrivals, &mut event, Some(&Timespec::default()))?;
            return Ok(());
        }
        let arrivals = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let edges = epoll::EventFlags::IN | epoll::EventFlags::ET;
        epoll::add(&arrivals, &self.events, NO_DATA, edges)?;
        self.arrivals.get_or_init(|| arrivals);
        Ok(())
    }

    /// Closes the connection.
    pub(crate) fn close(&self) {
        self.events.close();
    }
}

const NO_DATA: epoll::EventData = epoll::EventData::new_u64(0);

/// Readable when new data has arrived or the daemon has ended.
impl AsFd for Inbox {
    fn as_fd(&self) -> BorrowedFd<'_> {
        let is_held = !lock(&self.deferred).is_empty();
        match self.arrivals.get() {
            Some(arrivals) if is_held => arrivals.as_fd(),
            _ => self.events.as_fd(),
        }
    }
}
