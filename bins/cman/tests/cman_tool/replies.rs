//! Sample replies, from which the tests build a fake daemon with [`daemon`].
//!
//! The samples are meant to exercise the output, and need not agree with each other. For example,
//! the status describes a cluster of three nodes, but the list of nodes has five.

use crate::support::refusal;
use cman_client::{
    fake_daemon,
    ipc::{
        ClassicRequest, ErrorCode, Event, EventMessage, ListedGroup, Message, NodeStatus,
        NodesReply, Reply, Request, StatusReply,
        classic::DeviceStatus,
        event::{
            ChangeReason, ConfigEvent, FencingChange, FencingEvent, LinkEvent, NodeChange,
            NodeEvent, OtherConfig, PortEvent, QuorumEvent, ShutdownEvent, ViewEvent,
        },
        nodes::{Fenced, NodeState, PathKind},
        reply::{FileChunk, GroupListChunk, LogsChunk, MemberEvents, VersionReply},
        status::{HoldDown, PathTrouble, QuorumStatus, State, ViewStatus},
    },
};
use cman_types::{Epoch, GroupName, Incarnation, NodeId, Process};
use std::net::{IpAddr, Ipv4Addr};

/// The time 2026-11-22T15:04:05.123Z, in nanoseconds since 1970.
pub(crate) const AT: u64 = 1_795_359_845_123_000_000;

pub(crate) fn id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn ids<const N: usize>(nodes: [u32; N]) -> Vec<NodeId> {
    nodes.map(id).into()
}

pub(crate) fn address(node_id: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, 0, node_id))
}

/// The status of node 1 as a member of a healthy cluster of three nodes.
pub(crate) fn healthy() -> StatusReply {
    fake_daemon::member_status(id(1))
}

/// The same node while it is joining.
pub(crate) fn joining() -> StatusReply {
    let mut status = healthy();
    status.state = State::Joining;
    status.view = None;
    status.quorum = inquorate();
    status
}

/// The same node as the only member, without quorum.
pub(crate) fn alone() -> StatusReply {
    let mut status = healthy();
    status.view = status.view.map(|view| ViewStatus { members: ids([1]), ..view });
    status.quorum = inquorate();
    status
}

fn inquorate() -> QuorumStatus {
    QuorumStatus {
        quorate: false,
        votes: 1,
        expected_votes: 3,
        needed: 2,
        lease_ms_left: None,
        why: "1 of 3 votes is here, 2 are needed".into(),
    }
}

/// The same node with many problems at once, so that the optional parts of the output appear.
pub(crate) fn troubled() -> StatusReply {
    use cman_client::ipc::status::Flag;
    let mut status = alone();
    status.flags = vec![Flag::TwoNode, Flag::Dirty, Flag::WaitForAll];
    status.ports_bound = vec![0, 11];
    status.disallowed = vec!["n3".into()];
    status.quorum_device_votes = Some(1);
    status.alarms = vec!["Nodes 10.0.0.2 and 10.0.0.9 both call themselves 2.".into()];
    status.hold_downs =
        vec![HoldDown { node: id(3), left_ms: 3500, why: "lost twice in 20 s".into() }];
    status.path_troubles = vec![PathTrouble {
        node: id(2),
        text: "multicast not passing: IGMP snooping without a querier?".into(),
    }];
    status.daemon.notes = vec!["Memory is not locked: raise LimitMEMLOCK.".into()];
    status.daemon.memory_locked = false;
    status.encrypted = false;
    for link in &mut status.links {
        link.multicast_heard = false;
    }
    status
}

fn node(node_id: u8, state: NodeState) -> NodeStatus {
    let is_member = state == NodeState::Member;
    NodeStatus {
        id: id(node_id.into()),
        name: format!("n{node_id}"),
        state,
        votes: 1,
        incarnation: (state != NodeState::NeverSeen).then_some(Incarnation(1_763_821_000_123)),
        joined_epoch: if state == NodeState::NeverSeen { 0 } else { 17 },
        joined_at: is_member.then_some(AT),
        left_reason: (state == NodeState::Dead).then(|| "silent".into()),
        addresses: vec![address(node_id)],
        delay_ms: 0,
        path: is_member.then_some(PathKind::Direct),
        last_fenced: None,
    }
}

/// The nodes n1 and n4 are members, n2 was never seen, n3 is dead, and n5 is leaving.
pub(crate) fn nodes() -> NodesReply {
    let mut two = node(2, NodeState::NeverSeen);
    two.addresses.clear();
    let mut one = node(1, NodeState::Member);
    one.addresses.push("2001:db8::1".parse().unwrap());
    let mut four = node(4, NodeState::Member);
    four.path = Some(PathKind::Relay);
    four.last_fenced = Some(Fenced { at: AT, by: "fence_apc".into() });
    NodesReply {
        nodes: vec![one, two, node(3, NodeState::Dead), four, node(5, NodeState::Leaving)],
    }
}

/// One event of each kind.
pub(crate) fn events() -> Vec<Message> {
    let view = ViewEvent {
        epoch: Epoch(18),
        coordinator: id(1),
        members: ids([1, 2]),
        joined: ids([2]),
        left: ids([3]),
        transitional: ids([1]),
        reasons: vec![ChangeReason {
            node: id(3),
            reason: "silent".into(),
            evidence: "no heartbeat for 2000 ms, detected by node 1".into(),
        }],
        text: "n3 fell silent, n2 joined.".into(),
    };
    let quorum = QuorumEvent {
        quorate: true,
        votes: 2,
        expected_votes: 3,
        needed: 2,
        text: "2 of 3 votes are here.".into(),
    };
    let link = |node| LinkEvent {
        link: 0,
        node,
        up: false,
        multicast_heard: false,
        text: "The cable is gone.".into(),
    };
    let node = NodeEvent {
        node: id(3),
        state: NodeState::Dead,
        change: NodeChange::Left,
        reason: "silent".into(),
        text: "no heartbeat for 2000 ms, detected by node 1".into(),
    };

    let config = |other| ConfigEvent { config_version: 5, other, text: "n4 was added.".into() };
    let other = OtherConfig { node: id(4), config_version: 4 };

    [
        Event::View(view),
        Event::Quorum(quorum),
        Event::Link(link(None)),
        Event::Link(link(Some(id(2)))),
        Event::Node(node),
        Event::Config(config(None)),
        Event::Config(config(Some(other))),
        Event::Port(PortEvent { node: id(1), port: 11, bound: true }),
        Event::Port(PortEvent { node: id(1), port: 11, bound: false }),
        Event::Fencing(FencingEvent {
            node: id(3),
            change: FencingChange::Running,
            text: "n1 fences n3, which was lost".into(),
        }),
        Event::Shutdown(ShutdownEvent { text: "Told to leave.".into() }),
    ]
    .map(|event| Message::Event(EventMessage { at: AT + 456_789, monotonic_ns: 42, event }))
    .into()
}

/// A list of process groups, which the daemon sends in two chunks.
fn groups() -> Vec<Message> {
    let chunk = |name: &[u8], members: &[(u32, u32)], last| {
        let members = members.iter().map(|&(node, pid)| Process { node: id(node), pid }).collect();
        let groups = vec![ListedGroup { group: GroupName::new(name).unwrap(), members }];
        Message::Reply(Reply::GroupList(GroupListChunk { groups, last }))
    };
    vec![chunk(b"chat\0", &[(1, 4711), (9, 7)], false), chunk(b"locks\xff", &[(2, 812)], true)]
}

/// The reply of a node without a quorum device.
pub(crate) fn no_device() -> Vec<Message> {
    refusal(ErrorCode::NotFound, "no quorum device is registered", "register it first")
}

/// A daemon with this status that answers every request.
pub(crate) fn daemon(status: StatusReply) -> impl Fn(Request) -> Vec<Message> + Send + Sync {
    move |request| {
        let reply = match request {
            Request::Status => Reply::Status(Box::new(status.clone())),
            Request::Nodes => Reply::Nodes(nodes()),
            Request::Version => Reply::Version(VersionReply {
                release: "0.1.0".into(),
                config_version: 4,
                wire_version: 1,
            }),
            Request::Logs => {
                Reply::Logs(LogsChunk { lines: vec!["a line of the log".into()], last: true })
            }
            Request::Recorder => Reply::Recorder(FileChunk { bytes: vec![1, 2, 3], last: true }),
            Request::Configuration => {
                let bytes = std::fs::read(&status.daemon.config_file).unwrap();
                Reply::Configuration(FileChunk { bytes, last: true })
            }
            Request::ClusterState { .. } => {
                let state = fake_daemon::cluster_state(status.clone(), nodes().nodes);
                return [events(), fake_daemon::state_reply(&state)].concat();
            }
            Request::NetworkPaths => Reply::NetworkPaths(Default::default()),
            Request::Classic(ClassicRequest::FenceOpen) => Reply::FenceOpen(Vec::new()),
            Request::GroupList => return groups(),
            Request::Classic(ClassicRequest::DeviceGet) => match status.quorum_device_votes {
                Some(votes) => {
                    Reply::Device(DeviceStatus { name: b"disk".to_vec(), alive: true, votes })
                }
                None => return no_device(),
            },
            Request::Classic(ClassicRequest::FenceGet { .. }) => Reply::Fence(Default::default()),
            Request::PastEvents => {
                let mut answer = events();
                answer.extend(events());
                answer.push(Message::Reply(Reply::Done));
                return answer;
            }
            // Each member is followed by its events. n4 has one of them, and n5 does not answer.
            Request::MemberEvents => {
                let member = |node, answered| {
                    let node = id(node);
                    Message::Reply(Reply::MemberEvents(MemberEvents { node, answered }))
                };
                let mut answer = vec![member(1, true)];
                answer.extend(events());
                answer.push(member(4, true));
                answer.extend(events().into_iter().take(1));
                answer.extend([member(5, false), Message::Reply(Reply::Done)]);
                return answer;
            }
            Request::Subscribe => {
                let mut answer = vec![Message::Reply(Reply::Done)];
                answer.extend(events());
                return answer;
            }
            _ => Reply::Done,
        };
        vec![Message::Reply(reply)]
    }
}
