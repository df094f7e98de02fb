//! How the proposer of a *ballot*, a proposed view, waits for the leases of the nodes that it
//! leaves out.
//!
//! Suppose that n1 proposes {n1, n2}, while n3 is alive and still has a *lease*, its permission to
//! act. If the new view took over n3's work at once, both would be doing it. So n1 asks n3 to give
//! up its lease, or else waits until it has expired. Only then does it send the *plan*, the step
//! that leads to the install. n1 and n2 keep quorum meanwhile, because they go on exchanging the
//! old view's heartbeats (INV-MAJORITY).
//!
//! The proposer learns about such leases from the members' replies. A *hub*, a node that sends
//! heartbeats, reports the leases that it has given. Every member reports its *promises*: for how
//! long each hub may rely on its support to give leases. A reply also names the member's *origin*,
//! which is the last view that it installed.

use cman_types::{Epoch, Instant, MemberId, NodeId, NodeSet, View, ViewId};
use cman_wire::{
    Frame,
    frame::{FlushReply, MembershipReason, Propose, Stopped, ViewSuperseded},
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use tracing::debug;

use super::{
    plan::known_votes,
    proposer::Proposer,
    role::{Action, LocalState},
};

impl Proposer {
    /// Holds the plan back while an excluded member may have a lease, and asks those of this node's
    /// view to give theirs up. Returns `None` if there is nothing to wait for.
    pub(super) fn wait_for_excluded_leases(
        &mut self,
        local: &LocalState<'_>,
    ) -> Option<Vec<Action>> {
        let LocalState { now, timing, .. } = *local;
        let was_waiting = self.plan_held_until.is_some();
        let leases_end = self.excluded_leases_end(local);
        self.plan_held_until = leases_end.max(self.former_promise_end(local));
        let until = self.plan_held_until?;
        if was_waiting && now < self.resend_at {
            return Some(Vec::new());
        }

        let excluded = self.excluded_holders(local);
        debug!("waits {:?} for the leases of {excluded:?}", until.since(now));
        self.resend_at = now + timing.resend();
        let mut actions = self.ask_to_release(local);

        // A lease is normally shorter than the token timeout. The ballot can still take longer, if
        // the timeout was just lowered, or if the ballot has waited once before. The members would
        // then give it up, unless they hear from the proposer.
        if until.since(self.ballot.since) > timing.token {
            actions.push(self.multicast_proposal());
        }
        Some(actions)
    }

    /// The members of this node's view that the ballot leaves out, and that may still have a lease.
    fn excluded_holders(&self, local: &LocalState<'_>) -> Vec<MemberId> {
        let left_out = left_out(local.view, &self.ballot.propose);
        left_out.filter(|member| !self.released.contains(member)).collect()
    }

    fn ask_to_release(&self, local: &LocalState<'_>) -> Vec<Action> {
        let members = self.ballot.propose.nodes();
        let request = Frame::ViewSuperseded(ViewSuperseded { view: self.ballot.id(), members });
        let holders = self.excluded_holders(local);
        holders.into_iter().map(|holder| Action::Send(holder, request.clone())).collect()
    }

    /// An excluded member reports that it has given up its lease.
    pub(super) fn on_lease_released(
        &mut self,
        local: &LocalState<'_>,
        from: MemberId,
        stopped: &Stopped,
    ) -> Vec<Action> {
        // A member that is in an older view may yet install this node's view, and get another
        // lease there.
        let own_epoch = local.view.map_or(Epoch(0), |view| view.id.epoch);
        let is_behind = stopped.view_epoch < own_epoch;
        let is_waiting = self.plan.is_none() && self.plan_held_until.is_some();
        if stopped.ballot != self.ballot.id() || is_behind || !is_waiting {
            return Vec::new();
        }
        self.released.insert(from);
        self.advance(local)
    }

    /// When the last lease ends that an excluded member may hold, or `None` if all have ended.
    fn excluded_leases_end(&self, local: &LocalState<'_>) -> Option<Instant> {
        let own_view = local.view.map(|view| view.id);
        let all_released = self.excluded_holders(local).is_empty();

        let mut last_end = None;
        for (member, reply) in &self.replies {
            // Only the members of this node's own view are asked to give up their leases.
            let is_from_own_view = reply.origin == own_view;
            if is_from_own_view && all_released {
                continue;
            }
            let is_released =
                |node| is_from_own_view && self.released.iter().any(|id| id.node == node);
            let time_left = longest_lease(&self.replies, reply, is_released);
            let replied_at = self.replied_at.get(member).copied().unwrap_or(local.now);
            // The member measured `time_left` on its own clock, so `lengthened` allows for drift.
            last_end = last_end.max(Some(replied_at + local.timing.lengthened(time_left)));
        }
        last_end.filter(|&end| end > local.now)
    }

    /// A member that has restarted has forgotten whose leases it supported, so any node outside the
    /// ballot may still have one. Such a member waits before it makes new promises. If the ballot
    /// has to wait too, returns when the first of those members is ready, because that may already
    /// suffice.
    fn former_promise_end(&self, local: &LocalState<'_>) -> Option<Instant> {
        // The ballot has to wait only if a member could act at once in the new view, with an old
        // lease or the vote of a quorum device. Otherwise the view gets quorum only from new
        // promises, and the restarted members hold theirs back by themselves.
        if !self.replies.values().any(|reply| reply.acts_early) {
            return None;
        }

        let waits = self.replies.iter().filter_map(|(member, reply)| {
            let end = *self.replied_at.get(member)? + local.timing.lengthened(reply.grants_after);
            (end > local.now).then_some((member.node, end))
        });
        let (restarted, ends): (NodeSet, Vec<Instant>) = waits.unzip();
        let first_end = ends.into_iter().min()?;

        // If the other members are a majority, every lease depends on one of them, and that member
        // has reported it.
        let rules = local.configured_rules;
        let known = known_votes(&self.replies);
        let is_reported = rules.is_majority(&known.newest, &known.voting().without(&restarted));
        if is_reported || rules.covers_all_leases(&known.newest, &known.nodes) {
            return None;
        }
        Some(first_end)
    }

    /// Holds the ballot back before its members complete `view`, an earlier view that may never
    /// have been decided. A member of that view which did not confirm it may have gone on renewing
    /// the leases of the nodes that it excludes. Those leases end at most one lease duration after
    /// the last reply to this ballot. Returns `None` if there is nothing to wait for.
    pub(super) fn wait_before_completing(
        &mut self,
        local: &LocalState<'_>,
        view: ViewId,
    ) -> Option<Vec<Action>> {
        if !excludes_members(local, view) {
            return None;
        }
        self.wait_for_one_lease(local)
    }

    fn wait_for_one_lease(&mut self, local: &LocalState<'_>) -> Option<Vec<Action>> {
        if let Some(actions) = self.wait_for_long_grants(local) {
            return Some(actions);
        }

        let leases_end = self.replied_at.values().max().map(|&at| at + local.timing.lease);
        self.plan_held_until = leases_end.filter(|&end| end > local.now);
        self.resend_at = self.plan_held_until?;
        debug!("completes an earlier view later: members that it excludes may have a lease");
        Some(Vec::new())
    }

    /// If the token timeout was lowered recently, leases of the earlier, greater length may still
    /// run. This node may never have used the longer timeout, so it also looks at the replies.
    fn wait_for_long_grants(&mut self, local: &LocalState<'_>) -> Option<Vec<Action>> {
        let LocalState { now, timing, stall, .. } = *local;
        let mut until = stall.long_leases_until();
        for (member, reply) in &self.replies {
            let spans = reply.promises.iter().chain(&reply.given_leases).map(|&(_, left)| left);
            let longest = spans.fold(reply.grants_after, Duration::max);
            if longest > timing.lease
                && let Some(&replied_at) = self.replied_at.get(member)
            {
                until = until.max(replied_at + timing.lengthened(longest));
            }
        }
        if until <= now {
            return None;
        }

        let was_waiting = self.plan_held_until.replace(until).is_some();
        if was_waiting && now < self.resend_at {
            return Some(Vec::new());
        }
        // The members would not wait so long without hearing from the proposer.
        self.resend_at = now + timing.resend();
        Some(vec![self.multicast_proposal()])
    }

    /// A member that gives up its lease also gives up the vote of the quorum device. If all the
    /// excluded members have done so, a new ballot that names them as stopped can keep the device's
    /// present vote, and need not wait for a new one.
    pub(super) fn restart_if_all_released(&self, local: &LocalState<'_>) -> Option<Vec<Action>> {
        if !self.excluded_holders(local).is_empty() {
            return None;
        }
        let mut draft = self.next_draft(local, &BTreeSet::new(), MembershipReason::Parted);
        draft.released = self.released.clone();
        Some(vec![Action::StartBallot(Box::new(draft))])
    }

    /// Holds the plan back until the new vote of the quorum device counts. Meanwhile it keeps the
    /// ballot alive, and goes on asking the excluded members to give up their leases.
    pub(super) fn wait_for_device(
        &mut self,
        local: &LocalState<'_>,
        until: Instant,
    ) -> Vec<Action> {
        self.plan_held_until = Some(until);
        if local.now < self.resend_at {
            return Vec::new();
        }
        self.resend_at = local.now + local.timing.waiting_proposal_interval();

        let mut actions = vec![self.multicast_proposal()];
        actions.extend(self.ask_to_release(local));
        actions
    }
}

/// The members of `view` that a ballot leaves out, and that may still be running.
fn left_out(view: Option<&View>, propose: &Propose) -> impl Iterator<Item = MemberId> {
    let proposed = propose.nodes();
    let members = view.into_iter().flat_map(View::ids);
    members.filter(move |id| !proposed.contains(id.node) && !propose.stopped.contains(id))
}

/// Whether a ballot may leave out a running member of `view`. A node without a view cannot know,
/// and has to assume so.
pub(crate) fn leaves_out_members(view: Option<&View>, propose: &Propose) -> bool {
    view.is_none() || left_out(view, propose).next().is_some()
}

/// Whether a ballot that this node has confirmed may leave out a running member of any of the views
/// from which its members come.
fn excludes_members(local: &LocalState<'_>, ballot: ViewId) -> bool {
    let pending = local.pending.iter().find(|pending| pending.propose.ballot == ballot);
    let (Some(pending), Some(view)) = (pending, local.view) else { return true };

    // This node does not know the members of other views, so it cannot tell whether all of them are
    // in the ballot. A member that the plan does not show may come from such a view, because a long
    // plan is sent in parts.
    let lineages = pending.plan.lineages.iter();
    let known = lineages.filter(|lineage| lineage.origin.is_none_or(|id| id == view.id));
    let known: NodeSet = known.flat_map(|lineage| lineage.members.iter()).collect();
    leaves_out_members(local.view, &pending.propose)
        || pending.propose.members.iter().any(|member| !known.contains(member.id.node))
}

/// How long an excluded node may still hold a lease, according to one member's reply. Two
/// kinds of lease count:
///
/// - Those that this member gave as a hub, unless their holder has `released` them.
/// - Those that another hub may have given with this member's promise. If that hub is in the
///   ballot, its own reply is more exact, and the promise is ignored.
fn longest_lease(
    replies: &BTreeMap<MemberId, FlushReply>,
    reply: &FlushReply,
    released: impl Fn(NodeId) -> bool,
) -> Duration {
    // A promise names only a node, and a hub that has restarted since knows nothing of its leases.
    // So the hub in the ballot must be the same run of the daemon that got the promise. That is
    // certain if it has the same origin as the member, or was the coordinator of the member's
    // origin.
    let coordinator = reply.origin.map(|origin| origin.coordinator);
    let reports_itself = |hub: NodeId| {
        replies.iter().any(|(member, other)| {
            member.node == hub && (other.origin == reply.origin || coordinator == Some(*member))
        })
    };
    let given = reply.given_leases.iter().filter(|(node, _)| !released(*node));
    let promised = reply.promises.iter().filter(|(hub, _)| !reports_itself(*hub));
    given.chain(promised).map(|&(_, left)| left).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        engine::Engine,
        state::ballots::{PendingView, ProposalDraft},
        test_engine::{TOKEN, in_view, member, proposal},
    };
    use cman_types::Incarnation;
    use cman_wire::frame::{InstallPending, Plan, ViewEnd};

    /// Node 2 has confirmed a ballot that adds node 3. Unless the plan shows that node 3 had no
    /// view before, node 3 may have left members of another view behind.
    #[test]
    fn members_that_a_split_plan_does_not_show_may_come_from_another_view() {
        let lineage = |origin, numbers: &[u32]| ViewEnd {
            origin,
            members: numbers.iter().map(|&number| member(number).id.node).collect(),
            stable: 0,
            sequence: Vec::new(),
        };
        for (shows_newcomer, waits) in [(true, false), (false, true)] {
            // Node 2 is in a view with node 1, in a cluster of four.
            let mut engine = in_view(Instant::ZERO + TOKEN, 2, 2, 4);
            let mut lineages = vec![lineage(engine.view.as_ref().map(|view| view.id), &[1, 2])];
            if shows_newcomer {
                lineages.push(lineage(None, &[3]));
            }
            let propose = proposal(&engine, 2, 3);
            let plan = Plan { lineages, ..Plan::default() };
            let ballot = propose.ballot;
            engine.ballots.pending.push(PendingView { propose, plan });

            let (_, local) = engine.phase_and_local_state(Instant::ZERO + TOKEN);
            assert_eq!(excludes_members(&local, ballot), waits);
        }
    }

    /// Node 2 of five completes an earlier view of the nodes up to `last`, which the nodes up to
    /// `holders` have confirmed. If that view leaves out node 5, node 2 keeps its lease only if
    /// the holders are a majority.
    #[test]
    fn a_lease_outlasts_a_completed_view_only_if_a_majority_holds_that() {
        let now = Instant::ZERO + TOKEN;
        for (last, holders, keeps) in [
            // Node 5 is left out, and three of the five nodes have confirmed.
            (4, 3, true),
            // Node 5 is left out, and only two have confirmed.
            (4, 2, false),
            // No node is left out.
            (5, 2, true),
        ] {
            let mut engine = in_view(now, 2, 5, 5);
            engine.votes.lease.extend_to(now + TOKEN / 2);
            let earlier_epoch = 2;
            let propose = proposal(&engine, earlier_epoch, last);
            let holders = proposal(&engine, earlier_epoch, holders).nodes();
            let ballot = proposal(&engine, earlier_epoch + 1, 4).ballot;
            let install = InstallPending { ballot, view: propose.ballot, holders };
            engine.ballots.pending.push(PendingView { propose, plan: Plan::default() });

            assert!(engine.install_pending(now, &install));
            assert_eq!(engine.is_quorate(now), keeps, "{last} members, {install:?}");
        }
    }

    /// The proposer has to wait 3/4 of a token timeout for node 3's lease. If it has already waited
    /// as long before, its members would give up the ballot unless they hear from it.
    #[test]
    fn a_proposer_that_has_waited_before_repeats_its_proposal() {
        let start = Instant::ZERO + TOKEN;
        for (waited, repeats) in [(Duration::ZERO, false), (TOKEN * 3 / 4, true)] {
            let mut engine = in_view(start, 1, 3, 3);
            let now = start + waited;
            let members = vec![member(1), member(2)];
            engine.start_ballot(start, ProposalDraft { members, ..ProposalDraft::default() });
            let (proposer, local) = engine.as_proposer(now).unwrap();
            let own = proposer.replies.get_mut(&member(1).id).unwrap();
            own.given_leases = vec![(member(3).id.node, TOKEN * 3 / 4)];
            proposer.replied_at.insert(member(1).id, now);

            let actions = proposer.wait_for_excluded_leases(&local).expect("the proposer waits");
            assert_eq!(actions.contains(&proposer.multicast_proposal()), repeats);
        }
    }

    /// The coordinator reports its own leases, so a promise to it can be ignored. After a restart
    /// it has forgotten them, and the promise has to be waited for.
    #[test]
    fn a_promise_to_a_coordinator_that_has_moved_on_is_awaited_only_after_its_restart() {
        let now = Instant::ZERO + TOKEN;
        let engine = in_view(now, 3, 3, 3);
        // Node 3 returns from the first view, whose coordinator is in a later view by now.
        let mut returning = engine.make_flush_reply(now, &proposal(&engine, 1, 3));
        let old_view = returning.origin.unwrap();
        let hub = old_view.coordinator;
        let later_view = ViewId { epoch: Epoch(old_view.epoch.0 + 1), ..old_view };
        let hubs_reply = FlushReply { origin: Some(later_view), ..returning.clone() };
        returning.promises = vec![(hub.node, TOKEN)];

        let restarted = MemberId { incarnation: Incarnation(hub.incarnation.0 + 1), ..hub };
        for (in_ballot, wait) in [(hub, Duration::ZERO), (restarted, TOKEN)] {
            let replies = BTreeMap::from([(in_ballot, hubs_reply.clone())]);
            let none_released = |_| false;
            assert_eq!(longest_lease(&replies, &returning, none_released), wait);
        }
    }

    /// Node 3 has stopped for good, but node 4 has released its lease only for one ballot. The next
    /// ballot must not name node 4 as stopped.
    #[test]
    fn a_retry_asks_released_members_again() {
        let now = Instant::ZERO + TOKEN;
        let mut engine = in_view(now, 1, 4, 4);
        // Without a quorum device, two of four nodes would postpone the ballot.
        engine.detection.view_demand.device_votes = 1;
        let stopped = |engine: &Engine| engine.phase.proposal().unwrap().stopped.clone();
        let draft = ProposalDraft {
            members: vec![member(1), member(2)],
            stopped: vec![member(3).id],
            released: BTreeSet::from([member(4).id]),
            ..ProposalDraft::default()
        };
        engine.start_ballot(now, draft);
        assert_eq!(stopped(&engine), [member(3).id, member(4).id]);
        engine.propose_again(now, &BTreeSet::new(), MembershipReason::Unresponsive);
        assert_eq!(stopped(&engine), [member(3).id]);
    }

    /// The token timeout was lowered. The proposer waits for the longer leases, whether it knows
    /// of them itself or only from a reply.
    #[test]
    fn an_undecided_view_waits_for_the_grants_of_a_longer_token() {
        let start = Instant::ZERO + TOKEN;
        let long = TOKEN * 10;
        let none = Duration::ZERO;
        for (own, reported, waits) in [(none, none, false), (long, none, true), (none, long, true)]
        {
            let mut engine = in_view(start, 1, 3, 3);
            engine.detection.stall.await_long_leases(start + own);
            let members = vec![member(1), member(2)];
            engine.start_ballot(start, ProposalDraft { members, ..ProposalDraft::default() });
            // By now an ordinary lease has ended, but a long one has not.
            let (proposer, mut local) = engine.as_proposer(start + TOKEN * 9).unwrap();
            let reply = proposer.replies.get_mut(&member(1).id).unwrap();
            reply.promises = vec![(member(3).id.node, reported)];
            proposer.replied_at.insert(member(1).id, start);

            assert_eq!(proposer.wait_for_one_lease(&local).is_some(), waits);
            local.now = start + long + TOKEN;
            assert!(proposer.wait_for_one_lease(&local).is_none());
        }
    }
}
