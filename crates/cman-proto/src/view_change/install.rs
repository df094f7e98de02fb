//! Installing a view.

use cman_types::{Instant, Member, MemberId, NodeId, NodeSet, View};
use cman_wire::frame::{Change, MembershipReason, Plan, Propose};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    engine::Engine,
    event::{Event, ViewChange},
    last_man_standing::removed_absent,
    state::phase::Phase,
};

impl Engine {
    /// Installs the view of a ballot that every member confirmed. `flush` and `recover`: how long
    /// the two phases of the view change took here.
    pub(crate) fn install(
        &mut self,
        now: Instant,
        propose: &Propose,
        plan: &Plan,
        flush: Duration,
        recover: Duration,
    ) {
        self.close_stream(plan);
        let leaves_out = self.leaves_out_members(propose);
        let old = self.view.take();
        let stays = |member: &&Member| !propose.departing.contains(member.id.node);
        let members = propose.members.iter().filter(stays).copied().collect();
        let view = View { id: propose.ballot, members };
        self.assert_installable(&view, old.as_ref());
        let lineage = self.lineage(plan, &view, old.as_ref());
        if let Some(id) = propose.configuration {
            // The next version must not revive a refusal that this one has settled.
            self.admission.config_refusal.take_if(|refusal| refusal.is_settled_by(self.cfg.id));
            let lease = self.cfg.timing.lease;
            self.install_config(id);
            if lease > self.cfg.timing.lease {
                self.detection.stall.await_long_leases(now + lease);
            }
        }
        let event = describe(propose, &view, old.as_ref(), &lineage, flush, recover);
        self.agree_on_votes(now, plan, &view, &propose.departing);
        // Those that a majority leaves out have no quorum, also with the device.
        let is_shared =
            leaves_out && !self.cfg.rules.is_eligible_without_device(&self.votes.agreement);
        self.votes.device.enter_view(view.id, event.is_same_ring(), is_shared);
        self.install_votes(now, self.has_other_config(propose));
        self.ballots.pending.clear();
        self.installed.wire_version = propose.wire_version;
        self.installed.at = now;
        if old.as_ref().is_none_or(|old| !old.nodes().eq(view.nodes())) {
            self.installed.members_since = now;
        }
        self.installed.count += 1;

        // A node that has waited was in the smaller part, however large the view is that it joins.
        let has_waited = self.detection.silence_wait.take().is_some();
        let lost = lost_members(&event, old.as_ref().filter(|_| !has_waited));
        self.admission.enter_view(now, &event, old.is_none(), &lost, self.cfg.timing.lost_soon());
        let was_coordinator = old.map(|view| view.id.coordinator);
        self.start_heartbeats(now, &view, was_coordinator.filter(|id| lost.contains(id)));
        // A relay may still deliver a hello of a replaced incarnation. With the address that this
        // one had, the hello would show that the member has ended.
        let is_replaced =
            |id: &MemberId| view.member_of_node(id.node).is_some_and(|it| it.id != *id);
        self.addresses.retain(|id, _| !is_replaced(id));
        self.admission.wire_max.retain(|id, _| !is_replaced(id));
        self.learn_wire_versions(propose);
        self.view = Some(view);
        self.phase = Phase::InView;
        self.repeat_requests(now);
        self.emit(Event::View(Box::new(event)));
        self.open_stream(now);
        self.leave_if_removed(now, &plan.vote_state);
    }

    /// Whether the view of this ballot has another configuration than this node, which has skipped
    /// the switch or is taking over another one (CF-06).
    pub(super) fn has_other_config(&self, propose: &Propose) -> bool {
        propose.configuration.unwrap_or(propose.config) != self.cfg.id
    }

    fn assert_installable(&self, view: &View, old: Option<&View>) {
        debug_assert!(view.contains(&self.me()), "a node is a member of its own view");
        debug_assert!(
            old.is_none_or(|old| old.id.epoch < view.id.epoch),
            "the epochs of a node's views grow"
        );
        debug_assert!(
            view.members.is_sorted_by(|a, b| a.id.node < b.id.node),
            "the members are sorted, and each node is one at most"
        );
    }

    /// The members that come from the same last view as this node.
    fn lineage(&self, plan: &Plan, view: &View, old: Option<&View>) -> Vec<MemberId> {
        let Some(old) = old else { return vec![self.me()] };
        let ours = plan.lineages.iter().find(|lineage| lineage.origin == Some(old.id));
        let Some(ours) = ours else { return vec![self.me()] };
        view.ids().filter(|id| ours.members.contains(id.node)).collect()
    }
}

/// The members of the old view that went without having ended. A node in the smaller part of a
/// split holds nothing against the others (R-81h).
fn lost_members(event: &ViewChange, old: Option<&View>) -> Vec<MemberId> {
    let Some(old) = old.filter(|old| event.view.members.len() * 2 >= old.members.len()) else {
        return Vec::new();
    };
    let is_lost = |change: &&Change| change.reason.is_loss() && event.left.contains(&change.node);
    let lost = event.changes.iter().filter(is_lost);
    lost.filter_map(|change| Some(old.member_of_node(change.node)?.id)).collect()
}

/// The event for a view.
fn describe(
    propose: &Propose,
    view: &View,
    old: Option<&View>,
    lineage: &[MemberId],
    flush: Duration,
    recover: Duration,
) -> ViewChange {
    let stayed: BTreeSet<MemberId> = lineage.iter().copied().collect();
    let joined: Vec<NodeId> =
        view.ids().filter(|id| !stayed.contains(id)).map(|id| id.node).collect();
    let left: NodeSet = old
        .iter()
        .flat_map(|view| view.ids())
        .filter(|id| !stayed.contains(id))
        .map(|id| id.node)
        .collect();
    let proposed: BTreeMap<NodeId, &Change> =
        propose.changes.iter().rev().map(|change| (change.node, change)).collect();
    let proposed = |node: NodeId| proposed.get(&node).copied().cloned();
    let guess = |node: NodeId, reason: MembershipReason| Change {
        node,
        reason,
        reported_by: propose.ballot.coordinator.node,
        silent: Duration::ZERO,
        because: String::new(),
    };
    let mut changes: Vec<Change> = Vec::new();
    // The proposer gives the reasons why nodes left its own last view, which may be another one.
    let same_view = stayed.contains(&propose.ballot.coordinator);
    // An earlier view may have admitted the next incarnation of a node that had ended.
    let has_ended = |node: NodeId| {
        let member = old.and_then(|view| view.member_of_node(node));
        member.is_some_and(|member| propose.stopped.contains(&member.id))
    };
    let applies = |change: &Change| {
        same_view && (change.reason != MembershipReason::Ended || has_ended(change.node))
    };
    for node in left.iter() {
        let reason = proposed(node).filter(applies);
        changes.push(reason.unwrap_or_else(|| guess(node, MembershipReason::Parted)));
    }
    for &node in joined.iter().filter(|node| !left.contains(**node)) {
        changes.push(proposed(node).unwrap_or_else(|| guess(node, MembershipReason::Merged)));
    }
    ViewChange {
        view: view.clone(),
        transitional: lineage.iter().map(|id| id.node).collect(),
        joined,
        left: left.iter().collect(),
        changes,
        vote_change: propose.vote_change,
        configuration: propose.configuration,
        not_expected: removed_absent(propose),
        flush,
        recover,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_engine::{TOKEN, proposal, started};
    use cman_types::ConfigId;

    /// Installs a view of both nodes of a cluster, whose ballot has the configuration `version`
    /// and switches to `next`. The installing node has version 1, and has stored no other one.
    /// Returns whether the view can have quorum there, and whether it counts as one that had it.
    fn install(version: u64, next: Option<u64>) -> (bool, bool) {
        let now = Instant::ZERO + TOKEN;
        let mut engine = started(now, 1, 2);
        let config = |version| ConfigId { version, ..engine.cfg.id };
        let (config, configuration) = (config(version), next.map(config));
        let propose = Propose { config, configuration, ..proposal(&engine, 1, 2) };
        engine.install(now, &propose, &Plan::default(), Duration::ZERO, Duration::ZERO);
        // The votes of a quorum device may cause this at any time.
        engine.count_votes(now);
        (engine.votes.count.eligible, engine.votes.agreement.had_quorum)
    }

    /// CF-04.
    #[test]
    fn only_a_view_of_the_own_configuration_can_have_quorum() {
        assert_eq!(install(1, None), (true, true));
        assert_eq!(install(0, None), (false, false), "the node has taken over a newer one since");
        assert_eq!(install(1, Some(2)), (false, false), "the node has dropped the stored one");
    }
}
