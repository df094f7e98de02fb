//! What the proposer of a view does when its *ballot*, its attempt to install the view, does not
//! advance.
//!
//! A ballot has two rounds. First the members reply to the proposal. Then they confirm the *plan*,
//! which says with which messages their old views end. Between the rounds, the proposer *holds the
//! plan back* while a node that it leaves out may still have a *lease*, a time-limited permission
//! to act. That node could otherwise act at the same time as the new view.
//!
//! The members of a ballot never change, so the remedy is usually a new ballot with a higher number
//! (*epoch*):
//!
//! - If a member has already accepted a higher ballot, the proposer *retries* with the same members
//!   after a random pause.
//! - If a member refuses for another reason, the next ballot leaves it out.
//! - If a member does not answer, the request is repeated until a deadline. Then the next ballot
//!   leaves that member out.

use cman_types::{Instant, MemberId, NodeSet};
use cman_wire::{
    Frame,
    frame::{MembershipReason, Nack, NackReason},
};
use core::time::Duration;
use std::collections::BTreeSet;
use tracing::debug;

use super::{
    plan::{concerns, split_plan},
    proposer::Proposer,
    role::{Action, LocalState},
};
use crate::state::ballots::{MembershipChanges, ProposalDraft, Unanswered};

impl Proposer {
    /// A member refuses a ballot. `jitter` is a random time below the resend interval, which keeps
    /// two competing proposers from retrying at the same moment.
    pub(super) fn on_nack(
        &mut self,
        local: &LocalState<'_>,
        from: MemberId,
        nack: &Nack,
        jitter: Duration,
    ) -> Vec<Action> {
        let LocalState { now, timing, .. } = *local;
        if nack.ballot != self.ballot.id() {
            return Vec::new();
        }
        // The node may have restarted, and then answers under another id than the proposed one.
        let Some(proposed) = self.ballot.members().find(|member| member.node == from.node) else {
            return Vec::new();
        };
        debug!("node {} rejects view {}: {:?}", from.node, nack.ballot.epoch, nack.reason);

        let delay = match nack.reason {
            NackReason::Superseded => {
                self.retry_at.get_or_insert(now + timing.resend() + jitter);
                return Vec::new();
            }
            // The member hears another partition that may have quorum. That can change with the
            // partition's next announcement, so the member's admission is delayed only briefly. But
            // without any delay, the member would be proposed again every few milliseconds.
            NackReason::QuorumElsewhere => timing.coordinator_hello_interval(),
            NackReason::ProposerDelayed | NackReason::NotAddressed | NackReason::Other(_) => {
                timing.refusing_member_delay()
            }
        };
        self.refused.insert(proposed);
        self.leave_out_at.get_or_insert(now + timing.resend() / 2);

        let mut actions = vec![Action::DelayAdmission(from.node, delay)];
        actions.extend(self.leave_out_refusing(local));
        actions
    }

    /// Proposes again without the members that have refused, once all members have answered or a
    /// short time has passed. If half of a large cluster refuses, this takes one new ballot instead
    /// of one for each refusal.
    pub(super) fn leave_out_refusing(&self, local: &LocalState<'_>) -> Vec<Action> {
        let answers = self.replies.len() + self.refused.len();
        let is_time_up = self.leave_out_at.is_some_and(|at| local.now >= at);
        if !is_time_up && answers < self.ballot.propose.members.len() {
            return Vec::new();
        }
        self.propose_again(local, &self.refused, MembershipReason::Parted)
    }

    /// When [`Self::on_timeout`] has to be called next.
    pub(crate) fn next_timeout(&self) -> Instant {
        // While the plan is held back, all members have replied, so none can miss the deadline.
        let end_of_wait = match self.plan_held_until {
            Some(until) if self.plan.is_none() => until,
            _ => self.deadline,
        };
        let retry_at = self.retry_at.unwrap_or(Instant::FAR);
        let leave_out_at = self.leave_out_at.unwrap_or(Instant::FAR);
        self.resend_at.min(end_of_wait).min(retry_at).min(leave_out_at)
    }

    pub(super) fn on_timeout(&mut self, local: &mut LocalState<'_>) -> Vec<Action> {
        let now = local.now;
        if self.leave_out_at.is_some_and(|at| now >= at) {
            return self.leave_out_refusing(local);
        }
        if self.retry_at.is_some_and(|at| now >= at) {
            return self.retry(local);
        }
        if self.plan.is_none() && self.plan_held_until.is_some() {
            return self.advance(local);
        }

        let awaited = self.awaited_members();
        if now >= self.deadline {
            return self.on_deadline(local, &awaited);
        }
        let dead = dead_among(local, &awaited);
        if self.plan.is_none() && !dead.is_empty() {
            debug!("{dead:?} fell silent before the ballot began");
            return self.propose_again(local, &dead, MembershipReason::Unresponsive);
        }
        if now >= self.resend_at { self.resend(local, &awaited) } else { Vec::new() }
    }

    /// The members that have not yet answered the current step: the proposal, or the plan.
    fn awaited_members(&self) -> BTreeSet<MemberId> {
        let has_answered = |member: &MemberId| match self.plan {
            None => self.replies.contains_key(member),
            Some(_) => self.confirmed.contains(member),
        };
        self.ballot.members().filter(|member| !has_answered(member)).collect()
    }

    /// Leaves out the members that have not answered in time, unless the fault may be this node's
    /// own.
    fn on_deadline(&mut self, local: &LocalState<'_>, awaited: &BTreeSet<MemberId>) -> Vec<Action> {
        let LocalState { now, timing, stall, .. } = *local;

        // If this node hears no member at all, or was recently kept from running, the members get
        // as much time as they would in a working view. Only the *hub*, the node that
        // sends the heartbeats, knows when it last heard each member.
        let last_received = |member| Some(local.hub?.members.get(&member)?.last_received);
        let last_heard = self.other_members().filter_map(last_received).max();
        let deaf_since = last_heard.filter(|&at| now.since(at) >= timing.late());
        let wait_until = match deaf_since {
            // Wait for the silence limit in steps of one heartbeat interval. Reception may return
            // meanwhile, and a member that still does not answer is then left out at the next step.
            Some(since) => {
                (since + stall.silence_limit(now, timing)).min(now + timing.heartbeat_interval)
            }
            None => stall.suspicion_paused_until(),
        };
        if now < wait_until {
            self.deadline = wait_until;
            return Vec::new();
        }

        if deaf_since.is_some() {
            debug!("receives no member of the ballot");
            let others = self.other_members().collect();
            return self.propose_again(local, &others, MembershipReason::Unresponsive);
        }
        if awaited.contains(&local.me) {
            // It is this node that could not fetch the messages of its own plan.
            return vec![Action::GiveUpWithoutDataPath(self.confirmed.clone())];
        }
        debug!("{awaited:?} did not answer in time");
        self.propose_again(local, awaited, MembershipReason::Unresponsive)
    }

    /// Sends each awaited member its last request again. In case the direct path is broken, members
    /// that have answered are asked to relay it.
    fn resend(&mut self, local: &LocalState<'_>, awaited: &BTreeSet<MemberId>) -> Vec<Action> {
        self.resend_at = local.now + local.timing.resend();
        let plan_parts = self.plan.as_ref().map(|plan| split_plan(self.ballot.id(), plan));

        let mut actions = Vec::new();
        for &member in awaited {
            let candidates = self.replies.keys().copied().collect();
            actions.push(Action::AddRelays { to: member, candidates });

            let frame = if let Some(request) = self.catching_up.get(&member) {
                Frame::InstallPending(request.clone())
            } else if let Some(parts) = &plan_parts {
                let Some(part) = parts.iter().find(|part| concerns(part, member.node)) else {
                    continue;
                };
                Frame::RecoveryPlan(part.clone())
            } else {
                Frame::Propose(self.ballot.propose.clone())
            };
            actions.push(Action::Send(member, frame));
        }
        actions
    }

    /// A member has accepted a higher ballot, so another node is proposing too. A proposer with
    /// quorum insists, because its members might otherwise follow a smaller partition. One without
    /// quorum gives way half of the time, so that the competition ends.
    fn retry(&self, local: &mut LocalState<'_>) -> Vec<Action> {
        if !local.is_quorate && local.prng.below(2) == 0 {
            let why = "another node proposes, too, and one of them must give way";
            return vec![Action::BecomeCandidate { listen: local.timing.listen_after_loss(), why }];
        }

        let unanswered = self.unanswered_so_far(local);
        if local.now >= unanswered.deadline && !local.stall.suspicion_paused(local.now) {
            debug!("{:?} follow another proposer", unanswered.by);
            return self.propose_again(local, &unanswered.by, MembershipReason::Unresponsive);
        }

        let nobody = BTreeSet::new();
        let mut actions = self.propose_again(local, &nobody, MembershipReason::Unresponsive);
        actions.push(Action::InheritUnanswered(unanswered));
        actions
    }

    /// The members that have answered neither this ballot nor those of which it is a retry. They
    /// keep their first deadline, or two proposers could outbid each other forever.
    fn unanswered_so_far(&self, local: &LocalState<'_>) -> Unanswered {
        let silent: BTreeSet<MemberId> =
            self.ballot.members().filter(|member| !self.replies.contains_key(member)).collect();
        match &self.unanswered {
            Some(earlier) if !earlier.by.is_disjoint(&silent) => {
                let by = earlier.by.intersection(&silent).copied().collect();
                Unanswered { by, deadline: earlier.deadline }
            }
            _ => Unanswered { by: silent, deadline: local.now + local.timing.flush_timeout() },
        }
    }

    /// Replaces this ballot by one without the `excluded` members, who leave for `reason`.
    pub(super) fn propose_again(
        &self,
        local: &LocalState<'_>,
        excluded: &BTreeSet<MemberId>,
        reason: MembershipReason,
    ) -> Vec<Action> {
        let mut actions = Vec::new();
        // A member that did not answer has to wait before it may rejoin, unless it was leaving
        // anyway.
        if reason == MembershipReason::Unresponsive {
            for member in excluded {
                if !self.ballot.propose.departing.contains(member.node) {
                    actions.push(Action::CountFailure(member.node));
                }
            }
        }
        actions.push(Action::StartBallot(Box::new(self.next_draft(local, excluded, reason))));
        actions
    }

    /// The contents of a ballot that is like this one, but without the `excluded` members.
    pub(super) fn next_draft(
        &self,
        local: &LocalState<'_>,
        excluded: &BTreeSet<MemberId>,
        reason: MembershipReason,
    ) -> ProposalDraft {
        let propose = self.ballot.propose.clone();
        let mut draft = ProposalDraft {
            members: propose.members,
            departing: propose.departing,
            removing: propose.removing,
            stopped: propose.stopped,
            released: BTreeSet::new(),
            vote_change: propose.vote_change,
            configuration: propose.configuration,
            changes: self.changes_without(local, excluded, reason),
        };

        // Nobody waits for the leases of the `stopped` nodes, which are outside the ballot and no
        // longer act. The `released` ones among them are still running, and gave up their leases
        // only for this ballot. They may have new leases from a competing ballot by now.
        draft.stopped.retain(|member| !self.released.contains(member));

        // The `departing` nodes are inside the ballot, but only in order to leave cleanly. The
        // `removing` ones among them also give up their votes. An excluded member can do neither.
        let excluded_nodes: NodeSet = excluded.iter().map(|member| member.node).collect();
        draft.members.retain(|member| !excluded.contains(&member.id));
        draft.departing = draft.departing.without(&excluded_nodes);
        draft.removing =
            draft.removing.iter().filter(|&node| draft.departing.contains(node)).collect();
        if excluded.is_empty() {
            return draft;
        }

        // An excluded member may still be acting on the old votes, so this ballot must not change
        // them. If any departure would remove votes, all departures are postponed.
        draft.vote_change = None;
        draft.configuration = None;
        if !draft.removing.is_empty() {
            let removing = core::mem::take(&mut draft.removing);
            let departing = core::mem::take(&mut draft.departing);
            debug!("{removing:?} give up their votes later: an excluded member may hold a lease");
            draft.changes.0.retain(|change| !departing.contains(change.node));
        }
        draft
    }

    /// The reasons why nodes join and leave, updated for the `excluded` members.
    fn changes_without(
        &self,
        local: &LocalState<'_>,
        excluded: &BTreeSet<MemberId>,
        reason: MembershipReason,
    ) -> MembershipChanges {
        let propose = &self.ballot.propose;
        let mut changes = MembershipChanges(propose.changes.clone());
        for member in excluded {
            if propose.departing.contains(member.node) {
                // It was leaving anyway, and keeps its reason. But it can no longer give up its
                // votes, which is what `Removed` means.
                let change = changes.0.iter_mut().find(|change| change.node == member.node);
                if let Some(change) = change
                    && change.reason == MembershipReason::Removed
                {
                    change.reason = MembershipReason::Left;
                }
                continue;
            }

            // A member of this node's view now leaves it. A node that was about to join just does
            // not, and needs no entry.
            changes.0.retain(|change| change.node != member.node);
            if local.view.is_some_and(|view| view.contains(member)) {
                changes.add(member.node, reason, local.me.node, Duration::ZERO);
            }
        }
        changes
    }
}

/// Those of `members` that have been silent for so long that a working view would remove them, so
/// that the ballot need not wait for its deadline.
///
/// This shortcut is only for clusters that are configured to tolerate long outages, because that
/// tolerance lengthens the ballot's deadline too. Suppose that it is 20 s, and that n3 dies just
/// after n2. The ballot that removes n2 begins after about 20 s, still names n3, and would wait for
/// n3 for another 20 s. Without a tolerance, the deadline is only half a token timeout.
fn dead_among(local: &LocalState<'_>, members: &BTreeSet<MemberId>) -> BTreeSet<MemberId> {
    let LocalState { now, timing, stall, .. } = *local;
    let Some(hub) = local.hub else { return BTreeSet::new() };

    // If this node was kept from running, or hears nobody, the fault may be its own.
    let may_be_at_fault =
        stall.suspicion_paused(now) || now.since(hub.last_received) >= timing.late();
    if may_be_at_fault || !timing.follows_tolerance() {
        return BTreeSet::new();
    }

    let is_dead = |id: &MemberId| {
        hub.members.get(id).is_some_and(|member| {
            let silent_since = member.last_received.max(hub.receives_since);
            now.since(silent_since) >= stall.silence_limit(now, timing)
        })
    };
    members.iter().copied().filter(is_dead).collect()
}
