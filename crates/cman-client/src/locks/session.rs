//! Requests any number of cluster-wide locks over one connection, without waiting for replies.
//!
//! A holder has to stop its work when it loses a lock, even if the daemon hangs and cannot tell it
//! so. A lock is valid only while the node's *quorum lease* is, which is its time-limited
//! permission to act. The daemon publishes the end of that lease in shared memory, the *lease
//! page*, where [`LockSession::held_at`] checks it. For the same reason sending never blocks:
//! requests that do not fit into the socket are buffered.

use super::{Grant, LockChange, LockName, LockTerms, Payload};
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

/// If more bytes than this wait to be sent, the daemon must be hanging, and the session is closed.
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
    /// Connects to the daemon of `run_dir`. `program` appears in the daemon's log. The admin socket
    /// is required for the locks of services, and for every kind of lock other than `Process`.
    ///
    /// # Errors
    /// Fails when no daemon runs there, or when the caller may not use the socket.
    pub fn open(run_dir: &Path, socket: Socket, program: &str) -> Result<Self, Error> {
        Self::open_within(run_dir, socket, program, REPLY_TIMEOUT)
    }

    /// Like [`open`](Self::open), but waits at most `timeout` for the daemon's greeting.
    pub fn open_within(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let (wire, _) =
            Wire::greet(&run_dir.join(socket.file()), program, Channel::Stream, timeout)?;
        Ok(Self { wire, page: LeaseReader::open(run_dir)?, unsent: Vec::new(), last_id: 0 })
    }

    /// Requests a lock. [`LockChange::Granted`], `Busy` or `Refused` follows.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn request(&mut self, mut terms: LockTerms) -> Result<RequestId, Error> {
        self.last_id += 1;
        let id = self.last_id;
        let payload = std::mem::take(&mut terms.payload);
        if payload.as_bytes().is_empty() {
            self.send(KeeperRequest::Acquire { id, terms })?;
        } else {
            self.send(KeeperRequest::AcquireWithPayload { id, terms, payload })?;
        }
        Ok(RequestId(id))
    }

    /// Ends a request, whether it is waiting, holds the lock or has lost it. The work under the
    /// lock must have stopped. [`LockChange::Released`] follows. Ignore a grant that arrives before
    /// it.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn release(&mut self, RequestId(id): RequestId) -> Result<(), Error> {
        self.send(KeeperRequest::Release { id })
    }

    /// Replaces the note of a request, which is the free text that the list of locks shows with it.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn describe(&mut self, RequestId(id): RequestId, note: &str) -> Result<(), Error> {
        self.send(KeeperRequest::Describe { id, note: note.to_owned() })
    }

    /// Replaces the payload of a request.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn amend(&mut self, RequestId(id): RequestId, payload: Payload) -> Result<(), Error> {
        self.send(KeeperRequest::Amend { id, payload })
    }

    /// Waits until the socket has taken all requests. A program that reads no events calls this
    /// after large requests.
    ///
    /// # Errors
    /// The connection has ended, or the daemon has stopped reading.
    pub fn finish_sending(&mut self) -> Result<(), Error> {
        while !self.unsent.is_empty() {
            if !self.wire.socket.wait(PollFlags::OUT, from_now(REPLY_TIMEOUT))? {
                return Err(Error::TimedOut { after: REPLY_TIMEOUT });
            }
            self.flush()?;
        }
        Ok(())
    }

    /// Lets the daemon release the locks that a dead *keeper* has left behind, except for those in
    /// `remaining`. Admin socket only.
    ///
    /// A keeper is the program that runs services under their locks. If it dies, the services may
    /// still be running, so the daemon retains their locks until the next keeper reports with this
    /// call that they have stopped. Repeat the call every few seconds, because the daemon may
    /// notice the death only later.
    ///
    /// # Errors
    /// The connection has ended.
    pub fn sweep(&mut self, remaining: &[LockName]) -> Result<(), Error> {
        self.send(KeeperRequest::Sweep { remaining: remaining.to_vec() })
    }

    /// Returns the next event, or `None` if none came within `timeout`; `None` is no limit. A
    /// program that waits with poll(2) first takes events with [`Duration::ZERO`] until there are
    /// none. This also sends requests for which the socket had no room.
    ///
    /// # Errors
    /// The connection has ended, or the daemon does not accept a request on this socket.
    pub fn next_event(&mut self, timeout: Option<Duration>) -> Result<Option<LockEvent>, Error> {
        let deadline = timeout.and_then(from_now);
        loop {
            self.flush()?;
            match self.wire.receive_answer(Some(Duration::ZERO)) {
                Ok(Message::Keeper(KeeperEvent::Changed { id, change })) => {
                    return Ok(Some(LockEvent { id: RequestId(id), change }));
                }
                // The daemon may announce its shutdown. Skip that, because the connection closes
                // next.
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

    /// Checks whether a grant is still valid, and if so returns the time of the check, on the clock
    /// of [`boot_time`](crate::boot_time). The work must stop within
    /// [`STOP_TIME`](super::STOP_TIME) of the last time that this returned.
    ///
    /// After `None` the grant never becomes valid again: stop the work, and release the lock.
    #[must_use]
    pub fn held_at(&self, grant: &Grant) -> Option<Instant> {
        // Read the clock before the page. If this process stalls in between, the result is then too
        // early, which is safe.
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
