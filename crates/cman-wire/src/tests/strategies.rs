//! Proptest strategies that generate random frames, the messages between nodes. The frames can be
//! encoded and decoded, but their values need not make sense to the protocol.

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
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use proptest::{
    collection::{btree_map, btree_set, vec},
    option,
    prelude::*,
};

fn node() -> impl Strategy<Value = NodeId> {
    // Small ids are often adjacent, so that sets of them contain ranges.
    prop_oneof![1..=64u32, any::<u32>()].prop_filter_map("0 is no node id", NodeId::new)
}

fn nodes() -> impl Strategy<Value = NodeSet> {
    btree_set(node(), 0..40).prop_map(|nodes| nodes.into_iter().collect())
}

prop_compose! {
    fn member_id()(node in node(), incarnation: u64, salt: [u8; 16]) -> MemberId {
        MemberId { node, incarnation: Incarnation(incarnation), salt: Salt(salt) }
    }
}

prop_compose! {
    fn view_id()(epoch in epoch(), coordinator in member_id()) -> ViewId {
        ViewId { epoch, coordinator }
    }
}

fn epoch() -> impl Strategy<Value = Epoch> {
    any::<u64>().prop_map(Epoch)
}

fn duration() -> impl Strategy<Value = Duration> {
    any::<u64>().prop_map(Duration::from_nanos)
}

fn address() -> impl Strategy<Value = SocketAddr> {
    (any::<IpAddr>(), any::<u16>()).prop_map(|(ip, port)| SocketAddr::new(ip, port))
}

fn members() -> impl Strategy<Value = Vec<Member>> {
    btree_map(node(), (any::<u64>(), any::<[u8; 16]>(), address()), 0..40).prop_map(|members| {
        members
            .into_iter()
            .map(|(node, (incarnation, salt, address))| Member {
                id: MemberId { node, incarnation: Incarnation(incarnation), salt: Salt(salt) },
                address,
            })
            .collect()
    })
}

prop_compose! {
    fn view()(id in view_id(), members in members()) -> View {
        View { id, members }
    }
}

prop_compose! {
    fn overrides()(
        votes in vec((node(), any::<u32>()), 0..5),
        expected: Option<(u32, u32)>,
        uncounted in nodes(),
    ) -> VoteOverrides {
        let expected = expected.map(|(votes, total)| ExpectedVotes { votes, total });
        VoteOverrides { votes: votes.into_iter().collect(), expected, uncounted }
    }
}

fn vote_change() -> impl Strategy<Value = VoteChange> {
    prop_oneof![
        (node(), any::<u32>()).prop_map(|(node, votes)| VoteChange::Votes { node, votes }),
        any::<u32>().prop_map(|votes| VoteChange::Expected { votes }),
    ]
}

prop_compose! {
    fn majority()(needed: u32, nodes in btree_map(any::<u32>(), nodes(), 0..5)) -> Majority {
        Majority { needed, nodes }
    }
}

prop_compose! {
    fn vote_state_without_declaration()(
        epoch in epoch(),
        proposer in option::of(node()),
        removed in nodes(),
        never_joined in nodes(),
        deleted in nodes(),
        overrides in overrides(),
        majorities in vec(majority(), 0..4),
    ) -> VoteState {
        let version = VoteVersion { epoch, proposer };
        let declaration = None;
        VoteState { version, removed, never_joined, deleted, overrides, majorities, declaration }
    }
}

prop_compose! {
    fn vote_state()(
        state in vote_state_without_declaration(),
        // The outer option decides whether there is a declaration, and the inner one whether the
        // declaration contains the earlier state.
        before in option::of(option::of(vote_state_without_declaration())),
    ) -> VoteState {
        let declaration = before.map(|before| Declaration { ballot: state.version, before });
        VoteState { declaration: declaration.map(Box::new), ..state }
    }
}

fn leases() -> impl Strategy<Value = Vec<(NodeId, Duration)>> {
    vec((node(), duration()), 0..9)
}

fn membership_reason() -> impl Strategy<Value = MembershipReason> {
    use MembershipReason::{
        Ended, Joined, Killed, Lagging, Left, Merged, Parted, Removed, Restarted, Silent,
        Unresponsive,
    };
    prop::sample::select(vec![
        Joined,
        Merged,
        Silent,
        Unresponsive,
        Left,
        Removed,
        Killed,
        Restarted,
        Parted,
        Ended,
        Lagging,
        MembershipReason::Other(200),
    ])
}

prop_compose! {
    fn echo()(age: u8, repeat: u8, members in 1..=u16::MAX) -> Echo {
        Echo { age, repeat, members }
    }
}

prop_compose! {
    fn heartbeat()(
        view in view_id(),
        number: u64,
        flags: [bool; 3],
        lease_left in duration(),
        late in nodes(),
        relayed in nodes(),
        echoes_from: u16,
        echoes in vec(echo(), 0..300),
    ) -> Frame {
        let [acting, urgent, vote_change_complete] = flags;
        Frame::Heartbeat(Heartbeat {
            view, number, acting, urgent, lease_left, vote_change_complete, late, relayed,
            echoes_from, echoes,
        })
    }
}

prop_compose! {
    fn heartbeat_reply()(
        view in view_id(), heartbeat: u64, repeat: u8, flags: [bool; 6], stall in duration(),
        votes_stored: bool, excludes in nodes(),
    ) -> Frame {
        let [grant, urgent, multicast_received, unicast_received, dirty, unordered] = flags;
        Frame::HeartbeatReply(HeartbeatReply {
            view, heartbeat, repeat, grant, urgent, multicast_received, unicast_received, stall,
            dirty, unordered, votes_stored, excludes,
        })
    }
}

prop_compose! {
    fn hello()(
        kind in prop::sample::select(vec![
            HelloKind::Candidate,
            HelloKind::Coordinator,
            HelloKind::Member,
            HelloKind::Other(200),
        ]),
        (wire_min, wire_max) in any::<(u8, u8)>(),
        (cluster_id, version, hash) in any::<(u16, u64, u64)>(),
        epoch_seen in epoch(),
        view in option::of(view_id()),
        (members, receives_from) in (nodes(), nodes()),
        (votes, nodes, last_view_size) in any::<(u32, u32, u32)>(),
        flags: [bool; 4],
        grants_after in duration(),
    ) -> Frame {
        let [quorate, dirty, had_quorum, agreed] = flags;
        Frame::Hello(Hello {
            kind,
            wire_min,
            wire_max,
            cluster_id,
            config: ConfigId { version, hash },
            epoch_seen,
            view,
            members,
            votes,
            nodes,
            last_view_size,
            receives_from,
            quorate,
            dirty,
            had_quorum,
            config_agreed: agreed,
            grants_after,
        })
    }
}

prop_compose! {
    fn reject()(
        target in member_id(),
        reason in prop::sample::select(vec![
            RejectReason::DuplicateNode,
            RejectReason::NotConfigured,
            RejectReason::ConfigOlder,
            RejectReason::ConfigNewer,
            RejectReason::WireVersion,
            RejectReason::RejoinDelayed,
            RejectReason::Disallowed,
            RejectReason::ConfigDiffers,
            RejectReason::NoDataPath,
            RejectReason::Other(200),
        ]),
        ours: u64,
        theirs: u64,
        other_address in option::of(address()),
        retry_after in duration(),
        quorate: bool,
    ) -> Frame {
        Frame::Reject(Reject { target, reason, ours, theirs, other_address, retry_after, quorate })
    }
}

prop_compose! {
    fn change()(
        node in node(), reason in membership_reason(), reported_by in node(), silent in duration(),
        because in "[a-z]{0,9}",
    ) -> Change {
        Change { node, reason, reported_by, silent, because }
    }
}

prop_compose! {
    fn config_id()(version: u64, hash: u64) -> ConfigId {
        ConfigId { version, hash }
    }
}

prop_compose! {
    fn propose()(
        ballot in view_id(),
        config in config_id(),
        quorate: bool,
        members in members(),
        (departing, removing) in (nodes(), nodes()),
        stopped in vec(member_id(), 0..5),
        vote_change in option::of(vote_change()),
        configuration in option::of(config_id()),
        changes in vec(change(), 0..20),
    ) -> Frame {
        Frame::Propose(Propose {
            ballot, config, quorate, members, departing, removing, stopped,
            vote_change, configuration, changes,
        })
    }
}

prop_compose! {
    fn run()(sender: u16, from: u64, count: u32) -> Run {
        Run { sender, from, count }
    }
}

prop_compose! {
    fn order_record()(first: u64, run in run()) -> OrderRecord {
        OrderRecord { first, run }
    }
}

prop_compose! {
    fn data()(
        view in view_id(),
        sender: u16,
        unit: u64,
        payload in vec(any::<u8>(), 0..2000),
    ) -> Frame {
        Frame::Data(Data { view, sender, unit, payload: payload.into() })
    }
}

prop_compose! {
    fn sequence_frame()(
        view in view_id(),
        first: u64,
        runs in vec(run(), 0..9),
        stable: u64,
        flow_limit: u64,
    ) -> Frame {
        Frame::Sequence(Sequence { view, first, runs, stable, flow_limit })
    }
}

prop_compose! {
    fn repair_request()(
        view in view_id(),
        units in vec(any::<(u16, u64, u64)>(), 0..9),
        records: Option<(u64, u64)>,
    ) -> Frame {
        Frame::RepairRequest(RepairRequest { view, units, records })
    }
}

prop_compose! {
    fn flush_reply()(
        ballot in view_id(),
        origin in option::of(view_id()),
        pending in vec(view_id(), 0..5),
        epoch_seen in epoch(),
        vote_state in vote_state(),
        (flags, grants_after) in (any::<[bool; 4]>(), duration()),
        given_leases in leases(),
        promises in leases(),
        member_index: u16,
        delivered: u64,
        stable: u64,
        units in vec(any::<(u16, u64, u64)>(), 0..9),
        records in vec(order_record(), 0..9),
    ) -> Frame {
        let holdings = Holdings { delivered, stable, units, records };
        let [had_quorum, dirty, abstains, acts_early] = flags;
        let declaration = vote_state.declared_in();
        Frame::FlushReply(Box::new(FlushReply {
            ballot, origin, pending, epoch_seen, vote_state, had_quorum, dirty, given_leases,
            promises, member_index, holdings, abstains, declaration, grants_after, acts_early,
        }))
    }
}

prop_compose! {
    fn view_end()(
        origin in option::of(view_id()),
        members in nodes(),
        stable: u64,
        sequence in vec(order_record(), 0..9),
    ) -> ViewEnd {
        ViewEnd { origin, members, stable, sequence }
    }
}

prop_compose! {
    fn recovery_plan()(
        ballot in view_id(),
        vote_state in vote_state(),
        abstaining in nodes(),
        had_quorum: bool,
        lineages in vec(view_end(), 0..5),
    ) -> Frame {
        let plan = Plan { vote_state, abstaining, had_quorum, lineages };
        Frame::RecoveryPlan(RecoveryPlan { ballot, plan })
    }
}

/// Any of the frames that have only a few fields.
fn small_frame() -> impl Strategy<Value = Frame> {
    let nack_reason = prop::sample::select(vec![
        NackReason::Superseded,
        NackReason::ProposerDelayed,
        NackReason::QuorumElsewhere,
        NackReason::NotAddressed,
        NackReason::Other(200),
    ]);
    prop_oneof![
        (view_id(), node()).prop_map(|(view, hub)| Frame::RelayRequest(RelayRequest { view, hub })),
        (view_id(), node()).prop_map(|(view, hub)| Frame::RelayOffer(RelayOffer { view, hub })),
        (any::<u64>(), epoch(), any::<bool>()).prop_map(|(nonce, epoch_seen, want_members)| {
            Frame::Probe(Probe { nonce, epoch_seen, want_members })
        }),
        (any::<u64>(), epoch(), option::of(view())).prop_map(|(nonce, epoch_seen, view)| {
            Frame::ProbeAck(ProbeAck { nonce, epoch_seen, view })
        }),
        (any::<u64>(), any::<bool>(), any::<u16>(), 0..1300u16).prop_map(
            |(nonce, is_reply, reply_size, padding)| {
                Frame::DataProbe(DataProbe { nonce, is_reply, reply_size, padding })
            }
        ),
        (view_id(), epoch(), nack_reason).prop_map(|(ballot, epoch_seen, reason)| {
            Frame::Nack(Nack { ballot, epoch_seen, reason })
        }),
        (view_id(), view_id(), nodes()).prop_map(|(ballot, view, holders)| Frame::InstallPending(
            InstallPending { ballot, view, holders }
        )),
        (view_id(), any::<u32>()).prop_map(|(ballot, missing)| Frame::RecoveryStatus(
            RecoveryStatus { ballot, missing }
        )),
        view_id().prop_map(|ballot| Frame::Install(Install { ballot })),
        (view_id(), nodes())
            .prop_map(|(view, members)| Frame::ViewSuperseded(ViewSuperseded { view, members })),
        (view_id(), member_id(), any::<bool>(), option::of((node(), "[a-z]{0,9}"))).prop_map(
            |(view, member, remove, kill)| {
                let kill = kill.map(|(by, because)| Kill { by, because });
                Frame::Leave(Leave { view, member, remove, kill })
            }
        ),
        (view_id(), epoch())
            .prop_map(|(ballot, view_epoch)| Frame::Stopped(Stopped { ballot, view_epoch })),
        (view_id(), vote_change())
            .prop_map(|(view, change)| Frame::ChangeVotes(ChangeVotes { view, change })),
        (config_id(), any::<[bool; 2]>(), any::<u64>(), vec(any::<u8>(), 0..50)).prop_map(
            |(id, [agreed, abstains], attempt, content)| {
                let file = ConfigFile { id, content: content.into() };
                let vote_state = Default::default();
                Frame::Configuration(Configuration { file, agreed, attempt, vote_state, abstains })
            }
        ),
        (config_id(), any::<u64>(), node(), option::of(vec(any::<u8>(), 0..50))).prop_map(
            |(id, attempt, by, refusal)| {
                let refusal = refusal.map(Into::into);
                Frame::ConfigurationReply(ConfigurationReply { id, attempt, by, refusal })
            }
        ),
        any::<u64>().prop_map(|nonce| Frame::Challenge(Challenge { nonce })),
        any::<u64>().prop_map(|nonce| Frame::ChallengeResponse(ChallengeResponse { nonce })),
        (view_id(), any::<u64>(), any::<u64>()).prop_map(|(view, held, sent)| Frame::Ack(Ack {
            view,
            held,
            sent
        })),
    ]
}

/// Any frame but a relay, which wraps another frame for forwarding.
fn unrelayed_frame() -> impl Strategy<Value = Frame> {
    // The numbers are weights. `small_frame` has a higher one, because it covers many kinds.
    prop_oneof![
        8 => small_frame(),
        1 => heartbeat(),
        1 => heartbeat_reply(),
        1 => hello(),
        1 => reject(),
        1 => propose(),
        1 => flush_reply(),
        1 => recovery_plan(),
        1 => data(),
        1 => sequence_frame(),
        1 => repair_request(),
    ]
}

/// Any frame.
pub(super) fn frame() -> impl Strategy<Value = Frame> {
    let relay =
        (member_id(), member_id(), unrelayed_frame()).prop_map(|(origin, target, frame)| {
            Frame::Relay(Relay { origin, target, frame: Box::new(frame) })
        });
    prop_oneof![12 => unrelayed_frame(), 1 => relay]
}
