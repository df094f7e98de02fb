//! A plan that is too long for one frame is split.
//!
//! The plan of a view change has one *lineage* for each old view from which members come, with the
//! order of that view's last messages. Here two lineages fit in a frame, and four do not.

use super::*;
use cman_types::{Epoch, Incarnation, Salt, VoteState};
use cman_wire::frame::Run;

/// The entries in the order of each lineage: as many as two members with full buffers can hold.
const RUNS: u64 = 1 << 18;

/// The number of the proposed view, which is above those of all old views.
const BALLOT_EPOCH: u64 = 9;

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn view(epoch: u64) -> ViewId {
    let coordinator =
        MemberId { node: node(1), incarnation: Incarnation(1), salt: Salt::default() };
    ViewId { epoch: Epoch(epoch), coordinator }
}

/// A lineage of the nodes `2 * number` and `2 * number + 1`. They sent their messages in turns, so
/// each message needs an entry of its own.
fn lineage(number: u32) -> ViewEnd {
    // The entry `at` gives the sequence number `at + 1` to the next message of member 0 or 1.
    let run = |at: u64| {
        let sender = u16::try_from(at % 2).unwrap();
        OrderRecord { first: at + 1, run: Run { sender, from: at / 2 + 1, count: 1 } }
    };
    ViewEnd {
        origin: Some(view(number.into())),
        members: [node(2 * number), node(2 * number + 1)].into_iter().collect(),
        stable: 0,
        sequence: (0..RUNS).map(run).collect(),
    }
}

fn plan(lineages: u32) -> Plan {
    Plan {
        vote_state: VoteState::default(),
        abstaining: Default::default(),
        had_quorum: false,
        lineages: (1..=lineages).map(lineage).collect(),
    }
}

#[test]
fn a_plan_that_fits_is_sent_in_one_frame() {
    let plan = plan(2);
    let frames = split_plan(view(BALLOT_EPOCH), &plan);
    assert_eq!(frames, [RecoveryPlan { ballot: view(BALLOT_EPOCH), plan }]);
}

#[test]
fn a_longer_plan_is_sent_lineage_by_lineage() {
    let plan = plan(4);
    let frames = split_plan(view(BALLOT_EPOCH), &plan);
    assert_eq!(frames.len(), plan.lineages.len());
    for (recover, lineage) in frames.iter().zip(&plan.lineages) {
        assert!(fits(recover));
        assert_eq!(recover.ballot, view(BALLOT_EPOCH));
        assert_eq!(recover.plan, Plan { lineages: vec![lineage.clone()], ..plan.clone() });
    }
    // The four lineages have the nodes 2 to 9, and each of those gets exactly one frame.
    for member in 2..=9 {
        let own = frames.iter().filter(|frame| concerns(frame, node(member))).count();
        assert_eq!(own, 1, "frames with the lineage of node {member}");
    }
}
