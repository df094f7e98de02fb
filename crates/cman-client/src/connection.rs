//! Requests and their replies.

use crate::{error::Error, events::Events, wire::Wire};
use cman_ipc::{
    ClassicRequest, ErrorCode, EventMessage, Hello, ListedGroup, Message, NetworkPathsReply,
    NodesReply, Reply, Request, StatusReply, Welcome,
    classic::{AGENT_NAME_MAX, DeviceStatus, FenceStatus, OpenFencing},
    kind, paths,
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
    /// Accepts every request of the users that the daemon admits. Every user may connect.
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
        self.wire.as_fd()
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
        let (wire, welcome) = Wire::greet(socket, Hello::from_program(program), patience)?;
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

    /// The quorum device of this node, if one is registered.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn quorum_device(&mut self) -> Result<Option<DeviceStatus>, Error> {
        match self.request(Request::Classic(ClassicRequest::DeviceGet)) {
            Ok(Reply::Device(device)) => Ok(Some(device)),
            Ok(_) => Err(Error::Unexpected),
            // An older daemon has no quorum devices.
            Err(error)
                if matches!(error.code(), Some(ErrorCode::NotFound | ErrorCode::Unsupported)) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// The fencing record of a node. It is empty if the daemon does not know the node or keeps no
    /// records.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn fencing(&mut self, node: NodeId) -> Result<FenceStatus, Error> {
        match self.request(Request::Classic(ClassicRequest::FenceGet { node })) {
            Ok(Reply::Fence(status)) => Ok(status),
            Ok(_) => Err(Error::Unexpected),
            Err(error)
                if matches!(error.code(), Some(ErrorCode::NotFound | ErrorCode::Unsupported)) =>
            {
                Ok(FenceStatus::default())
            }
            Err(error) => Err(error),
        }
    }

    /// Reports to all members that a node was fenced, at a time in seconds since 1970. Of the name
    /// of the agent, the first [`AGENT_NAME_MAX`] bytes are stored. Returns when the report is
    /// stored on this node. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example because it knows no such node.
    pub fn record_fencing(&mut self, node: NodeId, at: u64, agent: &str) -> Result<(), Error> {
        let agent = agent.bytes().take(AGENT_NAME_MAX).collect();
        self.execute(Request::Classic(ClassicRequest::FenceSet { node, at, agent }))
    }

    /// Declares that this client is about to fence a node, so that no other one does; with
    /// `if_lost` only if the node was lost. That ends with
    /// [`record_fencing`](Self::record_fencing), [`fencing_failed`](Self::fencing_failed) or the
    /// connection. Admin socket only.
    ///
    /// # Errors
    /// [`ErrorCode::Already`] while another client fences the node, [`ErrorCode::Exists`] when it
    /// is fenced or need not be.
    pub fn start_fencing(&mut self, node: NodeId, if_lost: bool) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::FenceStart { node, if_lost }))
    }

    /// Reports that the cluster has started, and names the nodes whose state is unknown. They then
    /// have to be fenced, if this is the first such report since the start. `node` is that of this
    /// client. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn settle_fencing(&mut self, node: NodeId, unknown: Vec<NodeId>) -> Result<(), Error> {
        self.execute(Request::Classic(ClassicRequest::FenceSettle { node, unknown }))
    }

    /// Reports to all members that this client could not fence a node. Of the reason, the first
    /// [`AGENT_NAME_MAX`] bytes are stored. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn fencing_failed(&mut self, node: NodeId, problem: &str) -> Result<(), Error> {
        let problem = problem.bytes().take(AGENT_NAME_MAX).collect();
        self.execute(Request::Classic(ClassicRequest::FenceFailed { node, problem }))
    }

    /// Reports to all members within which time a guard resets the machine of this node after its
    /// quorum lease has ended; zero if no guard runs any more. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses.
    pub fn report_guard(&mut self, node: NodeId, within: Duration) -> Result<(), Error> {
        let within_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX);
        self.execute(Request::Classic(ClassicRequest::FenceGuard { node, within_ms }))
    }

    /// The nodes that have to be fenced, in ascending order.
    ///
    /// # Errors
    /// When there is no such answer. An older daemon replies with [`ErrorCode::Unsupported`].
    pub fn open_fencings(&mut self) -> Result<Vec<OpenFencing>, Error> {
        match self.request(Request::Classic(ClassicRequest::FenceOpen))? {
            Reply::FenceOpen(open) => Ok(open),
            _ => Err(Error::Unexpected),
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
        let mut groups = Vec::new();
        let mut reply = self.request(Request::GroupList)?;
        loop {
            let Reply::GroupList(chunk) = reply else { return Err(Error::Unexpected) };
            groups.extend(chunk.groups);
            if chunk.last {
                return Ok(groups);
            }
            reply = self.receive_reply()?;
        }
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
        let request = Request::Classic(ClassicRequest::Shutdown { anyway, remove });
        let message = Message::Request(request);
        let incoming = self.wire.exchange_slowly(&message, self.patience, patience)?;
        Self::expect_done(Self::expect_reply(incoming)?)
    }

    /// Proposes the configuration in the file of this node, which must have this version; 0 stands
    /// for any newer one. Returns when all members have switched to it, which may take longer than
    /// other requests. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example because of an error in its file.
    pub fn set_config_version(&mut self, version: u64) -> Result<(), Error> {
        let request = Request::Classic(ClassicRequest::SetConfigVersion { version });
        let limit = self.patience.max(SWITCH_TIMEOUT);
        let message = Message::Request(request);
        let incoming = self.wire.exchange_slowly(&message, self.patience, Some(limit))?;
        Self::expect_done(Self::expect_reply(incoming)?)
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
        let mut lines = Vec::new();
        let mut reply = self.request(Request::Logs)?;
        loop {
            let Reply::Logs(chunk) = reply else { return Err(Error::Unexpected) };
            lines.extend(chunk.lines);
            if chunk.last {
                return Ok(lines);
            }
            reply = self.receive_reply()?;
        }
    }

    /// The events that the daemon remembers, oldest first.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn past_events(&mut self) -> Result<Vec<EventMessage>, Error> {
        let mut events = Vec::new();
        let question = Message::Request(Request::PastEvents);
        let mut incoming = self.wire.exchange(&question, self.patience)?;
        loop {
            match incoming {
                Some(Message::Event(event)) => events.push(event),
                // An event of a newer daemon.
                Some(Message::Unknown { kind }) if kind::is_event(kind) => {}
                incoming => match Self::expect_reply(incoming)? {
                    Reply::Done => return Ok(events),
                    _ => return Err(Error::Unexpected),
                },
            }
            incoming = self.wire.receive(Some(self.patience))?;
        }
    }

    /// The events that this node and the other members remember, this node's first. A daemon of an
    /// earlier release knows only its own.
    ///
    /// # Errors
    /// When there is no such answer.
    pub fn member_events(&mut self) -> Result<Vec<MemberRecords>, Error> {
        let mut members = Vec::new();
        let question = Message::Request(Request::MemberEvents);
        let mut incoming = self.wire.exchange(&question, self.patience)?;
        loop {
            match (incoming, members.last_mut()) {
                (Some(Message::Event(event)), Some(MemberRecords { events: Some(events), .. })) => {
                    events.push(event);
                }
                // An event of a newer daemon.
                (Some(Message::Unknown { kind }), _) if kind::is_event(kind) => {}
                (incoming, _) => match Self::expect_reply(incoming) {
                    Ok(Reply::MemberEvents(member)) => members.push(MemberRecords {
                        node: member.node,
                        events: member.answered.then(Vec::new),
                    }),
                    Ok(Reply::Done) => return Ok(members),
                    Ok(_) => return Err(Error::Unexpected),
                    Err(Error::Refused(error)) if error.code == ErrorCode::Unsupported => {
                        let (node, events) = (self.status()?.node, Some(self.past_events()?));
                        return Ok(vec![MemberRecords { node, events }]);
                    }
                    Err(error) => return Err(error),
                },
            }
            incoming = self.wire.receive(Some(self.patience))?;
        }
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

    /// Requests a file, and puts its parts together.
    fn file(&mut self, request: Request) -> Result<Vec<u8>, Error> {
        let mut file = Vec::new();
        let mut reply = self.request(request)?;
        loop {
            let (Reply::Configuration(chunk) | Reply::Recorder(chunk)) = reply else {
                return Err(Error::Unexpected);
            };
            file.extend(chunk.bytes);
            if chunk.last {
                return Ok(file);
            }
            reply = self.receive_reply()?;
        }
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
        match self.wire.receive(patience) {
            Ok(None) | Err(Error::Closed) => Ok(()),
            Ok(Some(Message::Reply(Reply::Error(error)))) => Err(Error::Refused(error)),
            Ok(Some(_)) => Err(Error::Unexpected),
            Err(error) => Err(error),
        }
    }

    /// Sends a request whose reply is only a confirmation.
    fn execute(&mut self, request: Request) -> Result<(), Error> {
        Self::expect_done(self.request(request)?)
    }

    fn expect_done(reply: Reply) -> Result<(), Error> {
        match reply {
            Reply::Done => Ok(()),
            _ => Err(Error::Unexpected),
        }
    }

    fn request(&mut self, request: Request) -> Result<Reply, Error> {
        let incoming = self.wire.exchange(&Message::Request(request), self.patience)?;
        Self::expect_reply(incoming)
    }

    fn receive_reply(&mut self) -> Result<Reply, Error> {
        let incoming = self.wire.receive(Some(self.patience))?;
        Self::expect_reply(incoming)
    }

    fn expect_reply(incoming: Option<Message>) -> Result<Reply, Error> {
        match incoming {
            Some(Message::Reply(Reply::Error(error))) => Err(Error::Refused(error)),
            Some(Message::Reply(reply)) => Ok(reply),
            Some(_) => Err(Error::Unexpected),
            None => Err(Error::Closed),
        }
    }
}
