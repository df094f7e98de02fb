//! Tests the blocking connection against a fake daemon, and the errors that a client gets when
//! there is no daemon, or one that misbehaves.

use crate::{
    Connection, Error, Lease, Socket, connection::REPLY_TIMEOUT, fake_daemon::FakeDaemon,
    wire::Wire,
};
use cman_ipc::{
    ClassicRequest, ErrorCode, ErrorReply, Event, EventMessage, Hello, Message, Reply, Request,
    encode,
    event::ShutdownEvent,
    frame::{BODY_MAX, HEADER_LEN},
    kind,
    paths::{ADMIN_SOCKET, PUBLIC_SOCKET},
    reply::{FileChunk, LogsChunk, MemberEvents, VersionReply},
};
use cman_types::NodeId;
use rustix::event::{PollFd, PollFlags, poll};
use std::{
    fs,
    io::{Read, Write},
    os::unix::net::UnixListener,
    path::Path,
    thread,
    time::Duration,
};

fn reply(reply: Reply) -> Vec<Message> {
    vec![Message::Reply(reply)]
}

fn refusal(code: ErrorCode) -> Vec<Message> {
    reply(Reply::Error(ErrorReply { code, text: "No.".into(), advice: "Do not ask.".into() }))
}

fn open(run_dir: &Path) -> Result<Connection, Error> {
    Connection::open(run_dir, Socket::Public, "test")
}

/// A connection to a fake daemon that answers by `answer`.
fn connected(
    answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
) -> (Connection, FakeDaemon, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let daemon = FakeDaemon::start(dir.path(), answer).unwrap();
    (open(dir.path()).unwrap(), daemon, dir)
}

/// Connects to a daemon that sends these bytes instead of a greeting, and then closes.
fn error_from_daemon_that_sends(bytes: Vec<u8>) -> Error {
    let dir = tempfile::tempdir().unwrap();
    let listener = UnixListener::bind(dir.path().join(PUBLIC_SOCKET)).unwrap();
    let daemon = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.write_all(&bytes).unwrap();
        // Closing with unread input would reset the connection before the client has the bytes.
        let mut hello = [0; 64];
        assert!(stream.read(&mut hello).unwrap() > 0);
    });
    let error = open(dir.path()).unwrap_err();
    daemon.join().unwrap();
    error
}

#[test]
fn missing_socket_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    for run_dir in [dir.path().to_owned(), dir.path().join("missing")] {
        let error = open(&run_dir).unwrap_err();
        assert!(error.is_not_running());
        let socket = run_dir.join(PUBLIC_SOCKET);
        assert_eq!(
            error.to_string(),
            format!("The cluster daemon is not running: there is no {}.", socket.display())
        );
        assert!(error.advice().contains("cman start"));
    }
}

#[test]
fn stale_socket_is_distinguished_from_a_live_one() {
    let dir = tempfile::tempdir().unwrap();
    drop(UnixListener::bind(dir.path().join(PUBLIC_SOCKET)).unwrap());
    let error = open(dir.path()).unwrap_err();
    assert!(matches!(error, Error::Stale { .. }), "{error:?}");
    assert!(error.is_not_running());
}

#[test]
fn invalid_run_directory_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, "").unwrap();
    let error = open(&file).unwrap_err();
    let shown = file.display();
    assert_eq!(error.to_string(), format!("The run directory {shown} is not a directory."));
    assert!(!error.is_not_running() && error.advice().contains("--run-dir"));

    let socket = dir.path().join(PUBLIC_SOCKET);
    fs::write(&socket, "").unwrap();
    let error = open(dir.path()).unwrap_err();
    assert!(matches!(error, Error::NotASocket { .. }), "{error:?}");
    assert!(error.to_string().contains(socket.to_str().unwrap()), "{error}");
    assert!(!error.is_not_running() && error.advice().contains("Move it away"));
}

#[test]
fn overlong_socket_path_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    let run_dir = dir.path().join("x".repeat(120));
    let error = open(&run_dir).unwrap_err();
    assert!(matches!(error, Error::TooLong { .. }), "{error:?}");
    assert!(error.advice().contains("--run-dir"));
}

#[test]
fn missing_permission_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    let _listener = UnixListener::bind(dir.path().join(ADMIN_SOCKET)).unwrap();
    let error = Error::connecting(
        dir.path().join(ADMIN_SOCKET),
        std::io::ErrorKind::PermissionDenied.into(),
    );
    assert!(matches!(error, Error::Forbidden { .. }));
    assert!(error.advice().contains("as root"));

    let public = Error::connecting(
        dir.path().join(PUBLIC_SOCKET),
        std::io::ErrorKind::PermissionDenied.into(),
    );
    assert!(public.advice().contains("group"));
}

#[test]
fn greeting_and_reply_reach_the_caller() {
    let version = VersionReply { release: "9.9.9".into(), config_version: 4, wire_version: 1 };
    let answer = version.clone();
    let (mut connection, _daemon, _dir) = connected(move |request| {
        assert_eq!(request, Request::Version);
        reply(Reply::Version(answer.clone()))
    });
    assert_eq!(connection.daemon().pid, 4711);
    assert_eq!(connection.version().unwrap(), version);
}

#[test]
fn kill_and_leave_pass_on_their_arguments() {
    let (mut connection, _daemon, _dir) = connected(|request| {
        let seven = NodeId::new(7).unwrap();
        assert!(
            [
                Request::Kill { node: seven },
                Request::Leave { remove: true, force: false },
                Request::Leave { remove: false, force: true },
            ]
            .contains(&request)
        );
        reply(Reply::Done)
    });

    connection.kill(NodeId::new(7).unwrap()).unwrap();
    connection.leave(true, false).unwrap();
    connection.leave(false, true).unwrap();
}

#[test]
fn votes_are_changed_and_refusals_passed_on() {
    let node = NodeId::new(7);
    let (mut connection, _daemon, _dir) = connected(move |request| match request {
        Request::Classic(ClassicRequest::SetVotes { node: target, votes: 2 }) if target == node => {
            reply(Reply::Done)
        }
        Request::Classic(ClassicRequest::SetExpectedVotes { votes: 4 }) => reply(Reply::Done),
        _ => refusal(ErrorCode::Invalid),
    });

    connection.set_votes(node, 2).unwrap();
    connection.set_expected_votes(4).unwrap();
    assert!(matches!(connection.set_votes(None, 2), Err(Error::Refused(_))));
    assert!(matches!(connection.set_expected_votes(0), Err(Error::Refused(_))));
}

#[test]
fn refusal_keeps_the_text_and_advice_of_the_daemon() {
    let (mut connection, _daemon, _dir) = connected(|_| refusal(ErrorCode::Busy));
    let error = connection.leave(false, false).unwrap_err();
    assert!(error.is_busy());
    assert_eq!((error.to_string(), error.advice()), ("No.".into(), "Do not ask.".into()));
}

/// The daemon rejects a client and closes the connection. The client sends its greeting either
/// before that, or only afterwards.
#[track_caller]
fn assert_rejection_is_received(client_sends_first: bool) {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join(PUBLIC_SOCKET);
    let listener = UnixListener::bind(&socket).unwrap();
    let daemon = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        if client_sends_first {
            // The input of the client has arrived, and stays unread.
            poll(&mut [PollFd::new(&stream, PollFlags::IN)], None).unwrap();
        }
        for message in refusal(ErrorCode::Busy) {
            stream.write_all(&encode(&message).unwrap()).unwrap();
        }
    });

    let mut wire = Wire::connect(&socket, REPLY_TIMEOUT).unwrap();
    let hello = Message::Hello(Hello::from_program("test"));
    if !client_sends_first {
        daemon.join().unwrap();
    }

    match wire.send(&hello, REPLY_TIMEOUT).and_then(|()| wire.receive_answer(Some(REPLY_TIMEOUT))) {
        Err(Error::Refused(error)) => assert_eq!(error.text, "No."),
        other => panic!("{other:?}"),
    }
}

#[test]
fn rejected_client_receives_the_reason() {
    for client_sends_first in [true, false] {
        assert_rejection_is_received(client_sends_first);
    }
}

#[test]
fn reply_of_the_wrong_kind_is_an_error() {
    let (mut connection, _daemon, _dir) = connected(|_| reply(Reply::Done));
    assert!(matches!(connection.status(), Err(Error::Unexpected)));
    assert!(matches!(connection.nodes(), Err(Error::Unexpected)));
    assert!(matches!(connection.logs(), Err(Error::Unexpected)));
}

#[test]
fn shutdown_event_instead_of_a_reply_counts_as_closed() {
    let (mut connection, _daemon, _dir) = connected(|_| vec![Message::Event(shutdown_event())]);
    assert!(matches!(connection.status(), Err(Error::Closed)));
}

#[test]
fn chunks_are_put_together() {
    let (mut connection, _daemon, _dir) = connected(|request| match request {
        Request::Logs => [("one", false), ("two", true)]
            .map(|(line, last)| LogsChunk { lines: vec![line.into()], last })
            .map(|chunk| Message::Reply(Reply::Logs(chunk)))
            .into(),
        _ => [(vec![1, 2], false), (vec![], false), (vec![3], true)]
            .map(|(bytes, last)| FileChunk { bytes, last })
            .map(|chunk| Message::Reply(Reply::Recorder(chunk)))
            .into(),
    });

    assert_eq!(connection.logs().unwrap(), ["one", "two"]);
    assert_eq!(connection.recorder().unwrap(), [1, 2, 3]);
    assert_eq!(connection.configuration().unwrap(), [1, 2, 3]);
}

#[test]
fn a_new_configuration_may_take_longer_than_other_requests() {
    let (mut connection, _daemon, _dir) = connected(|_| {
        thread::sleep(Duration::from_millis(200));
        reply(Reply::Done)
    });
    connection.set_reply_timeout(Duration::from_millis(20));
    connection.set_config_version(0).unwrap();
    assert!(matches!(connection.kill(NodeId::new(1).unwrap()), Err(Error::TimedOut { .. })));
}

fn shutdown_event() -> EventMessage {
    let event = Event::Shutdown(ShutdownEvent { text: "told to".into() });
    EventMessage { at: 1, monotonic_ns: 2, event }
}

#[test]
fn events_come_until_the_daemon_closes_and_unknown_ones_are_skipped() {
    let event = shutdown_event();
    let sent = event.clone();
    let (connection, _daemon, _dir) = connected(move |_| {
        vec![
            Message::Reply(Reply::Done),
            Message::Unknown { kind: kind::EVENTS + 0xfff },
            Message::Event(sent.clone()),
        ]
    });

    let mut events = connection.subscribe().unwrap();
    assert_eq!(events.next().unwrap().unwrap(), event);

    let brief = Some(Duration::from_millis(20));
    assert!(matches!(events.next_within(brief), Err(Error::TimedOut { .. })));
    let now = Some(Duration::ZERO);
    assert!(matches!(events.next_within(now), Err(Error::TimedOut { .. })));
}

#[test]
fn past_events_come_before_the_reply() {
    let sent = shutdown_event();
    let past = sent.clone();
    let (mut connection, _daemon, _dir) = connected(move |request| match request {
        Request::PastEvents => {
            let twice = vec![Message::Event(past.clone()), Message::Event(past.clone())];
            twice.into_iter().chain([Message::Reply(Reply::Done)]).collect()
        }
        _ => vec![Message::Reply(Reply::Done)],
    });

    assert_eq!(connection.past_events().unwrap(), [sent.clone(), sent]);
    // The connection remains usable.
    connection.leave(false, false).unwrap();
}

#[test]
fn events_are_grouped_by_member() {
    let sent = shutdown_event();
    let event = sent.clone();
    let (mut connection, _daemon, _dir) = connected(move |request| {
        let member = |node, answered| {
            let node = NodeId::new(node).unwrap();
            Message::Reply(Reply::MemberEvents(MemberEvents { node, answered }))
        };
        match request {
            Request::MemberEvents => vec![
                member(1, true),
                Message::Event(event.clone()),
                Message::Unknown { kind: kind::EVENTS + 0xfff },
                member(2, false),
                member(3, true),
                Message::Reply(Reply::Done),
            ],
            _ => vec![Message::Reply(Reply::Done)],
        }
    });

    let all = connection.member_events().unwrap();
    let all: Vec<_> = all.into_iter().map(|member| (member.node.get(), member.events)).collect();
    assert_eq!(all, [(1, Some(vec![sent])), (2, None), (3, Some(Vec::new()))]);
}

#[test]
fn waiting_time_is_printed_readably() {
    let error = Error::TimedOut { after: Duration::from_nanos(999_999_700) };
    assert_eq!(error.to_string(), "The cluster daemon gave no answer for 1 s.");
}

#[test]
fn polling_program_receives_all_arrived_events() {
    let event = shutdown_event();
    let sent = event.clone();
    let (connection, _daemon, _dir) = connected(move |_| {
        thread::sleep(Duration::from_millis(50));
        vec![Message::Reply(Reply::Done), Message::Event(sent.clone())]
    });
    let mut events = connection.subscribe().unwrap();

    // The event may have arrived together with the reply. Then the descriptor is not readable.
    let received = loop {
        match events.next_within(Some(Duration::ZERO)) {
            Err(Error::TimedOut { .. }) => {
                poll(&mut [PollFd::new(&events, PollFlags::IN)], None).unwrap()
            }
            received => break received,
        };
    };
    assert_eq!(received.unwrap(), Some(event));
}

#[test]
fn daemon_that_closes_before_its_greeting_is_reported_as_closed() {
    let listener_dir = tempfile::tempdir().unwrap();
    let socket = listener_dir.path().join(PUBLIC_SOCKET);
    let listener = UnixListener::bind(&socket).unwrap();
    let daemon = thread::spawn(move || drop(listener.accept().unwrap()));
    assert!(matches!(open(listener_dir.path()), Err(Error::Closed)));
    daemon.join().unwrap();
}

#[test]
fn wait_for_end_returns_only_when_the_daemon_closes() {
    let (mut connection, _daemon, _dir) = connected(|request| match request {
        Request::Leave { .. } => reply(Reply::Done),
        _ => Vec::new(),
    });

    // The daemon has accepted the request, but keeps the connection open.
    connection.leave(false, false).unwrap();
    assert!(matches!(
        connection.wait_for_end(Some(Duration::from_millis(20))),
        Err(Error::TimedOut { .. })
    ));

    // This daemon closes the connection at the first request.
    let (mut connection, _daemon, _dir) = connected(|_| Vec::new());
    assert!(matches!(connection.status(), Err(Error::Closed)));
    connection.wait_for_end(Some(Duration::from_secs(5))).unwrap();
}

#[test]
fn garbage_from_a_daemon_is_an_error() {
    // A header begins with the length of the body, which here exceeds the limit.
    let mut oversized = vec![0; HEADER_LEN];
    oversized[..4].copy_from_slice(&u32::try_from(BODY_MAX + 1).unwrap().to_le_bytes());
    assert!(matches!(error_from_daemon_that_sends(oversized), Error::Malformed { .. }));

    assert!(matches!(error_from_daemon_that_sends(vec![0xff; 64]), Error::Malformed { .. }));

    // A greeting cut off in the middle.
    assert!(matches!(error_from_daemon_that_sends(vec![9, 0, 0, 0, 1]), Error::Closed));
}

#[test]
fn lease_follows_a_recreated_run_directory() {
    let dir = tempfile::tempdir().unwrap();
    let run_dir = dir.path().join("run");
    fs::create_dir(&run_dir).unwrap();
    assert!(matches!(Lease::open(&run_dir), Err(Error::Lease { .. })));

    let node = NodeId::new(1).unwrap();
    let publish = || {
        let writer = cman_io::lease_page::LeaseWriter::create(&run_dir, node).unwrap();
        writer.publish(Some(cman_io::clock::now() + Duration::from_secs(60)));
        writer
    };

    let first = publish();
    let mut lease = Lease::open(&run_dir).unwrap();
    assert!(lease.is_quorate());
    drop(first);
    assert!(!lease.is_quorate());

    // A new daemon publishes its lease in a new file under the same path.
    fs::remove_dir_all(&run_dir).unwrap();
    fs::create_dir(&run_dir).unwrap();
    let _second = publish();
    assert!(lease.is_quorate());
}
