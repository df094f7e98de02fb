//! A stand-in for the cluster daemon, for testing clients.
//!
//! It listens on real sockets and performs the handshake. The test supplies a function that answers
//! each request. A client may use two connections, one for requests and one for events, which the
//! daemon pairs by a *ticket*. The test can send events to such clients, or disconnect them.

use cman_ipc::{
    ClusterState, Decoder, GroupConfig, GroupEvent, GroupMessage, ListedGroup, Message, NodeStatus,
    Reply, Request, StatusReply, Welcome,
    diagnosis::{Diagnosis, Redundancy, VoteCount},
    encode,
    hello::{Channel, Session, Ticket, VERSIONS},
    nodes::NodeState,
    paths,
    problems::{Problem, ProblemCode},
    reply::{FileChunk, GroupListChunk},
    status::{
        DaemonStatus, LeasePromise, LinkStatus, QuorumStatus, RejectedDatagrams, State, ViewStatus,
    },
};
use cman_types::{Epoch, GroupName, Incarnation, NodeId, Process, group::Reason};
use std::{
    io::{self, Read, Write},
    net::{IpAddr, Ipv4Addr, Shutdown},
    os::unix::net::{UnixListener, UnixStream},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

/// Returns the answers to a request. Without an answer the fake daemon closes the connection,
/// except for requests that have no reply.
type Answer = dyn Fn(Request) -> Vec<Message> + Send + Sync;

/// Listens on both sockets of a run directory until it is dropped. Existing connections stay open.
#[derive(Debug)]
pub struct FakeDaemon {
    sockets: [PathBuf; 2],
    connections: Arc<TicketConnections>,
}

/// The connections that received or presented a ticket.
#[derive(Debug, Default)]
struct TicketConnections {
    requests: Mutex<Vec<UnixStream>>,
    events: Mutex<Vec<UnixStream>>,
}

impl FakeDaemon {
    /// Binds the sockets in `run_dir` and answers with `answer`.
    pub fn start(
        run_dir: &Path,
        answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let answer: Arc<Answer> = Arc::new(answer);
        let connections = Arc::<TicketConnections>::default();
        let sockets = [paths::PUBLIC_SOCKET, paths::ADMIN_SOCKET].map(|file| run_dir.join(file));
        for socket in &sockets {
            let listener = UnixListener::bind(socket)?;
            let answer = Arc::clone(&answer);
            let connections = Arc::clone(&connections);
            thread::spawn(move || accept_all(&listener, &answer, &connections));
        }
        Ok(Self { sockets, connections })
    }

    /// Sends a message on all event connections.
    pub fn send_event(&self, message: &Message) -> io::Result<()> {
        let frame = encode(message).map_err(io::Error::other)?;
        self.send_event_bytes(&frame)
    }

    /// Writes bytes to all event connections.
    pub fn send_event_bytes(&self, bytes: &[u8]) -> io::Result<()> {
        for stream in lock(&self.connections.events).iter_mut() {
            stream.write_all(bytes)?;
        }
        Ok(())
    }

    /// Closes all connections for requests and for events.
    pub fn disconnect_all(&self) {
        for streams in [&self.connections.requests, &self.connections.events] {
            for stream in lock(streams).drain(..) {
                let _gone_already = stream.shutdown(Shutdown::Both);
            }
        }
    }
}

impl Drop for FakeDaemon {
    fn drop(&mut self) {
        for socket in &self.sockets {
            let _already_gone = std::fs::remove_file(socket);
        }
    }
}

/// Answers requests about groups like a daemon without other nodes, whose only client is `pid`.
pub fn single_node(pid: u32) -> impl Fn(Request) -> Vec<Message> + Send + Sync + 'static {
    let number = AtomicU64::new(0);
    move |request| {
        let Some(node) = NodeId::new(1) else { return Vec::new() };
        let client = Process { node, pid };

        match request {
            // The event comes first, because a real daemon may send it before the reply too.
            Request::GroupJoin { group, .. } => {
                let joined = vec![(client, Reason::Join)];
                let config = GroupConfig { group, members: vec![client], left: Vec::new(), joined };
                vec![Message::Group(GroupEvent::Config(config)), Message::Reply(Reply::Done)]
            }
            Request::GroupLeave { group } => {
                let left = vec![(client, Reason::Leave)];
                let config = GroupConfig { group, members: Vec::new(), left, joined: Vec::new() };
                vec![Message::Reply(Reply::Done), Message::Group(GroupEvent::Config(config))]
            }
            // The list always has the same two groups, each in a chunk of its own.
            Request::GroupList => {
                let chunk = |name: &[u8], last| {
                    let groups = GroupName::new(name)
                        .into_iter()
                        .map(|group| ListedGroup { group, members: vec![client] })
                        .collect();
                    Message::Reply(Reply::GroupList(GroupListChunk { groups, last }))
                };
                vec![chunk(b"chat", false), chunk(b"votes", true)]
            }
            Request::GroupMembers { .. } => vec![Message::Reply(Reply::GroupMembers(vec![client]))],
            Request::GroupSend { group, payload, .. } => {
                let number = number.fetch_add(1, Ordering::Relaxed) + 1;
                let incarnation = Incarnation(7);
                let message = GroupMessage { group, sender: client, incarnation, number, payload };
                vec![Message::Group(GroupEvent::Message(message))]
            }
            _ => vec![Message::Reply(Reply::Done)],
        }
    }
}

/// The status of a member of a healthy cluster of the nodes 1 to 3.
#[must_use]
pub fn member_status(node: NodeId) -> StatusReply {
    StatusReply {
        cluster: "alpha".into(),
        cluster_id: 3169,
        config_version: 4,
        wire_version: 1,
        node,
        node_name: format!("n{node}"),
        node_votes: 1,
        incarnation: Incarnation(1_763_821_000_123),
        state: State::Member,
        view: Some(ViewStatus {
            epoch: Epoch(17),
            coordinator: node,
            members: (1..=3).filter_map(NodeId::new).collect(),
            changes: 5,
            installed_at: 1_795_359_845_123_000_000,
        }),
        quorum: QuorumStatus {
            quorate: true,
            votes: 3,
            expected_votes: 3,
            needed: 2,
            lease_ms_left: Some(1240),
            why: "3 of 3 votes are here".into(),
        },
        flags: Vec::new(),
        encrypted: true,
        links: vec![LinkStatus {
            id: 0,
            address: IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)),
            port: 5405,
            multicast: Some(IpAddr::V4(Ipv4Addr::new(239, 192, 12, 97))),
            up: true,
            multicast_heard: true,
        }],
        rejected_datagrams: RejectedDatagrams::default(),
        daemon: DaemonStatus {
            pid: 4711,
            release: "0.1.0".into(),
            rss_bytes: 9_000_000,
            stalls: 0,
            memory_locked: true,
            realtime: true,
            notes: Vec::new(),
            config_file: "/etc/cluster/cluster.conf".into(),
            state_dir: "/var/lib/cman".into(),
        },
        hold_downs: Vec::new(),
        path_troubles: Vec::new(),
        alarms: Vec::new(),
        disallowed: Vec::new(),
        promise: LeasePromise {
            token_ms: 2000,
            lease_ms: 1500,
            beat_ms: 166,
            rho_ppm: 10_000,
            stall_bound_ms: 100,
        },
        active_subsystems: 1,
        ports_bound: vec![0],
        quorum_device_votes: None,
    }
}

/// A member about which nothing else is known.
#[must_use]
pub fn member_node(id: NodeId, name: &str) -> NodeStatus {
    NodeStatus {
        id,
        name: name.to_owned(),
        state: NodeState::Member,
        votes: 1,
        incarnation: None,
        joined_epoch: 0,
        joined_at: None,
        left_reason: None,
        addresses: Vec::new(),
        delay_ms: 0,
        path: None,
        last_fenced: None,
    }
}

/// The answer to a request for this state.
#[must_use]
pub fn state_reply(state: &ClusterState) -> Vec<Message> {
    let chunk = FileChunk { bytes: state.encode(), last: true };
    let events = state.events.iter().cloned().map(Message::Event);
    events.chain([Message::Reply(Reply::ClusterState(chunk))]).collect()
}

/// A state that fits this status and these nodes. Each alarm of the status becomes a problem
/// with the code `other`.
#[must_use]
pub fn cluster_state(status: StatusReply, nodes: Vec<NodeStatus>) -> ClusterState {
    let problems = status.alarms.iter().map(|alarm| Problem::new(ProblemCode::Other, alarm));
    let members = nodes.iter().filter(|node| node.state == NodeState::Member);
    let (members, votes): (_, Vec<u32>) = members.map(|node| (node.id, node.votes)).unzip();

    // The votes that belong to no member are those of a quorum device.
    let device_votes = status.quorum.votes.saturating_sub(votes.iter().sum());
    let needed = status.quorum.needed.saturating_sub(device_votes);
    let counts = vec![VoteCount { votes, needed }];
    let redundancy = Redundancy { members, counts, ..Redundancy::default() };
    let diagnosis = Diagnosis { problems: problems.collect(), redundancy, ..Diagnosis::default() };
    ClusterState::new(status, nodes, diagnosis)
}

fn accept_all(listener: &UnixListener, answer: &Arc<Answer>, connections: &Arc<TicketConnections>) {
    while let Ok((stream, _)) = listener.accept() {
        let answer = Arc::clone(answer);
        let connections = Arc::clone(connections);
        // The fake daemon ignores clients that disconnect early.
        thread::spawn(move || drop(serve_client(stream, &*answer, &connections)));
    }
}

fn serve_client(
    mut stream: UnixStream,
    answer: &Answer,
    connections: &TicketConnections,
) -> io::Result<()> {
    let mut decoder = Decoder::new();
    let mut bytes = [0; 4096];
    loop {
        while let Some(message) = decoder.next_message().map_err(io::Error::other)? {
            let needs_reply = expects_reply(&message);
            let answers = match message {
                Message::Hello(hello) => vec![welcome(hello.channel, &stream, connections)?],
                Message::Request(request) => answer(request),
                _ => Vec::new(),
            };
            if needs_reply && answers.is_empty() {
                // Another descriptor of this connection may exist, so closing one is not enough.
                return stream.shutdown(Shutdown::Both);
            }
            for answer in &answers {
                stream.write_all(&encode(answer).map_err(io::Error::other)?)?;
            }
        }

        match stream.read(&mut bytes)? {
            0 => return Ok(()),
            len => decoder.feed(bytes.get(..len).unwrap_or_default()),
        }
    }
}

fn expects_reply(message: &Message) -> bool {
    !matches!(message, Message::Request(Request::Classic(request)) if !request.is_answered())
}

fn welcome(
    channel: Channel,
    stream: &UnixStream,
    connections: &TicketConnections,
) -> io::Result<Message> {
    let ticket = match channel {
        Channel::Calls => {
            lock(&connections.requests).push(stream.try_clone()?);
            Some(Ticket(4711))
        }
        Channel::Events(_) => {
            lock(&connections.events).push(stream.try_clone()?);
            None
        }
        _ => None,
    };
    Ok(Message::Welcome(Welcome {
        version: *VERSIONS.end(),
        pid: 4711,
        release: "0.1.0".to_owned(),
        session: NodeId::new(1).map(|node| Session { node, ticket }),
    }))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
