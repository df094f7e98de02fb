//! Two connections for one client: one for requests and replies, one for events.
//!
//! This interface is for libraries whose programs call poll(2) themselves, and so need a descriptor
//! that is readable exactly when an event is waiting. [`EventConnection`] provides that descriptor.
//!
//! Several threads may share one [`RequestConnection`]. Only one request at a time waits for its
//! reply, but requests that have no reply can be sent meanwhile.
//!
//! Each blocking operation also has a non-blocking form, whose `step` method is called until it
//! returns [`Progress::Done`]. Use it to cancel an operation, or to do the waiting yourself.
//!
//! | module | content |
//! |---|---|
//! | `pending` | a request in progress, and its reply |
//! | `event_connection` | the connection for events |
//! | `witness` | the requests of `cman-witness`, the quorum device on shared storage |

mod event_connection;
mod pending;
mod witness;

pub use event_connection::EventConnection;
pub use pending::{PendingReply, PendingSend};
pub use witness::MemberDevice;

use crate::{
    connection::{REPLY_TIMEOUT, Socket},
    daemon_socket::{DaemonSocket, from_now},
    error::Error,
    wire::Wire,
};
use cman_io::{passed_fds, shared_queue::QueueWriter};
use cman_ipc::{
    Channel, CorosyncRequest, Message, Reply, Request, Welcome,
    hello::{Session, Ticket},
};
use pending::{ReplyQueue, SendBuffer, SharedQueue};
use rustix::event::PollFlags;
use std::{
    io,
    os::fd::{AsFd, BorrowedFd},
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError},
    thread::sleep,
    time::Duration,
};

/// The state of an operation that may have to wait.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Progress<T> {
    /// The operation is complete.
    Done(T),
    /// The operation continues after this event.
    Waits(Wait),
}

/// The event that an operation waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// The connection becomes readable.
    Arrival,
    /// The connection becomes writable.
    Room,
    /// Another thread has received its reply, or the queue in shared memory has room again. Neither
    /// causes a notification, so try again after [`RETRY_PAUSE`].
    Turn,
}

/// The pause before a step is tried again when there is no notification to wait for.
pub const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The pause that replaces [`RETRY_PAUSE`] on a connection that uses shared memory.
const SHARED_RETRY_PAUSE: Duration = Duration::from_millis(1);

/// A connection for requests and their replies. Replies may take any time.
#[derive(Debug)]
pub struct RequestConnection {
    socket: DaemonSocket,
    welcome: Welcome,
    /// Locked briefly, never while this client waits.
    replies: Mutex<ReplyQueue>,
    outgoing: Mutex<SendBuffer>,
    /// Whether requests travel through shared memory instead of the socket.
    shares_memory: bool,
}

impl RequestConnection {
    /// Connects to the daemon of `run_dir` and sends the greeting. `program` appears in the
    /// daemon's log.
    ///
    /// # Errors
    /// Fails when no daemon runs there, when the caller may not use the socket, or when the daemon
    /// does not answer within [`REPLY_TIMEOUT`].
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
        Self::open_channel(run_dir, socket, program, timeout, Channel::Calls)
    }

    /// Like [`open_within`](Self::open_within), but the daemon does not reply to messages that are
    /// sent to process groups. When it cannot take more of them, it lets the socket fill up
    /// instead, which [`try_send`](Self::try_send) detects.
    pub fn open_streamed_within(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        timeout: Duration,
    ) -> Result<Self, Error> {
        Self::open_channel(run_dir, socket, program, timeout, Channel::StreamedCalls)
    }

    fn open_channel(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        timeout: Duration,
        channel: Channel,
    ) -> Result<Self, Error> {
        let (wire, welcome) = Wire::greet(&run_dir.join(socket.file()), program, channel, timeout)?;
        Ok(Self {
            socket: wire.socket,
            welcome,
            replies: Mutex::default(),
            outgoing: Mutex::default(),
            shares_memory: false,
        })
    }

    /// Sends all later requests through memory that the daemon shares with this process. So a
    /// program that sends many messages needs few system calls. If the daemon cannot provide the
    /// memory, the connection stays as it is.
    ///
    /// # Errors
    /// The connection is unusable.
    pub fn share_memory(&mut self) -> Result<(), Error> {
        self.send(Request::Corosync(CorosyncRequest::ShareMemory))?;

        // The daemon passes the descriptor of the memory along with its reply.
        let mut replies = lock(&self.replies);
        let mut bytes = [0; 256];
        let mut descriptor = None;
        let reply = loop {
            if let Some(message) = replies.decoder.next_message()? {
                break message;
            }
            match passed_fds::receive(&self.socket, &mut bytes) {
                Ok((0, _)) => return Err(Error::Closed),
                Ok((len, passed)) => {
                    replies.decoder.feed(bytes.get(..len).unwrap_or_default());
                    descriptor = descriptor.or(passed);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.socket.failed(error)),
            }
        };
        drop(replies);

        if let (Message::Reply(Reply::Done), Some(descriptor)) = (reply, descriptor) {
            let queue =
                QueueWriter::open(&descriptor).map_err(|error| self.socket.failed(error))?;
            lock(&self.outgoing).shared = Some(SharedQueue::new(queue));
            self.shares_memory = true;
        }
        Ok(())
    }

    /// The daemon's process id and release.
    #[must_use]
    pub const fn daemon(&self) -> &Welcome {
        &self.welcome
    }

    /// The ticket that [`EventConnection::open`] presents, so that the daemon can pair the two
    /// connections.
    ///
    /// # Errors
    /// [`Error::Unexpected`] when the daemon sent no ticket.
    pub fn ticket(&self) -> Result<Ticket, Error> {
        let ticket = self.welcome.session.and_then(|Session { ticket, .. }| ticket);
        ticket.ok_or(Error::Unexpected)
    }

    /// Sends a request and waits for the reply. Requests of other threads that came first are
    /// completed first.
    ///
    /// # Errors
    /// [`Error::Refused`] when the daemon refuses. After any other error the connection is
    /// unusable.
    pub fn request(&self, request: Request) -> Result<Reply, Error> {
        let mut pending = self.begin_request(request)?;
        complete(|| pending.step(), |wait| self.wait(wait))
    }

    /// The non-blocking form of [`request`](Self::request). Nothing is sent before the first step.
    ///
    /// # Errors
    /// Fails when the request is too long.
    pub fn begin_request(&self, request: Request) -> Result<PendingReply<'_>, Error> {
        Ok(PendingReply::new(self.begin_send(request)?))
    }

    /// Sends a request that has no reply, even while another thread waits for a reply. Blocks while
    /// the socket is full.
    ///
    /// # Errors
    /// Fails when the request is too long or the connection is unusable.
    pub fn send(&self, request: Request) -> Result<(), Error> {
        let mut pending = self.begin_send(request)?;
        complete(|| pending.step(), |wait| self.wait(wait))
    }

    /// Sends a request that has no reply if the socket has room. Returns `false` if it has none;
    /// the request is not sent then. Blocks only to complete a request of which a part was sent.
    pub fn try_send(&self, request: Request) -> Result<bool, Error> {
        let mut pending = self.begin_send(request)?;
        loop {
            match pending.step()? {
                Progress::Done(()) => return Ok(true),
                Progress::Waits(_) if !pending.has_begun() => return Ok(false),
                Progress::Waits(wait) => self.wait(wait)?,
            }
        }
    }

    /// The non-blocking form of [`send`](Self::send). Nothing is sent before the first step.
    ///
    /// # Errors
    /// Fails when the request is too long.
    pub fn begin_send(&self, request: Request) -> Result<PendingSend<'_>, Error> {
        PendingSend::new(self, request)
    }

    /// Returns whether the daemon or this side closed the connection. Never blocks.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.socket.is_closed()
    }

    /// Closes the connection. Threads that wait on it get an error.
    pub fn close(&self) {
        self.socket.close();
    }

    fn wait(&self, wait: Wait) -> Result<(), Error> {
        match wait {
            Wait::Arrival => self.socket.wait(PollFlags::IN, None).map(drop),
            Wait::Room => self.socket.wait(PollFlags::OUT, None).map(drop),
            Wait::Turn if self.shares_memory => {
                sleep(SHARED_RETRY_PAUSE);
                Ok(())
            }
            Wait::Turn => self.socket.wait(PollFlags::empty(), from_now(RETRY_PAUSE)).map(drop),
        }
    }
}

impl AsFd for RequestConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Repeats a step until the operation is complete.
fn complete<T>(
    mut step: impl FnMut() -> Result<Progress<T>, Error>,
    wait: impl Fn(Wait) -> Result<(), Error>,
) -> Result<T, Error> {
    loop {
        match step()? {
            Progress::Done(result) => return Ok(result),
            Progress::Waits(event) => wait(event)?,
        }
    }
}

/// A panic cannot leave a partial frame behind, so the data of a poisoned lock is still valid.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
