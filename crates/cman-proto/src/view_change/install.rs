//! Installing a view: the last step of a view change, in which the engine switches to the new
//! members.
//!
//! A node installs only a *ballot*, a proposed view, that it has *confirmed*: it has told the
//! proposer that it holds all the messages with which its old view ends. The proposer's *plan*
//! lists those messages. A confirmed ballot is *pending* until the node installs a view. There are
//! three occasions to do so:
//!
//! - This node is the proposer, and all members have confirmed.
//! - This node learns that the proposer has installed the view.
//! - That news never came, and the proposer of a later ballot asks this node to catch up.

use cman_types::{ConfigId, Instant, MemberId, View, ViewId};
use cman_wire::frame::{Install, InstallPending, Plan, Propose};

use super::{excluded_leases::leaves_out_members, role::DecidedView, view_event::describe};
use crate::{
    engine::Engine,
    event::{Event, ViewChange},
    state::{
        ballots::{PendingView, StepDurations},
        phase::Phase,
    },
};

impl Engine {
    pub(super) fn install_own_ballot(&mut self, now: Instant, decided: &DecidedView) {
        self.install(now, &decided.propose, &decided.plan, decided.durations);
        self.admission.merge_protection.end_ballot();

        // A member is *dirty* if it has state, such as locks, that must not be merged. The ballot
        // has shown which members are. Their replies to this node's heartbeats will say so too, but
        // this node may have to judge a merge before those arrive.
        let Some(hub) = self.hub_mut() else { return };
        for id in &decided.dirty {
            if let Some(member) = hub.members.get_mut(id) {
                member.dirty = true;
            }
        }
    }

    /// The proposer announces that it has installed the view.
    pub(crate) fn on_install(&mut self, now: Instant, from: MemberId, install: &Install) {
        if install.ballot.coordinator == from {
            self.install_confirmed(now, install.ballot);
        }
    }

    /// The proposer's announcement may be lost, but a heartbeat of the new view from any of its
    /// members also proves that it was installed. Returns whether this node has installed it now.
    pub(crate) fn install_by_heartbeat(
        &mut self,
        now: Instant,
        from: MemberId,
        view: ViewId,
    ) -> bool {
        let mut pending = self.ballots.pending.iter().map(|pending| &pending.propose);
        let is_from_member = pending.any(|propose| propose.ballot == view && propose.names(&from));
        is_from_member && self.install_confirmed(now, view)
    }

    /// Installs another node's ballot, if it is the last one that this node accepted, and this node
    /// has confirmed it. Returns whether this node is in the new view now.
    fn install_confirmed(&mut self, now: Instant, ballot: ViewId) -> bool {
        let durations = match &self.phase {
            Phase::Frozen(frozen) => frozen.ballot().durations(now),
            // This node has given up waiting for the ballot. While it has quorum it still follows,
            // because the members that have installed the view may need its vote to keep theirs.
            Phase::Candidate(_) if self.is_quorate(now) => StepDurations::default(),
            _ => return false,
        };
        if self.ballots.promised != Some(ballot) || ballot.coordinator == self.me() {
            return false;
        }
        let Some(PendingView { propose, plan }) = self.ballots.take_pending(ballot) else {
            return false;
        };

        if propose.departing.contains(self.me().node) {
            // A node that leaves delivers the last messages of its view like the others.
            self.close_stream(&plan);
            self.depart();
            return false;
        }
        self.install(now, &propose, &plan, durations);
        self.admission.merge_protection.end_ballot();
        true
    }

    /// Installs an earlier ballot that is pending, and returns to the ballot under way.
    /// Returns `false` if the requested ballot is not pending.
    pub(super) fn install_pending(&mut self, now: Instant, request: &InstallPending) -> bool {
        let Some(PendingView { mut propose, plan }) = self.ballots.take_pending(request.view)
        else {
            return false;
        };

        // The earlier ballot may switch from the configuration `config` to `configuration`. The
        // nodes outside the ballot under way may never have received its plan. If they could be a
        // majority, they may carry on with the old configuration, so this node skips the switch.
        // Setting `config` records that the view has another configuration than this node, which
        // keeps it from having quorum here (CF-04).
        if !self.is_ballot_of_majority()
            && let Some(skipped) = propose.configuration.take()
        {
            propose.config = skipped;
        }

        // Likewise, members that never confirmed the earlier ballot may carry on together with the
        // nodes that it leaves out. So this node keeps its lease, its permission to act, only if
        // the `holders` are a majority. Those are the members that are known to have confirmed the
        // earlier ballot.
        if leaves_out_members(self.view.as_ref(), &propose) {
            if !self.votes.count.is_majority(&request.holders, self.votes.device.counted(now)) {
                self.votes.lease.drop_lease();
            }
            self.votes.device.forget_ring_vote();
        }

        // `install` overwrites the phase, so the ballot under way is set aside meanwhile.
        let under_way = core::mem::replace(&mut self.phase, Phase::Ended);
        self.install(now, &propose, &plan, StepDurations::default());
        if let Some(current) = under_way.proposal() {
            // `install` has forgotten the addresses of nodes that restarted after the earlier view.
            self.learn_members(current);
            // The coordinator of the earlier view may be dead, so it counts as late from the start.
            if !current.names(&request.view.coordinator) {
                self.start_without_contact(now);
            }
        }
        self.phase = under_way;
        self.freeze_stream();

        if self.has_other_config(&propose) {
            // The other members count votes differently, so this node must not renew their leases.
            self.detection.heartbeats = None;
        }
        true
    }

    /// Whether the members of the ballot under way are a majority without the quorum device.
    fn is_ballot_of_majority(&self) -> bool {
        let Some(propose) = self.phase.proposal() else { return false };
        let device_votes = 0;
        self.votes.count.is_majority(&propose.nodes(), device_votes)
    }

    /// Ends the old view as the plan says, and makes the proposed view the current one.
    pub(crate) fn install(
        &mut self,
        now: Instant,
        propose: &Propose,
        plan: &Plan,
        durations: StepDurations,
    ) {
        self.close_stream(plan);
        let old = self.view.take();
        let mut view = View { id: propose.ballot, members: propose.members.clone() };
        view.members.retain(|member| !propose.departing.contains(member.id.node));
        self.assert_installable(&view, old.as_ref());

        let companions = self.companions(plan, &view, old.as_ref());
        if let Some(next) = propose.configuration {
            self.switch_config(now, next);
        }
        let event = describe(propose, &view, old.as_ref(), &companions, durations);

        self.agree_on_votes(now, plan, &view, &propose.departing);

        // Nodes that the view leaves out may still have the vote of the quorum device. That does
        // not matter if the view is a majority by itself, as they then have no quorum.
        let needs_device = !self.cfg.rules.is_eligible_without_device(&self.votes.agreement);
        let is_vote_shared = needs_device && leaves_out_members(old.as_ref(), propose);
        self.votes.device.enter_view(view.id, event.is_same_ring(), is_vote_shared);
        self.install_votes(now, self.has_other_config(propose));

        self.ballots.pending.clear();
        self.installed.at = now;
        self.installed.count += 1;
        if old.as_ref().is_none_or(|old| !old.nodes().eq(view.nodes())) {
            self.installed.members_since = now;
        }

        // Members that were lost may have to wait before they are admitted again. A node that has
        // itself been waiting for silent members was on the smaller side, and blames nobody.
        let has_waited = self.detection.silence_wait.take().is_some();
        let lost = match &old {
            Some(old) if !has_waited => lost_members(&event, old),
            _ => Vec::new(),
        };
        self.admission.enter_view(now, &event, old.is_none(), &lost, self.cfg.timing.lost_soon());
        let lost_coordinator = old.map(|old| old.id.coordinator).filter(|id| lost.contains(id));
        self.start_heartbeats(now, &view, lost_coordinator);

        self.forget_replaced_members(&view);
        self.admission.other_versions.retain(|&node, _| view.member_of_node(node).is_none());
        self.view = Some(view);
        self.phase = Phase::InView;

        self.repeat_requests(now);
        self.emit(Event::View(Box::new(event)));
        self.open_stream(now);
        self.leave_if_removed(now, &plan.vote_state);
    }

    fn switch_config(&mut self, now: Instant, next: ConfigId) {
        // Suppose that a node with version 2 has once refused this node, which has since caught up
        // with version 2. The refusal is forgotten now, because it would apply again after a switch
        // to version 3.
        self.admission.config_refusal.take_if(|refusal| refusal.is_settled_by(self.cfg.id));

        // Leases that were given before the switch keep their length.
        let old_lease = self.cfg.timing.lease;
        self.install_config(next);
        if old_lease > self.cfg.timing.lease {
            self.detection.stall.await_long_leases(now + old_lease);
        }
    }

    /// A node gets a new member id each time that it starts, and this forgets the members' other
    /// ids. Otherwise a delayed hello with an old id would appear to come from the member's
    /// address, which would be taken as proof that the member has restarted.
    fn forget_replaced_members(&mut self, view: &View) {
        let is_replaced =
            |id: &MemberId| view.member_of_node(id.node).is_some_and(|member| member.id != *id);
        self.addresses.retain(|id, _| !is_replaced(id));
    }

    /// Whether the ballot's view has another configuration than this node. That happens if this
    /// node has skipped the switch, or has adopted another one since it confirmed (CF-06).
    fn has_other_config(&self, propose: &Propose) -> bool {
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

    /// The members of `view` that come from the same view as this node, including this node.
    fn companions(&self, plan: &Plan, view: &View, old: Option<&View>) -> Vec<MemberId> {
        let Some(old) = old else { return vec![self.me()] };
        match plan.lineages.iter().find(|lineage| lineage.origin == Some(old.id)) {
            Some(lineage) => view.ids().filter(|id| lineage.members.contains(id.node)).collect(),
            None => vec![self.me()],
        }
    }
}

/// The members of `old` that were removed because they were unreachable or too slow. If the view
/// has shrunk to less than half, the fault is more likely on this side, and none count (R-81h).
fn lost_members(event: &ViewChange, old: &View) -> Vec<MemberId> {
    if event.view.members.len() * 2 < old.members.len() {
        return Vec::new();
    }
    let losses = event.changes.iter().filter(|change| change.reason.is_loss());
    let lost_nodes = losses.map(|change| change.node).filter(|node| event.left.contains(node));
    lost_nodes.filter_map(|node| old.member_of_node(node)).map(|member| member.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_engine::{TOKEN, proposal, started};

    /// The version of the configuration that the node under test runs. It has stored no other one.
    const OWN_VERSION: u64 = 1;

    /// Node 1 of a cluster of two, after it has installed a view of both nodes. The ballot has the
    /// configuration `version`, and switches to `next_version`.
    fn after_install(version: u64, next_version: Option<u64>) -> Engine {
        let now = Instant::ZERO + TOKEN;
        let mut engine = started(now, 1, 2);
        let config_of = |version| ConfigId { version, ..engine.cfg.id };
        let propose = Propose {
            config: config_of(version),
            configuration: next_version.map(config_of),
            ..proposal(&engine, 1, 2)
        };
        engine.install(now, &propose, &Plan::default(), StepDurations::default());

        // A quorum device can cause a recount at any time, which must not change the result.
        engine.count_votes(now);
        engine
    }

    #[test]
    fn a_view_with_the_own_configuration_can_have_quorum() {
        let engine = after_install(OWN_VERSION, None);
        assert!(engine.votes.count.eligible);
        assert!(engine.votes.agreement.had_quorum);
    }

    /// The node has adopted a newer configuration since it confirmed the ballot, so it would count
    /// votes differently from the other members (CF-04).
    #[test]
    fn a_view_with_an_older_configuration_has_no_quorum() {
        let engine = after_install(OWN_VERSION - 1, None);
        assert!(!engine.votes.count.eligible);
        assert!(!engine.votes.agreement.had_quorum);
    }

    /// The node has dropped the next configuration since it confirmed the ballot (CF-04).
    #[test]
    fn a_view_that_switches_to_an_unknown_configuration_has_no_quorum() {
        let engine = after_install(OWN_VERSION, Some(OWN_VERSION + 1));
        assert!(!engine.votes.count.eligible);
        assert!(!engine.votes.agreement.had_quorum);
    }
}
