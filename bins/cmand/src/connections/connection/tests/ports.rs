//! Tests of port messages, with the services of a single node that can be at capacity.

use super::{
    groups::{GroupHarness, Switches, TestNode},
    *,
};
use crate::engine::requests::dispatcher::RequestDispatcher;
use bytes::Bytes;
use cman_ipc::{
    ErrorCode, Notice,
    classic::{BarrierChange, PORT_MESSAGE_MAX},
};
use cman_node::Refused;
use cman_replicated::{ClientEvent, Output, ReplicatedState, Session as Id, ViewInfo};
use cman_types::{BarrierName, Epoch, Incarnation, Instant, Member, MemberId, Salt, View, ViewId};
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

/// The services of a node that is alone in its view.
struct Alone {
    me: MemberId,
    services: ReplicatedState,
    switches: Arc<Switches>,
    outputs: Vec<(Id, ClientEvent)>,
}

impl Alone {
    fn new(switches: Arc<Switches>) -> Self {
        let me = MemberId { node: node(), incarnation: Incarnation(1), salt: Salt::default() };
        let mut services = ReplicatedState::new(me, Duration::from_secs(2));
        let id = ViewId { epoch: Epoch(1), coordinator: me };
        let address = (Ipv4Addr::LOCALHOST, 5405).into();
        let view = View { id, members: vec![Member { id: me, address }] };
        let level = cman_types::FeatureLevel::BASE;
        services.on_view(
            Instant::ZERO,
            &ViewInfo { view: &view, transitional: &[me.node], departed: &[], level },
        );
        Self { me, services, switches, outputs: Vec::new() }
    }

    fn turn(&mut self) {
        while let Some(out) = self.services.poll() {
            match out {
                Output::Multicast { payload, .. } => self.services.on_deliver(self.me, payload),
                Output::Client { session, event } => {
                    self.outputs.push((session, event));
                }
                Output::Group { .. }
                | Output::Evict { .. }
                | Output::Remember { .. }
                | Output::Spare { .. }
                | Output::LockConflict(_)
                | Output::Returned(_)
                | Output::Announced { .. }
                | Output::Resumed
                | Output::Synced { .. } => {}
            }
        }
    }
}

impl TestNode for Alone {
    fn execute(&mut self, id: Id, kind: &NodeRequestKind) -> Result<Reply, Refused> {
        match kind {
            NodeRequestKind::Service(_) if self.switches.full.load(Ordering::Relaxed) => {
                return Err(Refused::Full);
            }
            NodeRequestKind::Service(request) => {
                self.services.on_client(Instant::ZERO, id, request.clone())?;
            }
            NodeRequestKind::Close => self.services.close_session(Instant::ZERO, id),
            NodeRequestKind::IsPortBound(_, port) => {
                return Ok(Reply::Is(self.services.is_bound_here(*port)));
            }
            other => panic!("{other:?}"),
        }
        self.turn();
        Ok(Reply::Done)
    }

    fn deliver(&mut self, dispatcher: &mut RequestDispatcher) {
        self.outputs.drain(..).for_each(|(id, event)| dispatcher.deliver(id, event));
    }
}

fn node() -> NodeId {
    NodeId::new(1).unwrap()
}

fn bind(port: u8) -> Request {
    Request::Classic(ClassicRequest::PortBind { port })
}

fn is_bound(port: u8) -> Request {
    Request::Classic(ClassicRequest::PortIsBound { node: None, port })
}

/// A message to all nodes.
fn send(port: u8, payload: impl Into<Bytes>) -> Message {
    let payload = payload.into();
    Message::Request(Request::Classic(ClassicRequest::PortSend { to: None, port, payload }))
}

fn received(port: u8, payload: impl Into<Bytes>) -> Option<Message> {
    let payload = payload.into();
    Some(Message::Notice(Notice::PortMessage { node: node(), port, payload }))
}

/// Connections for calls and notifications of one client.
async fn pair(harness: &GroupHarness) -> (Client, Client) {
    let (calls, ticket) = harness.greet(Channel::Calls).await;
    let (notices, _) = harness.greet(Channel::Events(ticket.unwrap())).await;
    (calls, notices)
}

/// A client that has bound a port and received the confirmation.
async fn binder(harness: &GroupHarness, port: u8) -> (Client, Client) {
    let (mut calls, mut notices) = pair(harness).await;
    assert_eq!(calls.request(bind(port)).await, Reply::Done);
    let opened = Message::Notice(Notice::PortOpened { node: node() });
    assert_eq!(notices.receive().await, Some(opened));
    (calls, notices)
}

/// PT-03, PT-07: a binder receives its own messages to all nodes. Each message names the port of
/// its sender.
#[tokio::test(flavor = "current_thread")]
async fn binder_receives_messages_to_its_port() {
    let harness = GroupHarness::with(Alone::new);
    let (mut calls, mut notices) = binder(&harness, 11).await;
    let (mut other, _other_notices) = pair(&harness).await;
    calls.send(&send(11, "of its own")).await;
    assert_eq!(notices.receive().await, received(11, "of its own"));
    other.send(&send(12, "to nobody")).await;
    other.send(&send(11, "of one without a port")).await;
    assert_eq!(notices.receive().await, received(0, "of one without a port"));
    assert_eq!(other.request(is_bound(12)).await, Reply::Is(false), "sending is not answered");
    assert_eq!(other.request(is_bound(11)).await, Reply::Is(true));
}

/// PT-03, G-18: a port has one binder at a time, and a binder one port.
#[tokio::test(flavor = "current_thread")]
async fn port_is_free_after_its_binder_disconnected() {
    let harness = GroupHarness::with(Alone::new);
    let (mut first, notices) = binder(&harness, 11).await;
    let (mut second, mut second_notices) = pair(&harness).await;
    assert_eq!(code(&second.request(bind(11)).await), ErrorCode::Exists);
    assert_eq!(code(&second.request(bind(0)).await), ErrorCode::Invalid);
    for port in [11, 12] {
        assert_eq!(code(&first.request(bind(port)).await), ErrorCode::Exists);
    }
    drop((first, notices));
    while second.request(is_bound(11)).await == Reply::Is(true) {
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(second.request(bind(11)).await, Reply::Done);
    second.send(&send(11, "mine")).await;
    let opened = Message::Notice(Notice::PortOpened { node: node() });
    assert_eq!(second_notices.receive().await, Some(opened));
    assert_eq!(second_notices.receive().await, received(11, "mine"));
}

/// PT-07
#[tokio::test(flavor = "current_thread")]
async fn invalid_port_message_closes_the_connection() {
    let harness = GroupHarness::with(Alone::new);
    for message in [send(11, vec![0; PORT_MESSAGE_MAX + 1]), send(0, "to the daemon")] {
        let (mut calls, _notices) = pair(&harness).await;
        calls.send(&message).await;
        assert_eq!(calls.receive_error().await, ErrorCode::Malformed);
        assert_eq!(calls.receive().await, None);
    }
    let (mut calls, mut notices) = binder(&harness, 11).await;
    calls.send(&send(11, vec![7; PORT_MESSAGE_MAX])).await;
    assert_eq!(notices.receive().await, received(11, vec![7; PORT_MESSAGE_MAX]));
}

/// PT-13: binds and messages are not refused at capacity. Instead, the client's socket is not read.
#[tokio::test(flavor = "current_thread")]
async fn sender_waits_for_capacity_and_nothing_is_lost() {
    let harness = GroupHarness::with(Alone::new);
    let (mut calls, mut notices) = binder(&harness, 11).await;
    harness.switches.full.store(true, Ordering::Relaxed);
    let message = encode(&send(11, vec![7; 1000])).unwrap();
    let (mut whole, mut part) = (0, 0);
    let brief = Duration::from_millis(300);
    while let Ok(length) = timeout(brief, calls.stream.write(&message[part..])).await {
        part += length.unwrap();
        whole += part / message.len();
        part %= message.len();
        assert!(whole < 4000, "it takes more than is good for it");
    }
    let (mut other, mut other_notices) = pair(&harness).await;
    assert_eq!(other.request(is_bound(11)).await, Reply::Is(true), "others are not held up");
    other.send(&Message::Request(bind(12))).await;
    assert!(timeout(brief, other.receive()).await.is_err(), "it waits, too");
    harness.switches.full.store(false, Ordering::Relaxed);
    calls.stream.write_all(&message[part..]).await.unwrap();
    for _ in 0..=whole {
        assert_eq!(notices.receive().await, received(11, vec![7; 1000]));
    }
    assert_eq!(other.receive().await, Some(Message::Reply(Reply::Done)));
    assert!(matches!(other_notices.receive().await, Some(Message::Notice(_))));
}

/// PT-13: a message that was read from a client is sent, even if the client disconnects before the
/// node has capacity.
#[tokio::test(flavor = "current_thread")]
async fn messages_sent_before_a_disconnect_are_not_lost() {
    let harness = GroupHarness::with(Alone::new);
    let (_calls, mut notices) = binder(&harness, 11).await;
    let (mut sender, sender_notices) = pair(&harness).await;
    harness.switches.full.store(true, Ordering::Relaxed);
    let message = encode(&send(11, vec![7; 1000])).unwrap();
    let (mut whole, mut part) = (0, 0);
    let brief = Duration::from_millis(300);
    while let Ok(length) = timeout(brief, sender.stream.write(&message[part..])).await {
        part += length.unwrap();
        whole += part / message.len();
        part %= message.len();
    }
    drop((sender_notices, sender));
    sleep(brief).await;
    harness.switches.full.store(false, Ordering::Relaxed);
    for number in 0..whole {
        assert_eq!(notices.receive().await, received(0, vec![7; 1000]), "{number} of {whole}");
    }
}

/// PT-14
#[tokio::test(flavor = "current_thread")]
async fn only_the_slow_binder_is_disconnected() {
    let harness = GroupHarness::with(Alone::new);
    let (mut calls, mut notices) = binder(&harness, 11).await;
    let (mut sender, mut sender_notices) = binder(&harness, 12).await;
    let message = encode(&send(11, vec![7; PORT_MESSAGE_MAX])).unwrap().repeat(100);
    let mut sent = 0;
    while sender.request(is_bound(11)).await == Reply::Is(true) {
        sender.stream.write_all(&message).await.unwrap();
        sent += 100;
    }
    assert!((30_000..100_000).contains(&sent), "{sent} messages");
    assert_eq!(calls.receive().await, None);
    while let Some(message) = notices.receive().await {
        let is_last = matches!(message, Message::Reply(Reply::Error(_)));
        assert!(is_last || Some(message) == received(12, vec![7; PORT_MESSAGE_MAX]));
    }
    sender.send(&send(12, "still there")).await;
    assert_eq!(sender_notices.receive().await, received(12, "still there"));
}

/// A connection that can wait for a long call, and the client's end.
fn long_call(harness: &GroupHarness) -> (ClientConnection, Client) {
    let (ours, theirs) = UnixStream::pair().unwrap();
    let (reader, _) = socket::split(theirs).unwrap();
    let stopping = harness.harness.stopping.subscribe();
    let queue = ClientQueue::new(&Arc::default());
    let signals = CloseSignals { queues: [queue.clone(), queue], stopping };
    let reader = RequestReader::new(reader, signals, &Default::default());
    let context = harness.harness.context.clone();
    let connection = ClientConnection::new(reader, Peer::root(Access::Public), false, context);
    (connection, Client { stream: ours, decoder: Decoder::new() })
}

/// PT-16
#[tokio::test(flavor = "current_thread")]
async fn one_way_requests_are_handled_while_a_call_waits() {
    let harness = GroupHarness::with(Alone::new);
    let (mut calls, mut notices) = binder(&harness, 11).await;
    let (mut connection, mut client) = long_call(&harness);
    let (answer, waited_for) = oneshot::channel();
    let exchange = async {
        client.send(&send(11, "one")).await;
        client.send(&send(11, "two")).await;
        assert_eq!(notices.receive().await, received(0, "one"));
        assert_eq!(notices.receive().await, received(0, "two"));
        client.send(&Message::Request(is_bound(11))).await;
        client.send(&send(11, "after the question")).await;
        calls.send(&send(11, "of another")).await;
        assert_eq!(notices.receive().await, received(11, "of another"));
        answer.send(Reply::Done).unwrap();
    };
    let (answered, ()) = tokio::join!(connection.wait_for(waited_for), exchange);
    assert_eq!(answered.unwrap().unwrap(), Reply::Done);
    let next = connection.next_message().await.unwrap();
    assert_eq!(next, Message::Request(is_bound(11)));
    client.send(&Message::Request(is_bound(12))).await;
    assert_eq!(connection.next_message().await.unwrap(), Message::Request(is_bound(12)));
    drop(connection);
    assert_eq!(notices.receive().await, received(0, "after the question"));
}

/// PT-16: the waiting thread of a program has ended, and the program continues to use the
/// connection.
#[tokio::test(flavor = "current_thread")]
async fn another_request_ends_the_wait_at_a_barrier() {
    let harness = GroupHarness::with(Alone::new);
    let (mut calls, _notices) = pair(&harness).await;
    let name = BarrierName::new(b"b").unwrap();
    let register = ClassicRequest::BarrierRegister { name: name.clone(), flags: 0, nodes: 2 };
    assert_eq!(calls.request(Request::Classic(register)).await, Reply::Done);
    for _ in 0..3 {
        let wait = ClassicRequest::BarrierWait { name: name.clone() };
        calls.send(&Message::Request(Request::Classic(wait))).await;
        let Reply::Error(error) = calls.request(is_bound(11)).await else { panic!("no error") };
        assert_eq!(error.code, ErrorCode::TimedOut);
        assert_eq!(calls.receive().await, Some(Message::Reply(Reply::Is(false))));
    }
    let change = BarrierChange::Nodes(1);
    let change = ClassicRequest::BarrierChange { name, change };
    // This change is refused once a node has arrived at the barrier, so no node waits there.
    assert_eq!(calls.request(Request::Classic(change)).await, Reply::Done);
}

/// PT-16: neither a disconnected client nor a long call keeps the daemon from continuing.
#[tokio::test(flavor = "current_thread")]
async fn long_call_ends_with_its_client_and_with_the_daemon() {
    let harness = GroupHarness::with(Alone::new);
    let (_answer, waited_for) = oneshot::channel::<Reply>();
    let (mut connection, client) = long_call(&harness);
    drop(client);
    let end = connection.wait_for(waited_for).await;
    assert!(matches!(end, Err(CloseReason::Closed)), "{end:?}");
    let (_answer, waited_for) = oneshot::channel::<Reply>();
    let (mut connection, mut client) = long_call(&harness);
    client.send(&Message::Request(is_bound(11))).await;
    let end_it = async {
        sleep(Duration::from_millis(50)).await;
        harness.harness.stopping.send_replace(true);
    };
    let (end, ()) = tokio::join!(connection.wait_for(waited_for), end_it);
    assert!(matches!(end, Err(CloseReason::DaemonStopping)), "{end:?}");
}

/// PT-16: the same if the client has sent another request, which waits. PT-13: one-way requests are
/// still handled.
#[tokio::test(flavor = "current_thread")]
async fn long_call_ends_with_its_client_despite_unread_requests() {
    let harness = GroupHarness::with(Alone::new);
    let (_calls, mut notices) = binder(&harness, 11).await;
    let (_answer, waited_for) = oneshot::channel::<Reply>();
    let (mut connection, mut client) = long_call(&harness);
    client.send(&Message::Request(is_bound(11))).await;
    client.send(&send(11, "last word")).await;
    let leave = async {
        sleep(Duration::from_millis(50)).await;
        drop(client);
    };
    let both = async { tokio::join!(connection.wait_for(waited_for), leave) };
    let (end, ()) = timeout(Duration::from_secs(10), both).await.expect("it holds its place");
    assert!(matches!(end, Err(CloseReason::Closed)), "{end:?}");
    connection.drain_one_way();
    drop(connection);
    assert_eq!(notices.receive().await, received(0, "last word"));
}

/// A client with two connections counts once, even if it sends no requests.
#[tokio::test(flavor = "current_thread")]
async fn clients_are_counted_not_connections() {
    let harness = GroupHarness::with(Alone::new);
    let connected = || harness.harness.context.clients.sessions.client_count();
    let (first, _notices) = pair(&harness).await;
    let (_second, _) = harness.greet(Channel::Stream).await;
    assert_eq!(connected(), 2);
    drop(first);
    while connected() != 1 {
        sleep(Duration::from_millis(1)).await;
    }
}
