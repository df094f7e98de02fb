//! Tests of the dispatcher with a node whose capacity the test controls.

use super::*;
use crate::{clients::queue::socket::split, engine::requests::group_list};
use bytes::Bytes;
use cman_io::waker::Waker;
use cman_ipc::{ErrorCode, GroupMessage};
use cman_replicated::{BarrierEvent, BarrierName, BarrierRequest, GroupError};
use cman_types::{ConfigId, GroupName, Incarnation, NodeId, Process};
use tokio::{net::UnixStream, sync::oneshot, task::yield_now};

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

fn first() -> Arc<[Session]> {
    Arc::new([Session(1)])
}

fn group() -> GroupName {
    GroupName::new(b"g").unwrap()
}

fn message(len: usize) -> Message {
    let payload = Bytes::from(vec![7; len]);
    let (sender, incarnation) = (process(), Incarnation(1));
    let message = GroupMessage { group: group(), sender, incarnation, number: 1, payload };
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

    /// Sends one-way messages of one byte each.
    fn send(&self, session: u64, bytes: &'static [u8]) {
        let request = |byte| NodeRequest { kind: send(Bytes::from_static(byte)), reply_to: None };
        self.push(session, true, bytes.chunks(1).map(request).collect());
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

    fn serve(&mut self, room: usize) -> bool {
        self.node.room = room;
        if room > 0 {
            self.dispatcher.capacity_available();
        }
        self.dispatch(Instant::ZERO)
    }

    fn dispatch(&mut self, now: Instant) -> bool {
        self.dispatcher.dispatch(now, |session, kind| self.node.execute(session, kind))
    }

    fn taken(&self) -> Vec<(u64, char)> {
        self.node.taken.iter().map(|(id, bytes)| (*id, bytes[0].into())).collect()
    }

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
    assert!(!harness.serve(2), "there is nothing to do until there is room");
    harness.send(1, b"d");
    let mut flushed = harness.request(1, true, NodeRequestKind::Flush);
    assert!(!harness.serve(0));
    assert!(flushed.try_recv().is_err(), "earlier requests are still pending");
    assert!(!harness.serve(9));
    assert_eq!(harness.taken(), [(1, 'a'), (1, 'b'), (1, 'c'), (1, 'd')]);
    assert_eq!(flushed.try_recv().unwrap(), Reply::Done);
}

#[test]
fn first_waiting_session_is_served_first() {
    let mut harness = Harness::new();
    harness.send(1, b"a");
    harness.serve(0);
    harness.send(2, b"b");
    harness.serve(0);
    harness.serve(1);
    harness.serve(1);
    assert_eq!(harness.taken(), [(1, 'a'), (2, 'b')]);
}

#[test]
fn busy_session_does_not_delay_others() {
    let mut harness = Harness::new();
    harness.send(1, [b'a'; 10 * REQUESTS_PER_SESSION].as_slice());
    harness.send(2, b"b");
    harness.serve(usize::MAX);
    let position = harness.taken().iter().position(|taken| *taken == (2, 'b'));
    assert_eq!(position, Some(REQUESTS_PER_SESSION));
    harness.send(1, [b'a'; REQUESTS_PER_RUN + 1].as_slice());
    assert!(harness.serve(usize::MAX), "datagrams come in between");
    assert!(!harness.serve(usize::MAX));
}

#[test]
fn request_that_does_not_wait_is_refused_at_capacity() {
    let mut harness = Harness::new();
    let mut sent = harness.request(1, false, send(Bytes::new()));
    let mut members = harness.request(1, false, NodeRequestKind::GroupMembers(group()));
    let mut list = harness.request(1, false, NodeRequestKind::ListGroups);
    harness.serve(0);
    match sent.try_recv().unwrap() {
        Reply::Error(error) => assert_eq!(error.code, ErrorCode::Busy),
        other => panic!("{other:?}"),
    }
    assert_eq!(members.try_recv().unwrap(), Reply::GroupMembers(vec![process()]));
    match list.try_recv().unwrap() {
        Reply::GroupList(list) => assert_eq!(list.groups[0].members, [process()]),
        other => panic!("{other:?}"),
    }
}

#[test]
fn refusals_are_returned_with_and_without_a_reply() {
    let mut harness = Harness::new();
    let leave = || NodeRequestKind::Service(GroupRequest::Leave { group: group() }.into());
    let mut left = harness.request(1, true, leave());
    harness.push(1, true, vec![NodeRequest { kind: leave(), reply_to: None }]);
    harness.serve(9);
    match left.try_recv().unwrap() {
        Reply::Error(error) => assert_eq!(error.code, ErrorCode::NotJoined),
        other => panic!("{other:?}"),
    }
    assert!(harness.flushed().is_empty(), "only messages are sent without waiting");
}

/// BR-05, G-18: an event of the node completes the request. It has no effect after the client has
/// disconnected.
#[test]
fn deferred_reply_is_sent_when_the_node_reports_it() {
    let mut harness = Harness::new();
    let name = BarrierName::new(b"b").unwrap();
    let wait = || NodeRequestKind::Service(BarrierRequest::Wait { name: name.clone() }.into());
    let mut first = harness.request(1, false, wait());
    let mut second = harness.request(2, false, wait());
    harness.serve(9);
    assert!(first.try_recv().is_err() && second.try_recv().is_err(), "no message has arrived");
    let done = || ClientEvent::Barrier(BarrierEvent { name: name.clone(), result: Ok(()) });
    harness.dispatcher.deliver(Session(2), done());
    assert_eq!(second.try_recv().unwrap(), Reply::Done);
    assert!(first.try_recv().is_err(), "it still waits");
    harness.push(1, false, vec![NodeRequest { kind: NodeRequestKind::Close, reply_to: None }]);
    harness.serve(9);
    assert_eq!(harness.node.closed, [1]);
    harness.dispatcher.deliver(Session(1), done());
    assert_eq!(first.try_recv(), Err(oneshot::error::TryRecvError::Closed));
}

#[test]
fn requests_before_a_disconnect_are_handled() {
    let mut harness = Harness::new();
    harness.send(1, b"ab");
    harness.push(1, true, vec![NodeRequest { kind: NodeRequestKind::Close, reply_to: None }]);
    harness.serve(1);
    assert!(harness.node.closed.is_empty());
    harness.serve(1);
    assert_eq!((harness.taken().len(), harness.node.closed.as_slice()), (2, [1].as_slice()));
}

#[test]
fn dropped_engine_events_are_reported() {
    let mut harness = Harness::new();
    for _ in 0..ENGINE_EVENTS_MAX + 7 {
        harness.dispatcher.publish(EngineEvent::Dropped);
    }
    assert_eq!(harness.flushed().events.len(), ENGINE_EVENTS_MAX);
    harness.dispatcher.publish(EngineEvent::Dropped);
    assert_eq!(harness.flushed().events.len(), 2, "the loss, and then the report");
}

/// CF-03: the cluster waits until each member has answered.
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
    let mut events = |from| {
        let events = harness.flushed().events.into_iter().skip(from);
        events.map(|queued| queued.event).collect::<Vec<_>>()
    };
    let kept = events(ENGINE_EVENTS_MAX);
    let [EngineEvent::Node(first), EngineEvent::Node(second)] = &kept[..] else {
        panic!("{kept:?}")
    };
    assert_eq!([&**first, &**second], [&switched(6), &switched(7)]);
    assert!(matches!(events(0)[..], [EngineEvent::Dropped]), "without another event");
}

#[test]
fn events_keep_their_place_among_the_messages_of_several_runs() {
    let mut harness = Harness::new();
    for _ in 0..2 {
        harness.dispatcher.send(first(), message(1));
        harness.dispatcher.publish(EngineEvent::Dropped);
        harness.dispatcher.send(first(), message(1));
        harness.dispatcher.flush();
    }
    let places = harness.flushed().events.into_iter().map(|event| event.messages_before);
    assert_eq!(places.collect::<Vec<_>>(), [1, 3]);
}

#[test]
fn data_pauses_for_the_client_thread_but_not_for_a_slow_client() {
    let mut harness = Harness::new();
    harness.send(1, b"a");
    harness.serve(1);
    let now = Instant::ZERO + Duration::from_secs(9);
    assert_eq!(harness.dispatcher.read_budget(now), ReadBudget::Datagrams(DATAGRAMS_MAX));
    for _ in 0..16 {
        harness.dispatcher.send(first(), message(1 << 20));
    }
    harness.dispatcher.flush();
    let again = now + BACKLOG_PAUSE;
    assert_eq!(
        harness.dispatcher.read_budget(now),
        ReadBudget::PausedUntil(again),
        "no client has read it"
    );
    assert_eq!(harness.flushed().messages.len(), 16);
    harness.client_queue.quota().reserve_events(16 << 20);
    assert_eq!(harness.dispatcher.check_readers(now), Some(vec![Session(1)]));
    assert_eq!(harness.dispatcher.read_budget(now), ReadBudget::Datagrams(DATAGRAMS_MAX));
    harness.client_queue.quota().on_written(15 << 20);
    let due = harness.dispatcher.readers_due().unwrap();
    assert_eq!(harness.dispatcher.check_readers(due), Some(vec![]));
    assert_eq!(harness.dispatcher.readers_due(), None);
}

/// the node may have room for one client and not for another.
#[test]
fn a_refused_session_does_not_hold_back_another() {
    let mut harness = Harness::new();
    harness.send(1, b"a");
    harness.serve(0);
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
    harness.serve(1);
    let recipients: Arc<[Session]> = (1..=100).map(Session).collect();
    harness.dispatcher.send(recipients, message(100_000));
    harness.dispatcher.after_read(80);
    harness.dispatcher.flush();
    let (bytes, flushed) = (harness.outbox.bytes(), harness.flushed());
    let [(recipients, _)] = &flushed.messages[..] else { panic!("{flushed:?}") };
    assert!(recipients.len() == 100 && bytes > 10_000_000);
    let share = |harness: &mut Harness| match harness.dispatcher.read_budget(Instant::ZERO) {
        ReadBudget::Datagrams(share) => share,
        later => panic!("no client is slow: {later:?}"),
    };
    let few = share(&mut harness);
    assert!((100..200).contains(&few), "{few} datagrams are much for a hundred");
    // These datagrams caused no events yet.
    harness.dispatcher.after_read(few);
    assert_eq!(share(&mut harness), 2 * few);
}

#[test]
fn node_at_capacity_is_not_tried_all_the_time() {
    let mut harness = Harness::new();
    harness.send(1, b"ab");
    harness.serve(0);
    harness.node.room = 1;
    harness.dispatch(Instant::ZERO);
    assert!(harness.taken().is_empty(), "the queue is still full");
    harness.dispatch(Instant::ZERO + FULL_RETRY_INTERVAL);
    assert_eq!(harness.taken(), [(1, 'a')], "it may have forgotten to");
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
    harness.serve(1);
    harness.dispatcher.send(first(), message(1));
    assert_eq!(harness.flushed().messages.len(), 1, "the end of the batch was not reported");
    harness.dispatcher.send(first(), message(1));
    assert_eq!(harness.flushed().messages.len(), 1, "what was taken may not be passed on yet");
    assert!(harness.outbox.take().is_empty());
    harness.dispatcher.send(first(), message(1));
    assert!(harness.flushed().is_empty());
    client.readable().await.unwrap();
    for (count, bytes) in [(INLINE_EVENTS_MAX + 1, 1), (1, INLINE_BYTES_MAX)] {
        for _ in 0..count {
            harness.dispatcher.send(first(), message(bytes));
        }
        assert_eq!(harness.flushed().messages.len(), count, "too many, and too long");
        assert!(harness.outbox.take().is_empty());
    }
}
