//! Tests a client with separate connections for requests and for events, against a fake daemon.
//!
//! Programs call poll(2) on the event connection, so many tests check that it is readable exactly
//! while an event has yet to be processed. To *hold* a message means to leave its last byte in the
//! socket, which keeps the socket readable until the byte is *released*.

use super::{EventConnection, Progress, RequestConnection, Wait};
use crate::{Error, Socket, fake_daemon::FakeDaemon};
use cman_ipc::{
    Channel, ClassicRequest, Decoder, ErrorCode, ErrorReply, Message, Notice, Reply, Request,
    encode, hello::Ticket, paths::PUBLIC_SOCKET,
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    net::{AddressFamily, SocketAddrUnix, SocketType, bind, listen, socket},
};
use std::{
    io::{Read, Write},
    os::unix::net::UnixListener,
    path::Path,
    sync::mpsc::{Receiver, channel},
    thread,
    time::Duration,
};

/// The result while a part of a message is missing.
const PARTIAL: Progress<Option<Message>> = Progress::Waits(Wait::Arrival);

fn quorum_notice(quorate: bool) -> Message {
    Message::Notice(Notice::State { quorate })
}

fn refusal() -> Message {
    let error =
        ErrorReply { code: ErrorCode::NotFound, text: "No.".to_owned(), advice: String::new() };
    Message::Reply(Reply::Error(error))
}

fn is_readable(events: &EventConnection) -> bool {
    let mut fds = [PollFd::new(events, PollFlags::IN)];
    poll(&mut fds, Some(&Timespec::default())).unwrap() > 0
}

fn open(run_dir: &Path) -> (RequestConnection, EventConnection) {
    let requests = RequestConnection::open(run_dir, Socket::Public, "test").unwrap();
    let ticket = requests.ticket().unwrap();
    let events = EventConnection::open(run_dir, Socket::Public, "test", ticket).unwrap();
    (requests, events)
}

fn connect_to_fake_daemon(
    answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
) -> (RequestConnection, EventConnection, FakeDaemon, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let daemon = FakeDaemon::start(dir.path(), answer).unwrap();
    let (requests, events) = open(dir.path());
    (requests, events, daemon, dir)
}

fn reply_done(_: Request) -> Vec<Message> {
    vec![Message::Reply(Reply::Done)]
}

#[test]
fn connection_stays_usable_after_a_refusal() {
    let (requests, ..) = connect_to_fake_daemon(|request| match request {
        Request::Version => vec![refusal()],
        other => reply_done(other),
    });
    assert_eq!(requests.request(Request::Nodes).unwrap(), Reply::Done);
    let refused = requests.request(Request::Version).unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::NotFound));
    assert_eq!(requests.request(Request::Nodes).unwrap(), Reply::Done);
}

#[test]
fn event_connection_is_readable_exactly_when_something_can_be_taken() {
    let (_requests, events, daemon, _dir) = connect_to_fake_daemon(reply_done);
    assert!(!is_readable(&events));
    assert_eq!(events.take().unwrap(), None);

    daemon.send_event(&quorum_notice(true)).unwrap();
    daemon.send_event(&quorum_notice(false)).unwrap();
    for quorate in [true, false] {
        assert!(is_readable(&events));
        assert_eq!(events.take().unwrap(), Some(quorum_notice(quorate)));
    }
    assert!(!is_readable(&events));

    daemon.disconnect_all();
    assert!(is_readable(&events));
    assert!(matches!(events.take(), Err(Error::Closed)));
}

#[test]
fn a_held_message_keeps_the_connection_readable() {
    let (_requests, events, daemon, _dir) = connect_to_fake_daemon(reply_done);
    assert_eq!(events.try_take_and_hold().unwrap(), Progress::Done(None));

    // A held message is returned only once, but the socket stays readable.
    daemon.send_event(&quorum_notice(true)).unwrap();
    assert_eq!(events.try_take_and_hold().unwrap(), Progress::Done(Some(quorum_notice(true))));
    for _ in 0..2 {
        assert!(is_readable(&events));
        assert_eq!(events.try_take_and_hold().unwrap(), Progress::Done(None));
    }

    // The next message arrives byte by byte. The held byte must not be mistaken for a part of it.
    let frame = encode(&quorum_notice(false)).unwrap();
    for index in 0..frame.len() {
        daemon.send_event_bytes(&frame[index..=index]).unwrap();
        let taken = events.try_take_and_hold().unwrap();
        let is_last_byte = index + 1 == frame.len();
        let expected =
            if is_last_byte { Progress::Done(Some(quorum_notice(false))) } else { PARTIAL };
        assert_eq!(taken, expected, "{index}");
        assert!(is_readable(&events));
    }
    events.release();
    assert!(!is_readable(&events));

    // A plain `take` of the next message releases the held byte too.
    daemon.send_event(&quorum_notice(true)).unwrap();
    assert_eq!(events.try_take_and_hold().unwrap(), Progress::Done(Some(quorum_notice(true))));
    daemon.send_event(&quorum_notice(false)).unwrap();
    assert_eq!(events.take().unwrap(), Some(quorum_notice(false)));
    assert!(!is_readable(&events));

    // A held byte does not hide that the daemon has closed the connection.
    daemon.send_event(&quorum_notice(true)).unwrap();
    assert_eq!(events.try_take_and_hold().unwrap(), Progress::Done(Some(quorum_notice(true))));
    daemon.disconnect_all();
    assert!(matches!(events.try_take_and_hold(), Err(Error::Closed)));
}

#[test]
fn messages_that_were_read_ahead_keep_the_connection_readable() {
    let (_requests, events, daemon, _dir) = connect_to_fake_daemon(reply_done);
    assert_eq!(events.take_ahead().unwrap(), None);

    // Three messages arrive at once. A release has no effect while one of them is left.
    let frames: Vec<_> = [true, false, true]
        .iter()
        .map(|quorate| encode(&quorum_notice(*quorate)).unwrap())
        .collect();
    daemon.send_event_bytes(&frames.concat()).unwrap();
    for quorate in [true, false, true] {
        assert!(is_readable(&events));
        assert_eq!(events.take_ahead().unwrap(), Some(quorum_notice(quorate)));
        events.release();
    }
    assert!(!is_readable(&events));

    // The different methods of taking a message can be mixed.
    daemon.send_event_bytes(&frames.concat()).unwrap();
    assert_eq!(events.take_ahead().unwrap(), Some(quorum_notice(true)));
    assert_eq!(events.take().unwrap(), Some(quorum_notice(false)));
    assert!(is_readable(&events));
    assert_eq!(events.take_and_hold().unwrap(), Some(quorum_notice(true)));
    assert!(is_readable(&events));
    assert_eq!(events.take_ahead().unwrap(), None);
    events.release();
    assert!(!is_readable(&events));

    daemon.disconnect_all();
    assert!(matches!(events.take_ahead(), Err(Error::Closed)));
}

#[test]
fn rest_of_a_partial_message_is_awaited() {
    let (_requests, events, daemon, _dir) = connect_to_fake_daemon(reply_done);
    let frame = encode(&quorum_notice(true)).unwrap();
    let (first, rest) = frame.split_at(5);
    daemon.send_event_bytes(first).unwrap();

    let rest = rest.to_vec();
    let later = thread::spawn(move || {
        thread::sleep(Duration::from_millis(50));
        daemon.send_event_bytes(&rest).unwrap();
        daemon
    });
    assert_eq!(events.take().unwrap(), Some(quorum_notice(true)));
    drop(later.join().unwrap());
}

#[test]
fn disconnected_client_receives_the_reason() {
    let (_requests, events, daemon, _dir) = connect_to_fake_daemon(reply_done);
    daemon.send_event(&refusal()).unwrap();
    let error = events.take().unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::NotFound));
}

/// Answers for a daemon that replies to no request of the classic interface. The tests use only
/// one-way requests of that interface, after which the fake daemon keeps the connection open. The
/// receiver gets the port number of each `PortSend`.
fn never_answer_classic_requests()
-> (impl Fn(Request) -> Vec<Message> + Send + Sync + 'static, Receiver<u8>) {
    let (port_sender, received_ports) = channel();
    let answer = move |request| match request {
        Request::Classic(ClassicRequest::PortSend { port, .. }) => {
            port_sender.send(port).unwrap();
            Vec::new()
        }
        Request::Classic(_) => Vec::new(),
        other => reply_done(other),
    };
    (answer, received_ports)
}

#[test]
fn one_way_messages_are_sent_during_a_pending_request() {
    let (answer, received_ports) = never_answer_classic_requests();
    let (requests, events, daemon, _dir) = connect_to_fake_daemon(answer);
    thread::scope(|scope| {
        // The fake daemon never answers this request, so the thread keeps waiting for a reply.
        let shutdown = ClassicRequest::ShutdownReply { agree: true };
        let waiting = scope.spawn(|| requests.request(Request::Classic(shutdown)));

        let send = ClassicRequest::PortSend { to: None, port: 7, payload: "x".into() };
        requests.send(Request::Classic(send)).unwrap();
        assert_eq!(received_ports.recv_timeout(Duration::from_secs(20)), Ok(7));
        assert!(!waiting.is_finished());
        assert!(!requests.is_closed());

        daemon.disconnect_all();
        assert!(matches!(waiting.join().unwrap(), Err(Error::Closed)));
    });
    assert!(requests.is_closed());
    assert!(matches!(requests.request(Request::Nodes), Err(Error::Closed)));
    drop(events);
}

#[test]
fn closing_wakes_waiting_threads() {
    let (answer, _received_ports) = never_answer_classic_requests();
    let (requests, ..) = connect_to_fake_daemon(answer);
    thread::scope(|scope| {
        let shutdown = ClassicRequest::ShutdownReply { agree: true };
        let waiting = scope.spawn(|| requests.request(Request::Classic(shutdown)));
        thread::sleep(Duration::from_millis(20));
        requests.close();
        assert!(matches!(waiting.join().unwrap(), Err(Error::Closed)));
    });
}

#[test]
fn event_connection_reports_a_missing_daemon() {
    let dir = tempfile::tempdir().unwrap();
    let opened = EventConnection::open(dir.path(), Socket::Public, "test", Ticket(1));
    assert!(opened.unwrap_err().is_not_running());
}

#[test]
fn event_connection_reports_that_its_ticket_was_refused() {
    // `FakeDaemon` accepts any ticket, so this daemon reads the greeting and refuses it by itself.
    let dir = tempfile::tempdir().unwrap();
    let listener = UnixListener::bind(dir.path().join(PUBLIC_SOCKET)).unwrap();
    let daemon = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut decoder = Decoder::new();
        while decoder.missing() > 0 {
            let mut bytes = vec![0; decoder.missing()];
            stream.read_exact(&mut bytes).unwrap();
            decoder.feed(&bytes);
        }
        stream.write_all(&encode(&refusal()).unwrap()).unwrap();
        decoder.next_message().unwrap()
    });

    let ticket = Ticket(7);
    let error = EventConnection::open(dir.path(), Socket::Public, "test", ticket).unwrap_err();

    assert_eq!(error.code(), Some(ErrorCode::NotFound), "{error:?}");
    match daemon.join().unwrap() {
        Some(Message::Hello(hello)) => assert_eq!(hello.channel, Channel::Events(ticket)),
        other => panic!("{other:?}"),
    }
}

/// The daemon answers requests whose caller has stopped. The next caller must not receive those
/// replies.
#[test]
fn reply_to_an_abandoned_request_is_dropped() {
    let (requests, ..) = connect_to_fake_daemon(|request| {
        thread::sleep(Duration::from_millis(20));
        match request {
            Request::Version => reply_done(request),
            other => vec![Message::Reply(Reply::Is(other == Request::Nodes))],
        }
    });
    for _ in 0..3 {
        // One request is sent, and a second one waits for its turn. Both are abandoned.
        let mut pending = requests.begin_request(Request::Version).unwrap();
        assert_eq!(pending.step().unwrap(), Progress::Waits(Wait::Arrival));
        let mut other = requests.begin_request(Request::Status).unwrap();
        assert_eq!(other.step().unwrap(), Progress::Waits(Wait::Turn));
        drop((pending, other));

        // A third request is abandoned before its first step, so it is never sent.
        drop(requests.begin_request(Request::Status).unwrap());

        // The reply to the first request would be `Done`.
        assert_eq!(requests.request(Request::Nodes).unwrap(), Reply::Is(true));
    }
}

/// The daemon never accepts a connection. The first attempt times out in the handshake, and later
/// ones time out in connect(2), because the listen backlog is full.
#[test]
fn wait_for_an_unresponsive_daemon_is_limited() {
    let dir = tempfile::tempdir().unwrap();
    let address = SocketAddrUnix::new(dir.path().join("cman.sock")).unwrap();
    let daemon = socket(AddressFamily::UNIX, SocketType::STREAM, None).unwrap();
    bind(&daemon, &address).unwrap();
    listen(&daemon, 0).unwrap();

    let timeout = Duration::from_millis(50);
    for _ in 0..3 {
        let opened = RequestConnection::open_within(dir.path(), Socket::Public, "test", timeout);
        assert!(matches!(opened, Err(Error::TimedOut { .. })), "{opened:?}");
    }
}

#[test]
fn maximum_timeout_does_not_overflow() {
    let (_requests, _events, _daemon, dir) = connect_to_fake_daemon(reply_done);
    let requests =
        RequestConnection::open_within(dir.path(), Socket::Public, "test", Duration::MAX).unwrap();
    let ticket = requests.ticket().unwrap();
    EventConnection::open_within(dir.path(), Socket::Public, "test", ticket, Duration::MAX)
        .unwrap();
}
