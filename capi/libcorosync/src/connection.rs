//! The two connections between a handle and the daemon: one for requests and their replies, and one
//! for events.
//!
//! The program polls the descriptor of the second. Some programs also close that descriptor
//! themselves, after which its number may belong to another file. So this module checks the
//! identity of the file before it closes anything.

use crate::error::{Error, Result, is_closed_by_program};
use cman_client::{
    Error as ClientError, EventConnection, RequestConnection, Socket, environment,
    ipc::{
        CorosyncRequest, Message, NetworkPathsReply, NodeStatus, Reply, Request, StatusReply,
        corosync::Ring,
    },
};
use cman_types::NodeId;
use rustix::fs::fstat;
use std::{
    io::{self, Write},
    mem::ManuallyDrop,
    os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd},
    time::{Duration, Instant},
};

/// The time limit for the daemon's greeting. A healthy daemon answers at once.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Connection {
    requests: RequestConnection,
    /// Not dropped if the program has closed the descriptor.
    events: ManuallyDrop<EventConnection>,
    event_socket: FileId,
    /// The process that opened the connections. A forked child may close its copies of the
    /// descriptors, but must not shut the connections down.
    opened_by: u32,
}

/// Identifies an open file by its device and its inode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct FileId(u64, u64);

impl FileId {
    fn of(file: impl AsFd) -> Option<Self> {
        let found = fstat(file).ok()?;
        Some(Self(found.st_dev, found.st_ino))
    }
}

/// The result of an attempt to receive.
#[derive(Debug)]
pub(crate) enum Received {
    Message(Message),
    /// No event waits.
    Nothing,
    /// The program has closed the descriptor, so it needs no more events.
    ClosedByProgram,
}

impl Connection {
    /// Connects to the daemon of this machine.
    pub(crate) fn open(library: &str) -> Result<Self> {
        Self::connect(library, false)
    }

    /// Like [`Self::open`], for a program that sends many messages. They travel through shared
    /// memory, and have no replies.
    pub(crate) fn open_streamed(library: &str) -> Result<Self> {
        Self::connect(library, true)
    }

    fn connect(library: &str, streamed: bool) -> Result<Self> {
        let program = format!("{} by {library}", environment::program_name());
        let run_dir = environment::run_dir();
        let limit = GREETING_TIMEOUT;
        let open = if streamed {
            RequestConnection::open_streamed_within
        } else {
            RequestConnection::open_within
        };

        let start = Instant::now();
        let connected = open(&run_dir, Socket::Users, &program, limit).and_then(|requests| {
            // The ticket tells the daemon that both connections belong together.
            let ticket = requests.ticket()?;
            let left = limit.saturating_sub(start.elapsed());
            let events =
                EventConnection::open_within(&run_dir, Socket::Users, &program, ticket, left)?;
            Ok((requests, events))
        });
        let (mut requests, events) = connected.map_err(|error| Error::of_connecting(&error))?;
        if streamed {
            requests.share_memory().map_err(|error| Error::of_connecting(&error))?;
        }
        Ok(Self {
            event_socket: FileId::of(&events).ok_or(Error::LIBRARY)?,
            requests,
            events: ManuallyDrop::new(events),
            opened_by: std::process::id(),
        })
    }

    /// The descriptor for the program.
    pub(crate) fn fd(&self) -> RawFd {
        self.events.as_fd().as_raw_fd()
    }

    /// The local node.
    pub(crate) fn node(&self) -> Result<NodeId> {
        if self.requests.is_closed() {
            return Err(Error::LIBRARY);
        }
        self.requests.daemon().session.map(|session| session.node).ok_or(Error::LIBRARY)
    }

    /// Sends a request and waits for the reply.
    pub(crate) fn request(&self, request: Request) -> Result<Reply> {
        self.requests.request(request).map_err(|error| Error::of_request(&error))
    }

    /// Like [`Self::request`], but returns `None` if the daemon answers that the thing does not
    /// exist.
    pub(crate) fn find(&self, request: Request) -> Result<Option<Reply>> {
        match self.request(request) {
            Err(Error::NOT_EXIST) => Ok(None),
            reply => reply.map(Some),
        }
    }

    /// The status of the local node and of the cluster.
    pub(crate) fn status(&self) -> Result<Box<StatusReply>> {
        match self.request(Request::Status)? {
            Reply::Status(status) => Ok(status),
            _ => Err(self.protocol_error()),
        }
    }

    /// All configured nodes.
    pub(crate) fn nodes(&self) -> Result<Vec<NodeStatus>> {
        match self.request(Request::Nodes)? {
            Reply::Nodes(reply) => Ok(reply.nodes),
            _ => Err(self.protocol_error()),
        }
    }

    /// Sends a request whose reply is the current *ring*, which is corosync's term for the
    /// membership.
    pub(crate) fn ring(&self, request: CorosyncRequest) -> Result<Ring> {
        match self.request(Request::Corosync(request))? {
            Reply::Ring(ring) => Ok(ring),
            _ => Err(self.protocol_error()),
        }
    }

    /// The paths to the other members over each link.
    pub(crate) fn network_paths(&self) -> Result<NetworkPathsReply> {
        match self.request(Request::NetworkPaths)? {
            Reply::NetworkPaths(paths) => Ok(paths),
            _ => Err(self.protocol_error()),
        }
    }

    /// Sends a request whose reply is only a confirmation.
    pub(crate) fn execute(&self, request: Request) -> Result<()> {
        match self.request(request)? {
            Reply::Done => Ok(()),
            _ => Err(self.protocol_error()),
        }
    }

    /// Like [`Self::execute`], but also prints the reason for a refusal to standard error.
    /// corosync's tools print only the error number, which is too little for an invalid
    /// configuration.
    pub(crate) fn execute_or_explain(&self, request: Request) -> Result<()> {
        match self.requests.request(request) {
            Ok(Reply::Done) => Ok(()),
            Ok(_) => Err(self.protocol_error()),
            Err(error) => {
                let text = format!("{error}\n{}", error.advice());
                let _closed = writeln!(io::stderr(), "{}", text.trim_end());
                Err(Error::of_request(&error))
            }
        }
    }

    /// Sends a request that has no reply.
    pub(crate) fn send(&self, request: Request) -> Result<()> {
        self.requests.send(request).map_err(|error| Error::of_request(&error))
    }

    /// Sends a request that has no reply. Fails if there is no room for it at the moment.
    pub(crate) fn try_send(&self, request: Request) -> Result<()> {
        match self.requests.try_send(request) {
            Ok(true) => Ok(()),
            Ok(false) => Err(Error::TRY_AGAIN),
            Err(error) => Err(Error::of_request(&error)),
        }
    }

    /// Handles a reply that does not fit its request. Later replies cannot be trusted either, so
    /// this disconnects, and returns the error for the program.
    pub(crate) fn protocol_error(&self) -> Error {
        self.close();
        Error::LIBRARY
    }

    /// Receives the next event.
    pub(crate) fn receive(&self) -> Result<Received> {
        self.receive_with(EventConnection::take)
    }

    /// The same for a program that may receive many events: reads later ones at the same time. The
    /// descriptor stays readable until all of them were received.
    pub(crate) fn receive_ahead(&self) -> Result<Received> {
        self.receive_with(EventConnection::take_ahead)
    }

    /// The same, but the descriptor stays readable until [`Self::release`] or the next event.
    pub(crate) fn receive_and_hold(&self) -> Result<Received> {
        self.receive_with(EventConnection::take_and_hold)
    }

    /// Ends the effect of [`Self::receive_and_hold`].
    pub(crate) fn release(&self) {
        self.events.release();
    }

    fn receive_with(
        &self,
        take: impl Fn(&EventConnection) -> std::result::Result<Option<Message>, ClientError>,
    ) -> Result<Received> {
        loop {
            match take(&self.events) {
                // The daemon announces its end. corosync has no such event, so it is skipped, and
                // the program learns of the end when the connection closes.
                Ok(Some(Message::Event(_))) => {}
                Ok(Some(message)) => return Ok(Received::Message(message)),
                Ok(None) => return Ok(Received::Nothing),
                Err(error) if is_closed_by_program(&error) => {
                    return Ok(Received::ClosedByProgram);
                }
                Err(_) => {
                    // The daemon closes its connections one after the other. Close both here, so
                    // that no later call succeeds.
                    self.close();
                    return Err(Error::LIBRARY);
                }
            }
        }
    }

    /// Closes both connections. Threads that wait on them wake up.
    pub(crate) fn close(&self) {
        if self.opened_by == std::process::id() {
            self.requests.close();
            if FileId::of(&*self.events) == Some(self.event_socket) {
                self.events.close();
            }
        }
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.events.as_fd()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // If the program has closed the descriptor, its number may belong to another file.
        if FileId::of(&*self.events) == Some(self.event_socket) {
            // SAFETY: nothing uses the connection after this function.
            unsafe { ManuallyDrop::drop(&mut self.events) }
        }
    }
}
