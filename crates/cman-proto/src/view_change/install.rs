//! Installing a view.

use cman_quorum::VoteAgreement;
use cman_types::{Instant, Member, MemberId, NodeId, NodeSet, View};
use cman_wire::frame::{Change, MembershipReason, Plan, Propose};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    engine::Engine,
    event::{Event, ViewChange},
    last_man_standing::removed_absent,
    state::{detection::Heartbeats, hub::Hub, monitor::CoordinatorMonitor, phase::Phase},
};

impl Engine {
    /// Installs the view of a ballot that every member confirmed. `flush` and `recover`: how long
    /// the two phases of the view change took here.
    pub(super) fn install(
        &mut self,
        now: Instant,
        propose: &Propose,
        plan: &Plan,
        flush: Duration,
        recover: Duration,
    ) {
        self.close_stream(plan);
        let old = self.view.take();
        let stays = |member: &&Member| !propose.departing.contains(member.id.node);
        let members = propose.members.iter().filter(stays).copied().collect();
        let view = View { id: propose.ballot, members };
        self.assert_installable(&view, old.as_ref());
        let lineage = self.lineage(plan, &view, old.as_ref());
        if let Some(id) = propose.configuration {
            self.install_config(id);
        }
        let event = describe(propose, &view, old.as_ref(), &lineage, flush, recover);
        self.votes.device.enter_view(view.id, event.is_same_ring());
        self.install_votes(now, plan, &view, &propose.departing);
        self.ballots.pending.clear();
        self.admission.join_requests.clear();
        self.admission.config_rejected = None;
        if view.members.len() > 1 {
            self.admission.rejoin_delayed_until = Instant::ZERO;
        }
        self.installed.wire_version = propose.wire_version;
        self.installed.at = now;
        if old.as_ref().is_none_or(|old| !old.nodes().eq(view.nodes())) {
            self.installed.members_since = now;
        }
        self.installed.count += 1;

        self.update_rejoin_backoff(now, &event, old.as_ref());
        let hub =
            (view.id.coordinator == self.me()).then(|| Hub::new(now, self.me(), &view, false));
        let mut monitor = CoordinatorMonitor::new(now, self.me(), &view);
        monitor.reply_delay = self.random_reply_delay();
        monitor.next_reply = now + monitor.reply_delay;
        self.view = Some(view);
        self.phase = Phase::InView;
        self.detection.heartbeats = Some(Heartbeats { hub, monitor });
        self.repeat_requests(now);
        self.emit(Event::View(Box::new(event)));
        self.open_stream(now);
        self.leave_if_removed(now);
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

    /// Takes over the votes that the members agreed on. The lease runs on if they can have quorum.
    fn install_votes(&mut self, now: Instant, plan: &Plan, view: &View, departed: &NodeSet) {
        let members: NodeSet = view.nodes().collect();
        self.admission.merge_protection.enter_view(&members);
        let vote_state = self.cfg.rules.after_departure(&plan.vote_state, departed);
        self.learn_vote_state(&vote_state);
        self.votes.rules = self.cfg.rules.with_overrides(&vote_state.overrides);
        self.votes.agreement = VoteAgreement { members, vote_state, had_quorum: plan.had_quorum };
        self.count_votes(now);
        let eligible = self.votes.count.eligible;
        self.votes.agreement.had_quorum |= eligible;
        let all_here = self.cfg.rules.covers_all_nodes(&self.votes.agreement.members);
        self.votes.lease.enter_view(now, eligible, all_here);
        self.votes.grants.enter_view(now);
    }

    /// Between 4/8 and 7/8 of a heartbeat interval: replies do not arrive all at once, and they
    /// arrive before the next heartbeat.
    fn random_reply_delay(&mut self) -> Duration {
        let interval = self.cfg.timing.heartbeat_interval;
        let spread = u64::try_from((interval * 3 / 8).as_nanos()).unwrap_or(0);
        interval / 2 + Duration::from_nanos(self.prng.below(spread))
    }

    /// The members that come from the same last view as this node.
    fn lineage(&self, plan: &Plan, view: &View, old: Option<&View>) -> Vec<MemberId> {
        let Some(old) = old else { return vec![self.me()] };
        let ours = plan.lineages.iter().find(|lineage| lineage.origin == Some(old.id));
        let Some(ours) = ours else { return vec![self.me()] };
        view.ids().filter(|id| ours.members.contains(id.node)).collect()
    }

    /// The reasons in the proposal decide which nodes are delayed when they rejoin.
    fn update_rejoin_backoff(&mut self, now: Instant, event: &ViewChange, old: Option<&View>) {
        let was_coordinator = old.map(|view| view.id.coordinator.node);
        let token = self.cfg.timing.token;
        let left: NodeSet = event.left.iter().copied().collect();
        // A node in the smaller part of a split has no reason to delay the others.
        let larger = old.is_none_or(|old| event.view.members.len() * 2 >= old.members.len());
        let backoff = &mut self.admission.rejoin_backoff;
        for change in &event.changes {
            match change.reason {
                MembershipReason::Silent
                | MembershipReason::Unresponsive
                | MembershipReason::Parted
                | MembershipReason::Lagging => {
                    let lost = old.and_then(|old| old.member_of_node(change.node));
                    if let Some(lost) = lost.filter(|lost| larger && left.contains(lost.id.node)) {
                        backoff.lost(now, lost.id, token);
                        if was_coordinator == Some(change.node) {
                            self.detection.silent_hubs.insert(change.node, now + token * 4);
                        }
                    }
                }
                MembershipReason::Left | MembershipReason::Removed | MembershipReason::Killed => {
                    backoff.left(change.node);
                }
                MembershipReason::Ended
                | MembershipReason::Restarted
                | MembershipReason::Joined
                | MembershipReason::Merged => {}
            }
        }
        let marked = &mut self.detection.silent_hubs;
        marked.retain(|&node, _| event.view.member_of_node(node).is_none());
        let is_new = |id: &MemberId| old.is_none() || event.joined.contains(&id.node);
        for id in event.view.ids().filter(is_new) {
            backoff.admitted(now, id);
        }
    }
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
        wire_version: propose.wire_version,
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
