//! Tests of client connections over real sockets. The *engine*, which is the thread that runs the
//! cluster protocol, is replaced by a stub.

mod groups;
mod ports;
mod shutdown;

use super::*;
use crate::{
    configuration::{Configuration, cluster_keys::ClusterKeys, selection::Selection},
    connections::handshake::{REJECT_TIMEOUT, reject, send_rejection},
    context::StartupInfo,
    corosync::key_map::SharedKeyMap,
    engine::{
        EngineCommand, EngineHandle,
        command_queue::{self, CommandReceiver},
        requests::{inbox::Inbox, outbox::Outbox},
    },
    events::{
        Events,
        history::History,
        test_support::{status, view_of_one},
    },
    flag_files::dirty_flag::DirtyFlag,
    health::Health,
    log::Log,
};
use cman_config::{Config, NodeConfig};
use cman_io::{interface::Interface, lease_page::LeaseWriter, waker::Waker};
use cman_ipc::{
    Channel, Decoder, ErrorCode, Hello,
    event::{Event, EventMessage, QuorumEvent, ShutdownEvent},
    hello::Ticket,
};
use cman_types::{Instant, NodeId};
use std::{net::Ipv4Addr, thread};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// An arbitrary wall-clock time for events.
const WALL_NS: u64 = 1;

/// Serves any number of clients. The engine accepts every command.
struct Harness {
    context: Arc<Context>,
    /// Receives the requests of sessions.
    inbox: Inbox,
    stopping: watch::Sender<bool>,
}

impl Harness {
    fn new() -> Self {
        Self::with_status(None)
    }

    /// The engine replies with this status. Without one it drops the request.
    fn with_status(status: Option<cman_node::Status>) -> Self {
        let text = cman_config::template("alpha", &[(1, "10.0.0.1"), (2, "10.0.0.2")], None);
        let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        let config = parsed.config.clone();
        let own_node = config.nodes[0].clone();
        let dir = tempfile::tempdir().unwrap();

        let (commands, received_commands) = command_queue::bounded(8);
        thread::spawn(move || answer_all(&received_commands, status.as_ref()));
        let waker = Waker::new().unwrap();
        let inbox = Inbox::new(waker.clone());

        let memory_locked = false;
        let realtime = false;
        let force_clean = false;
        let plain = Config { encryption: false, ..config.clone() };
        let context = Context {
            engine: EngineHandle { commands, waker, control: Arc::default() },
            clients: Clients::new(inbox.clone()),
            events: Events::new(own_node.id, History::new(None)),
            outages: crate::events::outages::Outages::new(None, &History::new(None)),
            overlaps: crate::events::overlaps::Overlaps::new(None),
            announcements: Default::default(),
            blockade_mark: crate::flag_files::blockade_mark::BlockadeMark::in_run_dir(dir.path()),
            health: Health::new(Arc::default(), memory_locked, realtime),
            key_map: SharedKeyMap::new(&config, own_node.id),
            configuration: Configuration::new(
                dir.path(),
                dir.path(),
                own_node.id,
                [127, 77, 0, 1].into(),
                &config,
                Selection {
                    file: (parsed.clone(), text.clone().into()),
                    config: parsed,
                    content: text.into(),
                    agreed: false,
                    earlier: None,
                    is_other_cluster: false,
                },
            ),
            keys: Arc::new(ClusterKeys::read(None, &plain, None, &[]).unwrap()),
            lease: Arc::new(LeaseWriter::create(dir.path(), own_node.id).unwrap()),
            dirty_flag: DirtyFlag::check(dir.path(), force_clean).unwrap(),
            log: Log::start().unwrap(),
            startup: startup_info(config, own_node),
        };
        Self { context: Arc::new(context), inbox, stopping: watch::Sender::new(false) }
    }

    fn client(&self, access: Access) -> Client {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let peer = Peer::root(access);
        tokio::spawn(serve(theirs, peer, self.context.clone(), self.stopping.subscribe()));
        Client { stream: ours, decoder: Decoder::new() }
    }

    /// Connects a client, and completes the handshake.
    async fn welcome(&self, access: Access) -> Client {
        let mut client = self.client(access);
        client.send(&Message::Hello(Hello::from_program("test"))).await;
        assert!(matches!(client.receive().await, Some(Message::Welcome(_))));
        client
    }

    /// Publishes an event with this text to all subscribers. A shutdown event is used only because
    /// it carries nothing but a text.
    fn publish(&self, text: &str) {
        let event = Event::Shutdown(ShutdownEvent { text: text.to_owned() });
        let message = Message::Event(EventMessage { at: WALL_NS, monotonic_ns: 2, event });
        self.context.events.subscribers.publish(Topic::Cluster, &message);
    }
}

fn startup_info(config: Config, own_node: NodeConfig) -> StartupInfo {
    StartupInfo {
        corosync_file: None,
        longest_token: config.token,
        config,
        config_file: String::new(),
        state_dir: String::new(),
        run_dir: std::path::PathBuf::new(),
        interface: Interface {
            name: "net0".into(),
            index: 2,
            address: Ipv4Addr::new(10, 0, 0, 1).into(),
            multicast: true,
            up: true,
            running: true,
        },
        configured_id: own_node.id,
        overrides: cman_config::Overrides::default(),
        own_node,
        requested_votes: Vec::new(),
        warnings: Vec::new(),
    }
}

/// The stub of the engine. Runs until the harness and all connections are gone.
fn answer_all(
    received_commands: &CommandReceiver<EngineCommand>,
    status: Option<&cman_node::Status>,
) {
    while received_commands.has_senders() {
        let Some(command) = received_commands.take() else {
            thread::sleep(Duration::from_millis(1));
            continue;
        };
        match command {
            EngineCommand::Command { answer, .. } => drop(answer.send(Ok(()))),
            EngineCommand::Status(answer) => {
                if let Some(status) = status.cloned() {
                    let _gone = answer.send(Snapshot {
                        at: Instant::ZERO,
                        status,
                        stream: None,
                        slow_member: None,
                        slow_program: None,
                        ports: vec![0, 11],
                        lockspaces: Vec::new(),
                        held_locks: Vec::new(),
                        has_attended_unit: false,
                        last_contact: cman_replicated::locks::Contact::default(),
                        service_holders: Default::default(),
                    });
                }
            }
            _ => {}
        }
    }
}

struct Client {
    stream: UnixStream,
    decoder: Decoder,
}

impl Client {
    async fn send(&mut self, message: &Message) {
        self.stream.write_all(&encode(message).unwrap()).await.unwrap();
    }

    async fn request(&mut self, request: Request) -> Reply {
        self.send(&Message::Request(request)).await;
        match self.receive().await {
            Some(Message::Reply(reply)) => reply,
            other => panic!("{other:?}"),
        }
    }

    /// The next message. `None` if the daemon has closed the connection.
    async fn receive(&mut self) -> Option<Message> {
        let mut bytes = [0; 4096];
        loop {
            if let Some(message) = self.decoder.next_message().unwrap() {
                return Some(message);
            }
            let read = timeout(Duration::from_secs(20), self.stream.read(&mut bytes)).await;
            match read.expect("an answer in time") {
                Ok(0) | Err(_) => return None,
                Ok(length) => self.decoder.feed(&bytes[..length]),
            }
        }
    }

    async fn receive_error(&mut self) -> ErrorCode {
        match self.receive().await {
            Some(Message::Reply(Reply::Error(error))) => error.code,
            other => panic!("{other:?}"),
        }
    }

    async fn receive_text(&mut self) -> String {
        match self.receive().await {
            Some(Message::Event(EventMessage { event: Event::Shutdown(event), .. })) => event.text,
            other => panic!("{other:?}"),
        }
    }
}

fn busy() -> Reply {
    error_reply(ErrorCode::Busy, "too many", "")
}

fn code(reply: &Reply) -> ErrorCode {
    match reply {
        Reply::Error(error) => error.code,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "current_thread")]
async fn protocol_violation_is_answered_and_closes_the_connection() {
    let harness = Harness::new();
    let status = encode(&Message::Request(Request::Status)).unwrap();
    let hello = encode(&Message::Hello(Hello::from_program("test"))).unwrap();

    // Random bytes, a request without a greeting, and a second greeting.
    for garbage in [b"\xff".repeat(64), status, [hello.as_slice(), &hello].concat()] {
        let mut client = harness.client(Access::Admin);
        client.stream.write_all(&garbage).await.unwrap();
        let mut received = client.receive().await;
        if matches!(received, Some(Message::Welcome(_))) {
            received = client.receive().await;
        }
        match received {
            Some(Message::Reply(Reply::Error(error))) => {
                assert_eq!(error.code, ErrorCode::Malformed)
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(client.receive().await, None);
    }
}

#[tokio::test(flavor = "current_thread")]
async fn unsupported_protocol_version_is_rejected() {
    let harness = Harness::new();
    let mut client = harness.client(Access::Public);
    let hello = Hello { lowest: 7, highest: 9, ..Hello::from_program("later") };
    client.send(&Message::Hello(hello)).await;
    assert_eq!(client.receive_error().await, ErrorCode::Version);
    assert_eq!(client.receive().await, None);
}

#[tokio::test(flavor = "current_thread")]
async fn changes_require_the_admin_socket() {
    let harness = Harness::new();
    let kill = Request::Kill { node: NodeId::new(2).unwrap() };
    let mut reader = harness.welcome(Access::Public).await;
    assert_eq!(code(&reader.request(kill.clone()).await), ErrorCode::NotPermitted);
    let mut admin = harness.welcome(Access::Admin).await;
    assert_eq!(admin.request(kill).await, Reply::Done);

    let leave = Request::Leave { remove: false, force: false };
    assert_eq!(code(&reader.request(leave.clone()).await), ErrorCode::NotPermitted);
    assert_eq!(admin.request(leave).await, Reply::Done);
}

#[tokio::test(flavor = "current_thread")]
async fn request_after_the_engine_has_ended_returns_an_error() {
    let harness = Harness::new();
    let mut client = harness.welcome(Access::Public).await;
    // The engine of this test drops the request.
    assert_eq!(code(&client.request(Request::Status).await), ErrorCode::Ending);
}

#[tokio::test(flavor = "current_thread")]
async fn subscriber_receives_reply_then_current_state_then_all_events() {
    let harness = Harness::new();
    let text = "2 of 2 votes".to_owned();
    let quorum_gained =
        cman_node::Event::Quorum { quorate: true, votes: 2, expected: 2, needed: 2, text };
    harness.context.events.membership_log().record(WALL_NS, Instant::from_nanos(2), &quorum_gained);
    let mut client = harness.welcome(Access::Public).await;
    assert_eq!(client.request(Request::Subscribe).await, Reply::Done);

    // The last event reported quorum. But this node has no valid lease, which is its time-limited
    // confirmation of quorum, so the current state says that quorum is lost.
    let text = "the other members have not confirmed this node's quorum in time".to_owned();
    let quorum = QuorumEvent { quorate: false, votes: 2, expected_votes: 2, needed: 2, text };
    let event = Event::Quorum(quorum);
    let present = Message::Event(EventMessage { at: WALL_NS, monotonic_ns: 2, event });
    assert_eq!(client.receive().await, Some(present));

    harness.publish("first");
    harness.publish("second");
    assert_eq!(client.receive_text().await, "first");
    assert_eq!(client.receive_text().await, "second");

    harness.publish("last");
    harness.stopping.send_replace(true);
    assert_eq!(client.receive_text().await, "last", "events before the end still arrive");
    assert_eq!(client.receive().await, None);
}

#[tokio::test(flavor = "current_thread")]
async fn subscriber_receives_the_votes_of_a_view_that_is_being_published() {
    // A *view* is a numbered list of members. The engine is in view 6 with 3 votes, but the event
    // of that view is still on its way.
    let harness = Harness::with_status(Some(status(6, 3)));
    let text = "2 of 3 votes".to_owned();
    let quorum_gained =
        cman_node::Event::Quorum { quorate: true, votes: 2, expected: 3, needed: 2, text };
    harness.context.events.membership_log().record(WALL_NS, Instant::ZERO, &view_of_one(5));
    harness.context.events.membership_log().record(WALL_NS, Instant::ZERO, &quorum_gained);
    let mut client = harness.welcome(Access::Public).await;

    // That event arrives while the subscription waits for it.
    let context = harness.context.clone();
    tokio::spawn(async move {
        sleep(STATUS_RETRY_INTERVAL / 2).await;
        context.events.membership_log().record(WALL_NS + 1, Instant::ZERO, &view_of_one(6));
    });
    assert_eq!(client.request(Request::Subscribe).await, Reply::Done);

    // The current state has the number of the new view, and its votes.
    let mut received = Vec::new();
    for _ in 0..2 {
        match client.receive().await {
            Some(Message::Event(EventMessage { event: Event::View(view), .. })) => {
                received.push(view.epoch.0);
            }
            Some(Message::Event(EventMessage { event: Event::Quorum(quorum), .. })) => {
                received.push(quorum.votes.into());
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(received, [6, 3]);
}

#[tokio::test(flavor = "current_thread")]
async fn recent_events_are_sent_before_the_reply() {
    let harness = Harness::new();
    let mut client = harness.welcome(Access::Public).await;
    assert_eq!(client.request(Request::PastEvents).await, Reply::Done, "nothing has happened");

    let long_text = |number| "x".repeat(10_000) + &format!("{number}");
    // More than may be queued for a client at once.
    for number in 0..30 {
        let event = Event::Shutdown(ShutdownEvent { text: long_text(number) });
        harness.context.events.publish_now(event);
    }

    client.send(&Message::Request(Request::PastEvents)).await;
    for number in 0..30 {
        assert_eq!(client.receive_text().await, long_text(number));
    }
    assert_eq!(client.receive().await, Some(Message::Reply(Reply::Done)));
}

#[tokio::test(flavor = "current_thread")]
async fn only_the_slow_subscriber_is_disconnected() {
    let harness = Harness::new();
    let mut slow = harness.welcome(Access::Public).await;
    let mut quick = harness.welcome(Access::Public).await;
    for client in [&mut slow, &mut quick] {
        assert_eq!(client.request(Request::Subscribe).await, Reply::Done);
    }

    // More than the queue and the buffer of the socket hold.
    let long = "x".repeat(10_000);
    for _ in 0..2000 {
        harness.publish(&long);
        assert_eq!(quick.receive_text().await.len(), long.len());
    }

    let mut received = 0;
    while slow.receive().await.is_some() {
        received += 1;
    }
    assert!((1..2000).contains(&received), "{received} events reached the slow client");
    assert!(matches!(quick.request(Request::Logs).await, Reply::Logs(_)));
}

#[tokio::test(flavor = "current_thread")]
async fn rejected_client_receives_the_reason_even_if_it_sends_late() {
    let (ours, theirs) = UnixStream::pair().unwrap();
    let rejection = tokio::spawn(reject(theirs, busy()));
    let mut client = Client { stream: ours, decoder: Decoder::new() };
    sleep(Duration::from_millis(100)).await;
    client.send(&Message::Hello(Hello::from_program("test"))).await;
    assert_eq!(client.receive_error().await, ErrorCode::Busy);
    assert_eq!(client.receive().await, None);
    drop(client);
    rejection.await.unwrap();
}

#[tokio::test(flavor = "current_thread")]
async fn rejected_client_that_does_not_close_is_disconnected() {
    let (ours, theirs) = UnixStream::pair().unwrap();
    let hung_up = timeout(REJECT_TIMEOUT * 5, reject(theirs, busy())).await;
    assert!(hung_up.is_ok(), "the wait for a silent client is limited");
    drop(ours);
}

#[tokio::test(flavor = "current_thread")]
async fn client_rejected_without_waiting_receives_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let socket = tokio::net::UnixListener::bind(&path).unwrap();
    let stream = UnixStream::connect(&path).await.unwrap();
    send_rejection(&socket.accept().await.unwrap().0, busy());
    let mut client = Client { stream, decoder: Decoder::new() };
    assert_eq!(client.receive_error().await, ErrorCode::Busy);
    assert_eq!(client.receive().await, None);
}

#[tokio::test(flavor = "current_thread")]
async fn a_monitor_reads_the_state_and_nothing_else() {
    let epoch = 6;
    let votes = 3;
    let harness = Harness::with_status(Some(status(epoch, votes)));
    let mut monitor = harness.welcome(Access::Monitor).await;
    assert!(matches!(monitor.request(Request::Status).await, Reply::Status(_)));
    assert_eq!(monitor.request(Request::Subscribe).await, Reply::Done);

    // A new connection keeps the events of that subscription from mixing with the replies.
    let mut monitor = harness.welcome(Access::Monitor).await;
    let refused = [
        Request::Logs,
        Request::GroupList,
        Request::Leave { remove: false, force: true },
        Request::Corosync(CorosyncRequest::KeyGet { key: "totem.token".to_owned() }),
        Request::Corosync(CorosyncRequest::ShareMemory),
        Request::Classic(ClassicRequest::SetDirty),
    ];
    for request in refused {
        assert_eq!(code(&monitor.request(request).await), ErrorCode::NotPermitted);
    }
}
