//! CL-03, CL-09, CL-10: the order of commands, and commands without a reply.

use super::*;
use cman_ipc::{ClassicRequest, Notice};
use core::time::Duration;

const DONE: Message = Message::Reply(Reply::Done);

#[test]
fn client_sends_and_receives_events_during_a_request() {
    let mut client = Client::new(SocketKind::Client);
    let mut barrier_name = vec![0; 48];
    barrier_name[..3].copy_from_slice(b"\x04ga");
    client.request_of(0xa0, &barrier_name);
    let sent = client.request_of(0x100, &ints(&[0, 11]));
    assert!(matches!(sent, Request::Classic(ClassicRequest::PortSend { .. })));
    assert_eq!(client.receive(Message::Notice(Notice::State { quorate: true })).len(), 1);
    // Commands with a reply are processed in order.
    assert_eq!(client.send(0xb, &[]), []);
    assert_eq!(client.send(0x100, &ints(&[0, 12])), []);
    let outputs = client.receive(DONE);
    let [first, second, Output::Request(_)] = outputs.as_slice() else { panic!("{outputs:?}") };
    assert_eq!([first, second], [&answer(0xa0, 0, &[]), &answer(0xb, 1, &[])]);
}

#[test]
fn client_that_ignores_answers_is_disconnected() {
    let mut client = Client::new(SocketKind::Client);
    client.request_of(0x9, &[]);
    let mut answered = 0;
    let end = loop {
        client.0.receive_from_client(&command(0xb, &[]));
        match client.0.poll(true) {
            Ok(output) => assert_eq!(output, None),
            Err(end) => break end,
        }
        answered += 1;
    };
    assert_eq!(end, crate::ProtocolError::Ahead);
    assert!((1000..10_000).contains(&answered), "{answered}");
}

#[test]
fn a_lost_node_at_a_barrier_is_a_success_of_three() {
    let mut client = Client::new(SocketKind::Client);
    let mut barrier_name = vec![0; 48];
    barrier_name[..3].copy_from_slice(b"\x04ga");
    for (code, status) in [(ErrorCode::NodeLost, 3), (ErrorCode::TimedOut, -110)] {
        client.request_of(0xa0, &barrier_name);
        assert_eq!(client.receive(refusal(code)), [answer(0xa0, status, &[])]);
    }
}

#[test]
fn a_client_has_one_port_which_is_where_it_sends_to() {
    let mut client = Client::new(SocketKind::Client);
    assert_eq!(client.send(0x100, &ints(&[0, 0])), [], "it has no port");
    client.request_of(0x101, &ints(&[11]));
    assert_eq!(client.receive(refusal(ErrorCode::Exists)), [answer(0x101, -98, &[])]);
    client.request_of(0x101, &ints(&[12]));
    assert_eq!(client.receive(DONE), [answer(0x101, 0, &[])]);
    assert_eq!(client.send(0x101, &ints(&[12])), [answer(0x101, 0, &[])], "it has it already");
    assert_eq!(client.send(0x101, &ints(&[13])), [answer(0x101, -22, &[])]);
    let sent = client.request_of(0x100, &ints(&[0, 0]));
    let payload = b""[..].into();
    assert_eq!(sent, Request::Classic(ClassicRequest::PortSend { to: None, port: 12, payload }));
}

#[test]
fn query_is_repeated_while_the_daemon_is_overloaded() {
    let mut client = Client::new(SocketKind::Client);
    client.send(0x7, &[]);
    for _ in 0..1000 {
        let outputs = client.receive(refusal(ErrorCode::Busy));
        let [Output::RequestAfter(Request::Nodes, pause)] = outputs.as_slice() else {
            panic!("{outputs:?}")
        };
        assert!(*pause > Duration::ZERO);
    }
    assert_eq!(client.receive(refusal(ErrorCode::Malformed)), [answer(0x7, -22, &[])]);
    let mut admin = Client::new(SocketKind::Admin);
    admin.send(0x8000_0004, &ints(&[1]));
    assert_eq!(admin.receive(refusal(ErrorCode::Busy)), [answer(0x8000_0004, -16, &[])]);
}

#[test]
fn an_answer_to_nothing_is_not_passed_on() {
    let mut client = Client::new(SocketKind::Client);
    assert_eq!(client.receive(refusal(ErrorCode::Failed)), []);
    assert_eq!(client.receive(DONE), []);
    client.send(0x9, &[]);
    assert_eq!(client.receive(Message::Reply(Reply::Is(true))), [answer(0x9, -5, &[])]);
}

#[test]
fn node_without_quorum_answers_so() {
    let mut client = Client::new(SocketKind::Client);
    client.0.receive_from_client(&command(0x5, &[]));
    assert_eq!(client.0.poll(false), Ok(Some(answer(0x5, 0, &[]))));
}
