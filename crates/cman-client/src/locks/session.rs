//! Many requests for locks on one connection.

use super::{Grant, LockChange, LockName, LockTerms};
use crate::{
    connection::{REPLY_TIMEOUT, Socket},
    daemon_socket::from_now,
    error::Error,
    wire::Wire,
};
use cman_io::{clock, lease_page::LeaseReader};
use cman_ipc::{
    Channel, Message, Request, encode,
    locks::{KeeperEvent, KeeperRequest},
};
use cman_types::Instant;
use rustix::event::PollFlags;
use std::{
    os::fd::{AsFd, BorrowedFd},
    path::Path,
    time::Duration,
};

/// More requests than this wait only for a daemon that hangs.
const UNSENT_BYTES_MAX: usize = 8 << 20;

/// Names a request within its [`LockSession`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// What has happened to a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LockEvent {
    /// The request.
    pub id: RequestId,
    /// What has happened.
    pub change: LockChange,
}

/// A connection for any number of locks. Only [`open`](Self::open) and
/// [`next_event`](Self::next_event) wait, so a daemon that hangs cannot delay the end of the work.
///
/// After any error all locks of the session are lost. If it is dropped with locks that were not
/// released, their successors wait as for a holder that died.
#[derive(Debug)]
pub struct LockSession {
    wire: Wire,
    page: LeaseReader,
    /// What the socket has not taken yet.
    unsent: Vec<u8>,
    last_id: u64,
}

/// Readable when an event arrives or the daemon closes the connection.
impl AsFd for LockSession {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.wire.socket.as_fd()
    }
}

impl LockSession {
    /// Connects to the daemon of `run_dir`. `program` appears in the daemon's log. The locks of
    /// services need the admin socket, and so do all kinds but `Process`.
    ///
    /// # Errors
    /// Fails when no daemon runs there, or when the caller may not use the socket.
    pub fn open(run_dir: &Path, socket: Socket, program: &str) -> Result<Self, Error> {
        Self::open_within(run_dir, socket, program, REPLY_TIMEOUT)
    }

    /// The same with another limit for the daemon's greeting.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_within(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        patience: Duration,
    ) -> Result<Self, Error> {
        let (wire, _) =
            Wire::greet(&run_dir.join(socket.file()), program, Channel::Stream, patience)?;
        Ok(Self { wire, page: LeaseReader::open(run_dir)?, unsent: Vec::new(), last_id: 0 })
    }

    /// Requests a lock. [`LockChange::Granted`], `Busy` or `Refused` follows.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn request(&mut self, terms: LockTerms) -> Result<RequestId, Error> {
        self.last_id += 1;
        self.send(KeeperRequest::Acquire { id: self.last_id, terms })?;
        Ok(RequestId(self.last_id))
    }

    /// Ends a request, whether it waits, holds or has lost. The work under it must have ended.
    /// [`LockChange::Released`] follows; a grant that comes before that does not count.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn release(&mut self, RequestId(id): RequestId) -> Result<(), Error> {
        self.send(KeeperRequest::Release { id })
    }

    /// Replaces the note of a request.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn describe(&mut self, RequestId(id): RequestId, note: &str) -> Result<(), Error> {
        self.send(KeeperRequest::Describe { id, note: note.to_owned() })
    }

    /// Reports that the work of former keepers of services on this node has ended, except under the
    /// `remaining` locks. Repeat it every few seconds, because the daemon may notice the end of a
    /// former keeper later. Admin socket only.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn sweep(&mut self, remaining: &[LockName]) -> Result<(), Error> {
        self.send(KeeperRequest::Sweep { remaining: remaining.to_vec() })
    }

    /// Returns the next event, or `None` if none came within `patience`; `None` is no limit. A
    /// program that waits with poll(2) first takes events with [`Duration::ZERO`] until there are
    /// none. This also sends requests for which the socket had no room.
    ///
    /// # Errors
    /// The connection has ended, or the daemon does not accept a request on this socket.
    pub fn next_event(&mut self, patience: Option<Duration>) -> Result<Option<LockEvent>, Error> {
        let deadline = patience.and_then(from_now);
        loop {
            self.flush()?;
            match self.wire.receive_answer(Some(Duration::ZERO)) {
                Ok(Message::Keeper(KeeperEvent::Changed { id, change })) => {
                    return Ok(Some(LockEvent { id: RequestId(id), change }));
                }
                // The daemon announces its end, which the connection shows too.
                Ok(_) => continue,
                Err(Error::TimedOut { .. }) => {}
                Err(error) => return Err(error),
            }
            let out = if self.unsent.is_empty() { PollFlags::empty() } else { PollFlags::OUT };
            if !self.wire.socket.wait(PollFlags::IN | out, deadline)? {
                return Ok(None);
            }
        }
    }

    /// Returns a time during this call at which the grant was valid, on the clock of
    /// [`boot_time`](crate::boot_time). The work must have ended [`STOP_TIME`](super::STOP_TIME)
    /// after the last such time. `None` is final: end the work, and release.
    #[must_use]
    pub fn held_at(&self, grant: &Grant) -> Option<Instant> {
        // The clock comes first: a stall before the page is read makes the result only older.
        let now = clock::now();
        let is_leased = self.page.deadline_of(grant.tenure).is_some_and(|end| now < end);
        (is_leased && !self.wire.socket.is_closed()).then_some(now)
    }

    /// When all grants end unless the daemon extends the lease; `None` without quorum. A daemon
    /// that hangs sends no event, so a holder calls [`held_at`](Self::held_at) again by then.
    #[must_use]
    pub fn lease_end(&self) -> Option<Instant> {
        self.page.deadline()
    }

    fn send(&mut self, request: KeeperRequest) -> Result<(), Error> {
        if self.unsent.len() > UNSENT_BYTES_MAX {
            self.wire.socket.close();
            return Err(Error::Closed);
        }
        self.unsent.extend(encode(&Message::Request(Request::Keeper(request)))?);
        self.flush()
    }

    fn flush(&mut self) -> Result<(), Error> {
        if !self.unsent.is_empty() {
            let sent = self.wire.socket.write(&self.unsent)?;
            self.unsent.drain(..sent);
        }
        Ok(())
    }
}
