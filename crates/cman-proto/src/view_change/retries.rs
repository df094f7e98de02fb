//! A proposer whose ballot does not advance, because members refuse it or do not answer: R-31,
//!

use cman_types::{Instant, Member, MemberId, NodeSet};
use cman_wire::{
    Frame,
    frame::{MembershipReason, Nack, NackReason},
};
use core::time::Duration;
use std::collections::BTreeSet;
use tracing::debug;

use super::plan::{concerns, split_plan};
use crate::{
    engine::Engine,
    state::{
        ballots::{Frozen, MembershipChanges, ProposalDraft, Role, Unanswered},
        phase::Phase,
    },
};

impl Engine {
    pub(crate) fn on_nack(&mut self, now: Instant, from: MemberId, nack: &Nack) {
        self.observe_epoch(nack.epoch_seen);
        let pause = self.resend_after();
        let jitter = Duration::from_nanos(
            self.prng.below(u64::try_from(pause.as_nanos()).unwrap_or(u64::MAX)),
        );
        let Some((propose, _, proposer)) = self.proposing(nack.ballot) else { return };
        // The sender may be another incarnation than the proposed one.
        let Some(named) = propose.members.iter().find(|m| m.id.node == from.node) else { return };
        let named = named.id;
        debug!("node {} rejects view {}: {:?}", from.node, nack.ballot.epoch, nack.reason);
        match nack.reason {
            NackReason::Superseded => {
                proposer.retry_at.get_or_insert(now + pause + jitter);
            }
            NackReason::ProposerDelayed
            | NackReason::NotAddressed
            | NackReason::QuorumElsewhere
            | NackReason::Other(_) => {
                proposer.refused.insert(named);
                proposer.leave_out_at.get_or_insert(now + pause / 2);
                // The other side may be gone with its next hello. Without any delay, a member that
                // alone receives that side would be proposed again every few milliseconds.
                let delay = match nack.reason {
                    NackReason::QuorumElsewhere => self.cfg.timing.coordinator_hello_interval(),
                    _ => self.cfg.timing.refusing_member_delay(),
                };
                self.admission.rejoin_backoff.pause(now, from.node, delay);
                self.propose_without_refusing(now);
            }
        }
    }

    /// Proposes again without the members that refused, as soon as all have answered or after a
    /// moment. If half of a large cluster refuses, that must not take a ballot for each of them.
    pub(super) fn propose_without_refusing(&mut self, now: Instant) {
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &self.phase
        else {
            return;
        };
        let answers = proposer.flushes.len() + proposer.refused.len();
        let over = proposer.leave_out_at.is_some_and(|at| now >= at);
        if over || answers >= propose.members.len() {
            let refused = proposer.refused.clone();
            self.propose_again(now, &refused, MembershipReason::Parted);
        }
    }

    pub(super) fn tick_proposer(&mut self, now: Instant) {
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &self.phase
        else {
            return;
        };
        if proposer.leave_out_at.is_some_and(|at| now >= at) {
            self.propose_without_refusing(now);
            return;
        }
        if proposer.retry_at.is_some_and(|at| now >= at) {
            self.retry(now);
            return;
        }
        if proposer.plan.is_none() && proposer.excluded_leases.until.is_some() {
            self.advance(now);
            return;
        }
        let waiting_for: BTreeSet<MemberId> = propose
            .members
            .iter()
            .map(|member| member.id)
            .filter(|id| match &proposer.plan {
                None => !proposer.flushes.contains_key(id),
                Some(_) => !proposer.recovered.contains(id),
            })
            .collect();
        let dead = self.dead_among(now, &waiting_for);
        if now >= proposer.deadline {
            self.on_deadline(now, &waiting_for);
        } else if proposer.plan.is_none() && !dead.is_empty() {
            debug!("{dead:?} fell silent before the ballot began");
            self.propose_again(now, &dead, MembershipReason::Unresponsive);
        } else if now >= proposer.resend_at {
            self.resend(now, &waiting_for);
        }
    }

    /// Those of these members that a working view would remove for their silence by now.
    /// Otherwise a node that dies soon after another one would get the tolerance twice.
    fn dead_among(&self, now: Instant, members: &BTreeSet<MemberId>) -> BTreeSet<MemberId> {
        let (timing, stall) = (&self.cfg.timing, &self.detection.stall);
        let applies = timing.follows_tolerance() && !stall.suspicion_paused(now);
        // If this node receives nobody, the fault may be its own.
        let hub = self.hub().filter(|hub| applies && now.since(hub.last_received) < timing.late());
        let Some(hub) = hub else { return BTreeSet::new() };
        let is_dead = |id: &&MemberId| {
            hub.members.get(id).is_some_and(|member| {
                let silent_since = member.last_received.max(hub.receives_since);
                now.since(silent_since) >= stall.silence_limit(now, timing)
            })
        };
        members.iter().filter(is_dead).copied().collect()
    }

    /// Leaves out the members that have not answered. If this node receives none at all, the
    /// fault may be its own, so all get as much time as in a working view.
    fn on_deadline(&mut self, now: Instant, waiting_for: &BTreeSet<MemberId>) {
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &self.phase
        else {
            return;
        };
        let (ballot, timing, stall) = (propose.ballot, &self.cfg.timing, &self.detection.stall);
        let others = propose.members.iter().map(|member| member.id).filter(|&id| id != self.me());
        let received = |id| Some(self.hub()?.members.get(&id)?.last_received);
        let last = others.clone().filter_map(received).max();
        let deaf_since = last.filter(|&last| now.since(last) >= timing.late());
        let until = match deaf_since {
            Some(since) => {
                (since + stall.silence_limit(now, timing)).min(now + timing.heartbeat_interval)
            }
            None => stall.suspicion_paused_until(),
        };
        if now < until {
            if let Some((_, _, proposer)) = self.proposing(ballot) {
                proposer.deadline = until;
            }
        } else if deaf_since.is_some() {
            debug!("receives no member of the ballot");
            self.propose_again(now, &others.collect(), MembershipReason::Unresponsive);
        } else if waiting_for.contains(&self.me()) {
            // The others hold what this node could not fetch for a whole token.
            let others = proposer.recovered.clone();
            self.give_up_without_data_path(now, &others);
        } else {
            debug!("{waiting_for:?} did not answer in time");
            self.propose_again(now, waiting_for, MembershipReason::Unresponsive);
        }
    }

    fn resend(&mut self, now: Instant, waiting_for: &BTreeSet<MemberId>) {
        let again = now + self.resend_after();
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &mut self.phase
        else {
            return;
        };
        proposer.resend_at = again;
        let ballot = propose.ballot;
        let plans = proposer.plan.as_ref().map(|plan| split_plan(ballot, plan));
        let propose = propose.clone();
        let committing = proposer.committing.clone();
        let replied: Vec<MemberId> = proposer.flushes.keys().copied().collect();
        for &member in waiting_for {
            self.relay_in_ballot(now, member, replied.clone());
            let frame = match (committing.get(&member), &plans) {
                (Some(install), _) => Frame::InstallPending(install.clone()),
                (None, None) => Frame::Propose(propose.clone()),
                (None, Some(plans)) => {
                    let Some(own) = plans.iter().find(|plan| concerns(plan, member.node)) else {
                        continue;
                    };
                    Frame::RecoveryPlan(own.clone())
                }
            };
            self.send(member, frame);
        }
    }

    /// A member promised a higher ballot. A proposer with quorum proposes the same members again
    /// with a higher epoch. Half of the others give way, so that two of them separate.
    fn retry(&mut self, now: Instant) {
        if !self.is_quorate(now) && self.prng.below(2) == 0 {
            let why = "another node proposes, too, and one of them must give way";
            return self.become_candidate(now, self.cfg.timing.listen_after_loss(), why);
        }
        let Some(unanswered) = self.unanswered_retries(now) else { return };
        if now >= unanswered.deadline && !self.detection.stall.suspicion_paused(now) {
            debug!("{:?} follow another proposer", unanswered.by);
            return self.propose_again(now, &unanswered.by, MembershipReason::Unresponsive);
        }
        self.propose_again(now, &BTreeSet::new(), MembershipReason::Unresponsive);
        if let Phase::Frozen(Frozen { role: Role::Proposer(proposer), .. }) = &mut self.phase {
            proposer.unanswered = Some(unanswered);
        }
    }

    /// The members that have answered neither this ballot nor those that it repeats. Their time
    /// does not begin again with each retry, or two proposers could outvote each other for ever.
    fn unanswered_retries(&self, now: Instant) -> Option<Unanswered> {
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &self.phase
        else {
            return None;
        };
        let members = propose.members.iter().map(|member| member.id);
        let by: BTreeSet<MemberId> =
            members.filter(|id| !proposer.flushes.contains_key(id)).collect();
        Some(match proposer.unanswered.as_ref().filter(|earlier| !earlier.by.is_disjoint(&by)) {
            Some(earlier) => Unanswered { by: &earlier.by & &by, deadline: earlier.deadline },
            None => Unanswered { by, deadline: now + self.cfg.timing.flush_timeout() },
        })
    }

    /// Proposes again, with a new epoch, without members that did not answer or refused.
    ///
    pub(crate) fn propose_again(
        &mut self,
        now: Instant,
        excluded: &BTreeSet<MemberId>,
        reason: MembershipReason,
    ) {
        if let Some(draft) = self.draft_again(now, excluded, reason) {
            self.start_ballot(now, draft);
        }
    }

    /// What follows this node's ballot if these members are left out.
    pub(crate) fn draft_again(
        &mut self,
        now: Instant,
        excluded: &BTreeSet<MemberId>,
        reason: MembershipReason,
    ) -> Option<ProposalDraft> {
        let Phase::Frozen(Frozen { propose, role: Role::Proposer(proposer), .. }) = &self.phase
        else {
            return None;
        };
        let mut propose = propose.clone();
        // These may have got new leases in a view that outvoted the ballot.
        propose.stopped.retain(|id| !proposer.excluded_leases.released.contains(id));
        let mut changes = MembershipChanges(propose.changes);
        for id in excluded {
            if propose.departing.contains(id.node) {
                // It leaves for the reason that was proposed, but keeps its votes.
                let mut changes = changes.0.iter_mut();
                let change = changes.find(|change| change.node == id.node);
                if let Some(change) = change.filter(|it| it.reason == MembershipReason::Removed) {
                    change.reason = MembershipReason::Left;
                }
                continue;
            }
            changes.0.retain(|change| change.node != id.node);
            if self.is_member(id) {
                changes.add(id.node, reason, self.me().node, Duration::ZERO);
            }
            if reason == MembershipReason::Unresponsive {
                self.admission.rejoin_backoff.failed(now, id.node);
            }
        }
        let is_excluded = |node| excluded.iter().any(|id| id.node == node);
        let mut departing: NodeSet =
            propose.departing.iter().filter(|&node| !is_excluded(node)).collect();
        let mut removing: NodeSet =
            propose.removing.iter().filter(|&node| departing.contains(node)).collect();
        if !excluded.is_empty() && !removing.is_empty() {
            debug!("{removing:?} give up their votes later: an excluded member may hold a lease");
            changes.0.retain(|change| !departing.contains(change.node));
            departing = NodeSet::new();
            removing = NodeSet::new();
        }
        let stays = |member: &&Member| !excluded.contains(&member.id);
        Some(ProposalDraft {
            members: propose.members.iter().filter(stays).copied().collect(),
            departing,
            removing,
            stopped: propose.stopped,
            released: BTreeSet::new(),
            // Votes are only changed in a ballot that excludes no member. R-158.
            vote_change: propose.vote_change.filter(|_| excluded.is_empty()),
            configuration: propose.configuration.filter(|_| excluded.is_empty()),
            changes,
        })
    }
}
