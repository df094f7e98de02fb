//! Tests of messages to process groups, from the client's socket to a fake *node* and back. The
//! node stands for the cluster protocol, and the test can make it *full*, so that it accepts no
//! messages.
//!
//! A client either uses one *stream* connection, on which messages get no reply, or one connection
//! for *calls* and a second one for events. The second presents a *ticket* that was issued on the
//! first.

use super::*;
use crate::engine::requests::dispatcher::RequestDispatcher;
use cman_ipc::reply::GroupListChunk;
use cman_ipc::{GroupConfig, GroupEvent, GroupMessage, GroupRefused};
use cman_node::Refused;
use cman_replicated::{ClientRequest, GroupError, GroupRequest, Session};
use cman_types::{GroupName, Incarnation, Instant, Process, group::Reason};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A write or a request that takes this long counts as blocked.
pub(super) const BLOCKED_AFTER: Duration = Duration::from_millis(300);

/// The process id with which every client joins.
const PID: u32 = 9;

/// Controls the node, and shows what happened to it.
#[derive(Debug, Default)]
pub(super) struct Switches {
    pub(super) full: AtomicBool,
    /// The total size of the payloads that the node has accepted.
    accepted_bytes: AtomicUsize,
    /// Set by the node when a client has disconnected.
    closed: AtomicBool,
    /// Ends the thread of the node.
    ended: AtomicBool,
}

/// Replaces the node of the engine thread.
pub(super) trait TestNode: Send + 'static {
    fn execute(&mut self, id: Session, kind: &NodeRequestKind) -> Result<Reply, Refused>;

    /// Passes on the new events.
    fn deliver(&mut self, dispatcher: &mut RequestDispatcher);
}

/// A node with one process in one group.
struct Alone {
    switches: Arc<Switches>,
    outputs: Vec<(Session, GroupEvent)>,
}

impl TestNode for Alone {
    fn execute(&mut self, id: Session, kind: &NodeRequestKind) -> Result<Reply, Refused> {
        match kind {
            NodeRequestKind::Service(ClientRequest::Group(request)) => {
                let event = self.handle_request(request.clone())?;
                self.outputs.push((id, event));
            }
            NodeRequestKind::Close => self.switches.closed.store(true, Ordering::Release),
            NodeRequestKind::Flush => {}
            NodeRequestKind::ListGroups => {
                let members: Vec<Process> = (0..LARGE_GROUP_MEMBERS).map(process).collect();
                let groups = [(&chat(), members.as_slice()), (&other(), members.as_slice())];
                return Ok(group_list::list_reply(groups.into_iter()));
            }
            NodeRequestKind::GroupMembers(_) => return Ok(Reply::GroupMembers(vec![process(PID)])),
            other => panic!("{other:?}"),
        }
        Ok(Reply::Done)
    }

    fn deliver(&mut self, dispatcher: &mut RequestDispatcher) {
        for (id, event) in self.outputs.drain(..) {
            dispatcher.send(Arc::new([id]), Message::Group(event));
        }
    }
}

impl Alone {
    fn handle_request(&self, request: GroupRequest) -> Result<GroupEvent, Refused> {
        match request {
            GroupRequest::Join { group, pid } => {
                let joined = vec![(process(pid), Reason::Join)];
                let members = vec![process(pid)];
                Ok(GroupEvent::Config(GroupConfig { group, members, left: Vec::new(), joined }))
            }
            GroupRequest::Send { .. } if self.switches.full.load(Ordering::Relaxed) => {
                Err(Refused::Full)
            }
            GroupRequest::Send { group, .. } if group != chat() => {
                Err(Refused::Client(GroupError::NotJoined { group }.into()))
            }
            GroupRequest::Send { group, payload, .. } => {
                self.switches.accepted_bytes.fetch_add(payload.len(), Ordering::Relaxed);
                let message = GroupMessage {
                    group,
                    sender: process(PID),
                    incarnation: Incarnation(1),
                    number: 1,
                    payload,
                };
                Ok(GroupEvent::Message(message))
            }
            other => panic!("{other:?}"),
        }
    }
}

fn process(pid: u32) -> Process {
    Process { node: NodeId::new(1).unwrap(), pid }
}

/// A group of this size fills a whole chunk of the list of groups.
const LARGE_GROUP_MEMBERS: u32 = 10_000;

fn other() -> GroupName {
    GroupName::new(b"other").unwrap()
}

fn chat() -> GroupName {
    GroupName::new(b"chat").unwrap()
}

fn send(group: GroupName, len: usize) -> Request {
    Request::GroupSend { group, payload: vec![7; len].into(), safe: false }
}

/// A harness with a thread that runs the fake node, and a task that delivers its events to the
/// clients.
pub(super) struct GroupHarness {
    pub(super) harness: Harness,
    pub(super) switches: Arc<Switches>,
}

impl Drop for GroupHarness {
    fn drop(&mut self) {
        self.switches.ended.store(true, Ordering::Relaxed);
    }
}

impl GroupHarness {
    fn new() -> Self {
        Self::with(|switches| Alone { switches, outputs: Vec::new() })
    }

    pub(super) fn with<N: TestNode>(node: impl FnOnce(Arc<Switches>) -> N) -> Self {
        let harness = Harness::new();
        let switches = Arc::new(Switches::default());
        let outbox = Outbox::default();
        let mut dispatcher = RequestDispatcher::new(harness.inbox.clone(), outbox.clone());
        let mut node = node(switches.clone());

        let node_switches = switches.clone();
        thread::spawn(move || {
            while !node_switches.ended.load(Ordering::Relaxed) {
                if !node_switches.full.load(Ordering::Relaxed) {
                    dispatcher.capacity_available();
                }
                dispatcher.dispatch(Instant::ZERO, |id, kind| node.execute(id, kind));
                node.deliver(&mut dispatcher);
                dispatcher.flush();
                thread::sleep(Duration::from_micros(100));
            }
        });

        let sessions = harness.context.clients.sessions.clone();
        tokio::spawn(async move {
            loop {
                for (recipients, message) in outbox.next().await.messages {
                    sessions.send(&recipients, message);
                }
            }
        });
        Self { harness, switches }
    }

    /// Opens a connection of this kind. Returns its ticket, too.
    pub(super) async fn greet(&self, channel: Channel) -> (Client, Option<Ticket>) {
        let mut client = self.harness.client(Access::Public);
        client.send(&Message::Hello(Hello { channel, ..Hello::from_program("test") })).await;
        match client.receive().await {
            Some(Message::Welcome(welcome)) => (client, welcome.session.unwrap().ticket),
            other => panic!("{other:?}"),
        }
    }

    /// Opens a stream connection that is a member of the chat group.
    async fn member(&self) -> Client {
        let (mut client, _) = self.greet(Channel::Stream).await;
        client.send(&Message::Request(Request::GroupJoin { group: chat(), pid: PID })).await;
        let received = [client.receive().await.unwrap(), client.receive().await.unwrap()];
        assert!(received.contains(&Message::Reply(Reply::Done)), "{received:?}");
        client
    }

    /// Opens separate connections for calls and events of a member of the chat group.
    async fn pair(&self) -> (Client, Client) {
        let (mut calls, ticket) = self.greet(Channel::Calls).await;
        let (mut events, _) = self.greet(Channel::Events(ticket.unwrap())).await;
        let join = Request::GroupJoin { group: chat(), pid: PID };
        assert_eq!(calls.request(join).await, Reply::Done);
        assert!(matches!(events.receive_event().await, GroupEvent::Config(_)));
        (calls, events)
    }

    async fn wait_until(&self, condition: impl Fn(&Switches) -> bool) {
        for _ in 0..20_000 {
            if condition(&self.switches) {
                return;
            }
            sleep(Duration::from_millis(1)).await;
        }
        panic!("it did not happen");
    }
}

impl Client {
    /// Writes `message` again and again, until the daemon stops reading. Returns the number of
    /// complete messages, and how many bytes of the next one were written. Panics if `limit`
    /// complete messages do not block the socket.
    pub(super) async fn write_until_blocked(
        &mut self,
        message: &[u8],
        limit: usize,
    ) -> (usize, usize) {
        let mut complete = 0;
        let mut offset = 0;
        while let Ok(length) = timeout(BLOCKED_AFTER, self.stream.write(&message[offset..])).await {
            offset += length.unwrap();
            complete += offset / message.len();
            offset %= message.len();
            assert!(complete < limit, "the daemon reads too much while the node is full");
        }
        (complete, offset)
    }

    async fn receive_event(&mut self) -> GroupEvent {
        match self.receive().await {
            Some(Message::Group(event)) => event,
            other => panic!("{other:?}"),
        }
    }

    /// Receives a group message, and returns the length of its payload.
    async fn receive_payload(&mut self) -> usize {
        match self.receive_event().await {
            GroupEvent::Message(message) => message.payload.len(),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "current_thread")]
async fn stream_messages_return_in_order_without_replies() {
    let harness = GroupHarness::new();
    let mut client = harness.member().await;
    let lengths = [1, 100_000, 0, 4 << 20, 7];
    for len in lengths {
        client.send(&Message::Request(send(chat(), len))).await;
        assert_eq!(client.receive_payload().await, len);
    }

    // A message to a group that the client has not joined is refused with an event.
    client.send(&Message::Request(send(GroupName::new(b"other").unwrap(), 1))).await;
    match client.receive_event().await {
        GroupEvent::Refused(GroupRefused { error, .. }) => {
            assert_eq!(error.code, ErrorCode::NotJoined);
        }
        other => panic!("{other:?}"),
    }

    // Other requests still have replies.
    assert_eq!(client.request(Request::GroupFlush).await, Reply::Done);
    let members = client.request(Request::GroupMembers { group: chat() }).await;
    assert_eq!(members, Reply::GroupMembers(vec![process(PID)]));
}

#[tokio::test(flavor = "current_thread")]
async fn incomplete_large_messages_use_a_bounded_number_of_slots() {
    let harness = GroupHarness::new();
    let mut member = harness.member().await;

    // Take all slots with clients that send only the beginning of a large message.
    let begun = encode(&Message::Request(send(chat(), 4 << 20))).unwrap();
    let mut unfinished = Vec::new();
    while harness.harness.context.clients.large_messages.free() > 0 {
        let (mut client, _) = harness.greet(Channel::Stream).await;
        client.stream.write_all(&begun[..1000]).await.unwrap();
        unfinished.push(client);
        sleep(Duration::from_millis(1)).await;
    }

    member.send(&Message::Request(send(chat(), 60_000))).await;
    assert_eq!(member.receive_payload().await, 60_000, "a smaller message needs no slot");

    // A large message waits until one of those clients disconnects.
    let large = encode(&Message::Request(send(chat(), 1 << 20))).unwrap();
    {
        let mut write = pin!(member.stream.write_all(&large));
        let brief = Duration::from_millis(100);
        assert!(timeout(brief, &mut write).await.is_err(), "there is no room for more");
        unfinished.pop();
        write.await.unwrap();
    }
    assert_eq!(member.receive_payload().await, 1 << 20);
}

#[tokio::test(flavor = "current_thread")]
async fn group_list_is_split_into_chunks() {
    let harness = GroupHarness::new();
    let (mut client, _) = harness.greet(Channel::Calls).await;
    client.send(&Message::Request(Request::GroupList)).await;

    for (name, is_last) in [(chat(), false), (other(), true)] {
        let received = client.receive().await;
        let Some(Message::Reply(Reply::GroupList(GroupListChunk { groups, last }))) = received
        else {
            panic!("{received:?}")
        };
        assert_eq!((groups.len(), last), (1, is_last));
        assert_eq!((&groups[0].group, groups[0].members.len()), (&name, 10_000));
    }

    // No further chunk follows.
    assert_eq!(client.request(Request::GroupFlush).await, Reply::Done);
}

#[tokio::test(flavor = "current_thread")]
async fn stream_is_not_read_while_the_node_is_full_and_nothing_is_lost() {
    let harness = GroupHarness::new();
    let mut client = harness.member().await;
    harness.switches.full.store(true, Ordering::Relaxed);
    let message = encode(&Message::Request(send(chat(), 100_000))).unwrap();
    // The daemon stops reading at about 1 MiB of pending requests, far below these 4 MB.
    let messages_max = 40;
    let (complete, offset) = client.write_until_blocked(&message, messages_max).await;

    harness.switches.full.store(false, Ordering::Relaxed);
    client.stream.write_all(&message[offset..]).await.unwrap();
    for _ in 0..=complete {
        assert_eq!(client.receive_payload().await, 100_000);
    }
}

#[tokio::test(flavor = "current_thread")]
async fn calls_and_events_use_separate_connections() {
    let harness = GroupHarness::new();
    let (mut calls, mut events) = harness.pair().await;
    assert_eq!(calls.request(send(chat(), 5)).await, Reply::Done);
    assert_eq!(events.receive_payload().await, 5);

    // A call fails instead of waiting while the node is full.
    harness.switches.full.store(true, Ordering::Relaxed);
    assert_eq!(code(&calls.request(send(chat(), 5)).await), ErrorCode::Busy);

    // The events of a subscription use the second connection too.
    assert_eq!(calls.request(Request::Subscribe).await, Reply::Done);
    harness.harness.publish("later");
    assert_eq!(events.receive_text().await, "later");
}

#[tokio::test(flavor = "current_thread")]
async fn reply_arrives_while_events_keep_coming() {
    let harness = GroupHarness::new();
    let mut client = harness.member().await;
    let message = Message::Request(send(chat(), 100_000));
    let exchange = async {
        for _ in 0..20 {
            client.send(&message).await;
        }
        client.send(&Message::Request(Request::GroupMembers { group: chat() })).await;
        // Each received message causes another one.
        while !matches!(client.receive().await, Some(Message::Reply(_))) {
            client.send(&message).await;
        }
    };
    assert!(timeout(Duration::from_secs(10), exchange).await.is_ok(), "there is no reply");
}

#[tokio::test(flavor = "current_thread")]
async fn ticket_is_valid_once() {
    let harness = GroupHarness::new();
    let (_calls, ticket) = harness.greet(Channel::Calls).await;
    let ticket = ticket.unwrap();
    let _events = harness.greet(Channel::Events(ticket)).await;

    // A used ticket, an unknown ticket, and an unknown kind of connection.
    for channel in [Channel::Events(ticket), Channel::Events(Ticket(7)), Channel::Other(99)] {
        let mut client = harness.harness.client(Access::Public);
        client.send(&Message::Hello(Hello { channel, ..Hello::from_program("test") })).await;
        let expected = match channel {
            Channel::Other(_) => ErrorCode::Unsupported,
            _ => ErrorCode::Refused,
        };
        assert_eq!(client.receive_error().await, expected);
        assert_eq!(client.receive().await, None);
    }
}

#[tokio::test(flavor = "current_thread")]
async fn closing_either_connection_closes_the_other_and_the_session() {
    for keep_events in [true, false] {
        let harness = GroupHarness::new();
        let (calls, events) = harness.pair().await;
        let (mut kept, dropped) = if keep_events { (events, calls) } else { (calls, events) };
        drop(dropped);
        assert_eq!(kept.receive().await, None);
        harness.wait_until(|switches| switches.closed.load(Ordering::Acquire)).await;
    }
}

#[tokio::test(flavor = "current_thread")]
async fn messages_of_a_dead_member_are_still_sent() {
    let harness = GroupHarness::new();
    let mut observer = harness.member().await;
    let mut client = harness.member().await;

    client.send(&Message::Request(send(chat(), 3))).await;
    drop(client);

    // The node has the message by the time that it learns of the disconnect.
    harness.wait_until(|switches| switches.closed.load(Ordering::Acquire)).await;
    assert_eq!(harness.switches.accepted_bytes.load(Ordering::Relaxed), 3);

    // Other clients are still served.
    let members = observer.request(Request::GroupMembers { group: chat() }).await;
    assert_eq!(members, Reply::GroupMembers(vec![process(PID)]));
}

#[tokio::test(flavor = "current_thread")]
async fn slow_member_receives_the_reason_for_its_disconnect() {
    let harness = GroupHarness::new();
    let (mut calls, mut events) = harness.pair().await;

    // The member sends to itself without reading its events, until it is disconnected.
    let mut sent = 0;
    let message = encode(&Message::Request(send(chat(), 4 << 20))).unwrap();
    while calls.stream.write_all(&message).await.is_ok() {
        match calls.receive().await {
            Some(Message::Reply(Reply::Done)) => sent += 1,
            None => break,
            other => panic!("{other:?}"),
        }
    }
    // The limit for a client that does not read is 64 MiB, or 16 messages. A few more pass until
    // the daemon notices that the client has stopped reading.
    assert!((16..40).contains(&sent), "{sent} messages of 4 MiB");

    // Other clients are not affected.
    let mut quick = harness.member().await;
    quick.send(&Message::Request(send(chat(), 1))).await;
    assert_eq!(quick.receive_payload().await, 1);

    // The last message on its connection for events gives the reason.
    loop {
        match events.receive().await {
            Some(Message::Group(_)) => {}
            Some(Message::Reply(Reply::Error(error))) => {
                assert!(error.text.contains("missed"), "{error:?}");
                break;
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(events.receive().await, None);
}
