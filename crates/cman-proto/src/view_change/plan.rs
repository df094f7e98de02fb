//! What the proposer of a *ballot*, a proposed view, concludes from the members' replies.
//!
//! First, an earlier view change may have been interrupted. Suppose that n1 proposed view 5, n2 and
//! n3 confirmed it, and n1 died when only n2 had been told to install it. n3 is then *behind*: view
//! 5 is still *pending* there. It must install view 5 before the new ballot continues, so that n2
//! and n3 deliver the same messages in the same views.
//!
//! Second, the proposer builds the *plan*, which says how votes are counted in the new view, and
//! with which messages each old view ends. In a merge there are several old views. A member's last
//! view is its *origin*, and the members with the same origin form a *lineage*.
//!
//! In this file, `flushes` are the replies, by member.

use cman_quorum::{BallotVoteChanges, KnownVotes, VoteReport, VoteRules};
use cman_types::{Member, MemberId, NodeId, NodeSet, ViewId, VoteChange};
use cman_wire::{
    FRAME_BODY_MAX, Frame, codec,
    frame::{FlushReply, Holdings, OrderRecord, Plan, Propose, RecoveryPlan, ViewEnd},
};
use std::collections::BTreeMap;

use crate::state::ballots::PendingView;

/// Members that are one view behind others.
#[derive(Debug, Default)]
pub(super) struct Behind {
    /// The members, and the view that each must install first.
    pub members: Vec<(MemberId, ViewId)>,
    /// Whether a member of this ballot has already installed that view. If so, its proposer has
    /// already waited until the nodes that it leaves out could no longer act, and no second wait is
    /// needed.
    pub is_decided: bool,
}

/// Finds the members that must install an earlier view first. That is a view which another
/// member of this ballot has installed. If there is none, it is a view that an absent node may have
/// installed; see [`confirmed_by_all`].
pub(super) fn pending_installs(
    me: MemberId,
    flushes: &BTreeMap<MemberId, FlushReply>,
    own_pending: &[PendingView],
    members: &[Member],
) -> Behind {
    let installed = |view: ViewId| flushes.values().any(|flush| flush.origin == Some(view));
    let behind: Vec<(MemberId, ViewId)> = flushes
        .iter()
        .filter_map(|(&member, flush)| {
            let view = flush.pending.iter().copied().filter(|&view| installed(view)).max()?;
            Some((member, view))
        })
        .collect();
    if !behind.is_empty() {
        return Behind { members: behind, is_decided: true };
    }

    let members = confirmed_by_all(me, flushes, own_pending, members);
    Behind { members, is_decided: false }
}

/// The members that have confirmed or installed a view.
pub(super) fn holders(flushes: &BTreeMap<MemberId, FlushReply>, view: ViewId) -> NodeSet {
    let holds = |flush: &FlushReply| flush.origin == Some(view) || flush.pending.contains(&view);
    flushes.iter().filter(|(_, flush)| holds(flush)).map(|(member, _)| member.node).collect()
}

/// Looks for the highest pending view whose coordinator may have installed it alone. That is
/// possible if the coordinator is missing from this ballot, and all members of the view that are
/// present have confirmed it. Returns those members, each with that view.
fn confirmed_by_all(
    me: MemberId,
    flushes: &BTreeMap<MemberId, FlushReply>,
    own_pending: &[PendingView],
    members: &[Member],
) -> Vec<(MemberId, ViewId)> {
    let mut proposals: Vec<&Propose> = own_pending.iter().map(|view| &view.propose).collect();
    proposals.sort_unstable_by_key(|propose| core::cmp::Reverse(propose.ballot));

    for propose in proposals {
        let view = propose.ballot;
        let is_coordinator_present = members.iter().any(|member| member.id == view.coordinator);
        // A coordinator that is present would report the view as its origin if it had installed it.
        // And this node never installs a view from which it departs.
        if is_coordinator_present || propose.departing.contains(me.node) {
            continue;
        }

        let ids = propose.members.iter().map(|member| member.id);
        let staying = ids.filter(|id| !propose.departing.contains(id.node));
        let present: Vec<MemberId> = staying.filter(|id| flushes.contains_key(id)).collect();
        let has_confirmed =
            |id: &MemberId| flushes.get(id).is_some_and(|flush| flush.pending.contains(&view));
        if present.iter().all(has_confirmed) {
            return present.into_iter().map(|id| (id, view)).collect();
        }
    }
    Vec::new()
}

/// How the last views end, and by which votes the new one counts.
pub(super) fn build_plan(
    rules: &VoteRules,
    ballot: ViewId,
    changes: &BallotVoteChanges,
    flushes: &BTreeMap<MemberId, FlushReply>,
) -> Plan {
    let (vote_state, abstaining) = rules.agree(ballot.into(), known_votes(flushes), changes);

    // An administrator who sets the expected votes declares that no other node has quorum, so the
    // cluster is treated as if it had had quorum. Otherwise the option `wait_for_all` would keep it
    // waiting until all nodes are up.
    let declared = matches!(changes.vote_change, Some(VoteChange::Expected { .. }));
    Plan {
        vote_state,
        abstaining,
        had_quorum: declared || flushes.values().any(|flush| flush.had_quorum),
        lineages: view_ends(flushes),
    }
}

/// What the members know about votes.
pub(super) fn known_votes(flushes: &BTreeMap<MemberId, FlushReply>) -> KnownVotes {
    let reports = flushes.iter().map(|(member, flush)| {
        let &FlushReply { ref vote_state, abstains, declaration, .. } = flush;
        (member.node, VoteReport { vote_state, abstains, declaration })
    });
    KnownVotes::of(&reports.collect())
}

/// How each of the members' last views ends.
fn view_ends(flushes: &BTreeMap<MemberId, FlushReply>) -> Vec<ViewEnd> {
    let mut lineages: BTreeMap<Option<ViewId>, NodeSet> = BTreeMap::new();
    for (member, flush) in flushes {
        lineages.entry(flush.origin).or_default().insert(member.node);
    }
    let end = |(origin, members): (Option<ViewId>, NodeSet)| {
        let (sequence, stable) =
            origin.map_or_else(Default::default, |origin| final_sequence(flushes, origin));
        ViewEnd { origin, members, stable, sequence }
    };
    lineages.into_iter().map(end).collect()
}

/// The order of the last messages of the view `origin`, which is the union of what its members in
/// this ballot hold. Also returns the sequence number up to which all members of that view
/// are known to have the messages.
fn final_sequence(
    flushes: &BTreeMap<MemberId, FlushReply>,
    origin: ViewId,
) -> (Vec<OrderRecord>, u64) {
    let lineage: Vec<(u16, &Holdings)> = flushes
        .values()
        .filter(|flush| flush.origin == Some(origin))
        .map(|flush| (flush.member_index, &flush.holdings))
        .collect();
    cman_order::plan(&lineage)
}

/// Bytes reserved for the header of a frame, and for the relay around it.
const FRAME_OVERHEAD: usize = 128;

/// The frames that carry a plan: one for the whole plan, or if that is too long for a message, one
/// for each lineage. A member needs no other lineage than its own.
pub(super) fn split_plan(ballot: ViewId, plan: &Plan) -> Vec<RecoveryPlan> {
    let whole = RecoveryPlan { ballot, plan: plan.clone() };
    if fits(&whole) {
        return vec![whole];
    }

    let mut rest = whole.plan;
    let lineages = core::mem::take(&mut rest.lineages);
    let part = |lineage| Plan { lineages: vec![lineage], ..rest.clone() };
    lineages.into_iter().map(|lineage| RecoveryPlan { ballot, plan: part(lineage) }).collect()
}

fn fits(recover: &RecoveryPlan) -> bool {
    let mut bytes = Vec::new();
    codec::encode(&Frame::RecoveryPlan(recover.clone()), &mut bytes);
    bytes.len() <= FRAME_BODY_MAX - FRAME_OVERHEAD
}

/// Whether this part of a plan contains the lineage of `node`.
pub(super) fn concerns(recover: &RecoveryPlan, node: NodeId) -> bool {
    recover.plan.lineages.iter().any(|lineage| lineage.members.contains(node))
}

#[cfg(test)]
mod tests;
