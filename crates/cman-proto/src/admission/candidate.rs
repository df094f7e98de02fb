//! A candidate listens, sends hellos, and proposes a view if no better node does (R-34 to
//!

use cman_types::{Instant, MemberId};
use cman_wire::frame::{HelloKind, MembershipReason};
use core::time::Duration;
use std::collections::BTreeMap;
use tracing::debug;

use crate::{
    engine::Engine,
    state::{
        admission::{Preference, preference},
        ballots::{MembershipChanges, ProposalDraft},
        data_path::ProbeAnswers,
        phase::{Candidate, Phase, Probing},
    },
};

impl Engine {
    /// Gives up the working view and looks for another. `why` completes "because".
    pub(crate) fn become_candidate(&mut self, now: Instant, listen: Duration, why: &str) {
        debug!("looks for another view, because {why}");
        self.admission.join_requests.clear();
        self.admission.merge_protection.end_ballot();
        self.freeze_stream();
        self.phase = Phase::Candidate(Candidate::new(now, listen));
    }

    pub(crate) fn tick_candidate(&mut self, now: Instant) {
        let (timing, spacing) = (self.cfg.timing, self.hello_spacing());
        let Phase::Candidate(candidate) = &mut self.phase else { return };
        if now >= candidate.next_hello {
            candidate.next_hello = now + timing.heartbeat_interval * spacing;
            candidate.hellos += 1;
            let count = candidate.hellos;
            self.send_hello(now, count, 3);
        }
        // In a large cluster, hellos come less often and each check takes longer.
        let check = timing.candidate_check();
        let pause = (check * spacing).min(timing.candidate_check_max()).max(check);
        let Phase::Candidate(candidate) = &mut self.phase else { return };
        if now >= candidate.next_check {
            candidate.next_check = now + if candidate.probing.is_some() { check } else { pause };
            self.consider_proposing(now);
        }
    }

    /// Decides whether to propose now.
    fn consider_proposing(&mut self, now: Instant) {
        // No quorum could form here. A view would only hide nodes from those that have it (CF-06).
        if self.is_overruled(now) {
            return debug!("proposes nothing: another node has a preferred configuration");
        }
        if now < self.admission.rejected_until {
            let left = self.admission.rejected_until.since(now);
            return debug!("proposes nothing for {left:?}: another node has rejected it");
        }
        if self.is_leaving() || self.detection.stall.suspicion_paused(now) {
            return;
        }
        let Phase::Candidate(candidate) = &self.phase else { return };
        if candidate.probing.is_some() {
            self.check_probes(now);
        } else if !self.waits_for_coordinator(now) && self.is_own_turn(now) {
            self.probe_candidates(now);
        }
    }

    /// hellos of a working coordinator arrive, which may admit this node. It cannot if this
    /// node's hellos do not reach it, so the wait is shorter then.
    fn waits_for_coordinator(&mut self, now: Instant) -> bool {
        let limit = now.before(self.hello_window() * 2);
        let (me, timing) = (self.me().node, self.cfg.timing);
        let mut coordinators = self
            .admission
            .hellos
            .values()
            .filter(|h| h.at >= limit && h.hello.kind == HelloKind::Coordinator)
            .filter(|h| self.is_outranked_by(&h.from))
            .filter(|h| !self.is_merge_forbidden(now, &h.from, &h.hello))
            .peekable();
        let working = coordinators.peek().is_some();
        let reached = coordinators.any(|h| h.hello.receives_from.contains(me));
        let timeout = if reached { timing.coordinator_wait() } else { timing.base_token };
        // A coordinator may put the admission off until this node can grant. With long
        // leases that outlasts the timeout, and a view of its own could give this node quorum too.
        let may_be_put_off = reached && now < self.grants_from() + timing.base_token;
        let Phase::Candidate(candidate) = &mut self.phase else { return false };
        if working {
            if candidate.coordinator_since.is_none() {
                debug!("proposes nothing for {timeout:?}: a coordinator may admit this node");
            }
            let since = *candidate.coordinator_since.get_or_insert(now);
            return now.since(since) < timeout || may_be_put_off;
        }
        match candidate.coordinator_since {
            Some(since) if now.since(since) < timing.invitation_timeout() => true,
            Some(_) => {
                candidate.coordinator_since = None;
                false
            }
            None => false,
        }
    }

    /// the best candidate proposes first, each next one half a token later. A node that
    /// receives no hellos listens for a token more. So does the only node of a configuration: its
    /// file may be outdated, and the unicast hellos of its cluster come only once in a token.
    ///
    /// All candidates are compared by their last hello, this node too. If a node compared its
    /// present state with older hellos of the others, all nodes could take themselves for the best.
    fn is_own_turn(&mut self, now: Instant) -> bool {
        let timing = self.cfg.timing;
        let others = self.other_candidates(now);
        let Some(own_hello) = &self.admission.own_hello else { return false };
        let mine = preference(&self.me(), own_hello);
        let better = others.values().filter(|theirs| **theirs > mine).count();
        let is_complete = others.len() + 1 == self.cfg.rules.votes.len();
        let side: Vec<MemberId> = others.into_keys().chain([self.me()]).collect();
        let Phase::Candidate(candidate) = &mut self.phase else { return false };
        if is_complete {
            candidate.complete_since.get_or_insert(now);
        } else {
            candidate.complete_since = None;
        }
        let listened = if is_complete {
            let since = candidate.complete_since.unwrap_or(now);
            now.since(since) >= timing.listen_when_complete()
        } else {
            now.since(candidate.since) >= candidate.listen
        };
        let turn = timing.candidate_turn() * u32::try_from(better).unwrap_or(u32::MAX).min(64);
        let alone = if side.len() == 1 { timing.base_token } else { Duration::ZERO };
        let first = if is_complete { timing.listen_when_complete() } else { candidate.listen };
        let is_due = now.since(candidate.since) >= first + turn + alone;
        // With quorum it also probes members that send no hellos, so its side is not known yet.
        let may_wait = (listened || self.detection.silence_wait.is_some()) && !self.is_quorate(now);
        if may_wait && self.waits_for_silent(now, &side, &[]) {
            return false;
        }
        listened
            && is_due
            && self.first_turn_after_wait(now, &side).is_none_or(|first| now >= first + turn)
            && now >= self.admission.listens_until
    }

    /// Candidates with a two-way path to this node, and their preferences. R-125.
    fn other_candidates(&self, now: Instant) -> BTreeMap<MemberId, Preference> {
        let (limit, me) = (now.before(self.hello_window()), self.me());
        let respects_backoff = match &self.phase {
            Phase::Candidate(candidate) => {
                now.since(candidate.since) < self.cfg.timing.rejoin_delay_ignored_after()
            }
            _ => true,
        };
        let admission = &self.admission;
        // Members of the last view were in contact just before, and the probe checks whether they
        // still are. No delay holds for them. The coordinator of that view may have given it up
        // because messages do not pass.
        let is_delayed = |node| admission.rejoin_backoff.until(now, node).is_some();
        let coordinator = self.coordinator();
        let was_here = |from: &MemberId| self.is_member(from) && coordinator != Some(*from);
        admission
            .hellos
            .values()
            .filter(|h| h.at >= limit && h.hello.kind == HelloKind::Candidate)
            .filter(|h| h.hello.receives_from.contains(me.node) || was_here(&h.from))
            .filter(|h| !self.is_merge_forbidden(now, &h.from, &h.hello))
            .filter(|h| !admission.data_path_failures.contains(now, h.from.node))
            .filter(|h| !(respects_backoff && is_delayed(h.from.node)) || was_here(&h.from))
            .map(|h| (h.from, preference(&h.from, &h.hello)))
            .collect()
    }

    /// The members that may still wait for the view or ballot of another node, which this one has
    /// given up. While the lease runs, a view without them would cost one part its quorum.
    fn waiting_members(&self, now: Instant) -> Vec<MemberId> {
        let (Some(view), Some(ballot)) = (&self.view, self.ballots.promised) else {
            return Vec::new();
        };
        if ballot.coordinator == self.me() || !self.is_quorate(now) {
            return Vec::new();
        }
        let (admission, limit) = (&self.admission, now.before(self.hello_window()));
        let sends_hellos = |node| admission.hellos.get(&node).is_some_and(|h| h.at >= limit);
        let may_wait = |id: &MemberId| {
            !sends_hellos(id.node) && !admission.data_path_failures.contains(now, id.node)
        };
        let lost = (ballot == view.id).then_some(view.id.coordinator);
        view.ids().filter(|&id| id != self.me() && Some(id) != lost).filter(may_wait).collect()
    }

    /// Probes the nodes that this one would propose. R-119.
    fn probe_candidates(&mut self, now: Instant) {
        let others = self.other_candidates(now).into_keys().chain(self.waiting_members(now));
        let targets: BTreeMap<_, _> = others.map(|id| (id, ProbeAnswers::default())).collect();
        debug!("is the next to propose, and probes {} other nodes", targets.len());
        let nonce = self.prng.next_u64();
        let resend_at = now + self.resend_after();
        let probing = Probing { nonce, since: now, resend_at, targets };
        let Phase::Candidate(candidate) = &mut self.phase else { return };
        candidate.probing = Some(probing);
        candidate.next_check = candidate.next_check.min(resend_at);
        self.send_candidate_probes(nonce);
        self.check_probes(now);
    }

    fn send_candidate_probes(&mut self, nonce: u64) {
        let Phase::Candidate(Candidate { probing: Some(probing), .. }) = &self.phase else {
            return;
        };
        let silent: Vec<MemberId> = probing.incomplete().map(|(id, _)| id).collect();
        for id in silent {
            self.send_probe(id, nonce, false);
        }
    }

    /// proposes the nodes that answered. A node with a one-way path is not proposed, so
    /// it freezes no other. R-119.
    fn check_probes(&mut self, now: Instant) {
        let timeout = self.cfg.timing.candidate_probe_timeout();
        let again = now + self.resend_after();
        let Phase::Candidate(candidate) = &mut self.phase else { return };
        let Some(probing) = &mut candidate.probing else { return };
        let all_answered = probing.incomplete().next().is_none();
        let over = now.since(probing.since) >= timeout;
        if !all_answered && !over {
            if now >= probing.resend_at {
                probing.resend_at = again;
                let nonce = probing.nonce;
                self.send_candidate_probes(nonce);
            }
            return;
        }
        let failed: Vec<(MemberId, ProbeAnswers)> = probing.incomplete().collect();
        let mut answered: Vec<MemberId> = probing.targets.keys().copied().collect();
        answered.retain(|id| !failed.iter().any(|(other, _)| other == id));
        candidate.probing = None;
        let without_hellos = self.waiting_members(now);
        let none = answered.is_empty() && failed.iter().any(|(id, _)| !without_hellos.contains(id));
        for (id, answers) in failed {
            let lane = if answers.lacks_data() { "on the data port" } else { "" };
            debug!("leaves out node {}: it did not answer a probe {lane}", id.node);
            self.admission.rejoin_backoff.failed(now, id.node);
            if answers.lacks_data() {
                self.record_data_path_failure(now, id.node);
            }
        }
        let Phase::Candidate(candidate) = &self.phase else { return };
        let long_alone = now.since(candidate.since) >= self.cfg.timing.alone_after_probes();
        if !none || long_alone {
            self.propose_candidates(now, &answered);
        }
    }

    fn propose_candidates(&mut self, now: Instant, others: &[MemberId]) {
        let mut changes = MembershipChanges::default();
        let me = self.me().node;
        for id in others.iter().filter(|id| !self.is_member(id)) {
            let hello = self.admission.hellos.get(&id.node);
            let is_new = hello.is_some_and(|h| h.hello.view.is_none());
            let reason = if is_new { MembershipReason::Joined } else { MembershipReason::Merged };
            changes.add(id.node, reason, me, Duration::ZERO);
        }
        let old = self.view.iter().flat_map(|view| view.ids());
        for id in old.filter(|id| id.node != me && !others.contains(id)) {
            let restarted = others.iter().any(|other| other.node == id.node);
            let (reason, silence) = match self.awaited_silence(now, &id) {
                _ if restarted => (MembershipReason::Restarted, Duration::ZERO),
                _ if self.detection.ended.contains(&id) => {
                    (MembershipReason::Ended, Duration::ZERO)
                }
                Some(silence) => (MembershipReason::Silent, silence),
                None => (MembershipReason::Parted, Duration::ZERO),
            };
            changes.0.retain(|change| change.node != id.node);
            changes.add(id.node, reason, me, silence);
        }
        let members = others.iter().map(|&id| self.member(id)).collect();
        self.start_ballot(now, ProposalDraft { members, changes, ..ProposalDraft::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        state::admission::ReceivedHello,
        test_engine::{TOKEN, started},
    };
    use cman_types::NodeSet;

    /// a delay of a minute counts for four tokens.
    #[test]
    fn a_candidate_ignores_delays_after_four_tokens() {
        let begin = Instant::ZERO + TOKEN;
        let (mut engine, other) = (started(begin, 1, 2), started(begin, 2, 2));
        let from = other.me();
        let mut is_counted = |now: Instant, delayed: bool| {
            if delayed {
                (0..8).for_each(|_| engine.admission.rejoin_backoff.failed(now, from.node));
            }
            let receives_from: NodeSet = [engine.me().node].into_iter().collect();
            let hello = cman_wire::frame::Hello { receives_from, ..other.make_hello(now) };
            engine.admission.hellos.insert(from.node, ReceivedHello { from, hello, at: now });
            engine.other_candidates(now).contains_key(&from)
        };
        assert!(is_counted(begin, false), "no node is delayed yet");
        assert!(!is_counted(begin, true));
        let timeout = TOKEN * 4;
        assert!(!is_counted((begin + timeout).before(Duration::from_millis(1)), true));
        assert!(is_counted(begin + timeout, true));
    }
}
