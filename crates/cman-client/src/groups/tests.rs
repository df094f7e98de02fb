//! Tests the client for process groups against a fake daemon, where it is the only member of its
//! groups.
//!
//! A member receives the messages of a group, including its own, and an event for each change of
//! membership, including its own join. A message is *unconfirmed* until its sender has received it
//! back. While a call waits for the daemon, the client buffers up to 64 MiB of events, and then
//! fails with [`Error::Unread`].

use super::{GROUP_MESSAGE_MAX, GroupName, Groups, Incoming, ListedGroup, Lost, Process};
use crate::{
    Error,
    fake_daemon::{FakeDaemon, single_node},
};
use cman_ipc::{
    ErrorCode, ErrorReply, Event, EventMessage, GroupEvent, GroupRefused, Message, Reply, Request,
    event::ShutdownEvent,
};
use cman_types::NodeId;
use std::{
    sync::{
        Mutex,
        atomic::{AtomicU32, Ordering},
    },
    thread,
    time::Duration,
};

/// The values of the argument `safe` of [`Groups::send`]. They make no difference to the fake
/// daemon.
const AGREED: bool = false;
const SAFE: bool = true;

const MIB: usize = 1 << 20;

/// The daemon closes the connection when it receives this message.
const CLOSE: &[u8] = b"close";
/// The daemon answers this message with an error, as a real one does before it disconnects a
/// client.
const REASON: &[u8] = b"reason";
/// The time within which the daemon closes the connection.
const TIME_TO_CLOSE: Duration = Duration::from_millis(200);

fn name(name: &str) -> GroupName {
    GroupName::new(name.as_bytes()).unwrap()
}

fn own_process() -> Process {
    Process { node: NodeId::new(1).unwrap(), pid: std::process::id() }
}

fn error_reply(code: ErrorCode) -> ErrorReply {
    ErrorReply { code, text: "No.".to_owned(), advice: String::new() }
}

/// The answers of a daemon without other nodes. It refuses to join the group `closed`, and treats
/// the messages `refuse`, [`REASON`] and [`CLOSE`] specially.
fn answers() -> impl Fn(Request) -> Vec<Message> + Send + Sync + 'static {
    let default_answers = single_node(std::process::id());
    move |request| match request {
        Request::GroupJoin { group, .. } if group == name("closed") => {
            vec![Message::Reply(Reply::Error(error_reply(ErrorCode::Refused)))]
        }
        Request::GroupSend { group, payload, .. } if payload == b"refuse".as_slice() => {
            let error = error_reply(ErrorCode::NotJoined);
            vec![Message::Group(GroupEvent::Refused(GroupRefused { group, error }))]
        }
        Request::GroupSend { payload, .. } if payload == REASON => {
            vec![Message::Reply(Reply::Error(error_reply(ErrorCode::Refused)))]
        }
        // An empty reply closes the connection.
        Request::GroupSend { payload, .. } if payload == CLOSE => Vec::new(),
        Request::Subscribe => {
            let event = Event::Shutdown(ShutdownEvent { text: "told to".into() });
            let event = EventMessage { at: 1, monotonic_ns: 2, event };
            vec![Message::Reply(Reply::Done), Message::Event(event)]
        }
        request => default_answers(request),
    }
}

fn start_daemon() -> (FakeDaemon, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (FakeDaemon::start(dir.path(), answers()).unwrap(), dir)
}

fn receive(groups: &mut Groups) -> Incoming {
    groups.receive(Some(Duration::from_secs(20))).unwrap().expect("something in time")
}

fn skip_join_event(groups: &mut Groups) {
    receive(groups);
}

fn payload(incoming: Incoming) -> Vec<u8> {
    match incoming {
        Incoming::Group(GroupEvent::Message(message)) => message.payload.to_vec(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn member_receives_its_join_and_its_messages() {
    let (_daemon, dir) = start_daemon();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    let chat = name("chat");
    assert!(matches!(groups.send(&chat, b"x", AGREED), Err(Error::NotJoined { .. })));

    groups.join(&chat).unwrap();
    assert_eq!(groups.own_process(), own_process());
    assert_eq!(groups.members(&chat).unwrap(), [groups.own_process()]);

    groups.send(&chat, b"hello", AGREED).unwrap();
    groups.send(&chat, b"", SAFE).unwrap();
    assert_eq!(groups.unconfirmed(), 2);
    match receive(&mut groups) {
        Incoming::Group(GroupEvent::Config(config)) => {
            assert_eq!(config.members, [groups.own_process()])
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(payload(receive(&mut groups)), b"hello");
    assert_eq!(payload(receive(&mut groups)), b"");
    assert_eq!(groups.unconfirmed(), 0);
    assert_eq!(groups.receive(Some(Duration::from_millis(10))).unwrap(), None);

    groups.leave(&chat).unwrap();
    let _leave_event = receive(&mut groups);
    assert!(matches!(groups.send(&chat, b"x", AGREED), Err(Error::NotJoined { .. })));
}

/// The groups in the list of the fake daemon.
fn listed_groups() -> Vec<ListedGroup> {
    ["chat", "votes"]
        .map(|group| ListedGroup { group: name(group), members: vec![own_process()] })
        .into()
}

#[test]
fn groups_are_listed_whether_joined_or_not() {
    let (_daemon, dir) = start_daemon();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    assert_eq!(groups.list().unwrap(), listed_groups());
    groups.confirm().unwrap();
}

#[test]
fn a_refused_join_leaves_no_trace() {
    let (_daemon, dir) = start_daemon();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    groups.join(&name("chat")).unwrap();

    let refused = groups.join(&name("closed")).unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::Refused));
    assert!(matches!(groups.send(&name("closed"), b"x", AGREED), Err(Error::NotJoined { .. })));
    assert_eq!(groups.lost().groups, [name("chat")]);
}

#[test]
fn refused_second_join_keeps_the_membership() {
    let dir = tempfile::tempdir().unwrap();
    let default_answers = single_node(std::process::id());
    let joins = AtomicU32::new(0);
    let answers = move |request| match request {
        Request::GroupJoin { .. } if joins.fetch_add(1, Ordering::Relaxed) > 0 => {
            vec![Message::Reply(Reply::Error(error_reply(ErrorCode::Exists)))]
        }
        request => default_answers(request),
    };
    let _daemon = FakeDaemon::start(dir.path(), answers).unwrap();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    groups.join(&name("chat")).unwrap();

    assert_eq!(groups.join(&name("chat")).unwrap_err().code(), Some(ErrorCode::Exists));
    groups.send(&name("chat"), b"still there", AGREED).unwrap();
}

#[test]
fn sending_more_than_the_socket_holds_does_not_deadlock() {
    let (_daemon, dir) = start_daemon();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    let chat = name("chat");
    groups.join(&chat).unwrap();
    skip_join_event(&mut groups);

    let message = vec![7; 1000];
    for _ in 0..5000 {
        groups.send(&chat, &message, AGREED).unwrap();
    }
    groups.send(&chat, &vec![8; GROUP_MESSAGE_MAX], AGREED).unwrap();
    let too_long = groups.send(&chat, &vec![8; GROUP_MESSAGE_MAX + 1], AGREED);
    assert!(matches!(too_long, Err(Error::MessageTooLong { .. })));
    groups.confirm().unwrap();

    for _ in 0..5000 {
        assert_eq!(payload(receive(&mut groups)), message);
    }
    assert_eq!(payload(receive(&mut groups)).len(), GROUP_MESSAGE_MAX);
    assert_eq!(groups.unconfirmed(), 0);
}

#[test]
fn sender_that_never_receives_gets_an_error() {
    let (_daemon, dir) = start_daemon();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    let chat = name("chat");
    groups.join(&chat).unwrap();

    // Each message comes back as an event, so sending fails when about 64 MiB are buffered.
    let message = vec![7; MIB];
    let sent = (0..200).take_while(|_| groups.send(&chat, &message, AGREED).is_ok()).count();
    assert!((60..80).contains(&sent), "{sent} MiB");
    // Use `confirm`, which always waits for the daemon. `flush` may have nothing left to write.
    assert!(matches!(groups.confirm(), Err(Error::Unread)));

    let mut received = 0;
    while groups.unconfirmed() > 0 {
        receive(&mut groups);
        received += 1;
    }
    // The event of the join arrived as well.
    assert_eq!(received, sent + 1, "nothing is lost, and nothing sent that was refused");
}

#[test]
fn rejoin_succeeds_although_the_leave_event_arrives_late() {
    let dir = tempfile::tempdir().unwrap();
    let default_answers = single_node(std::process::id());
    // The daemon holds back the event of a leave until the next request to join.
    let delayed_events = Mutex::new(Vec::new());
    let answers = move |request| match request {
        Request::GroupLeave { .. } => {
            let mut answer = default_answers(request);
            delayed_events.lock().unwrap().extend(answer.drain(1..));
            answer
        }
        Request::GroupJoin { .. } => {
            let late: Vec<Message> = delayed_events.lock().unwrap().drain(..).collect();
            [late, default_answers(request)].concat()
        }
        request => default_answers(request),
    };
    let _daemon = FakeDaemon::start(dir.path(), answers).unwrap();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    let chat = name("chat");
    groups.join(&chat).unwrap();

    groups.leave(&chat).unwrap();
    groups.join(&chat).unwrap();
    groups.send(&chat, b"here", AGREED).unwrap();
}

/// A daemon that answers [`Groups::confirm`] with 80 messages of 1 MiB, which is more than the
/// client buffers, and only then with `reply`. It closes the connection when the client leaves a
/// group.
fn daemon_that_floods_before(reply: Reply) -> (FakeDaemon, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let default_answers = single_node(std::process::id());
    let answers = move |request| match request {
        Request::GroupFlush => {
            let payload = vec![7; MIB].into();
            let send = Request::GroupSend { group: name("chat"), payload, safe: false };
            let answer = (0..80).flat_map(|_| default_answers(send.clone()));
            answer.chain([Message::Reply(reply.clone())]).collect()
        }
        // An empty reply closes the connection.
        Request::GroupLeave { .. } => Vec::new(),
        request => default_answers(request),
    };
    (FakeDaemon::start(dir.path(), answers).unwrap(), dir)
}

#[test]
fn reason_of_a_closed_connection_survives_an_abandoned_request() {
    let (_daemon, dir) = daemon_that_floods_before(Reply::Error(error_reply(ErrorCode::Refused)));
    let mut groups = Groups::open(dir.path(), "test").unwrap();

    // The request is abandoned, because too many events arrive before its reply.
    assert!(matches!(groups.confirm(), Err(Error::Unread)));
    for _ in 0..80 {
        assert_eq!(payload(receive(&mut groups)).len(), MIB);
    }

    // The error that follows may be just the reply to that request, so it is not reported yet. It
    // becomes the reason when the daemon then closes the connection.
    assert_eq!(groups.receive(Some(Duration::from_millis(10))).unwrap(), None, "a late reply?");
    assert_eq!(groups.leave(&name("chat")).unwrap_err().code(), Some(ErrorCode::Refused));
}

#[test]
fn events_before_a_reply_are_limited() {
    let (_daemon, dir) = daemon_that_floods_before(Reply::Done);
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    groups.join(&name("chat")).unwrap();
    skip_join_event(&mut groups);

    // The buffer fills up before the reply arrives, and no further request is accepted.
    assert!(matches!(groups.confirm(), Err(Error::Unread)));
    assert!(matches!(groups.members(&name("chat")), Err(Error::Unread)), "nothing was asked");

    // Once half of the messages have been received, the rest fits, and requests work again.
    for _ in 0..40 {
        assert_eq!(payload(receive(&mut groups)).len(), MIB);
    }
    assert_eq!(
        groups.members(&name("chat")).unwrap(),
        [groups.own_process()],
        "not the late reply"
    );

    for _ in 0..40 {
        assert_eq!(payload(receive(&mut groups)).len(), MIB);
    }
    assert_eq!(groups.receive(Some(Duration::from_millis(10))).unwrap(), None);
}

#[test]
fn wait_for_a_stopped_daemon_is_limited() {
    let dir = tempfile::tempdir().unwrap();
    let default_answers = single_node(std::process::id());
    let answers = move |request| match request {
        Request::GroupFlush => loop {
            thread::park();
        },
        request => default_answers(request),
    };
    let _daemon = FakeDaemon::start(dir.path(), answers).unwrap();
    let timeout = Duration::from_secs(1);
    let mut groups = Groups::open_within(dir.path(), "test", own_process().pid, timeout).unwrap();
    let chat = name("chat");
    groups.join(&chat).unwrap();

    // The daemon hangs from this request on.
    let result = groups.confirm();
    assert!(matches!(result, Err(Error::TimedOut { after }) if after == timeout), "{result:?}");

    // A large message is accepted and fills the send buffer, so the next one times out.
    groups.send(&chat, &vec![7; GROUP_MESSAGE_MAX], AGREED).unwrap();
    assert!(matches!(groups.send(&chat, b"x", AGREED), Err(Error::TimedOut { .. })));
    assert_eq!(groups.unconfirmed(), 1, "what was given up was not sent");
    assert!(matches!(groups.flush(), Err(Error::TimedOut { .. })));
}

#[test]
fn late_refusal_is_delivered() {
    let (_daemon, dir) = start_daemon();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    let chat = name("chat");
    groups.join(&chat).unwrap();
    skip_join_event(&mut groups);

    groups.send(&chat, b"refuse", AGREED).unwrap();
    match receive(&mut groups) {
        Incoming::Group(GroupEvent::Refused(refused)) => {
            assert_eq!(refused.error.code, ErrorCode::NotJoined);
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(groups.unconfirmed(), 0);
}

#[test]
fn reconnect_reports_lost_messages() {
    let (daemon, dir) = start_daemon();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    let chat = name("chat");
    groups.join(&chat).unwrap();
    groups.subscribe().unwrap();
    skip_join_event(&mut groups);
    assert!(matches!(receive(&mut groups), Incoming::Cluster(_)));

    // The daemon returns the first message, and closes the connection at the second.
    groups.send(&chat, b"lost?", AGREED).unwrap();
    groups.send(&chat, CLOSE, AGREED).unwrap();
    assert_eq!(payload(receive(&mut groups)), b"lost?", "what arrived is still there");
    let closed = groups.receive(None);
    assert!(matches!(closed, Err(Error::Closed)), "{closed:?}");
    assert_eq!(groups.lost(), Lost { groups: vec![chat.clone()], unconfirmed: 1 });

    // Reconnecting fails while there is no daemon.
    drop(daemon);
    let result = groups.reconnect(Duration::ZERO);
    assert!(matches!(result, Err(Error::NotRunning { .. })), "{result:?}");

    // With a new daemon it reports what was lost, and the group has to be joined again.
    let _daemon = FakeDaemon::start(dir.path(), answers()).unwrap();
    let lost = groups.reconnect(Duration::from_secs(20)).unwrap();
    assert_eq!(lost, Lost { groups: vec![chat.clone()], unconfirmed: 1 });
    assert!(matches!(groups.send(&chat, b"x", AGREED), Err(Error::NotJoined { .. })));
    groups.join(&chat).unwrap();
    assert_eq!(groups.lost(), Lost { groups: vec![chat], unconfirmed: 0 });
}

#[test]
fn writer_receives_all_events_before_the_end_and_the_reason() {
    let (_daemon, dir) = start_daemon();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    let chat = name("chat");
    groups.join(&chat).unwrap();

    // The daemon returns one message, sends an error and closes. The client notices that when it
    // writes the next message, before it has read anything.
    for message in [b"back", REASON, CLOSE] {
        groups.send(&chat, message, AGREED).unwrap();
    }
    groups.flush().unwrap();
    thread::sleep(TIME_TO_CLOSE);
    groups.send(&chat, b"too late", AGREED).unwrap();

    skip_join_event(&mut groups);
    assert_eq!(payload(receive(&mut groups)), b"back");
    assert_eq!(groups.receive(None).unwrap_err().code(), Some(ErrorCode::Refused));
    assert_eq!(groups.unconfirmed(), 3, "all but what came back");
}

#[cfg(feature = "tokio")]
#[::tokio::test(flavor = "current_thread")]
async fn async_writer_receives_all_events_before_the_end_and_the_reason() {
    let (_daemon, dir) = start_daemon();
    let mut groups = super::tokio::Groups::open(dir.path(), "test").await.unwrap();
    let chat = name("chat");
    groups.join(&chat).await.unwrap();

    // The daemon returns one message, sends an error and closes. The client notices that when it
    // writes the next message, before it has read anything.
    for message in [b"back", REASON, CLOSE] {
        groups.send(&chat, message, AGREED).await.unwrap();
    }
    groups.flush().await.unwrap();
    ::tokio::time::sleep(TIME_TO_CLOSE).await;
    groups.send(&chat, b"too late", AGREED).await.unwrap();

    let _join_event = groups.receive().await.unwrap();
    assert_eq!(payload(groups.receive().await.unwrap()), b"back");
    assert_eq!(groups.receive().await.unwrap_err().code(), Some(ErrorCode::Refused));
    assert_eq!(groups.unconfirmed(), 3, "all but what came back");
}

#[cfg(feature = "tokio")]
#[::tokio::test(flavor = "current_thread")]
async fn async_member_joins_sends_receives_and_leaves() {
    let (_daemon, dir) = start_daemon();
    let mut groups = super::tokio::Groups::open(dir.path(), "test").await.unwrap();
    let chat = name("chat");
    groups.join(&chat).await.unwrap();
    assert_eq!(groups.members(&chat).await.unwrap(), [groups.own_process()]);
    assert_eq!(groups.list().await.unwrap(), listed_groups());

    assert!(groups.join(&name("closed")).await.is_err());
    assert_eq!(groups.lost().groups, [name("chat")]);
    assert!(matches!(groups.receive().await.unwrap(), Incoming::Group(GroupEvent::Config(_))));

    let message = vec![7; 1000];
    for _ in 0..1000 {
        groups.send(&chat, &message, AGREED).await.unwrap();
    }
    groups.flush().await.unwrap();
    for _ in 0..1000 {
        assert_eq!(payload(groups.receive().await.unwrap()), message);
    }
    assert_eq!(groups.unconfirmed(), 0);

    groups.leave(&chat).await.unwrap();
    assert!(matches!(groups.receive().await.unwrap(), Incoming::Group(GroupEvent::Config(_))));
    assert_eq!(groups.lost(), Lost::default());
}

#[test]
fn maximum_timeout_does_not_overflow() {
    let (_daemon, dir) = start_daemon();
    let mut groups =
        Groups::open_within(dir.path(), "test", own_process().pid, Duration::MAX).unwrap();
    groups.join(&name("chat")).unwrap();
    groups.confirm().unwrap();
    assert!(groups.receive(Some(Duration::MAX)).unwrap().is_some());
    groups.reconnect(Duration::MAX).unwrap();
}
