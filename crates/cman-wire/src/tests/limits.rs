//! Tests that the decoder accepts lists up to their limits, and refuses longer lists and invalid
//! values. Many tests encode a valid sample frame, and then overwrite some of its bytes.

use super::samples::{heartbeat, member_id, node, propose};
use crate::{
    FRAME_BODY_MAX, Field, Frame, WIRE_VERSION, WireError,
    codec::{self, decode_long},
    field::read_all,
    frame::{
        Change, HelloKind, MembershipReason, NackReason, Plan, RecoveryPlan, RejectReason, ViewEnd,
    },
    frame_limits::FRAME_HEAD,
};
use cman_types::{Member, NodeSet, VoteChange, VoteState, limits::NODES_MAX};
use core::{
    net::{Ipv6Addr, SocketAddr},
    time::Duration,
};

// The kinds of two frames.
const HEARTBEAT: u8 = 1;
const PROPOSE: u8 = 10;

/// The size of the view id with which both frames begin.
const VIEW_ID_SIZE: usize = 36;

/// The offset of a heartbeat's first flag, which follows the view id and the heartbeat's number.
const FIRST_FLAG_AT: usize = VIEW_ID_SIZE + 8;

/// The offset of a heartbeat's set `late`, which follows two flags, a duration and another flag.
/// In the sample it consists of the count 2 and the ranges 2..=4 and 9..=9, all as `u32`.
const LATE_AT: usize = FIRST_FLAG_AT + 2 + 8 + 1;
const SECOND_RANGE_AT: usize = LATE_AT + 12;

fn body(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode(frame, &mut bytes);
    bytes.split_off(FRAME_HEAD)
}

fn round_trip(frame: &Frame) -> Result<Option<Frame>, WireError> {
    decode_long(WIRE_VERSION, codec::kind(frame), &body(frame))
}

/// Returns the ids 1, `1 + step`, `1 + 2 * step` and so on, up to `highest_id`.
fn nodes(highest_id: u32, step: usize) -> NodeSet {
    (1..=highest_id).step_by(step).map(node).collect()
}

fn members(count: usize) -> Vec<Member> {
    let address = SocketAddr::from((Ipv6Addr::LOCALHOST, 5405));
    (1..).take(count).map(|id| Member { id: member_id(id), address }).collect()
}

#[test]
fn the_largest_proposal_fits_into_a_frame() {
    let change = Change {
        node: node(u32::MAX),
        reason: MembershipReason::Parted,
        reported_by: node(u32::MAX),
        silent: Duration::from_nanos(u64::MAX),
        because: String::new(),
    };
    // A set of every other id needs a range for each node, which is its longest encoding.
    let scattered = nodes(2 * u32::try_from(NODES_MAX).unwrap(), 2);
    let mut propose = propose();
    propose.members = members(NODES_MAX);
    propose.departing = scattered.clone();
    propose.removing = scattered;
    // Each node can both leave and join.
    propose.changes = vec![change; 2 * NODES_MAX];
    let frame = Frame::Propose(propose);

    assert!(body(&frame).len() <= FRAME_BODY_MAX, "{}", body(&frame).len());
    assert_eq!(round_trip(&frame), Ok(Some(frame)));
}

#[test]
fn a_proposal_with_too_many_members_is_refused() {
    let mut propose = propose();
    propose.members = members(NODES_MAX + 1);
    assert_eq!(round_trip(&Frame::Propose(propose)), Err(WireError::TooMany("members")));
}

#[test]
fn a_duplicate_member_is_refused() {
    let mut bytes = body(&Frame::Propose(propose()));
    // The node id of the first member follows `ballot`, `config`, `quorate` and the number of
    // members.
    let at = VIEW_ID_SIZE + 16 + 1 + 4;
    assert_eq!(bytes[at..at + 4], [0, 0, 0, 1]);

    // Now both members have the node id 2.
    bytes[at + 3] = 2;
    assert_eq!(decode_long(WIRE_VERSION, PROPOSE, &bytes), Err(WireError::Unsorted("members")));
}

#[test]
fn a_node_set_is_accepted_only_up_to_its_limit() {
    let max = u32::try_from(NODES_MAX).unwrap();
    let with_late = |late| Frame::Heartbeat(crate::frame::Heartbeat { late, ..heartbeat() });
    assert_eq!(round_trip(&with_late(nodes(max, 1))), Ok(Some(with_late(nodes(max, 1)))));
    assert_eq!(round_trip(&with_late(nodes(max + 1, 1))), Err(WireError::TooMany("nodes")));
}

#[test]
fn ranges_that_touch_overlap_or_descend_are_refused() {
    let valid = body(&Frame::Heartbeat(heartbeat()));
    assert_eq!(valid[LATE_AT..SECOND_RANGE_AT], [0, 0, 0, 2, 0, 0, 0, 2, 0, 0, 0, 4]);

    // Each of these ranges is invalid as the successor of 2..=4.
    for (first, last) in [(5, 9), (4, 9), (1, 1), (9, 8), (0, 9)] {
        let mut bytes = valid.clone();
        // Only the lowest byte of each `u32` is overwritten.
        bytes[SECOND_RANGE_AT + 3] = first;
        bytes[SECOND_RANGE_AT + 7] = last;
        let decoded = decode_long(WIRE_VERSION, HEARTBEAT, &bytes);
        assert_eq!(decoded, Err(WireError::Unsorted("ranges of nodes")), "{first} to {last}");
    }
}

#[test]
fn a_huge_range_is_refused() {
    let mut bytes = body(&Frame::Heartbeat(heartbeat()));
    // The second range becomes 9..=u32::MAX.
    bytes[SECOND_RANGE_AT + 4..SECOND_RANGE_AT + 8].copy_from_slice(&[0xff; 4]);
    assert_eq!(decode_long(WIRE_VERSION, HEARTBEAT, &bytes), Err(WireError::TooMany("nodes")));
}

#[test]
fn the_node_sets_of_a_frame_share_one_limit() {
    // Each entry of this plan names all nodes in a few bytes. The sets of one frame may name at
    // most eight times that many nodes.
    let all = nodes(u32::try_from(NODES_MAX).unwrap(), 1);
    let lineage = ViewEnd { origin: None, members: all, stable: 0, sequence: Vec::new() };
    let plan = |count| Plan {
        vote_state: VoteState::default(),
        abstaining: Default::default(),
        had_quorum: false,
        lineages: vec![lineage.clone(); count],
    };
    let plan_frame =
        |count| Frame::RecoveryPlan(RecoveryPlan { ballot: propose().ballot, plan: plan(count) });

    assert_eq!(round_trip(&plan_frame(8)), Ok(Some(plan_frame(8))));
    assert_eq!(round_trip(&plan_frame(9)), Err(WireError::TooMany("nodes")));
}

#[test]
fn a_count_that_the_remaining_bytes_cannot_hold_is_refused() {
    let mut bytes = body(&Frame::Heartbeat(heartbeat()));
    // The body ends with the count of the echoes, and three echoes of four bytes each.
    let at = bytes.len() - 3 * 4 - 4;
    bytes[at..at + 4].copy_from_slice(&4000_u32.to_be_bytes());
    assert_eq!(decode_long(WIRE_VERSION, HEARTBEAT, &bytes), Err(WireError::TooMany("echoes")));
}

#[test]
fn an_echo_without_members_is_refused() {
    let mut bytes = body(&Frame::Heartbeat(heartbeat()));
    // The last two bytes are the field `members` of the last echo.
    let at = bytes.len() - 2;
    bytes[at..].copy_from_slice(&[0; 2]);
    let refused = WireError::Value("Echo");
    assert_eq!(decode_long(WIRE_VERSION, HEARTBEAT, &bytes), Err(refused));
}

#[test]
fn a_flag_other_than_0_or_1_is_refused() {
    let mut bytes = body(&Frame::Heartbeat(heartbeat()));
    bytes[FIRST_FLAG_AT] = 2;
    assert_eq!(decode_long(WIRE_VERSION, HEARTBEAT, &bytes), Err(WireError::Value("a flag")));
}

/// A node has to carry out a change of votes, so it cannot accept one that it does not understand.
#[test]
fn an_unknown_vote_change_is_refused() {
    // There is no variant with the number 9.
    assert_eq!(read_all::<VoteChange>(&[9, 0, 0, 0, 1]), Err(WireError::Value("VoteChange")));
}

/// A later release may add reasons, and an older node must be able to forward them.
#[test]
fn an_unknown_reason_is_read_as_other_and_written_unchanged() {
    fn check<T: for<'a> Field<'a> + PartialEq + core::fmt::Debug>(other: T) {
        let mut bytes = Vec::new();
        other.write(&mut bytes);
        assert_eq!(bytes, [200]);
        assert_eq!(read_all(&bytes), Ok(other));
    }
    check(RejectReason::Other(200));
    check(NackReason::Other(200));
    check(MembershipReason::Other(200));
    check(HelloKind::Other(200));
}
