//! Requests and their replies.

mod fencing;
mod locks;
mod quorum_device;

use crate::{error::Error, events::Events, wire::Wire};
use cman_ipc::{
    Channel, ClassicRequest, ErrorCode, Event, EventMessage, ListedGroup, Message,
    NetworkPathsReply, NodesReply, Reply, Request, StatusReply, Welcome,
    classic::DeviceStatus,
    nodes::NodeRelease,
    paths,
    reply::{DaemonMetrics, VersionReply},
};
use cman_types::NodeId;
use std::{
    os::fd::{AsFd, BorrowedFd},
    path::Path,
    time::Duration,
};

/// The default limit for the daemon's reply. A daemon that takes longer counts as stuck.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The limit for a new configuration. The daemon replies after 20 s at the latest.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(30);

/// The former name of [`REPLY_TIMEOUT`].
#[deprecated(since = "0.1.0", note = "renamed to REPLY_TIMEOUT")]
pub const PATIENCE: Duration = REPLY_TIMEOUT;

/// One of the daemon's sockets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Socket {
    /// Accepts every request. By default only root may use it.
    Admin,
    /// Accepts requests that change nothing.
    Public,
    /// Accepts the requests of corosync's libraries from the users that the daemon admits, and
    /// every request from root. Every user may connect.
    Users,
}

impl Socket {
    pub(crate) const fn file(self) -> &'static str {
        match self {
            Self::Admin => paths::ADMIN_SOCKET,
            Self::Public => paths::PUBLIC_SOCKET,
            Self::Users => paths::USERS_SOCKET,
        }
    }
}

/// What one member remembers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberRecords {
    /// The member.
    pub node: NodeId,
    /// Its events, oldest first. `None` if it did not answer in time.
    pub events: Option<Vec<EventMessage>>,
}

/// A connection to the daemon. Each method sends one request and waits for the reply.
#[derive(Debug)]
pub struct Connection {
    wire: Wire,
    welcome: Welcome,
    patience: Duration,
}

/// Another process may keep a copy: the daemon ends what the client holds when the last one closes.
impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.wire.socket.as_fd()
    }
}

impl Connection {
    /// Connects to the daemon of `run_dir` and sends the greeting. `program` appears in the
    /// daemon's log.
    ///
    /// # Errors
    /// Fails when no daemon runs there, when the caller may not use the socket, or when there is no
    /// common protocol version.
    pub fn open(run_dir: &Path, socket: Socket, program: &str) -> Result<Self, Error> {
        Self::open_within(run_dir, socket, program, REPLY_TIMEOUT)
    }

    /// The same with another limit for each reply, including the first.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_within(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        patience: Duration,
    ) -> Result<Self, Error> {
        Self::open_at(&run_dir.join(socket.file()), program, patience)
    }

    fn open_at(socket: &Path, program: &str, patience: Duration) -> Result<Self, Error> {
        let (wire, welcome) = Wire::greet(socket, program, Channel::Stream, patience)?;
        Ok(Self { wire, welcome, patience })
    }

    /// Opens a connection for reading. If all places for readers are taken, it uses one of the
    /// places that the daemon reserves for administrators, if the caller may use the admin socket.
    /// A user who may only monitor the cluster gets a connection for that.
    ///
    /// # Errors
    /// As [`open`](Self::open) of the public socket.
    pub fn open_to_read(run_dir: &Path, program: &str, patience: Duration) -> Result<Self, Error> {
        let full = match Self::open_within(run_dir, Socket::Public, program, patience) {
            // When many connect at once, the daemon closes some connections without a reply.
            Err(error) if error.is_busy() || matches!(error, Error::Closed) => error,
            Err(error @ Error::Forbidden { .. }) => {
                let monitor = run_dir.join(paths::STATUS_SOCKET);
                return Self::open_at(&monitor, program, patience).map_err(|second| match second {
                    Error::Forbidden { .. } | Error::NotRunning { .. } => error,
                    second => second,
                });
            }
            opened => return opened,
        };
        Self::open_within(run_dir, Socket::Admin, program, patience).map_err(|_| full)
    }

    /// The daemon's process id and release.
    #[must_use]
    pub const fn daemon(&self) -> &Welcome {
        &self.welcome
    }

    /// Changes the limit for each reply.
    pub const fn set_reply_timeout(&mut self, patience: Duration) {
        self.patience = patience;
    }

    /// The former name of [`set_reply_timeout`](Self::set_reply_timeout).
    #[deprecated(since = "0.1.0", note = "renamed to set_reply_timeout")]
    pub const fn set_patience(&mut self, patience: Duration) {
        self.set_reply_timeout(patience);
    }

    /// The state of this node and its cluster.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn status(&mut self) -> Result<StatusReply, Error> {
        match self.request(Request::Status)? {
            Reply::Status(status) => Ok(*status),
            _ => Err(Error::Unexpected),
        }
    }

    /// All configured nodes.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn nodes(&mut self) -> Result<NodesReply, Error> {
        match self.request(Request::Nodes)? {
            Reply::Nodes(nodes) => Ok(nodes),
            _ => Err(Error::Unexpected),
        }
    }

    /// The paths to the other members, over each link.
    ///
    /// # Errors
    /// When there is no such answer, for example because the daemon is of an earlier release.
    pub fn network_paths(&mut self) -> Result<NetworkPathsReply, Error> {
        match self.request(Request::NetworkPaths)? {
            Reply::NetworkPaths(paths) => Ok(paths),
            _ => Err(Error::Unexpected),
        }
    }

    /// The messages of this node since its view began.
    ///
    /// # Errors
    /// When there is no such answer. An older daemon replies with [`ErrorCode::Unsupported`].
    pub fn daemon_metrics(&mut self) -> Result<DaemonMetrics, Error> {
        match self.request(Request::DaemonMetrics)? {
            Reply::DaemonMetrics(counters) => Ok(counters),
            _ => Err(Error::Unexpected),
        }
    }

    /// The releases of the members. That of a member that has just joined may be missing.
    ///
    /// # Errors
    /// When there is no such answer. An older daemon replies with [`ErrorCode::Unsupported`].
    pub fn releases(&mut self) -> Result<Vec<NodeRelease>, Error> {
        match self.request(Request::Releases)? {
            Reply::Releases(releases) => Ok(releases),
            _ => Err(Error::Unexpected),
        }
    }

    /// The quorum device of this node, if one is registered.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn quorum_device(&mut self) -> Result<Option<DeviceStatus>, Error> {
        match self.look_up(ClassicRequest::DeviceGet)? {
            Some(Reply::Device(device)) => Ok(Some(device)),
            Some(_) => Err(Error::Unexpected),
            None => Ok(None),
        }
    }

    /// The versions of the daemon and the configuration.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn version(&mut self) -> Result<VersionReply, Error> {
        match self.request(Request::Version)? {
            Reply::Version(version) => Ok(version),
            _ => Err(Error::Unexpected),
        }
    }

    /// All groups of the cluster that have members, with their members, in ascending order. The
    /// list is consistent: it shows one moment.
    ///
    /// # Errors
    /// Fails without such a reply, for example when the daemon's release has no groups.
    pub fn groups(&mut self) -> Result<Vec<ListedGroup>, Error> {
        self.request_chunks(Request::GroupList, |reply| match reply {
            Reply::GroupList(chunk) => Some((chunk.groups, chunk.last)),
            _ => None,
        })
    }

    /// Makes the daemon leave the cluster and end. Returns when the daemon has accepted the
    /// request. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example with [`Error::is_busy`] during a view change.
    pub fn leave(&mut self, remove: bool, force: bool) -> Result<(), Error> {
        self.execute(Request::Leave { remove, force })
    }

    /// Makes the daemon leave the cluster and end, unless a program on this node objects. Returns
    /// when the node has left. `patience` limits the time for the reply; `None` is no limit.
    /// Closing the connection earlier cancels the request. Admin socket only.
    ///
    /// With `anyway` the node leaves despite objections. With `remove` the remaining members lower
    /// their expected votes.
    ///
    /// # Errors
    /// [`Error::is_busy`] when the node stays, [`ErrorCode::Already`] when another client has
    /// already requested a shutdown.
    pub fn shut_down(
        &mut self,
        anyway: bool,
        remove: bool,
        patience: Option<Duration>,
    ) -> Result<(), Error> {
        self.execute_within(Request::Classic(ClassicRequest::Shutdown { anyway, remove }), patience)
    }

    /// Proposes the configuration in the file of this node, which must have this version; 0 stands
    /// for any newer one. Returns when all members have switched to it, which may take longer than
    /// other requests. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example because of an error in its file.
    pub fn set_config_version(&mut self, version: u64) -> Result<(), Error> {
        let request = Request::Classic(ClassicRequest::SetConfigVersion { version });
        self.execute_within(request, Some(self.patience.max(SWITCH_TIMEOUT)))
    }

    /// Enables debug messages in the daemon's log; `mask` has the bits of
    /// [`debug`](cman_ipc::classic::debug). Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn set_debug(&mut self, mask: u32) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::SetDebug { mask }))
    }

    /// Removes a node from the cluster until it is restarted. Returns when the daemon has accepted
    /// the request. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example because it knows no such node.
    pub fn kill(&mut self, node: NodeId) -> Result<(), Error> {
        self.execute(Request::Kill { node })
    }

    /// A node that would have no quorum without its silent members keeps them in its view for up to
    /// 30 s. This ends that wait, if there is one, and returns after the next view. Admin socket
    /// only.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn remove_silent_members(&mut self) -> Result<(), Error> {
        match self.execute_within(Request::RemoveSilent, None) {
            // An older daemon does not wait.
            Err(error) if error.code() == Some(ErrorCode::Unsupported) => Ok(()),
            result => result,
        }
    }

    /// Changes the votes of a node, or of this node if `node` is `None`. Returns when the new votes
    /// count on this node. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example because the node is not a member.
    pub fn set_votes(&mut self, node: Option<NodeId>, votes: u32) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::SetVotes { node, votes }))
    }

    /// Changes the expected votes, at least 1. Returns when the new value counts on this node.
    /// Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example because quorum would need more votes than the
    /// members have.
    pub fn set_expected_votes(&mut self, votes: u32) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::SetExpectedVotes { votes }))
    }

    /// The latest lines of the daemon's log, oldest first.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn logs(&mut self) -> Result<Vec<String>, Error> {
        self.request_chunks(Request::Logs, |reply| match reply {
            Reply::Logs(chunk) => Some((chunk.lines, chunk.last)),
            _ => None,
        })
    }

    /// The events that the daemon remembers, oldest first.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn past_events(&mut self) -> Result<Vec<EventMessage>, Error> {
        self.send(Request::PastEvents)?;
        match self.receive_events()? {
            (events, Reply::Done) => Ok(events),
            _ => Err(Error::Unexpected),
        }
    }

    /// The events that this node and the other members remember, this node's first. A daemon of an
    /// earlier release knows only its own.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn member_events(&mut self) -> Result<Vec<MemberRecords>, Error> {
        let mut reply = match self.request(Request::MemberEvents) {
            Err(error) if error.code() == Some(ErrorCode::Unsupported) => {
                let (node, events) = (self.status()?.node, Some(self.past_events()?));
                return Ok(vec![MemberRecords { node, events }]);
            }
            reply => reply?,
        };
        let mut members = Vec::new();
        while let Reply::MemberEvents(member) = reply {
            let events;
            (events, reply) = self.receive_events()?;
            let events = member.answered.then_some(events);
            members.push(MemberRecords { node: member.node, events });
        }
        expect_done(reply).map(|()| members)
    }

    /// The content of the flight recorder, as a file. Admin socket only.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn recorder(&mut self) -> Result<Vec<u8>, Error> {
        self.file(Request::Recorder)
    }

    /// The configuration in force, as a file. Admin socket only.
    ///
    /// # Errors
    /// When there is no such answer. An older daemon replies with [`ErrorCode::Unsupported`].
    pub fn configuration(&mut self) -> Result<Vec<u8>, Error> {
        self.file(Request::Configuration)
    }

    /// The configuration in force with `***` in place of its secrets and comments, on any socket.
    ///
    /// # Errors
    /// When there is no such answer. An older daemon replies with [`ErrorCode::Unsupported`].
    pub fn redacted_configuration(&mut self) -> Result<Vec<u8>, Error> {
        self.file(Request::RedactedConfiguration)
    }

    /// Requests a file, and puts its parts together.
    fn file(&mut self, request: Request) -> Result<Vec<u8>, Error> {
        self.request_chunks(request, |reply| match reply {
            Reply::Configuration(chunk) | Reply::Recorder(chunk) => Some((chunk.bytes, chunk.last)),
            _ => None,
        })
    }

    /// Turns the connection into a stream of events. The current view and quorum state come first.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn subscribe(mut self) -> Result<Events, Error> {
        self.execute(Request::Subscribe)?;
        Ok(Events::new(self.wire))
    }

    /// Waits until the daemon closes the connection, which it does when it has left the cluster.
    /// `patience` limits the wait; `None` is no limit.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when the connection is still open.
    pub fn wait_for_end(mut self, patience: Option<Duration>) -> Result<(), Error> {
        match self.wire.receive_answer(patience) {
            Ok(_) => Err(Error::Unexpected),
            Err(Error::Closed) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Sends a request whose reply is only a confirmation.
    fn execute(&mut self, request: Request) -> Result<(), Error> {
        self.execute_within(request, Some(self.patience))
    }

    /// Does the same with another limit for the reply; `None` is no limit.
    fn execute_within(&mut self, request: Request, limit: Option<Duration>) -> Result<(), Error> {
        self.send(request)?;
        expect_done(self.receive_reply(limit)?)
    }

    fn request(&mut self, request: Request) -> Result<Reply, Error> {
        self.send(request)?;
        self.receive_reply(Some(self.patience))
    }

    /// Returns `None` if the object does not exist, or an older daemon does not know the request.
    fn look_up(&mut self, request: ClassicRequest) -> Result<Option<Reply>, Error> {
        let reply = self.request(Request::Classic(request));
        match reply.as_ref().err().and_then(Error::code) {
            Some(ErrorCode::NotFound | ErrorCode::Unsupported) => Ok(None),
            _ => reply.map(Some),
        }
    }

    /// Puts the parts of a reply together. `chunk` returns the items of one, and whether it is the
    /// last.
    fn request_chunks<T>(
        &mut self,
        request: Request,
        chunk: fn(Reply) -> Option<(Vec<T>, bool)>,
    ) -> Result<Vec<T>, Error> {
        self.send(request)?;
        let mut all = Vec::new();
        loop {
            let reply = self.receive_reply(Some(self.patience))?;
            let (items, is_last) = chunk(reply).ok_or(Error::Unexpected)?;
            all.extend(items);
            if is_last {
                return Ok(all);
            }
        }
    }

    fn send(&mut self, request: Request) -> Result<(), Error> {
        self.wire.send(&Message::Request(request), self.patience)
    }

    fn receive_reply(&mut self, limit: Option<Duration>) -> Result<Reply, Error> {
        match self.wire.receive_answer(limit)? {
            Message::Reply(reply) => Ok(reply),
            // A client that has used the replicated state gets this event without a subscription.
            Message::Event(EventMessage { event: Event::Shutdown(_), .. }) => Err(Error::Closed),
            _ => Err(Error::Unexpected),
        }
    }

    /// Receives the next reply, and the events before it.
    fn receive_events(&mut self) -> Result<(Vec<EventMessage>, Reply), Error> {
        let mut events = Vec::new();
        loop {
            match self.wire.receive_answer(Some(self.patience))? {
                Message::Event(event) => events.push(event),
                Message::Reply(reply) => return Ok((events, reply)),
                _ => return Err(Error::Unexpected),
            }
        }
    }
}

/// Checks the reply to a request that is only confirmed.
pub(crate) fn expect_done(reply: Reply) -> Result<(), Error> {
    if reply == Reply::Done { Ok(()) } else { Err(Error::Unexpected) }
}
