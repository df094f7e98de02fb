//! Tests of ports and barriers, from the client's socket to the real replicated state of a single
//! node and back. The test can make the node *full*, so that it accepts no requests.
//!
//! A *port* is a number to which clients send messages across the cluster. They are received by the
//! *binder*, which is the client that has bound the port. Sending is a *one-way* request, which has
//! no reply.

use super::{
    groups::{BLOCKED_AFTER, GroupHarness, Switches, TestNode},
    *,
};
use crate::engine::requests::dispatcher::RequestDispatcher;
use bytes::Bytes;
use cman_ipc::{
    ErrorCode, Notice,
    classic::{BarrierChange, PORT_MESSAGE_MAX},
};
use cman_node::Refused;
use cman_replicated::{ClientEvent, Output, ReplicatedState, Session, ViewInfo};
use cman_types::{BarrierName, Epoch, Incarnation, Instant, Member, MemberId, Salt, View, ViewId};
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

/// The replicated state of a node that is the only member.
struct Alone {
    me: MemberId,
    services: ReplicatedState,
    switches: Arc<Switches>,
    outputs: Vec<(Session, ClientEvent)>,
}

impl Alone {
    fn new(switches: Arc<Switches>) -> Self {
        let me = MemberId { node: node(), incarnation: Incarnation(1), salt: Salt::default() };
        let mut services = ReplicatedState::new(me, Duration::from_secs(2));
        let id = ViewId { epoch: Epoch(1), coordinator: me };
        let address = (Ipv4Addr::LOCALHOST, 5405).into();
        let view = View { id, members: vec![Member { id: me, address }] };
        services.on_view(
            Instant::ZERO,
            &ViewInfo { view: &view, transitional: &[me.node], departed: &[] },
        );
        Self { me, services, switches, outputs: Vec::new() }
    }

    /// Delivers what the node multicasts back to itself, and collects the events for clients.
    fn process_outputs(&mut self) {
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
                | Output::Job(_)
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
    fn execute(&mut self, id: Session, kind: &NodeRequestKind) -> Result<Reply, Refused> {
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
        self.process_outputs();
        Ok(Reply::Done)
    }

    fn deliver(&mut self, dispatcher: &mut RequestDispatcher) {
        for (id, event) in self.outputs.drain(..) {
            dispatcher.deliver(id, event);
        }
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

/// A message as its binder receives it. `port` is that of the *sender*, or 0 if the sender has
/// bound none.
fn received(port: u8, payload: impl Into<Bytes>) -> Option<Message> {
    let payload = payload.into();
    Some(Message::Notice(Notice::PortMessage { node: node(), port, payload }))
}

/// Opens the two connections of one client: for its calls, and for what it receives.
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

/// A binder also receives its own messages to all nodes. Each message names the port of its sender,
/// or 0 if the sender has none (PT-03, PT-07).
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

/// A port has one binder at a time, and a binder one port (PT-03, G-18).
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

/// A message must not be too long, or go to port 0, which belongs to the daemon (PT-07).
#[tokio::test(flavor = "current_thread")]
async fn invalid_port_message_closes_the_connection() {
    let harness = GroupHarness::with(Alone::new);
    for message in [send(11, vec![0; PORT_MESSAGE_MAX + 1]), send(0, "to the daemon")] {
        let (mut calls, _notices) = pair(&harness).await;
        calls.send(&message).await;
        assert_eq!(calls.receive_error().await, ErrorCode::Malformed);
        assert_eq!(calls.receive().await, None);
    }

    // The largest valid message arrives.
    let (mut calls, mut notices) = binder(&harness, 11).await;
    calls.send(&send(11, vec![7; PORT_MESSAGE_MAX])).await;
    assert_eq!(notices.receive().await, received(11, vec![7; PORT_MESSAGE_MAX]));
}

/// Binds and messages are not refused while the node is full. Instead, the client's socket is not
/// read (PT-13).
#[tokio::test(flavor = "current_thread")]
async fn sender_waits_for_capacity_and_nothing_is_lost() {
    let harness = GroupHarness::with(Alone::new);
    let (mut calls, mut notices) = binder(&harness, 11).await;
    harness.switches.full.store(true, Ordering::Relaxed);
    let message = encode(&send(11, vec![7; 1000])).unwrap();
    // The daemon stops reading at about 1 MiB of pending requests, far below these 4 MB.
    let messages_max = 4000;
    let (complete, offset) = calls.write_until_blocked(&message, messages_max).await;

    let (mut other, mut other_notices) = pair(&harness).await;
    assert_eq!(other.request(is_bound(11)).await, Reply::Is(true), "a query needs no room");
    other.send(&Message::Request(bind(12))).await;
    assert!(timeout(BLOCKED_AFTER, other.receive()).await.is_err(), "a bind waits too");

    // Everything continues when the node has room again.
    harness.switches.full.store(false, Ordering::Relaxed);
    calls.stream.write_all(&message[offset..]).await.unwrap();
    for _ in 0..=complete {
        assert_eq!(notices.receive().await, received(11, vec![7; 1000]));
    }
    assert_eq!(other.receive().await, Some(Message::Reply(Reply::Done)));
    assert!(matches!(other_notices.receive().await, Some(Message::Notice(_))));
}

/// Each message that a client has written completely is sent, even if the client disconnects before
/// the node has room for it (PT-13).
#[tokio::test(flavor = "current_thread")]
async fn messages_sent_before_a_disconnect_are_not_lost() {
    let harness = GroupHarness::with(Alone::new);
    let (_calls, mut notices) = binder(&harness, 11).await;
    let (mut sender, sender_notices) = pair(&harness).await;
    harness.switches.full.store(true, Ordering::Relaxed);
    let message = encode(&send(11, vec![7; 1000])).unwrap();
    let (complete, _) = sender.write_until_blocked(&message, usize::MAX).await;

    drop((sender_notices, sender));
    sleep(BLOCKED_AFTER).await;

    harness.switches.full.store(false, Ordering::Relaxed);
    for number in 0..complete {
        assert_eq!(notices.receive().await, received(0, vec![7; 1000]), "{number} of {complete}");
    }
}

/// A binder that does not read is disconnected when its queue is full (PT-14).
#[tokio::test(flavor = "current_thread")]
async fn only_the_slow_binder_is_disconnected() {
    let harness = GroupHarness::with(Alone::new);
    let (mut calls, mut notices) = binder(&harness, 11).await;
    let (mut sender, mut sender_notices) = binder(&harness, 12).await;

    // Send to port 11 until its binder, which reads nothing, has lost it.
    let message = encode(&send(11, vec![7; PORT_MESSAGE_MAX])).unwrap().repeat(100);
    let mut sent = 0;
    while sender.request(is_bound(11)).await == Reply::Is(true) {
        sender.stream.write_all(&message).await.unwrap();
        sent += 100;
    }
    // That takes roughly the 64 MiB that may wait for a client that does not read.
    assert!((30_000..100_000).contains(&sent), "{sent} messages");

    // Its connections end, after some of the messages and an error.
    assert_eq!(calls.receive().await, None);
    while let Some(message) = notices.receive().await {
        let is_last = matches!(message, Message::Reply(Reply::Error(_)));
        assert!(is_last || Some(message) == received(12, vec![7; PORT_MESSAGE_MAX]));
    }

    sender.send(&send(12, "still there")).await;
    assert_eq!(sender_notices.receive().await, received(12, "still there"));
}

/// Returns a connection that the test drives itself, and the client's end. The test simulates a
/// *long call*, whose reply may take any time, with [`ClientConnection::wait_for`].
fn long_call(harness: &GroupHarness) -> (ClientConnection, Client) {
    let (ours, theirs) = UnixStream::pair().unwrap();
    let (reader, _) = socket::split(theirs).unwrap();
    let stopping = harness.harness.stopping.subscribe();
    let queue = ClientQueue::new(&Arc::default());
    let signals = CloseSignals { queues: [queue.clone(), queue], stopping };
    let reader = RequestReader::new(reader, signals, &Default::default());
    let context = harness.harness.context.clone();
    let streaming = false;
    let connection = ClientConnection::new(reader, Peer::root(Access::Public), streaming, context);
    (connection, Client { stream: ours, decoder: Decoder::new() })
}

/// One-way requests are handled during a long call, but only up to the next request that needs a
/// reply (PT-16).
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

        // The message behind this query is held back, so that of another client overtakes it.
        client.send(&Message::Request(is_bound(11))).await;
        client.send(&send(11, "after the question")).await;
        calls.send(&send(11, "of another")).await;
        assert_eq!(notices.receive().await, received(11, "of another"));
        answer.send(Reply::Done).unwrap();
    };
    let (answered, ()) = tokio::join!(connection.wait_for(waited_for), exchange);
    assert_eq!(answered.unwrap().unwrap(), Reply::Done);

    // After the call, the query is handled, and then the message behind it.
    let next = connection.next_message().await.unwrap();
    assert_eq!(next, Message::Request(is_bound(11)));
    client.send(&Message::Request(is_bound(12))).await;
    assert_eq!(connection.next_message().await.unwrap(), Message::Request(is_bound(12)));
    drop(connection);
    assert_eq!(notices.receive().await, received(0, "after the question"));
}

/// A thread of a program may be cancelled while it waits at a barrier, and the program may then
/// continue to use the connection (PT-16).
#[tokio::test(flavor = "current_thread")]
async fn another_request_ends_the_wait_at_a_barrier() {
    let harness = GroupHarness::with(Alone::new);
    let (mut calls, _notices) = pair(&harness).await;
    let name = BarrierName::new(b"b").unwrap();
    let register = ClassicRequest::BarrierRegister { name: name.clone(), flags: 0, nodes: 2 };
    assert_eq!(calls.request(Request::Classic(register)).await, Reply::Done);

    // The barrier needs two nodes, so a wait never succeeds. After a new request, the first reply
    // ends the wait, and the second answers that request.
    for _ in 0..3 {
        let wait = ClassicRequest::BarrierWait { name: name.clone() };
        calls.send(&Message::Request(Request::Classic(wait))).await;
        let Reply::Error(error) = calls.request(is_bound(11)).await else { panic!("no error") };
        assert_eq!(error.code, ErrorCode::TimedOut);
        assert_eq!(calls.receive().await, Some(Message::Reply(Reply::Is(false))));
    }

    let change = BarrierChange::Nodes(1);
    let change = ClassicRequest::BarrierChange { name, change };
    // This change would be refused if the node still counted as waiting at the barrier.
    assert_eq!(calls.request(Request::Classic(change)).await, Reply::Done);
}

/// A call that is never answered ends when its client disconnects, or the daemon stops (PT-16).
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
    let stop_daemon = async {
        sleep(Duration::from_millis(50)).await;
        harness.harness.stopping.send_replace(true);
    };
    let (end, ()) = tokio::join!(connection.wait_for(waited_for), stop_daemon);
    assert!(matches!(end, Err(CloseReason::DaemonStopping)), "{end:?}");
}

/// The disconnect is noticed even while the socket is not read because another request is waiting
/// (PT-16). One-way requests behind that request are still handled (PT-13).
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
    let (end, ()) =
        timeout(Duration::from_secs(10), both).await.expect("the disconnect ends the call");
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
