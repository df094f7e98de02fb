//! A blocking connection to the daemon of this machine, with one method for each kind of request.
//!
//! The daemon listens on several Unix sockets in its *run directory*, which differ in who may use
//! them and in which requests they accept (see [`Socket`]). A *view* is a list of members that the
//! nodes have agreed on.
//!
//! Every request can fail because the daemon refuses it ([`Error::Refused`]), has ended
//! ([`Error::Closed`]), or does not reply in time ([`Error::TimedOut`]). The methods document only
//! the errors that are specific to them.

mod fencing;
mod locks;
mod quorum_device;

use crate::{error::Error, events::Events, wire::Wire};
use cman_ipc::{
    Channel, ClassicRequest, ClusterState, ErrorCode, Event, EventMessage, ListedGroup, Message,
    NetworkPathsReply, NodesReply, Reply, Request, StatusReply, Welcome, classic::DeviceStatus,
    paths, reply::VersionReply,
};
use cman_types::NodeId;
use std::{
    os::fd::{AsFd, BorrowedFd},
    path::Path,
    time::Duration,
};

/// The default limit for the daemon's reply. A daemon that takes longer counts as stuck.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for switching the cluster to a new configuration. The daemon itself always replies
/// within 20 s.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(30);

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

/// The past events that one member of the cluster has recorded.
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
    reply_timeout: Duration,
}

/// The daemon releases what this client holds only when the last copy of this descriptor is closed,
/// so another process can keep the connection alive.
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

    /// Like [`open`](Self::open), but with `timeout` for each reply, including the daemon's
    /// greeting.
    pub fn open_within(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        timeout: Duration,
    ) -> Result<Self, Error> {
        Self::open_at(&run_dir.join(socket.file()), program, timeout)
    }

    fn open_at(socket: &Path, program: &str, timeout: Duration) -> Result<Self, Error> {
        let (wire, welcome) = Wire::greet(socket, program, Channel::Stream, timeout)?;
        Ok(Self { wire, welcome, reply_timeout: timeout })
    }

    /// Opens a connection for read-only requests, on whichever socket is available to the caller.
    ///
    /// The public socket is tried first. If it has reached its limit of connections, the admin
    /// socket is tried, which has connections reserved for administrators. If the caller may not
    /// use the public socket, the status socket is tried, which is meant for monitoring.
    pub fn open_to_read(run_dir: &Path, program: &str, timeout: Duration) -> Result<Self, Error> {
        match Self::open_within(run_dir, Socket::Public, program, timeout) {
            // When many connect at once, the daemon closes some connections without a reply.
            Err(overloaded) if overloaded.is_busy() || matches!(overloaded, Error::Closed) => {
                Self::open_within(run_dir, Socket::Admin, program, timeout).map_err(|_| overloaded)
            }
            Err(forbidden @ Error::Forbidden { .. }) => {
                let status_socket = run_dir.join(paths::STATUS_SOCKET);
                Self::open_at(&status_socket, program, timeout).map_err(|error| match error {
                    Error::Forbidden { .. } | Error::NotRunning { .. } => forbidden,
                    other => other,
                })
            }
            result => result,
        }
    }

    /// The daemon's process id and release.
    #[must_use]
    pub const fn daemon(&self) -> &Welcome {
        &self.welcome
    }

    /// Changes the limit for each reply.
    pub const fn set_reply_timeout(&mut self, timeout: Duration) {
        self.reply_timeout = timeout;
    }

    /// The state of this node and its cluster.
    pub fn status(&mut self) -> Result<StatusReply, Error> {
        match self.request(Request::Status)? {
            Reply::Status(status) => Ok(*status),
            _ => Err(Error::Unexpected),
        }
    }

    /// All configured nodes.
    pub fn nodes(&mut self) -> Result<NodesReply, Error> {
        match self.request(Request::Nodes)? {
            Reply::Nodes(nodes) => Ok(nodes),
            _ => Err(Error::Unexpected),
        }
    }

    /// The paths to the other members, over each link.
    pub fn network_paths(&mut self) -> Result<NetworkPathsReply, Error> {
        match self.request(Request::NetworkPaths)? {
            Reply::NetworkPaths(paths) => Ok(paths),
            _ => Err(Error::Unexpected),
        }
    }

    /// Everything that the daemon knows about the cluster, at one instant. Unless
    /// `measures_paths` is set, a cluster with a single link has no measurements of its paths.
    pub fn cluster_state(&mut self, measures_paths: bool) -> Result<ClusterState, Error> {
        self.send(Request::ClusterState { measures_paths })?;
        let (events, mut reply) = self.receive_events()?;
        let mut bytes = Vec::new();
        loop {
            let Reply::ClusterState(chunk) = reply else { return Err(Error::Unexpected) };
            bytes.extend(chunk.bytes);
            if chunk.last {
                let state = ClusterState::decode(&bytes).ok_or(Error::Unexpected)?;
                return Ok(ClusterState { events, ..state });
            }
            reply = self.receive_reply(Some(self.reply_timeout))?;
        }
    }

    /// The quorum device of this node, if one is registered.
    pub fn quorum_device(&mut self) -> Result<Option<DeviceStatus>, Error> {
        match self.look_up(ClassicRequest::DeviceGet)? {
            Some(Reply::Device(device)) => Ok(Some(device)),
            Some(_) => Err(Error::Unexpected),
            None => Ok(None),
        }
    }

    /// The versions of the daemon and the configuration.
    pub fn version(&mut self) -> Result<VersionReply, Error> {
        match self.request(Request::Version)? {
            Reply::Version(version) => Ok(version),
            _ => Err(Error::Unexpected),
        }
    }

    /// All process groups of the cluster that have members, with their members, in ascending order.
    /// The list is a snapshot of one moment.
    pub fn groups(&mut self) -> Result<Vec<ListedGroup>, Error> {
        self.request_chunks(Request::GroupList, |reply| match reply {
            Reply::GroupList(chunk) => Some((chunk.groups, chunk.last)),
            _ => None,
        })
    }

    /// Makes the daemon leave the cluster and end. Returns when the daemon has accepted the
    /// request. Admin socket only.
    ///
    /// With `remove` the remaining members lower their expected votes. With `force` the node leaves
    /// even if clients object, or a view change is in progress.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example with [`Error::is_busy`] during a view change.
    pub fn leave(&mut self, remove: bool, force: bool) -> Result<(), Error> {
        self.execute(Request::Leave { remove, force })
    }

    /// Makes the daemon leave the cluster and end, unless a program on this node objects. Returns
    /// when the node has left. `timeout` limits the time for the reply; `None` is no limit.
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
        timeout: Option<Duration>,
    ) -> Result<(), Error> {
        self.execute_within(Request::Classic(ClassicRequest::Shutdown { anyway, remove }), timeout)
    }

    /// Proposes the configuration file of this node to the cluster. The file must have this
    /// `version`; 0 accepts any newer version. Returns when all members have switched to it, which
    /// may take longer than other requests. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon refuses, for example because of an error in its file.
    pub fn set_config_version(&mut self, version: u64) -> Result<(), Error> {
        let request = Request::Classic(ClassicRequest::SetConfigVersion { version });
        self.execute_within(request, Some(self.reply_timeout.max(SWITCH_TIMEOUT)))
    }

    /// Proposes `content` as the next `cluster.conf`, unless another version than `base_version` is
    /// in force. Returns when all members have switched to it. Admin socket only.
    ///
    /// # Errors
    /// Fails when the daemon or a member refuses.
    pub fn propose_config(&mut self, base_version: u64, content: &[u8]) -> Result<(), Error> {
        let content = content.to_vec().into();
        let request = Request::Classic(ClassicRequest::ProposeConfig { base_version, content });
        self.execute_within(request, Some(self.reply_timeout.max(SWITCH_TIMEOUT)))
    }

    /// Enables debug messages in the daemon's log; `mask` has the bits of
    /// [`debug`](cman_ipc::classic::debug). Admin socket only.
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

    /// A node that would lose quorum without its unresponsive members keeps them in its view for up
    /// to 30 s. This ends that wait, and returns after the next view. It has no effect if the node
    /// is not waiting. Admin socket only.
    pub fn remove_silent_members(&mut self) -> Result<(), Error> {
        self.execute_within(Request::RemoveSilent, None)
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
    pub fn logs(&mut self) -> Result<Vec<String>, Error> {
        self.request_chunks(Request::Logs, |reply| match reply {
            Reply::Logs(chunk) => Some((chunk.lines, chunk.last)),
            _ => None,
        })
    }

    /// The events that the daemon remembers, oldest first.
    pub fn past_events(&mut self) -> Result<Vec<EventMessage>, Error> {
        self.send(Request::PastEvents)?;
        match self.receive_events()? {
            (events, Reply::Done) => Ok(events),
            _ => Err(Error::Unexpected),
        }
    }

    /// The events that this node and the other members remember, this node's first.
    pub fn member_events(&mut self) -> Result<Vec<MemberRecords>, Error> {
        let mut reply = self.request(Request::MemberEvents)?;

        // For each member the daemon sends a reply that names it, followed by its events. `Done`
        // ends the list.
        let mut members = Vec::new();
        while let Reply::MemberEvents(member) = reply {
            let (events, next_reply) = self.receive_events()?;
            let events = member.answered.then_some(events);
            members.push(MemberRecords { node: member.node, events });
            reply = next_reply;
        }
        expect_done(reply).map(|()| members)
    }

    /// A dump of the flight recorder, in which the daemon keeps its latest inputs so that they can
    /// be replayed. Admin socket only.
    pub fn recorder(&mut self) -> Result<Vec<u8>, Error> {
        self.request_file(Request::Recorder)
    }

    /// The configuration in force, as a file. Admin socket only.
    pub fn configuration(&mut self) -> Result<Vec<u8>, Error> {
        self.request_file(Request::Configuration)
    }

    /// The configuration in force with `***` in place of its secrets and comments, on any socket.
    pub fn redacted_configuration(&mut self) -> Result<Vec<u8>, Error> {
        self.request_file(Request::RedactedConfiguration)
    }

    fn request_file(&mut self, request: Request) -> Result<Vec<u8>, Error> {
        self.request_chunks(request, |reply| match reply {
            Reply::Configuration(chunk) | Reply::Recorder(chunk) => Some((chunk.bytes, chunk.last)),
            _ => None,
        })
    }

    /// Turns the connection into a stream of events. The current view and quorum state come first.
    pub fn subscribe(mut self) -> Result<Events, Error> {
        self.execute(Request::Subscribe)?;
        Ok(Events::new(self.wire))
    }

    /// Waits until the daemon closes the connection, which it does when it has left the cluster.
    /// `timeout` limits the wait; `None` is no limit.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when the connection is still open.
    pub fn wait_for_end(mut self, timeout: Option<Duration>) -> Result<(), Error> {
        match self.wire.receive_answer(timeout) {
            Ok(_) => Err(Error::Unexpected),
            Err(Error::Closed) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Sends a request whose reply is only a confirmation.
    fn execute(&mut self, request: Request) -> Result<(), Error> {
        self.execute_within(request, Some(self.reply_timeout))
    }

    /// Like [`Self::execute`], but with its own timeout for the reply; `None` is no limit.
    fn execute_within(&mut self, request: Request, timeout: Option<Duration>) -> Result<(), Error> {
        self.send(request)?;
        expect_done(self.receive_reply(timeout)?)
    }

    fn request(&mut self, request: Request) -> Result<Reply, Error> {
        self.send(request)?;
        self.receive_reply(Some(self.reply_timeout))
    }

    /// Returns `None` if the object does not exist.
    fn look_up(&mut self, request: ClassicRequest) -> Result<Option<Reply>, Error> {
        let reply = self.request(Request::Classic(request));
        match reply.as_ref().err().and_then(Error::code) {
            Some(ErrorCode::NotFound) => Ok(None),
            _ => reply.map(Some),
        }
    }

    /// Sends a request whose reply comes in several chunks, and concatenates their items. `unpack`
    /// returns the items of a chunk and whether it is the last one, or `None` for any other reply.
    fn request_chunks<T>(
        &mut self,
        request: Request,
        unpack: fn(Reply) -> Option<(Vec<T>, bool)>,
    ) -> Result<Vec<T>, Error> {
        self.send(request)?;
        let mut all = Vec::new();
        loop {
            let reply = self.receive_reply(Some(self.reply_timeout))?;
            let (items, is_last) = unpack(reply).ok_or(Error::Unexpected)?;
            all.extend(items);
            if is_last {
                return Ok(all);
            }
        }
    }

    fn send(&mut self, request: Request) -> Result<(), Error> {
        self.wire.send(&Message::Request(request), self.reply_timeout)
    }

    fn receive_reply(&mut self, timeout: Option<Duration>) -> Result<Reply, Error> {
        match self.wire.receive_answer(timeout)? {
            Message::Reply(reply) => Ok(reply),
            // A daemon that shuts down announces this to some clients that have not subscribed:
            // those that have used the state that the members replicate.
            Message::Event(EventMessage { event: Event::Shutdown(_), .. }) => Err(Error::Closed),
            _ => Err(Error::Unexpected),
        }
    }

    /// Receives the next reply, and the events before it.
    fn receive_events(&mut self) -> Result<(Vec<EventMessage>, Reply), Error> {
        let mut events = Vec::new();
        loop {
            match self.wire.receive_answer(Some(self.reply_timeout))? {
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
