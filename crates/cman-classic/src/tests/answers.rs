//! Checks, byte by byte, the replies and events that a program with the original `libcman` receives
//! (CL-05, CL-07).
//!
//! The offsets and sizes are those of the C structures in `docs/spec/classic.md`. In them, the
//! state of a node is 2 for a member, and 5 for a node that is disallowed from joining.

use super::*;
use crate::cluster::counted;
use cman_ipc::{
    NodeStatus, NodesReply, Notice, StatusReply,
    classic::{DeviceStatus, FenceStatus},
    nodes::NodeState,
    notice::ViewNotice,
    reply::VersionReply,
    status::{
        DaemonStatus, Flag, LeasePromise, LinkStatus, QuorumStatus, RejectedDatagrams, State,
        ViewStatus,
    },
};
use cman_types::{Epoch, Incarnation};

const NODE_SIZE: usize = 440;

/// A node whose values test the limits of the structure: node 2 has more votes than fit into a
/// byte, and only the low half of the epoch, 77, fits.
fn node(number: u32, state: NodeState) -> NodeStatus {
    NodeStatus {
        id: id(number),
        name: format!("n{number}"),
        state,
        votes: 300 * (number - 1) + 1,
        incarnation: None,
        joined_epoch: (5 << 32) + 77,
        joined_at: (state == NodeState::Member).then_some(1_700_000_000_123_456_789),
        left_reason: (state != NodeState::Member).then(|| "killed".into()),
        addresses: vec!["10.0.0.7".parse().unwrap(), "fe80::7".parse().unwrap()],
        delay_ms: 0,
        path: None,
        last_fenced: None,
    }
}

fn nodes() -> Message {
    let nodes = vec![node(1, NodeState::Member), node(2, NodeState::Disallowed)];
    Message::Reply(Reply::Nodes(NodesReply { nodes }))
}

/// The daemon's reply about the quorum device.
fn disk() -> Message {
    let name = b"disk".to_vec();
    Message::Reply(Reply::Device(DeviceStatus { name, alive: true, votes: 3 }))
}

/// A reply: its status, followed by data.
fn decoded_answer(outputs: &[Output]) -> (i32, Vec<u8>) {
    let [Output::ToClient(bytes)] = outputs else { panic!("{outputs:?}") };
    assert_eq!(bytes[8..12], u32::try_from(bytes.len()).unwrap().to_ne_bytes());
    (i32::from_ne_bytes(bytes[20..24].try_into().unwrap()), bytes[24..].to_vec())
}

fn int(bytes: &[u8], at: usize) -> i32 {
    i32::from_ne_bytes(bytes[at..at + 4].try_into().unwrap())
}

fn text(bytes: &[u8], at: usize) -> &str {
    std::str::from_utf8(bytes[at..].split(|byte| *byte == 0).next().unwrap()).unwrap()
}

#[test]
fn the_list_of_nodes_ends_with_the_quorum_device() {
    let mut client = Client::new(SocketKind::Client);
    client.send(opcode::GET_NODES, &[]);
    assert_eq!(client.receive(nodes()).len(), 1, "the daemon gets a request for the device");
    let (count, bytes) = decoded_answer(&client.receive(disk()));
    assert_eq!((count, bytes.len()), (3, 3 * NODE_SIZE));

    // The size of the record, the id, whether the node is local, an unused field, the epoch and the
    // state. Then the name, the length of the address, and the votes.
    let fields = |index: usize| {
        let node = &bytes[index * NODE_SIZE..][..NODE_SIZE];
        let ints = [0, 4, 8, 12, 16, 20].map(|at| int(node, at));
        (ints, text(node, 24).to_owned(), int(node, 408), node[432])
    };
    assert_eq!(fields(0), ([440, 1, 1, 0, 77, 2], "n1".to_owned(), 16, 1));
    assert_eq!(fields(1), ([440, 2, 0, 0, 77, 5], "n2".to_owned(), 16, 255));
    assert_eq!(fields(2), ([440, 0, 0, 0, 0, 2], "disk".to_owned(), 0, 3));

    // The address of the first node, and when it joined, in seconds and microseconds.
    assert_eq!(bytes[279..287], [&2_u16.to_ne_bytes()[..], &[0, 0, 10, 0, 0, 7]].concat());
    assert_eq!(bytes[416..424], 1_700_000_000_i64.to_ne_bytes());
    assert_eq!(bytes[424..432], 123_456_i64.to_ne_bytes());

    // Without a quorum device, only the two nodes are counted.
    client.send(opcode::GET_NODE_COUNT, &[]);
    client.receive(nodes());
    assert_eq!(decoded_answer(&client.receive(refusal(ErrorCode::NotFound))), (2, vec![]));
}

#[test]
fn a_node_is_found_by_its_name_or_else_by_its_id() {
    let wanted = |node: i32, name: &[u8]| {
        let mut body = vec![0; NODE_SIZE];
        body[4..8].copy_from_slice(&node.to_ne_bytes());
        body[24..24 + name.len()].copy_from_slice(name);
        body
    };
    let find = |node, name: &[u8]| {
        let mut client = Client::new(SocketKind::Client);
        client.send(opcode::GET_NODE, &wanted(node, name));
        let mut outputs = client.receive(nodes());
        if let [Output::Request(_)] = outputs.as_slice() {
            outputs = client.receive(disk());
        }
        let (status, bytes) = decoded_answer(&outputs);
        (status, if status == 0 { text(&bytes, 24).to_owned() } else { String::new() })
    };

    // The id 0 stands for the local node, and -1 for the quorum device.
    assert_eq!(find(0, b""), (0, "n1".to_owned()));
    assert_eq!(find(2, b""), (0, "n2".to_owned()));
    assert_eq!(find(1, b"n2"), (0, "n2".to_owned()));
    assert_eq!(find(-1, b""), (0, "disk".to_owned()));
    assert_eq!(find(-1, b"n2"), (0, "disk".to_owned()));
    assert_eq!(find(3, b""), (-ENOENT, String::new()));
    assert_eq!(find(1, &[b'x'; 255]), (-ENOENT, String::new()));
}

#[test]
fn extra_data_of_a_node_has_its_votes_and_why_it_left() {
    let extra = |node| {
        let mut client = Client::new(SocketKind::Client);
        client.send(opcode::GET_NODE_EXTRA, &ints(&[node]));
        assert_eq!(
            client.receive(nodes()).len(),
            1,
            "the expected votes of the cluster come from the daemon"
        );
        decoded_answer(&client.receive(Message::Reply(Reply::Status(Box::new(status())))))
    };

    // The fields are the id, the state, the votes, the expected votes, and why the node left (1 is
    // "killed").
    let expected = counted(status().quorum.expected_votes);
    assert_eq!(extra(0), (0, ints(&[1, 2, 1, expected, 0])));
    assert_eq!(extra(2), (0, ints(&[2, 5, 301, expected, 1])));
    assert_eq!(extra(3), (-EINVAL, vec![]));
    assert_eq!(extra(-1), (-EINVAL, vec![]));
}

#[test]
fn votes_of_a_node_that_is_down_are_accepted() {
    let set_votes = |reply| {
        let mut client = Client::new(SocketKind::Admin);
        client.send(opcode::SET_VOTES, &ints(&[3, 5]));
        decoded_answer(&client.receive(reply))
    };
    assert_eq!(set_votes(refusal(ErrorCode::NotMember)), (0, vec![]));
    assert_eq!(set_votes(refusal(ErrorCode::NotFound)), (-ENOENT, vec![]));
}

#[test]
fn the_quorum_device_can_be_requested_by_itself() {
    let answer_to = |reply| {
        let mut client = Client::new(SocketKind::Client);
        client.send(opcode::GET_DEVICE, &[]);
        decoded_answer(&client.receive(reply))
    };
    let (status, bytes) = answer_to(disk());
    assert_eq!((status, bytes.len(), text(&bytes, 0)), (0, 264, "disk"));
    // Whether the device is alive, and its votes.
    assert_eq!((int(&bytes, 256), int(&bytes, 260)), (1, 3));
    assert_eq!(answer_to(refusal(ErrorCode::NotFound)), (-ENOENT, vec![]));
}

#[test]
fn addresses_of_members_only() {
    let addresses = |node| {
        let mut client = Client::new(SocketKind::Client);
        client.send(opcode::GET_NODE_ADDRESSES, &ints(&[node]));
        decoded_answer(&client.receive(nodes()))
    };

    // The count is followed, from offset 8, by 136 bytes for each address: its length, and a socket
    // address. Node 1 has 10.0.0.7 and fe80::7.
    let (status, bytes) = addresses(1);
    assert_eq!((status, bytes.len(), int(&bytes, 0)), (0, 8 + 2 * 136, 2));
    assert_eq!((int(&bytes, 8), &bytes[20..24]), (16, &[10, 0, 0, 7][..]));
    assert_eq!((int(&bytes, 144), bytes[175]), (28, 7));

    // Node 2 is not a member, and node 3 does not exist.
    assert_eq!(addresses(2), (0, vec![0; 8]));
    assert_eq!(addresses(3), (-EINVAL, vec![]));
}

fn status() -> StatusReply {
    let address = "10.0.0.1".parse().unwrap();
    let multicast = "239.1.2.3".parse().ok();
    StatusReply {
        cluster: "alpha".into(),
        cluster_id: 3453,
        config_version: 7,
        wire_version: 1,
        node: id(1),
        node_name: "n1".into(),
        node_votes: 2,
        incarnation: Incarnation(1),
        state: State::Member,
        view: Some(ViewStatus {
            epoch: Epoch((5 << 32) + 99),
            coordinator: id(1),
            members: vec![id(1), id(2)],
            changes: 3,
            installed_at: 0,
        }),
        quorum: QuorumStatus {
            quorate: true,
            votes: 4,
            expected_votes: 6,
            needed: 5,
            lease_ms_left: None,
            why: String::new(),
        },
        flags: vec![Flag::TwoNode, Flag::Dirty, Flag::WaitForAll],
        encrypted: true,
        links: vec![LinkStatus {
            id: 0,
            address,
            port: 5405,
            multicast,
            up: true,
            multicast_heard: true,
        }],
        rejected_datagrams: RejectedDatagrams::default(),
        daemon: DaemonStatus {
            pid: 1,
            release: "0.1.0".into(),
            rss_bytes: 0,
            stalls: 0,
            memory_locked: true,
            realtime: true,
            notes: vec![],
            config_file: String::new(),
            state_dir: String::new(),
        },
        hold_downs: vec![],
        path_troubles: vec![],
        alarms: vec![],
        disallowed: vec![],
        promise: LeasePromise {
            token_ms: 0,
            lease_ms: 0,
            beat_ms: 0,
            rho_ppm: 0,
            stall_bound_ms: 0,
        },
        active_subsystems: 4,
        ports_bound: vec![0, 11, 177],
        quorum_device_votes: None,
    }
}

#[test]
fn cluster_information_comes_from_the_status_of_the_daemon() {
    let answer_to = |number, status: StatusReply| {
        let mut client = Client::new(SocketKind::Client);
        client.send(number, &[]);
        decoded_answer(&client.receive(Message::Reply(Reply::Status(Box::new(status)))))
    };

    // The name, the id, and the low half of the epoch, which is 0 before the node has members.
    let (returned, bytes) = answer_to(opcode::GET_CLUSTER, status());
    assert_eq!((returned, bytes.len(), text(&bytes, 0), int(&bytes, 20)), (0, 24, "alpha", 99));
    assert_eq!(bytes[18..20], 3453_u16.to_ne_bytes());
    let (returned, bytes) = answer_to(opcode::GET_CLUSTER, StatusReply { view: None, ..status() });
    assert_eq!((returned, text(&bytes, 0), int(&bytes, 20)), (0, "alpha", 0));

    assert_eq!(answer_to(opcode::GET_CLIENT_COUNT, status()), (4, vec![]));

    let (returned, bytes) = answer_to(opcode::GET_EXTRA_INFO, status());
    assert_eq!((returned, bytes.len()), (0, 64 + 2 * 128));
    // The state, the flags, the votes of this node, the total, expected and needed votes, and the
    // numbers of members and of networks.
    let numbers = [0, 4, 8, 12, 16, 20, 24, 60].map(|at| int(&bytes, at));
    assert_eq!(numbers, [2, 17, 2, 4, 6, 5, 2, 1]);
    // The bitmap of ports, from offset 28, has the bits 0, 11 and 177.
    assert_eq!((bytes[28], bytes[29], bytes[50]), (1, 8, 2));
    // The multicast address, and the node's own address.
    assert_eq!((&bytes[68..72], &bytes[196..200]), (&[239, 1, 2, 3][..], &[10, 0, 0, 1][..]));
}

#[test]
fn the_version_is_that_of_the_original_library_and_of_the_configuration() {
    let mut client = Client::new(SocketKind::Client);
    client.send(opcode::GET_VERSION, &[]);
    let version = VersionReply { release: "0.1.0".into(), config_version: 7, wire_version: 1 };
    let answered = client.receive(Message::Reply(Reply::Version(version)));
    assert_eq!(answered, [answer(opcode::GET_VERSION, 0, &ints(&[6, 2, 0, 7]))]);
}

#[test]
fn a_fencing_record_has_the_time_and_the_agent() {
    let mut client = Client::new(SocketKind::Client);
    client.send(opcode::GET_FENCE_INFO, &ints(&[2]));
    let fence = FenceStatus { at: 99, fenced: true, agent: b"apc".to_vec() };
    let (status, bytes) = decoded_answer(&client.receive(Message::Reply(Reply::Fence(fence))));
    // The record begins with the node id, and the flag 2 for "fenced".
    assert_eq!((status, bytes.len(), int(&bytes, 0), int(&bytes, 4)), (0, 272, 2, 2));
    assert_eq!((&bytes[8..16], text(&bytes, 16)), (&99_u64.to_ne_bytes()[..], "apc"));

    client.send(opcode::GET_FENCE_INFO, &ints(&[9]));
    assert_eq!(
        client.receive(refusal(ErrorCode::NotFound)),
        [answer(opcode::GET_FENCE_INFO, -EINVAL, &[])]
    );
}

#[test]
fn events_are_translated() {
    let translate = |notice| Client::new(SocketKind::Client).receive(Message::Notice(notice));
    let event =
        |reason, argument| [Output::ToClient(command(opcode::EVENT, &ints(&[reason, argument])))];
    assert_eq!(translate(Notice::PortClosed { node: id(2) }), event(0, 2));
    assert_eq!(translate(Notice::State { quorate: true }), event(1, 1));
    assert_eq!(translate(Notice::PortOpened { node: id(3) }), event(2, 3));
    assert_eq!(translate(Notice::TryShutdown { anyway: true, remove: false }), event(3, 1));
    assert_eq!(translate(Notice::TryShutdown { anyway: false, remove: true }), event(3, 2));
    assert_eq!(translate(Notice::Config { version: 8 }), event(4, 8));

    // Data comes with the node and the port of its sender.
    let data = Notice::PortMessage { node: id(2), port: 11, payload: b"hello"[..].into() };
    let bytes = command(opcode::DATA | REPLY, &[&ints(&[2, 11])[..], b"hello"].concat());
    assert_eq!(translate(data), [Output::ToClient(bytes)]);

    // A view has the lengths of its three lists, and then their node ids.
    let view = ViewNotice { members: vec![id(1), id(3)], left: vec![id(2)], joined: vec![id(3)] };
    let bytes = command(opcode::VIEW, &ints(&[2, 1, 1, 1, 3, 2, 3]));
    assert_eq!(translate(Notice::View(view)), [Output::ToClient(bytes)]);
}
