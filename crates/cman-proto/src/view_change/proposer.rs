//! The proposer: the node that leads a *ballot*, which is an attempt to install a new view.
//!
//! The proposer is a member of its own ballot. After it has sent the proposal, it goes through
//! three stages:
//!
//! 1. It collects a reply from every member. A reply names the member's last view (its *origin*),
//!    and the messages of that view that the member holds.
//! 2. It sends a *plan*, which says with which messages each of those views ends, and how votes are
//!    counted in the new one. [`Proposer::advance`] lists what has to happen before that.
//! 3. It waits until every member has fetched the messages that it lacks, and has *confirmed* the
//!    plan. Then it installs the view, and tells the others to do so.
//!
//! The type has more methods in two other modules: `retries` handles members that refuse or do not
//! answer, and `excluded_leases` waits until the nodes that are left out have lost their *leases*,
//! their permissions to act. The methods get the engine's state as `local`, and return actions for
//! the engine to perform.

use cman_quorum::{BallotVoteChanges, Timing};
use cman_types::{Instant, MemberId};
use cman_wire::{
    Frame,
    frame::{FlushReply, Install, InstallPending, MembershipReason, Plan, Propose},
};
use std::collections::{BTreeMap, BTreeSet};
use tracing::debug;

use super::{
    merge_conflict::members_to_exclude,
    plan::{build_plan, holders, pending_installs, split_plan},
    role::{Action, DecidedView, LocalState},
};
use crate::state::ballots::{ActiveBallot, PendingView, Unanswered};

/// This node's part in its own ballot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Proposer {
    pub ballot: ActiveBallot,
    /// The replies to the proposal, including this node's own.
    pub(super) replies: BTreeMap<MemberId, FlushReply>,
    /// When each reply first arrived. The durations in a reply count from that time.
    pub(super) replied_at: BTreeMap<MemberId, Instant>,
    /// The members that were told to install an earlier view, and have not replied again since.
    pub(super) catching_up: BTreeMap<MemberId, InstallPending>,

    /// Set while the plan is held back because a node outside the ballot may still be able to act.
    pub plan_held_until: Option<Instant>,
    /// The members of this node's view that the ballot leaves out, and that have given up their
    /// leases.
    pub(super) released: BTreeSet<MemberId>,

    pub(super) plan: Option<Plan>,
    /// The members that have confirmed the plan.
    pub(super) confirmed: BTreeSet<MemberId>,
    /// The lowest number of missing messages that each member has reported.
    fewest_missing: BTreeMap<MemberId, u32>,

    /// When the last request is sent again to the members that have not answered it.
    pub(super) resend_at: Instant,
    /// When those members are left out.
    pub deadline: Instant,
    /// When to propose again with a higher ballot number (*epoch*), because a member has accepted a
    /// higher ballot.
    pub(super) retry_at: Option<Instant>,
    /// If this ballot is such a retry: the members that did not answer the earlier attempts.
    pub(super) unanswered: Option<Unanswered>,
    /// The members that have refused the proposal for another reason than a higher ballot.
    pub(super) refused: BTreeSet<MemberId>,
    /// When to propose again without them, at the latest.
    pub(super) leave_out_at: Option<Instant>,
}

impl Proposer {
    /// A proposer that sends `propose` now. The members in `released` have given up their leases
    /// during the ballot that this one replaces.
    pub(super) fn new(
        now: Instant,
        timing: &Timing,
        propose: Propose,
        own_reply: FlushReply,
        released: BTreeSet<MemberId>,
    ) -> Self {
        let me = propose.ballot.coordinator;
        Self {
            ballot: ActiveBallot::new(now, propose),
            replies: BTreeMap::from([(me, own_reply)]),
            replied_at: BTreeMap::from([(me, now)]),
            catching_up: BTreeMap::new(),
            plan_held_until: None,
            released,
            plan: None,
            confirmed: BTreeSet::new(),
            fewest_missing: BTreeMap::new(),
            resend_at: now + timing.resend(),
            deadline: now + timing.flush_timeout(),
            retry_at: None,
            unanswered: None,
            refused: BTreeSet::new(),
            leave_out_at: None,
        }
    }

    pub(super) fn on_flush_reply(
        &mut self,
        local: &LocalState<'_>,
        from: MemberId,
        reply: FlushReply,
    ) -> Vec<Action> {
        // A slow member may answer a ballot that this one has replaced. That still shows that it
        // is willing to follow this proposer.
        if let Some(unanswered) = &mut self.unanswered {
            unanswered.by.remove(&from);
        }

        let is_for_this_ballot =
            reply.ballot == self.ballot.id() && self.ballot.propose.names(&from);
        if !is_for_this_ballot || self.plan.is_some() {
            return Vec::new();
        }

        // A member that was told to install an earlier view must reply from within that view.
        if let Some(request) = self.catching_up.get(&from) {
            if reply.origin != Some(request.view) {
                return Vec::new();
            }
            self.catching_up.remove(&from);
        }

        self.store_reply(local.now, from, reply);
        self.ballot.progress_at = local.now;
        if self.refused.is_empty() { self.advance(local) } else { self.leave_out_refusing(local) }
    }

    /// Stores a reply, unless it is a copy of the stored one, or was delayed in the network while
    /// its sender installed a newer view.
    fn store_reply(&mut self, now: Instant, from: MemberId, reply: FlushReply) {
        let stored = self.replies.get(&from);
        if stored.is_some_and(|stored| reply == *stored || reply.origin < stored.origin) {
            return;
        }
        self.replace_reply(now, from, reply);
    }

    pub(super) fn replace_reply(&mut self, now: Instant, from: MemberId, reply: FlushReply) {
        self.replied_at.insert(from, now);
        self.replies.insert(from, reply);
    }

    /// Takes the next step, if the answers of the members allow it.
    pub(super) fn advance(&mut self, local: &LocalState<'_>) -> Vec<Action> {
        let member_count = self.ballot.propose.members.len();
        if let Some(plan) = &self.plan {
            let all_confirmed = self.confirmed.len() == member_count;
            return if all_confirmed { self.decide(local, plan.clone()) } else { Vec::new() };
        }
        if self.replies.len() < member_count || !self.catching_up.is_empty() {
            return Vec::new();
        }

        // All members have replied. Each of these checks returns `None` if it has no objection to
        // making the plan now.
        if let Some(actions) = self.complete_earlier_views(local) {
            return actions;
        }
        if let Some(actions) = self.exclude_merge_conflicts(local) {
            return actions;
        }
        if let Some(actions) = self.wait_for_excluded_leases(local) {
            return actions;
        }
        vec![Action::PreparePlan]
    }

    /// Completes a view change that was interrupted. Suppose that n1 and n2 both confirmed a view,
    /// but only n1 installed it. Then n2 must install it too before this ballot continues, so that
    /// both go through the same views and deliver the same messages.
    fn complete_earlier_views(&mut self, local: &LocalState<'_>) -> Option<Vec<Action>> {
        let members = &self.ballot.propose.members;
        let behind = pending_installs(local.me, &self.replies, local.pending, members);
        let &(_, earlier_view) = behind.members.first()?;

        // If no member of this ballot has installed that view, it is possible that nobody has
        // waited for the leases of the nodes that it leaves out.
        if !behind.is_decided
            && let Some(actions) = self.wait_before_completing(local, earlier_view)
        {
            return Some(actions);
        }

        // The requests are computed from the replies, so build them all before removing any reply.
        let mut requests = Vec::new();
        for (member, view) in behind.members {
            let holders = holders(&self.replies, view);
            requests.push((member, InstallPending { ballot: self.ballot.id(), view, holders }));
        }

        let mut actions = Vec::new();
        for (member, request) in requests {
            // This node installs the view and replaces its own reply at once. Other members have to
            // be waited for.
            if member != local.me {
                self.replies.remove(&member);
                self.catching_up.insert(member, request.clone());
                self.deadline = local.now + local.timing.flush_timeout();
            }
            actions.push(Action::InstallEarlierView(member, request));
        }
        actions.push(Action::Advance);
        Some(actions)
    }

    /// Programs may have state, such as locks, that becomes invalid when other nodes continue
    /// without them. If members from different views report such state, those of only one view can
    /// stay, and the ballot starts again without the others (R-80m).
    fn exclude_merge_conflicts(&self, local: &LocalState<'_>) -> Option<Vec<Action>> {
        let votes_of = |node| local.rules_in_force.votes_of(node);
        let excluded = members_to_exclude(local.me, &self.replies, votes_of);
        if excluded.is_empty() {
            return None;
        }
        debug!("programs of {excluded:?} carry state that does not fit to that of the others");
        Some(self.propose_again(local, &excluded, MembershipReason::Parted))
    }

    /// Makes and sends the plan, unless the ballot has to wait for the quorum device, an external
    /// voter that breaks ties. `device_vote_at` is `None` if the new view needs no new vote from
    /// the device, and otherwise the time from which it can rely on that vote.
    pub(super) fn prepare_plan(
        &mut self,
        local: &LocalState<'_>,
        vote_changes: &BallotVoteChanges,
        device_vote_at: Option<Instant>,
    ) -> Vec<Action> {
        let mut actions = Vec::new();
        if let Some(vote_at) = device_vote_at {
            debug!("the next view needs the quorum device: waits for its vote");
            if let Some(restart) = self.restart_if_all_released(local) {
                return restart;
            }
            actions = self.wait_for_device(local, vote_at);
            if local.now < vote_at {
                return actions;
            }
        }
        actions.extend(self.make_plan(local, vote_changes));
        actions
    }

    fn make_plan(
        &mut self,
        local: &LocalState<'_>,
        vote_changes: &BallotVoteChanges,
    ) -> Vec<Action> {
        if self.ballot.propose.config != local.config {
            debug!("proposes again: an earlier view has switched the configuration meanwhile");
            return self.propose_again(local, &BTreeSet::new(), MembershipReason::Parted);
        }

        let id = self.ballot.id();
        debug!("all members answered view {}: asks them for missing messages", id.epoch);
        let plan = build_plan(local.configured_rules, id, vote_changes, &self.replies);
        self.plan = Some(plan.clone());
        self.deadline = local.now + local.timing.token;
        self.ballot.planned_at = Some(local.now);
        self.ballot.progress_at = local.now;

        let mut actions = self.multicast_plan();
        actions.push(Action::BeginRecovery(plan));
        actions.push(Action::CheckRecovered);
        actions
    }

    /// The plan, if there is one and this node has not confirmed it yet.
    pub(crate) fn unconfirmed_plan(&self) -> Option<&Plan> {
        if self.confirmed.contains(&self.ballot.proposer()) { None } else { self.plan.as_ref() }
    }

    /// Confirms the plan for this node, once the engine has all that the plan requires.
    pub(super) fn confirm(&mut self, local: &LocalState<'_>) -> Vec<Action> {
        let Some(plan) = self.plan.clone() else { return Vec::new() };
        self.confirmed.insert(local.me);
        self.ballot.progress_at = local.now;

        let pending = PendingView { propose: self.ballot.propose.clone(), plan };
        let mut actions = vec![Action::KeepPending(Box::new(pending))];
        actions.extend(self.advance(local));
        actions
    }

    /// A member reports how many messages of the plan it lacks. It confirms by reporting 0.
    pub(super) fn on_recovery_status(
        &mut self,
        local: &LocalState<'_>,
        from: MemberId,
        missing: u32,
    ) -> Vec<Action> {
        if self.plan.is_none() || !self.ballot.propose.names(&from) {
            return Vec::new();
        }
        self.ballot.progress_at = local.now;

        if missing > 0 {
            return self.extend_deadline_on_progress(local, from, missing);
        }
        self.confirmed.insert(from);
        self.advance(local)
    }

    /// A member that has many messages to fetch should not be left out for being slow. So if its
    /// number of missing messages falls shortly before the deadline, the deadline is extended, up
    /// to a limit.
    fn extend_deadline_on_progress(
        &mut self,
        local: &LocalState<'_>,
        from: MemberId,
        missing: u32,
    ) -> Vec<Action> {
        let LocalState { now, timing, .. } = *local;
        let fewest = self.fewest_missing.entry(from).or_insert(u32::MAX);
        if missing >= *fewest {
            return Vec::new();
        }
        *fewest = missing;

        let limit = self.ballot.planned_at.unwrap_or(now) + timing.recovery_timeout_max();
        let is_deadline_near = self.deadline < now + timing.recovery_margin();
        if !is_deadline_near || self.deadline >= limit {
            return Vec::new();
        }
        debug!("node {} gets more time: it lacks only {missing} units now", from.node);
        self.deadline = (now + timing.token).min(limit);

        // The other members would give up the ballot if they heard nothing for so long.
        self.multicast_plan()
    }

    /// All members have confirmed the plan, so the view is installed and announced.
    fn decide(&self, local: &LocalState<'_>, mut plan: Plan) -> Vec<Action> {
        let id = self.ballot.id();
        let propose = self.ballot.propose.clone();

        // Until enough members have stored a change of the votes, quorum also needs a majority by
        // the earlier count. Suppose that n2 leaves {n1, n2} and gives up its vote. n1 alone could
        // never be a majority by the earlier count. But n2 has stored the change, so its vote is
        // deducted from what that count needs. That is safe only for a change that this
        // ballot has made, which then has the ballot's id as its version. An older one may be
        // outranked by a competing change.
        if plan.vote_state.version == id.into() {
            let rules = local.configured_rules;
            plan.vote_state = rules.after_departure(&plan.vote_state, &propose.departing);
        }

        // A member is dirty if its programs hold state, such as locks, that must not be merged.
        let dirty_replies = self.replies.iter().filter(|(_, reply)| reply.dirty);
        let dirty = dirty_replies.map(|(&member, _)| member).collect();
        let durations = self.ballot.durations(local.now);
        vec![
            Action::Install(Box::new(DecidedView { propose, plan, durations, dirty })),
            self.multicast(Frame::Install(Install { ballot: id })),
        ]
    }

    /// Sends the proposal to all members. A repetition tells them that the ballot is still alive.
    pub(super) fn multicast_proposal(&self) -> Action {
        self.multicast(Frame::Propose(self.ballot.propose.clone()))
    }

    fn multicast_plan(&self) -> Vec<Action> {
        let Some(plan) = &self.plan else { return Vec::new() };
        let parts = split_plan(self.ballot.id(), plan);
        parts.into_iter().map(|part| self.multicast(Frame::RecoveryPlan(part))).collect()
    }

    fn multicast(&self, frame: Frame) -> Action {
        Action::Multicast { members: self.other_members().collect(), frame }
    }

    pub(super) fn other_members(&self) -> impl Iterator<Item = MemberId> {
        self.ballot.members().filter(|&member| member != self.ballot.proposer())
    }
}
