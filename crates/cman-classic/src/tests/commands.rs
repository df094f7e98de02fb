//! Tests which request to the daemon each command of the original `libcman` becomes, and which
//! commands are refused (CL-05, CL-06). The tables give each command with the bytes of its C
//! structure.

use super::*;
use cman_ipc::{ClassicRequest, classic::BarrierChange as Change};
use cman_types::BarrierName;

// The operations on a barrier.
const REGISTER: u8 = 1;
const CHANGE: u8 = 2;
const DELETE: u8 = 3;
const WAIT: u8 = 4;

/// The body of a barrier command. For `CHANGE`, `flags` selects the attribute: 2 is "multistep", 3
/// "enabled", 5 the callback, and 6 the timeout. Unused bytes are filled with garbage.
fn barrier(operation: u8, name: &[u8], flags: i32, argument: i64) -> Vec<u8> {
    let mut body = vec![0xff; 48];
    body[0] = operation;
    body[1..=name.len()].copy_from_slice(name);
    body[1 + name.len()] = 0;
    body[36..40].copy_from_slice(&flags.to_ne_bytes());
    body[40..48].copy_from_slice(&argument.to_ne_bytes());
    body
}

/// The body of a command that reports a fencing.
fn fencing(node: i32, at: u64, agent: &[u8]) -> Vec<u8> {
    let mut body = vec![0; 272];
    body[0..4].copy_from_slice(&node.to_ne_bytes());
    body[8..16].copy_from_slice(&at.to_ne_bytes());
    body[16..16 + agent.len()].copy_from_slice(agent);
    body
}

#[test]
fn client_commands_become_requests() {
    use ClassicRequest::*;
    let barrier_name = || BarrierName::new(b"gate").unwrap();
    let data = [&ints(&[2, 11])[..], b"hello"].concat();
    let table = [
        (opcode::START_EVENTS, vec![], Notify { on: true }),
        (opcode::STOP_EVENTS, vec![], Notify { on: false }),
        (
            opcode::IS_LISTENING,
            [vec![11, 9, 9, 9], ints(&[3])].concat(),
            PortIsBound { node: Some(id(3)), port: 11 },
        ),
        (
            opcode::IS_LISTENING,
            [vec![11, 9, 9, 9], ints(&[0])].concat(),
            PortIsBound { node: None, port: 11 },
        ),
        (
            opcode::BARRIER,
            barrier(REGISTER, b"gate", 9, 2),
            BarrierRegister { name: barrier_name(), flags: 1, nodes: 2 },
        ),
        (
            opcode::BARRIER,
            barrier(CHANGE, b"gate", 6, 30),
            BarrierChange { name: barrier_name(), change: Change::Timeout(30) },
        ),
        (
            opcode::BARRIER,
            barrier(CHANGE, b"gate", 3, 2),
            BarrierChange { name: barrier_name(), change: Change::Enable },
        ),
        (opcode::BARRIER, barrier(CHANGE, b"gate", 5, 1), BarrierCheck { name: barrier_name() }),
        (opcode::BARRIER, barrier(CHANGE, b"gate", 99, 1), BarrierCheck { name: barrier_name() }),
        // The library leaves the other fields uninitialised.
        (
            opcode::BARRIER,
            barrier(DELETE, b"gate", -7, i64::MIN),
            BarrierDelete { name: barrier_name() },
        ),
        (
            opcode::BARRIER,
            barrier(WAIT, b"gate", -7, i64::MAX),
            BarrierWait { name: barrier_name() },
        ),
        (opcode::REPLY_TO_SHUTDOWN, ints(&[1]), ShutdownReply { agree: true }),
        (opcode::GET_FENCE_INFO, ints(&[3]), FenceGet { node: id(3) }),
        (opcode::START_VIEWS, vec![], NotifyViews { on: true }),
        (opcode::STOP_VIEWS, vec![], NotifyViews { on: false }),
        (opcode::DATA, data, PortSend { to: Some(id(2)), port: 11, payload: b"hello"[..].into() }),
        (opcode::DATA, ints(&[0, 11]), PortSend { to: None, port: 11, payload: b""[..].into() }),
        (opcode::BIND, ints(&[11]), PortBind { port: 11 }),
    ];
    for (number, body, request) in table {
        let sent = Client::new(SocketKind::Client).request_of(number, &body);
        assert_eq!(sent, Request::Classic(request), "{number:#x}");
    }
}

#[test]
fn queries_ask_the_daemon_for_what_they_need() {
    let queries = [
        (opcode::GET_NODES, Request::Nodes),
        (opcode::GET_VERSION, Request::Version),
        (opcode::GET_CLIENT_COUNT, Request::Status),
        (opcode::GET_NODE_COUNT, Request::Nodes),
        (opcode::GET_CLUSTER, Request::Status),
        (opcode::GET_EXTRA_INFO, Request::Status),
    ];
    for (number, request) in queries {
        assert_eq!(Client::new(SocketKind::Client).request_of(number, &[]), request, "{number:#x}");
    }
    assert_eq!(
        Client::new(SocketKind::Client).request_of(opcode::GET_NODE, &[0; 440]),
        Request::Nodes
    );
    assert_eq!(
        Client::new(SocketKind::Client).request_of(opcode::GET_NODE_ADDRESSES, &ints(&[2])),
        Request::Nodes
    );
}

#[test]
fn quorum_and_activity_are_answered_without_the_daemon() {
    assert_eq!(
        Client::new(SocketKind::Client).send(opcode::IS_QUORATE, &[]),
        [answer(opcode::IS_QUORATE, 1, &[])]
    );
    assert_eq!(
        Client::new(SocketKind::Client).send(opcode::IS_ACTIVE, &[]),
        [answer(opcode::IS_ACTIVE, 1, &[])]
    );
}

#[test]
fn admin_commands_become_requests_only_on_the_admin_socket() {
    use ClassicRequest::*;
    let version = ints(&[6, 2, 0, 7]);
    let device = || [&ints(&[3])[..], b"disk\0"].concat();
    let table = [
        (opcode::SET_EXPECTED_VOTES, ints(&[5]), SetExpectedVotes { votes: 5 }),
        (opcode::SET_VOTES, ints(&[2, 3]), SetVotes { node: Some(id(2)), votes: 3 }),
        (opcode::SET_VOTES, ints(&[0, 3]), SetVotes { node: None, votes: 3 }),
        (opcode::SET_VERSION, version, SetConfigVersion { version: 7 }),
        (opcode::REGISTER_DEVICE, device(), DeviceRegister { name: b"disk"[..].into(), votes: 3 }),
        (opcode::UPDATE_DEVICE, device(), DeviceUpdate { name: b"disk"[..].into(), votes: 3 }),
        (opcode::UNREGISTER_DEVICE, vec![], DeviceUnregister),
        (opcode::POLL_DEVICE, ints(&[1]), DevicePoll { available: true }),
        (opcode::SHUT_DOWN, ints(&[1]), Shutdown { anyway: true, remove: false }),
        (opcode::SHUT_DOWN, ints(&[2]), Shutdown { anyway: false, remove: true }),
        (
            opcode::NODE_FENCED,
            fencing(2, 99, b"apc"),
            FenceSet { node: id(2), at: 99, agent: b"apc"[..].into() },
        ),
        (opcode::SET_DIRTY, vec![], SetDirty),
        (opcode::SET_DEBUG, ints(&[18]), SetDebug { mask: 18 }),
    ];
    let others = [
        (opcode::KILL_NODE, ints(&[2]), Request::Kill { node: id(2) }),
        (opcode::LEAVE_CLUSTER, ints(&[0x13]), Request::Leave { remove: true, force: true }),
        (opcode::LEAVE_CLUSTER, ints(&[0]), Request::Leave { remove: false, force: false }),
    ];
    let table = table.map(|(number, body, request)| (number, body, Request::Classic(request)));
    for (number, body, request) in table.into_iter().chain(others) {
        assert_eq!(
            Client::new(SocketKind::Admin).request_of(number, &body),
            request,
            "{number:#x}"
        );
        // The socket for ordinary clients refuses the same command (CL-04).
        let refused = [answer(number, -EPERM, &[])];
        assert_eq!(Client::new(SocketKind::Client).send(number, &body), refused, "{number:#x}");
    }
}

#[test]
fn the_admin_socket_refuses_commands_for_events_and_data() {
    for number in [
        opcode::START_EVENTS,
        opcode::STOP_EVENTS,
        opcode::START_VIEWS,
        opcode::STOP_VIEWS,
        opcode::BIND,
    ] {
        assert_eq!(
            Client::new(SocketKind::Admin).send(number, &ints(&[9])),
            [answer(number, -EINVAL, &[])]
        );
    }
    assert_eq!(
        Client::new(SocketKind::Admin).send(opcode::DATA, &ints(&[0, 11])),
        [],
        "data is never answered"
    );
}

#[test]
fn invalid_requests_are_refused() {
    let table: &[(u32, Vec<u8>)] = &[
        // There is no command with this number.
        (0x3, vec![]),
        (opcode::IS_LISTENING, vec![11]),
        (opcode::GET_NODE, vec![0; 20]),
        (opcode::BARRIER, barrier(5, b"gate", 0, 0)),
        (opcode::BARRIER, barrier(REGISTER, b"", 0, 0)),
        (opcode::BARRIER, barrier(REGISTER, b"gate", 0, -1)),
        (opcode::BARRIER, barrier(CHANGE, b"gate", 3, 0)),
        (opcode::BARRIER, barrier(CHANGE, b"gate", 2, 1)),
        (opcode::BARRIER, vec![4; 47]),
        (opcode::GET_FENCE_INFO, ints(&[0])),
        (opcode::BIND, ints(&[0])),
        (opcode::BIND, ints(&[256])),
        (opcode::SET_EXPECTED_VOTES, ints(&[0])),
        (opcode::SET_VOTES, ints(&[1])),
        (opcode::SET_VERSION, ints(&[6, 1, 0, 7])),
        (opcode::KILL_NODE, ints(&[0])),
        (opcode::REGISTER_DEVICE, ints(&[-1])),
        (opcode::NODE_FENCED, fencing(0, 1, b"apc")),
    ];
    for (number, body) in table {
        let needs_admin = number >> 31 == 1;
        let socket = if needs_admin { SocketKind::Admin } else { SocketKind::Client };
        assert_eq!(
            Client::new(socket).send(*number, body),
            [answer(*number, -EINVAL, &[])],
            "{number:#x}"
        );
    }

    // Invalid messages have no reply and are dropped.
    for body in [ints(&[0, 256]), ints(&[0, 0]), vec![1, 2]] {
        assert_eq!(Client::new(SocketKind::Client).send(opcode::DATA, &body), []);
    }
    assert_eq!(Client::new(SocketKind::Client).send(opcode::REPLY_TO_SHUTDOWN, &[]), []);
}
