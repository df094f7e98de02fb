//! Tests of the dispatcher, which passes the requests of clients (*sessions*) to the cluster
//! protocol (the *node*), and queues the node's events in the outbox for the client thread. A fake
//! node lets each test control how many messages the node has room for.

use super::*;
use crate::{clients::queue::socket::split, engine::requests::group_list};
use bytes::Bytes;
use cman_io::waker::Waker;
use cman_ipc::{ErrorCode, GroupMessage};
use cman_replicated::{BarrierEvent, BarrierName, BarrierRequest, GroupError};
use cman_types::{ConfigId, GroupName, Incarnation, NodeId, Process};
use tokio::{net::UnixStream, sync::oneshot, task::yield_now};

/// Values of `waits_for_capacity`: what a request does while the node is full.
const WAITS: bool = true;
const FAILS_IF_FULL: bool = false;
/// More room than any request of the test needs.
const PLENTY: usize = 9;

/// A node that accepts `room` messages and records them.
#[derive(Debug, Default)]
struct FakeNode {
    room: usize,
    taken: Vec<(u64, Bytes)>,
    closed: Vec<u64>,
}

impl FakeNode {
    fn execute(&mut self, id: Session, kind: &NodeRequestKind) -> Result<Reply, Refused> {
        match kind {
            NodeRequestKind::Service(ClientRequest::Group(request)) => match request.clone() {
                GroupRequest::Send { .. } if self.room == 0 => return Err(Refused::Full),
                GroupRequest::Send { payload, .. } => {
                    self.room -= 1;
                    self.taken.push((id.0, payload));
                }
                GroupRequest::Leave { group } => {
                    return Err(Refused::Client(GroupError::NotJoined { group }.into()));
                }
                _ => {}
            },
            NodeRequestKind::Close => self.closed.push(id.0),
            NodeRequestKind::ListGroups => {
                return Ok(group_list::list_reply(
                    [(&group(), [process()].as_slice())].into_iter(),
                ));
            }
            NodeRequestKind::GroupMembers(_) => return Ok(Reply::GroupMembers(vec![process()])),
            _ => {}
        }
        Ok(Reply::Done)
    }
}

fn process() -> Process {
    Process { node: NodeId::new(1).unwrap(), pid: 9 }
}

fn session_one() -> Arc<[Session]> {
    Arc::new([Session(1)])
}

fn group() -> GroupName {
    GroupName::new(b"g").unwrap()
}

fn message(len: usize) -> Message {
    let payload = Bytes::from(vec![7; len]);
    let message = GroupMessage {
        group: group(),
        sender: process(),
        incarnation: Incarnation(1),
        number: 1,
        payload,
    };
    Message::Group(GroupEvent::Message(message))
}

/// A dispatcher with its queues, node and client.
struct Harness {
    inbox: Inbox,
    outbox: Outbox,
    dispatcher: RequestDispatcher,
    node: FakeNode,
    client_queue: Arc<ClientQueue>,
}

impl Harness {
    fn new() -> Self {
        let inbox = Inbox::new(Waker::new().unwrap());
        let outbox = Outbox::default();
        let dispatcher = RequestDispatcher::new(inbox.clone(), outbox.clone());
        Self {
            inbox,
            outbox,
            dispatcher,
            node: FakeNode::default(),
            client_queue: ClientQueue::new(&Arc::default()),
        }
    }

    fn push(&self, session: u64, waits_for_capacity: bool, requests: Vec<NodeRequest>) {
        self.inbox.push(Batch {
            session: Session(session),
            client_queue: self.client_queue.clone(),
            waits_for_capacity,
            requests,
        });
    }

    /// Sends each byte as a message that expects no reply.
    fn send(&self, session: u64, bytes: &'static [u8]) {
        let request = |byte| NodeRequest { kind: send(Bytes::from_static(byte)), reply_to: None };
        self.push(session, WAITS, bytes.chunks(1).map(request).collect());
    }

    fn request(
        &self,
        session: u64,
        waits_for_capacity: bool,
        kind: NodeRequestKind,
    ) -> oneshot::Receiver<Reply> {
        let (sender, answer) = oneshot::channel();
        self.push(session, waits_for_capacity, vec![NodeRequest { kind, reply_to: Some(sender) }]);
        answer
    }

    /// Gives the node room for this many messages, and dispatches. Returns whether requests are
    /// left that could be handled at once.
    fn run_with_room(&mut self, room: usize) -> bool {
        self.node.room = room;
        if room > 0 {
            self.dispatcher.capacity_available();
        }
        self.dispatch(Instant::ZERO)
    }

    fn dispatch(&mut self, now: Instant) -> bool {
        self.dispatcher.dispatch(now, |session, kind| self.node.execute(session, kind))
    }

    /// The session and the first byte of each message that the node has accepted.
    fn taken(&self) -> Vec<(u64, char)> {
        self.node.taken.iter().map(|(id, bytes)| (*id, bytes[0].into())).collect()
    }

    /// Ends the run, and takes the contents of the outbox, as the client thread would.
    fn flushed(&mut self) -> Outgoing {
        self.dispatcher.flush();
        self.outbox.take()
    }
}

fn send(payload: Bytes) -> NodeRequestKind {
    NodeRequestKind::Service(GroupRequest::Send { group: group(), payload, safe: false }.into())
}

#[test]
fn requests_of_a_session_stay_in_order_and_wait_for_capacity() {
    let mut harness = Harness::new();
    harness.send(1, b"abc");
    assert!(!harness.run_with_room(2), "there is nothing to do until there is room");

    harness.send(1, b"d");
    let mut flushed = harness.request(1, WAITS, NodeRequestKind::Flush);
    assert!(!harness.run_with_room(0));
    assert!(flushed.try_recv().is_err(), "earlier requests are still pending");

    assert!(!harness.run_with_room(PLENTY));
    assert_eq!(harness.taken(), [(1, 'a'), (1, 'b'), (1, 'c'), (1, 'd')]);
    assert_eq!(flushed.try_recv().unwrap(), Reply::Done);
}

#[test]
fn first_waiting_session_is_served_first() {
    let mut harness = Harness::new();
    harness.send(1, b"a");
    harness.run_with_room(0);
    harness.send(2, b"b");
    harness.run_with_room(0);

    harness.run_with_room(1);
    harness.run_with_room(1);
    assert_eq!(harness.taken(), [(1, 'a'), (2, 'b')]);
}

#[test]
fn busy_session_does_not_delay_others() {
    let mut harness = Harness::new();
    harness.send(1, [b'a'; 10 * REQUESTS_PER_SESSION].as_slice());
    harness.send(2, b"b");
    harness.run_with_room(usize::MAX);
    let position = harness.taken().iter().position(|taken| *taken == (2, 'b'));
    assert_eq!(position, Some(REQUESTS_PER_SESSION));

    // Nor does it delay the reading of datagrams: the rest is left to the next run.
    harness.send(1, [b'a'; REQUESTS_PER_RUN + 1].as_slice());
    assert!(harness.run_with_room(usize::MAX), "one request is left");
    assert!(!harness.run_with_room(usize::MAX));
}

#[test]
fn request_that_does_not_wait_is_refused_at_capacity() {
    let mut harness = Harness::new();
    let mut sent = harness.request(1, FAILS_IF_FULL, send(Bytes::new()));
    let mut members = harness.request(1, FAILS_IF_FULL, NodeRequestKind::GroupMembers(group()));
    let mut list = harness.request(1, FAILS_IF_FULL, NodeRequestKind::ListGroups);
    harness.run_with_room(0);

    match sent.try_recv().unwrap() {
        Reply::Error(error) => assert_eq!(error.code, ErrorCode::Busy),
        other => panic!("{other:?}"),
    }

    // Queries need no room, and are answered.
    assert_eq!(members.try_recv().unwrap(), Reply::GroupMembers(vec![process()]));
    match list.try_recv().unwrap() {
        Reply::GroupList(list) => assert_eq!(list.groups[0].members, [process()]),
        other => panic!("{other:?}"),
    }
}

#[test]
fn refusals_are_returned_with_and_without_a_reply() {
    let mut harness = Harness::new();
    // The fake node refuses every request to leave a group.
    let leave = || NodeRequestKind::Service(GroupRequest::Leave { group: group() }.into());
    let mut left = harness.request(1, WAITS, leave());
    harness.push(1, WAITS, vec![NodeRequest { kind: leave(), reply_to: None }]);
    harness.run_with_room(PLENTY);

    match left.try_recv().unwrap() {
        Reply::Error(error) => assert_eq!(error.code, ErrorCode::NotJoined),
        other => panic!("{other:?}"),
    }
    assert!(harness.flushed().is_empty(), "only a refused group message causes an event");
}

/// The wait for a barrier is answered by a later event of the node. That event has no effect after
/// the client has disconnected (BR-05, G-18).
#[test]
fn deferred_reply_is_sent_when_the_node_reports_it() {
    let mut harness = Harness::new();
    let name = BarrierName::new(b"b").unwrap();
    let wait = || NodeRequestKind::Service(BarrierRequest::Wait { name: name.clone() }.into());
    let mut first = harness.request(1, FAILS_IF_FULL, wait());
    let mut second = harness.request(2, FAILS_IF_FULL, wait());
    harness.run_with_room(PLENTY);
    assert!(first.try_recv().is_err() && second.try_recv().is_err(), "no message has arrived");

    // The event for session 2 completes only its request.
    let done = || ClientEvent::Barrier(BarrierEvent { name: name.clone(), result: Ok(()) });
    harness.dispatcher.deliver(Session(2), done());
    assert_eq!(second.try_recv().unwrap(), Reply::Done);
    assert!(first.try_recv().is_err(), "it still waits");

    // Session 1 disconnects before its event arrives.
    harness.push(
        1,
        FAILS_IF_FULL,
        vec![NodeRequest { kind: NodeRequestKind::Close, reply_to: None }],
    );
    harness.run_with_room(PLENTY);
    assert_eq!(harness.node.closed, [1]);
    harness.dispatcher.deliver(Session(1), done());
    assert_eq!(first.try_recv(), Err(oneshot::error::TryRecvError::Closed));
}

#[test]
fn requests_before_a_disconnect_are_handled() {
    let mut harness = Harness::new();
    harness.send(1, b"ab");
    harness.push(1, WAITS, vec![NodeRequest { kind: NodeRequestKind::Close, reply_to: None }]);
    harness.run_with_room(1);
    assert!(harness.node.closed.is_empty());
    harness.run_with_room(1);
    assert_eq!(harness.taken().len(), 2);
    assert_eq!(harness.node.closed, [1]);
}

#[test]
fn dropped_engine_events_are_reported() {
    let mut harness = Harness::new();
    // Any event would do to fill the queue. The last 7 do not fit.
    for _ in 0..ENGINE_EVENTS_MAX + 7 {
        harness.dispatcher.publish(EngineEvent::Dropped);
    }
    assert_eq!(harness.flushed().events.len(), ENGINE_EVENTS_MAX);

    harness.dispatcher.publish(EngineEvent::Dropped);
    assert_eq!(harness.flushed().events.len(), 2, "the report of the loss, and the new event");
}

/// The cluster waits until each member has answered a new configuration, so these events must get
/// through even if the queue is full (CF-03).
#[test]
fn events_about_configurations_are_not_dropped() {
    let mut harness = Harness::new();
    for _ in 0..=ENGINE_EVENTS_MAX {
        harness.dispatcher.publish(EngineEvent::Port { port: 1, bound: true });
    }
    let switched = |version| {
        let id = ConfigId { version, hash: 0 };
        Event::ConfigSwitched { id, agreed: true }
    };
    for version in [6, 7] {
        harness.dispatcher.publish(EngineEvent::Node(switched(version).into()));
    }

    let mut events_after = |skipped| {
        let events = harness.flushed().events.into_iter().skip(skipped);
        events.map(|queued| queued.event).collect::<Vec<_>>()
    };
    let kept = events_after(ENGINE_EVENTS_MAX);
    let [EngineEvent::Node(first), EngineEvent::Node(second)] = &kept[..] else {
        panic!("{kept:?}")
    };
    assert_eq!([&**first, &**second], [&switched(6), &switched(7)]);
    assert!(
        matches!(events_after(0)[..], [EngineEvent::Dropped]),
        "the loss is reported by itself"
    );
}

#[test]
fn events_keep_their_place_among_the_messages_of_several_runs() {
    let mut harness = Harness::new();
    for _ in 0..2 {
        harness.dispatcher.send(session_one(), message(1));
        harness.dispatcher.publish(EngineEvent::Dropped);
        harness.dispatcher.send(session_one(), message(1));
        harness.dispatcher.flush();
    }

    // Each run has a message, an event and another message. So one message precedes the first
    // event, and three precede the second.
    let places = harness.flushed().events.into_iter().map(|event| event.messages_before);
    assert_eq!(places.collect::<Vec<_>>(), [1, 3]);
}

#[test]
fn data_pauses_for_the_client_thread_but_not_for_a_slow_client() {
    let mut harness = Harness::new();
    harness.send(1, b"a");
    harness.run_with_room(1);
    let now = Instant::ZERO + Duration::from_secs(9);
    assert_eq!(harness.dispatcher.read_budget(now), ReadBudget::Datagrams(DATAGRAMS_MAX));

    // Reading pauses while 16 MiB are waiting in the outbox.
    for _ in 0..16 {
        harness.dispatcher.send(session_one(), message(1 << 20));
    }
    harness.dispatcher.flush();
    let again = now + BACKLOG_PAUSE;
    assert_eq!(
        harness.dispatcher.read_budget(now),
        ReadBudget::PausedUntil(again),
        "the client thread is behind"
    );

    // Once they have moved on to the client's queue, that client is slow, but reading resumes.
    assert_eq!(harness.flushed().messages.len(), 16);
    harness.client_queue.quota().reserve_events(16 << 20);
    assert_eq!(harness.dispatcher.check_readers(now), Some(vec![Session(1)]));
    assert_eq!(harness.dispatcher.read_budget(now), ReadBudget::Datagrams(DATAGRAMS_MAX));

    // The client catches up: 1 MiB of unread messages is not enough to count as slow.
    harness.client_queue.quota().on_written(15 << 20);
    let due = harness.dispatcher.readers_due().unwrap();
    assert_eq!(harness.dispatcher.check_readers(due), Some(vec![]));
    assert_eq!(harness.dispatcher.readers_due(), None);
}

/// The node may have room for one client and not for another, for example if only the receivers of
/// the first are slow.
#[test]
fn a_refused_session_does_not_hold_back_another() {
    let mut harness = Harness::new();
    harness.send(1, b"a");
    harness.run_with_room(0);
    harness.node.room = 2;
    harness.send(2, b"b");
    harness.dispatch(Instant::ZERO);
    assert_eq!(harness.taken(), [(2, 'b')]);
}

#[test]
fn event_for_many_recipients_is_queued_once_and_limits_reading() {
    let mut harness = Harness::new();
    let queues: Vec<_> = (0..100).map(|_| ClientQueue::new(&Arc::default())).collect();
    for (client_queue, session) in queues.iter().zip(1..) {
        let client_queue = client_queue.clone();
        harness.inbox.push(Batch {
            session: Session(session),
            client_queue,
            waits_for_capacity: true,
            requests: vec![],
        });
    }
    harness.run_with_room(1);

    // 80 datagrams bring one message of 100 kB for 100 recipients.
    let recipients: Arc<[Session]> = (1..=100).map(Session).collect();
    harness.dispatcher.send(recipients, message(100_000));
    harness.dispatcher.after_read(80);
    harness.dispatcher.flush();
    let bytes = harness.outbox.bytes();
    let flushed = harness.flushed();
    let [(recipients, _)] = &flushed.messages[..] else { panic!("{flushed:?}") };
    assert!(recipients.len() == 100 && bytes > 10_000_000);

    // That lowers the number of datagrams that the next run may read. Each one counts as 10 MB / 80
    // / `RECIPIENTS_AT_COST_OF_ONE`, and about 134 of those make `BACKLOG_BYTES_MAX`.
    let limit = |harness: &mut Harness| match harness.dispatcher.read_budget(Instant::ZERO) {
        ReadBudget::Datagrams(limit) => limit,
        later => panic!("no client is slow: {later:?}"),
    };
    let few = limit(&mut harness);
    assert!((100..200).contains(&few), "the limit is {few} datagrams");

    // After a run that causes no events, the limit only doubles.
    harness.dispatcher.after_read(few);
    assert_eq!(limit(&mut harness), 2 * few);
}

#[test]
fn node_at_capacity_is_not_tried_all_the_time() {
    let mut harness = Harness::new();
    harness.send(1, b"ab");
    harness.run_with_room(0);

    // The node has room again, but does not report it.
    harness.node.room = 1;
    harness.dispatch(Instant::ZERO);
    assert!(harness.taken().is_empty(), "the node is not tried again at once");
    harness.dispatch(Instant::ZERO + FULL_RETRY_INTERVAL);
    assert_eq!(harness.taken(), [(1, 'a')], "it is tried after the interval");
}

#[tokio::test(flavor = "current_thread")]
async fn few_events_are_written_inline_if_the_outbox_is_drained() {
    let mut harness = Harness::new();
    let (stream, client) = UnixStream::pair().unwrap();
    let (_reader, writer) = split(stream).unwrap();
    let client_queue = harness.client_queue.clone();
    tokio::spawn(async move { client_queue.run_writer(writer).await });
    yield_now().await;
    harness.send(1, b"a");
    harness.run_with_room(1);

    // Until the client thread has found the outbox empty, it may still be delivering messages. So
    // even a small message goes through the outbox.
    harness.dispatcher.send(session_one(), message(1));
    assert_eq!(harness.flushed().messages.len(), 1, "the outbox was never found empty");
    harness.dispatcher.send(session_one(), message(1));
    assert_eq!(harness.flushed().messages.len(), 1, "what was taken may not be passed on yet");

    // After that, it is written directly to the socket.
    assert!(harness.outbox.take().is_empty());
    harness.dispatcher.send(session_one(), message(1));
    assert!(harness.flushed().is_empty());
    client.readable().await.unwrap();

    // Too many messages, or too many bytes, go through the outbox again.
    for (count, bytes) in [(INLINE_EVENTS_MAX + 1, 1), (1, INLINE_BYTES_MAX)] {
        for _ in 0..count {
            harness.dispatcher.send(session_one(), message(bytes));
        }
        assert_eq!(harness.flushed().messages.len(), count, "too many, and too long");
        assert!(harness.outbox.take().is_empty());
    }
}
