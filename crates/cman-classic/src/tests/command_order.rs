//! Tests the order in which commands of the original `libcman` are handled, and the state that the
//! translator keeps between them (CL-03, CL-09, CL-10).

use super::*;
use cman_ipc::{ClassicRequest, Notice};
use core::time::Duration;

const DONE: Message = Message::Reply(Reply::Done);

/// The body of a command that waits (operation 4) at the barrier "ga".
fn wait_at_barrier() -> Vec<u8> {
    let mut body = vec![0; 48];
    body[..3].copy_from_slice(b"\x04ga");
    body
}

#[test]
fn client_sends_and_receives_events_during_a_request() {
    let mut client = Client::new(SocketKind::Client);
    client.request_of(opcode::BARRIER, &wait_at_barrier());

    // While the client waits at the barrier, its data and its events pass at once.
    let sent = client.request_of(opcode::DATA, &ints(&[0, 11]));
    assert!(matches!(sent, Request::Classic(ClassicRequest::PortSend { .. })));
    assert_eq!(client.receive(Message::Notice(Notice::State { quorate: true })).len(), 1);

    // A command with a reply has to wait for the barrier, and so does the data behind it.
    assert_eq!(client.send(opcode::IS_ACTIVE, &[]), []);
    assert_eq!(client.send(opcode::DATA, &ints(&[0, 12])), []);
    let outputs = client.receive(DONE);
    let [first, second, Output::Request(_)] = outputs.as_slice() else { panic!("{outputs:?}") };
    assert_eq!(
        [first, second],
        [&answer(opcode::BARRIER, 0, &[]), &answer(opcode::IS_ACTIVE, 1, &[])]
    );
}

#[test]
fn client_that_ignores_answers_is_disconnected() {
    let mut client = Client::new(SocketKind::Client);
    client.request_of(opcode::GET_VERSION, &[]);

    // The daemon does not reply, and the client keeps sending.
    let mut queued = 0;
    let end = loop {
        client.0.receive_from_client(&command(opcode::IS_ACTIVE, &[]));
        match client.0.poll(true) {
            Ok(output) => assert_eq!(output, None),
            Err(end) => break end,
        }
        queued += 1;
    };
    assert_eq!(end, crate::ProtocolError::Ahead);
    assert!((1000..10_000).contains(&queued), "{queued}");
}

#[test]
fn a_node_lost_at_a_barrier_gives_a_positive_esrch() {
    let mut client = Client::new(SocketKind::Client);
    for (code, status) in [(ErrorCode::NodeLost, ESRCH), (ErrorCode::TimedOut, -ETIMEDOUT)] {
        client.request_of(opcode::BARRIER, &wait_at_barrier());
        assert_eq!(client.receive(refusal(code)), [answer(opcode::BARRIER, status, &[])]);
    }
}

#[test]
fn a_client_binds_one_port_which_is_the_default_for_its_data() {
    let mut client = Client::new(SocketKind::Client);
    assert_eq!(client.send(opcode::DATA, &ints(&[0, 0])), [], "it has no port");

    // Port 11 is taken, so the client binds port 12, and can then bind no other.
    client.request_of(opcode::BIND, &ints(&[11]));
    assert_eq!(
        client.receive(refusal(ErrorCode::Exists)),
        [answer(opcode::BIND, -EADDRINUSE, &[])]
    );
    client.request_of(opcode::BIND, &ints(&[12]));
    assert_eq!(client.receive(DONE), [answer(opcode::BIND, 0, &[])]);
    assert_eq!(
        client.send(opcode::BIND, &ints(&[12])),
        [answer(opcode::BIND, 0, &[])],
        "it has it already"
    );
    assert_eq!(client.send(opcode::BIND, &ints(&[13])), [answer(opcode::BIND, -EINVAL, &[])]);

    // Data for port 0 now goes to the bound port.
    let sent = client.request_of(opcode::DATA, &ints(&[0, 0]));
    let payload = b""[..].into();
    assert_eq!(sent, Request::Classic(ClassicRequest::PortSend { to: None, port: 12, payload }));
}

#[test]
fn query_is_repeated_while_the_daemon_is_overloaded() {
    let mut client = Client::new(SocketKind::Client);
    client.send(opcode::GET_NODES, &[]);
    for _ in 0..1000 {
        let outputs = client.receive(refusal(ErrorCode::Busy));
        let [Output::RequestAfter(Request::Nodes, pause)] = outputs.as_slice() else {
            panic!("{outputs:?}")
        };
        assert!(*pause > Duration::ZERO);
    }
    assert_eq!(
        client.receive(refusal(ErrorCode::Malformed)),
        [answer(opcode::GET_NODES, -EINVAL, &[])]
    );

    // A command that changes the cluster is not repeated.
    let mut admin = Client::new(SocketKind::Admin);
    admin.send(opcode::SET_EXPECTED_VOTES, &ints(&[1]));
    assert_eq!(
        admin.receive(refusal(ErrorCode::Busy)),
        [answer(opcode::SET_EXPECTED_VOTES, -EBUSY, &[])]
    );
}

#[test]
fn an_answer_to_nothing_is_not_passed_on() {
    let mut client = Client::new(SocketKind::Client);
    assert_eq!(client.receive(refusal(ErrorCode::Failed)), []);
    assert_eq!(client.receive(DONE), []);
}

#[test]
fn a_reply_of_the_wrong_type_is_an_io_error() {
    let mut client = Client::new(SocketKind::Client);
    client.send(opcode::GET_VERSION, &[]);
    assert_eq!(
        client.receive(Message::Reply(Reply::Is(true))),
        [answer(opcode::GET_VERSION, -EIO, &[])]
    );
}

#[test]
fn node_without_quorum_answers_so() {
    let mut client = Client::new(SocketKind::Client);
    client.0.receive_from_client(&command(opcode::IS_QUORATE, &[]));
    let quorate = false;
    assert_eq!(client.0.poll(quorate), Ok(Some(answer(opcode::IS_QUORATE, 0, &[]))));
}
