//! One sample frame of each kind. The values are arbitrary, but must not change, because their
//! encodings are stored in `golden.txt`.

use crate::frame::{
    Ack, Challenge, ChallengeResponse, Change, ChangeVotes, ConfigFile, Configuration,
    ConfigurationReply, Data, DataProbe, Echo, FlushReply, Frame, Heartbeat, HeartbeatReply, Hello,
    HelloKind, Holdings, Install, InstallPending, Kill, Leave, MembershipReason, Nack, NackReason,
    OrderRecord, Plan, Probe, ProbeAck, Propose, RecoveryPlan, RecoveryStatus, Reject,
    RejectReason, Relay, RelayOffer, RelayRequest, RepairRequest, Run, Sequence, Stopped, ViewEnd,
    ViewSuperseded,
};
use cman_types::{
    ConfigId, Declaration, Epoch, ExpectedVotes, Incarnation, Majority, Member, MemberId, NodeId,
    NodeSet, Salt, View, ViewId, VoteChange, VoteOverrides, VoteState, VoteVersion,
};
use core::{
    net::{Ipv6Addr, SocketAddr},
    time::Duration,
};

pub(super) fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

pub(super) fn member_id(id: u32) -> MemberId {
    MemberId {
        node: node(id),
        incarnation: Incarnation(1_763_821_000_123 + u64::from(id)),
        salt: Salt([u8::try_from(id % 256).unwrap(); 16]),
    }
}

fn view_id(epoch: u64) -> ViewId {
    ViewId { epoch: Epoch(epoch), coordinator: member_id(1) }
}

fn nodes(ids: &[u32]) -> NodeSet {
    ids.iter().copied().map(node).collect()
}

pub(super) fn members() -> Vec<Member> {
    vec![
        Member { id: member_id(1), address: SocketAddr::from(([10, 0, 0, 1], 5405)) },
        Member {
            id: member_id(2),
            address: SocketAddr::from((Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 2), 5405)),
        },
    ]
}

fn vote_state() -> VoteState {
    let overrides = VoteOverrides {
        votes: [(node(1), 3), (node(2), 2)].into(),
        expected: Some(ExpectedVotes { votes: 4, total: 5 }),
        uncounted: nodes(&[4]),
    };
    let version = VoteVersion { epoch: Epoch(16), proposer: Some(node(2)) };
    let majorities = vec![Majority::new(2, [(node(1), 1), (node(2), 1), (node(3), 2)].into_iter())];
    let removed = nodes(&[8, 9]);
    let never_joined = nodes(&[9]);
    let deleted = nodes(&[6]);

    let before = Some(VoteState { removed: nodes(&[8]), ..VoteState::default() });
    let declaration = Some(Box::new(Declaration { ballot: version, before }));
    VoteState { version, removed, never_joined, deleted, overrides, majorities, declaration }
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub(super) fn challenge() -> Frame {
    Frame::Challenge(Challenge { nonce: 0x0102_0304_0506_0708 })
}

pub(super) fn challenge_response() -> Frame {
    Frame::ChallengeResponse(ChallengeResponse { nonce: 0x0102_0304_0506_0708 })
}

pub(super) fn relay() -> Frame {
    let frame = Box::new(Frame::Install(Install { ballot: view_id(17) }));
    Frame::Relay(Relay { origin: member_id(2), target: member_id(1), frame })
}

pub(super) fn heartbeat() -> Heartbeat {
    Heartbeat {
        view: view_id(17),
        number: 41,
        acting: false,
        urgent: true,
        lease_left: ms(1500),
        vote_change_complete: true,
        late: nodes(&[2, 3, 4, 9]),
        relayed: nodes(&[]),
        echoes_from: 0,
        echoes: vec![
            Echo { age: Echo::NONE, repeat: 0, members: 1 },
            Echo { age: 1, repeat: 0, members: 300 },
            Echo { age: 2, repeat: 1, members: 2 },
        ],
    }
}

fn hello() -> Frame {
    Frame::Hello(Hello {
        kind: HelloKind::Coordinator,
        wire_min: 1,
        wire_max: 2,
        cluster_id: 3169,
        config: ConfigId { version: 4, hash: 0x0102_0304_0506_0708 },
        epoch_seen: Epoch(18),
        view: Some(view_id(17)),
        members: nodes(&[1, 2]),
        votes: 3,
        nodes: 2,
        last_view_size: 5,
        receives_from: nodes(&[1, 2, 4]),
        quorate: true,
        dirty: true,
        had_quorum: true,
        config_agreed: true,
        grants_after: Duration::from_millis(900),
    })
}

fn reject() -> Frame {
    Frame::Reject(Reject {
        target: member_id(2),
        reason: RejectReason::ConfigOlder,
        ours: 5,
        theirs: 4,
        other_address: Some(SocketAddr::from(([10, 0, 0, 3], 5405))),
        retry_after: ms(1000),
        quorate: true,
    })
}

pub(super) fn propose() -> Propose {
    let silent = Change {
        node: node(3),
        reason: MembershipReason::Silent,
        reported_by: node(1),
        silent: ms(2),
        because: String::new(),
    };
    Propose {
        ballot: view_id(18),
        config: ConfigId { version: 4, hash: 77 },
        quorate: true,
        members: members(),
        departing: nodes(&[2]),
        removing: nodes(&[2]),
        stopped: vec![member_id(3)],
        vote_change: Some(VoteChange::Expected { votes: 4 }),
        configuration: Some(ConfigId { version: 7, hash: 78 }),
        changes: vec![silent],
    }
}

const fn run() -> Run {
    Run { sender: 1, from: 2, count: 3 }
}

const fn order_record() -> OrderRecord {
    OrderRecord { first: 6, run: run() }
}

fn flush_reply() -> Frame {
    Frame::FlushReply(Box::new(FlushReply {
        ballot: view_id(18),
        origin: Some(view_id(17)),
        pending: vec![view_id(16)],
        epoch_seen: Epoch(18),
        vote_state: vote_state(),
        abstains: true,
        declaration: vote_state().declared_in(),
        had_quorum: true,
        dirty: true,
        given_leases: vec![(node(3), ms(700))],
        promises: vec![(node(2), ms(900))],
        grants_after: ms(800),
        acts_early: true,
        member_index: 1,
        holdings: Holdings {
            delivered: 5,
            stable: 4,
            units: vec![(1, 2, 3)],
            records: vec![order_record()],
        },
    }))
}

fn recovery_plan() -> Frame {
    let lineage = ViewEnd {
        origin: Some(view_id(17)),
        members: nodes(&[1, 2]),
        stable: 5,
        sequence: vec![order_record()],
    };
    let plan = Plan {
        vote_state: vote_state(),
        abstaining: nodes(&[2]),
        had_quorum: true,
        lineages: vec![lineage],
    };
    Frame::RecoveryPlan(RecoveryPlan { ballot: view_id(18), plan })
}

/// Returns all samples, in the order of their kinds.
pub(super) fn all() -> Vec<Frame> {
    let view = view_id(17);
    let ballot = view_id(18);

    vec![
        Frame::Heartbeat(heartbeat()),
        Frame::HeartbeatReply(HeartbeatReply {
            view,
            heartbeat: 41,
            repeat: 7,
            grant: true,
            urgent: false,
            multicast_received: true,
            unicast_received: true,
            stall: ms(3),
            dirty: true,
            unordered: true,
            votes_stored: true,
            excludes: nodes(&[3]),
        }),
        Frame::RelayRequest(RelayRequest { view, hub: node(1) }),
        Frame::RelayOffer(RelayOffer { view, hub: node(1) }),
        relay(),
        hello(),
        Frame::Probe(Probe { nonce: 99, epoch_seen: Epoch(18), want_members: true }),
        Frame::ProbeAck(ProbeAck {
            nonce: 99,
            epoch_seen: Epoch(18),
            view: Some(View { id: view, members: members() }),
        }),
        reject(),
        Frame::Propose(propose()),
        flush_reply(),
        Frame::Nack(Nack { ballot, epoch_seen: Epoch(19), reason: NackReason::ProposerDelayed }),
        Frame::InstallPending(InstallPending { ballot, view, holders: nodes(&[1, 2]) }),
        recovery_plan(),
        Frame::RecoveryStatus(RecoveryStatus { ballot, missing: 3 }),
        Frame::Install(Install { ballot }),
        Frame::ViewSuperseded(ViewSuperseded { view, members: nodes(&[1, 2]) }),
        Frame::Leave(Leave {
            view,
            member: member_id(3),
            remove: true,
            kill: Some(Kill { by: node(2), because: "disk".into() }),
        }),
        Frame::Stopped(Stopped { ballot, view_epoch: Epoch(17) }),
        Frame::ConfigurationReply(ConfigurationReply {
            id: ConfigId { version: 7, hash: 78 },
            attempt: 2,
            by: node(2),
            refusal: Some(vec![110, 111].into()),
        }),
        challenge(),
        challenge_response(),
        Frame::Data(Data { view, sender: 1, unit: 7, payload: vec![1, 2, 3].into() }),
        Frame::Sequence(Sequence { view, first: 6, runs: vec![run()], stable: 4, flow_limit: 5 }),
        Frame::RepairRequest(RepairRequest { view, units: vec![(1, 2, 3)], records: Some((4, 5)) }),
        Frame::Ack(Ack { view, held: 5, sent: 7 }),
        Frame::ChangeVotes(ChangeVotes {
            view,
            change: VoteChange::Votes { node: node(2), votes: 3 },
        }),
        Frame::DataProbe(DataProbe { is_reply: true, ..DataProbe::new(99, 0) }),
        Frame::Configuration(Configuration {
            file: ConfigFile { id: ConfigId { version: 7, hash: 78 }, content: vec![60].into() },
            agreed: true,
            attempt: 2,
            vote_state: Default::default(),
            abstains: true,
        }),
    ]
}
