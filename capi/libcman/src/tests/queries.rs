//! Tests that the query functions turn the replies of a fake daemon into the right C structures.

use super::*;
use cman_client::{
    fake_daemon,
    ipc::{
        ClassicRequest, ErrorCode, ErrorReply, NodeStatus, NodesReply, StatusReply,
        classic::{DeviceStatus, FenceStatus},
        nodes::NodeState,
        reply::VersionReply,
        status::{Flag, LinkStatus, QuorumStatus, ViewStatus},
    },
};
use cman_types::{Epoch, NodeId};
use std::{
    ffi::CStr,
    mem::zeroed,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

fn id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn node(number: u32, state: NodeState) -> NodeStatus {
    let member = state == NodeState::Member;
    NodeStatus {
        id: id(number),
        name: format!("n{number}"),
        state,
        votes: 1,
        incarnation: None,
        joined_epoch: if state == NodeState::NeverSeen { 0 } else { (5 << 32) + 77 },
        joined_at: member.then_some(1_700_000_000_123_456_789),
        left_reason: (state == NodeState::Dead).then(|| "killed".into()),
        addresses: vec!["10.0.0.7".parse().unwrap(), "fe80::7".parse().unwrap()],
        delay_ms: 0,
        path: None,
        last_fenced: None,
    }
}

fn nodes(own: NodeState) -> NodesReply {
    let others = [node(2, NodeState::Member), node(3, NodeState::Dead)];
    let last = [node(4, NodeState::Disallowed), node(5, NodeState::NeverSeen)];
    NodesReply { nodes: [node(1, own)].into_iter().chain(others).chain(last).collect() }
}

pub(super) fn status() -> StatusReply {
    let link = |address: &str, multicast: Option<&str>| LinkStatus {
        id: 0,
        address: address.parse().unwrap(),
        port: 5405,
        multicast: multicast.map(|address| address.parse().unwrap()),
        up: true,
        multicast_heard: true,
    };
    StatusReply {
        cluster_id: 3453,
        config_version: 7,
        node_votes: 2,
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
            needed: 4,
            lease_ms_left: None,
            why: String::new(),
        },
        flags: vec![Flag::TwoNode, Flag::Dirty, Flag::WaitForAll],
        links: vec![link("10.0.0.1", Some("239.1.2.3")), link("fe80::1", None)],
        active_subsystems: 4,
        ports_bound: vec![0, 11, 177],
        ..fake_daemon::member_status(id(1))
    }
}

fn refusal(code: ErrorCode) -> Reply {
    Reply::Error(ErrorReply { code, text: "No.".into(), advice: String::new() })
}

/// Whether the node has a quorum device.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Device {
    Registered,
    Absent,
}

/// A client of node 1, which is in the state `own`. Node 2 is a member, node 3 is dead and fenced,
/// node 4 is disallowed, and node 5 was never seen.
fn cluster(own: NodeState, device: Device) -> Client {
    Client::answering(Socket::Public, move |request| {
        let reply = match request {
            Request::Nodes => Reply::Nodes(nodes(own)),
            Request::Status => Reply::Status(Box::new(status())),
            Request::Version => {
                let release = "0.1.0".to_owned();
                Reply::Version(VersionReply { release, config_version: 7, wire_version: 1 })
            }
            Request::Classic(ClassicRequest::DeviceGet) if device == Device::Registered => {
                let name = b"disk".to_vec();
                Reply::Device(DeviceStatus { name, alive: true, votes: 3 })
            }
            Request::Classic(ClassicRequest::FenceGet { node }) if node == id(3) => {
                Reply::Fence(FenceStatus { at: 99, fenced: true, agent: b"apc".to_vec() })
            }
            _ => refusal(ErrorCode::NotFound),
        };
        vec![Message::Reply(reply)]
    })
}

fn text(name: &[u8]) -> &str {
    CStr::from_bytes_until_nul(name).unwrap().to_str().unwrap()
}

/// A structure filled with zeros, as C programs create it.
fn zeros<T: Copy>() -> T {
    // SAFETY: all structures of the interface are numbers and bytes.
    unsafe { zeroed() }
}

fn get_nodes(client: &Client, max: c_int) -> Vec<Node> {
    let mut room = [zeros::<Node>(); 8];
    let mut count = 0;
    // SAFETY: there is room for eight.
    let returned = unsafe { cman_get_nodes(client.handle, max, &raw mut count, room.as_mut_ptr()) };
    assert_eq!(returned, 0);
    room[..usize::try_from(count).unwrap()].to_vec()
}

#[test]
fn the_list_of_nodes_ends_with_the_quorum_device() {
    let client = cluster(NodeState::Member, Device::Registered);
    assert_eq!(cman_get_node_count(client.handle), 6);
    let nodes = get_nodes(&client, 8);
    let seen: Vec<_> = nodes.iter().map(|n| (n.nodeid, text(&n.name), n.member)).collect();
    let expected =
        [(1, "n1", 1), (2, "n2", 1), (3, "n3", 0), (4, "n4", 0), (5, "n5", 0), (0, "disk", 1)];
    assert_eq!(seen, expected);
    let [first, ..] = nodes.as_slice() else { panic!("no nodes") };
    // The C structure has room only for the lower 32 bits of the epoch.
    assert_eq!(first.incarnation, 77);
    assert_eq!((first.jointime.tv_sec, first.jointime.tv_usec), (1_700_000_000, 123_456));
    assert_eq!((first.address.addrlen, first.address.address[7]), (16, 7));
    assert_eq!(get_nodes(&client, 2).len(), 2);
    assert_eq!(cman_get_node_count(cluster(NodeState::Member, Device::Absent).handle), 5);
}

#[test]
fn a_list_of_nodes_needs_a_buffer_and_a_count() {
    let client = cluster(NodeState::Member, Device::Absent);
    let mut node = zeros::<Node>();
    let mut count = 9;
    let room = &raw mut node;
    let number = &raw mut count;
    for (max, number, room) in [
        (0, number, room),
        (-1, number, room),
        (1, ptr::null_mut(), room),
        (1, number, ptr::null_mut()),
    ] {
        // SAFETY: what is NULL is refused, and for the others there is room.
        let returned = unsafe { cman_get_nodes(client.handle, max, number, room) };
        assert_fails(returned, libc::EINVAL);
        // SAFETY: as above.
        let returned = unsafe { cman_get_disallowed_nodes(client.handle, max, number, room) };
        assert_fails(returned, libc::EINVAL);
    }
    assert_eq!(count, 9);
    // SAFETY: there is room for one.
    let returned =
        unsafe { cman_get_disallowed_nodes(client.handle, 1, &raw mut count, &raw mut node) };
    assert_eq!((returned, count, node.nodeid, node.member), (0, 1, 4, 0));
}

#[test]
fn one_node_is_found_by_name_or_by_id() {
    let client = cluster(NodeState::Member, Device::Registered);
    let find = |id, name: &[u8]| {
        let mut node = zeros::<Node>();
        for (place, byte) in node.name.iter_mut().zip(name) {
            *place = *byte;
        }
        // SAFETY: a node is there.
        match unsafe { cman_get_node(client.handle, id, &raw mut node) } {
            0 => Ok((node.nodeid, text(&node.name).to_owned())),
            _ => Err(errno()),
        }
    };
    assert_eq!(find(0, b""), Ok((1, "n1".to_owned())));
    assert_eq!(find(3, b""), Ok((3, "n3".to_owned())));
    assert_eq!(find(3, b"n2"), Ok((2, "n2".to_owned())));
    assert_eq!(find(-1, b""), Ok((0, "disk".to_owned())));
    assert_eq!(find(6, b""), Err(libc::ENOENT));
    assert_eq!(find(-2, b""), Err(libc::ENOENT));
    assert_eq!(find(1, b"n6"), Err(libc::ENOENT));
    assert_eq!(find(1, &[b'x'; 255]), Err(libc::ENOENT));
    assert_eq!(find(1, &[b'x'; 256]), Err(libc::EINVAL));
    // SAFETY: NULL is refused.
    assert_fails(unsafe { cman_get_node(client.handle, 1, ptr::null_mut()) }, libc::EINVAL);
}

#[test]
fn members_have_addresses_and_others_none() {
    let client = cluster(NodeState::Member, Device::Absent);
    // Returns the error number, the count, and the lengths of the two addresses.
    let get = |id, max| {
        let mut room = [zeros::<NodeAddress>(); 2];
        let mut count = -1;
        // SAFETY: there is room for two.
        let returned = unsafe {
            cman_get_node_addrs(client.handle, id, max, &raw mut count, room.as_mut_ptr())
        };
        (if returned == 0 { 0 } else { errno() }, count, room.map(|address| address.addrlen))
    };
    assert_eq!(get(2, 2), (0, 2, [16, 28]));
    assert_eq!(get(2, 1), (0, 2, [16, 0]));
    assert_eq!(get(2, 0), (0, 2, [0, 0]));
    assert_eq!(get(3, 2), (0, 0, [0, 0]));
    for (id, max) in [(0, 2), (6, 2), (-1, 2), (2, -1)] {
        assert_eq!(get(id, max), (libc::EINVAL, -1, [0, 0]));
    }
}

#[test]
fn queries_fail_before_the_first_view() {
    let client = cluster(NodeState::NeverSeen, Device::Registered);
    let mut node = zeros::<Node>();
    let mut count = 0;
    assert_fails(cman_get_node_count(client.handle), libc::ENOENT);
    // SAFETY: there is room for one.
    let returned = unsafe { cman_get_nodes(client.handle, 1, &raw mut count, &raw mut node) };
    assert_fails(returned, libc::ENOENT);
    // SAFETY: as above.
    let returned = unsafe { cman_get_node(client.handle, 0, &raw mut node) };
    assert_fails(returned, libc::ENOENT);
}

#[test]
fn queries_about_cluster_and_daemon() {
    let client = cluster(NodeState::Member, Device::Registered);
    let mut version = zeros::<Version>();
    let mut found = zeros::<Cluster>();
    // SAFETY: there is room for each.
    unsafe {
        assert_eq!(cman_get_version(client.handle, &raw mut version), 0);
        assert_eq!(cman_get_cluster(client.handle, &raw mut found), 0);
        assert_fails(cman_get_version(client.handle, ptr::null_mut()), libc::EINVAL);
        assert_fails(cman_get_cluster(client.handle, ptr::null_mut()), libc::EINVAL);
    }
    assert_eq!(version, Version { major: 6, minor: 2, patch: 0, config: 7 });
    assert_eq!((text(&found.name), found.number, found.generation), ("alpha", 3453, 99));
    assert_eq!(cman_get_subsys_count(client.handle), 4);
    assert_eq!(cman_is_active(client.handle), 1);
    // Without a page the library sends a request to the daemon.
    assert_eq!(cman_is_quorate(client.handle), 1);
}

#[test]
fn the_quorum_device_is_reported_if_there_is_one() {
    let client = cluster(NodeState::Member, Device::Registered);
    let mut device = zeros::<DeviceInfo>();
    // SAFETY: there is room for it.
    assert_eq!(unsafe { cman_get_quorum_device(client.handle, &raw mut device) }, 0);
    assert_eq!((text(&device.name), device.state, device.votes), ("disk", 2, 3));
    let without = cluster(NodeState::Member, Device::Absent);
    // SAFETY: as above.
    let returned = unsafe { cman_get_quorum_device(without.handle, &raw mut device) };
    assert_fails(returned, libc::ENOENT);
}

#[test]
fn the_last_fencing_of_a_node_is_reported() {
    let client = cluster(NodeState::Member, Device::Registered);
    let mut time = 0;
    let mut fenced = 0;
    let mut agent = [b'x'; 256];
    let get = |id, time, fenced, agent| {
        // SAFETY: there is room for each, or it is NULL.
        unsafe { cman_get_fenceinfo(client.handle, id, time, fenced, agent) }
    };
    let time_at = &raw mut time;
    let fenced_at = &raw mut fenced;

    assert_eq!(get(3, time_at, fenced_at, agent.as_mut_ptr().cast()), 0);
    assert_eq!((time, fenced, text(&agent), agent[255]), (99, 1, "apc", b'x'));
    assert_eq!(get(3, time_at, fenced_at, ptr::null_mut()), 0);
    assert_fails(get(2, time_at, fenced_at, ptr::null_mut()), libc::EINVAL);
    assert_fails(get(0, time_at, fenced_at, ptr::null_mut()), libc::EINVAL);
    assert_fails(get(3, ptr::null_mut(), fenced_at, ptr::null_mut()), libc::EINVAL);
    assert_fails(get(3, time_at, ptr::null_mut(), ptr::null_mut()), libc::EINVAL);
}

/// A structure with room for addresses.
#[derive(Clone, Copy)]
#[repr(C)]
struct Large {
    info: ExtraInfo,
    more: [u8; 600],
}

#[test]
fn extra_info_carries_addresses_where_they_fit() {
    let client = cluster(NodeState::Member, Device::Absent);
    let get = |len| {
        let mut large = zeros::<Large>();
        // SAFETY: there is more room than that.
        let returned = unsafe { cman_get_extra_info(client.handle, (&raw mut large).cast(), len) };
        (if returned == 0 { 0 } else { errno() }, large)
    };

    // The fixed part has 64 bytes. Each of the two networks has a multicast address and an address
    // of the node, in 128 bytes each.
    let whole = 64 + 4 * 128;
    let (returned, Large { info, more }) = get(whole);
    assert_eq!((returned, info.num_addresses), (0, 2));
    assert_eq!((info.node_state, info.flags, info.node_votes), (2, 1 + 16, 2));
    assert_eq!((info.total_votes, info.expected_votes, info.quorum, info.members), (4, 6, 4, 2));
    assert_eq!((info.ports[0], info.ports[1], info.ports[22]), (1, 8, 2));
    assert_eq!(info.addresses, [2, 0, 0, 0]);
    // Each address begins with its family, 2 for IPv4 or 10 for IPv6. The multicast addresses come
    // first: 239.1.2.3, and an empty one. They are followed by 10.0.0.1 and fe80::1.
    assert_eq!(more[..4], [239, 1, 2, 3]);
    assert_eq!(more[124..134], [10, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(more[252..260], [2, 0, 0, 0, 10, 0, 0, 1]);
    assert_eq!(more[380..390], [10, 0, 0, 0, 0, 0, 0, 0, 0xfe, 0x80]);

    // If one byte is missing, no address is written.
    let (returned, Large { info, more }) = get(whole - 1);
    assert_eq!((returned, info.num_addresses, info.members), (0, 0, 2));
    assert_eq!(more, [0; 600]);

    // The structure itself has 68 bytes.
    assert_eq!(get(67).0, libc::EINVAL);
    assert_eq!(get(-1).0, libc::EINVAL);
    // SAFETY: NULL is refused.
    assert_fails(unsafe { cman_get_extra_info(client.handle, ptr::null_mut(), 999) }, libc::EINVAL);
}

#[test]
fn query_is_repeated_while_the_daemon_is_overloaded() {
    let requests = Arc::new(AtomicU32::new(0));
    let count = requests.clone();
    let client = Client::answering(Socket::Public, move |request| {
        let reply = match (request, count.fetch_add(1, Ordering::Relaxed)) {
            (_, 0) => refusal(ErrorCode::Busy),
            (_, 1) => refusal(ErrorCode::Failed),
            (_, _) => Reply::Status(Box::new(status())),
        };
        vec![Message::Reply(reply)]
    });
    assert_eq!(cman_get_subsys_count(client.handle), 4);
    assert_eq!(requests.load(Ordering::Relaxed), 3);
}
