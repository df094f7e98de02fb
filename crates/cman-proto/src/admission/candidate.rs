//! Decides when a node without a working view, a *candidate*, proposes a new one (R-34 to R-36,
//!
//!
//! A candidate announces itself with *hellos*, and at first only listens. If it hears the
//! coordinator of an existing view, it waits to be admitted. Otherwise one of the candidates has to
//! propose a view. So that they do not all try at once, they rank each other by their hellos, and
//! each waits for half a token timeout per better candidate.
//!
//! Suppose that n1, n2 and n3 start together, and rank in this order. n1 probes the other two, to
//! check that frames pass in both directions, and proposes a view of those that answer. Only if
//! that proposal does not come, n2 tries half a token timeout later.
//!
//! A candidate remembers its *last view*. It may even still have quorum there for a while, because
//! quorum rests on a *lease*, a permission to act that does not end with the view.

use cman_types::{Instant, MemberId};
use cman_wire::frame::{HelloKind, MembershipReason};
use core::time::Duration;
use std::collections::BTreeMap;
use tracing::debug;

use crate::{
    engine::Engine,
    state::{
        admission::{Preference, ReceivedHello, preference},
        ballots::{MembershipChanges, ProposalDraft},
        data_path::ProbeAnswers,
        join_requests::DueProbe,
        phase::{Candidate, Phase, Probing},
    },
};

/// Every third hello of a candidate is also sent by unicast.
const UNICAST_EVERY: u32 = 3;

/// A candidate waits for at most this many better ones before it proposes.
const BETTER_CANDIDATES_MAX: u32 = 64;

impl Engine {
    /// Gives up the present view or view change, and listens for `listen` before it may propose.
    /// `why` is logged after the word "because".
    pub(crate) fn become_candidate(&mut self, now: Instant, listen: Duration, why: &str) {
        debug!("looks for another view, because {why}");
        self.admission.join_requests.clear();
        self.admission.merge_protection.end_ballot();
        self.freeze_stream();
        self.phase = Phase::Candidate(Candidate::new(now, listen));
    }

    /// Sends the next hello and considers a proposal, each if it is due. Both happen less often in
    /// a large cluster, where they are more expensive.
    pub(crate) fn tick_candidate(&mut self, now: Instant) {
        let timing = self.cfg.timing;
        let slowdown = self.large_cluster_factor();

        let Phase::Candidate(candidate) = &mut self.phase else { return };
        if now >= candidate.next_hello {
            candidate.next_hello = now + timing.heartbeat_interval * slowdown;
            candidate.hellos += 1;
            let hello_number = candidate.hellos;
            self.send_hello(now, hello_number, UNICAST_EVERY);
        }

        let Phase::Candidate(candidate) = &mut self.phase else { return };
        if now >= candidate.next_check {
            // The checks also repeat unanswered probes, so they are not slowed during a round of
            // probes.
            let normal = timing.candidate_check();
            let slowed = (normal * slowdown).min(timing.candidate_check_max()).max(normal);
            candidate.next_check = now + if candidate.probing.is_some() { normal } else { slowed };
            self.consider_proposing(now);
        }
    }

    /// Starts or continues the probes that lead to a proposal, unless this node has to wait.
    fn consider_proposing(&mut self, now: Instant) {
        // Another node may have a configuration that ranks above this node's. A view with this
        // node's configuration could not get quorum then. Its members would also stop sending
        // hellos, and so would not be offered the better configuration (CF-06).
        if self.is_overruled(now) {
            return debug!("proposes nothing: another node has a preferred configuration");
        }
        if now < self.admission.rejected_until {
            let left = self.admission.rejected_until.since(now);
            return debug!("proposes nothing for {left:?}: another node has rejected it");
        }
        // A node that was just kept from running cannot tell yet who is alive.
        if self.is_leaving() || self.detection.stall.suspicion_paused(now) {
            return;
        }

        let Phase::Candidate(candidate) = &self.phase else { return };
        if candidate.probing.is_some() {
            self.check_probes(now);
        } else if !self.waits_for_coordinator(now) && self.may_propose(now) {
            self.probe_candidates(now);
        }
    }

    /// Returns whether this node should wait to be admitted by another, and starts or ends that
    /// wait.
    fn waits_for_coordinator(&mut self, now: Instant) -> bool {
        let timing = self.cfg.timing;
        let me = self.me().node;

        // Coordinators send hellos less often than candidates, so theirs count for twice as long.
        let cutoff = now.before(self.hello_window() * 2);
        let mut coordinators = self
            .admission
            .hellos_since(cutoff)
            .filter(|received| received.hello.kind == HelloKind::Coordinator)
            .filter(|received| self.is_outranked_by(&received.from))
            .filter(|received| !self.is_merge_forbidden(now, &received.from, &received.hello))
            .peekable();
        let hears_coordinator = coordinators.peek().is_some();
        let is_heard = coordinators.any(|received| received.hello.receives_from.contains(me));

        // A coordinator that does not hear this node cannot admit it, so the wait is shorter then.
        let timeout = if is_heard { timing.coordinator_wait() } else { timing.base_token };
        // A node that has just started must not support new leases until `grants_from`, when those
        // from before its start have ended. A coordinator may postpone its admission until then
        // . With long leases, that takes longer than `timeout`. The node keeps waiting,
        // because a view of its own could be a second quorum.
        let may_be_postponed = is_heard && now < self.grants_from() + timing.base_token;

        let Phase::Candidate(candidate) = &mut self.phase else { return false };
        if hears_coordinator {
            if candidate.coordinator_since.is_none() {
                debug!("proposes nothing for {timeout:?}: a coordinator may admit this node");
            }
            let since = *candidate.coordinator_since.get_or_insert(now);
            return now.since(since) < timeout || may_be_postponed;
        }

        // No coordinator is heard. But the handler of probes also sets `coordinator_since`, when
        // the prober is about to propose a view with this node. That wait is short.
        let Some(since) = candidate.coordinator_since else { return false };
        if now.since(since) < timing.invitation_timeout() {
            return true;
        }
        candidate.coordinator_since = None;
        false
    }

    /// Returns whether this node has listened for long enough, and has given all better candidates
    /// time to propose first.
    ///
    /// Suppose that n3 hears the better candidates n1 and n2. It listens so that it knows all
    /// candidates, and then leaves half a token timeout each to n1 and n2. So it may propose one
    /// token timeout after its listening time.
    fn may_propose(&mut self, now: Instant) -> bool {
        let timing = self.cfg.timing;
        let others = self.other_candidates(now);

        // This node is ranked by its last hello, like the others. If each node compared its present
        // state with the older hellos of the others, all of them could believe to be the best.
        let Some(own_hello) = &self.admission.own_hello else { return false };
        let own_preference = preference(&self.me(), own_hello);
        let better = others.values().filter(|theirs| **theirs > own_preference).count();
        let better = u32::try_from(better).unwrap_or(u32::MAX).min(BETTER_CANDIDATES_MAX);
        let wait_for_better = timing.candidate_turn() * better;

        // A node that hears no other candidate waits for one more token timeout. That includes the
        // only node of a configuration: its file may be out of date, and without multicast the
        // hellos of its real cluster arrive only once per token timeout.
        let wait_if_alone = if others.is_empty() { timing.base_token } else { Duration::ZERO };

        // Once all configured nodes are heard, no further one can appear, so a short time suffices.
        let hears_all_nodes = others.len() + 1 == self.cfg.rules.votes.len();
        let members: Vec<MemberId> = others.into_keys().chain([self.me()]).collect();
        let Phase::Candidate(candidate) = &mut self.phase else { return false };
        let (listening_since, listening_time) = if hears_all_nodes {
            (*candidate.complete_since.get_or_insert(now), timing.listen_when_complete())
        } else {
            candidate.complete_since = None;
            (candidate.since, candidate.listen)
        };
        let has_listened = now.since(listening_since) >= listening_time;

        // The turn of this node counts from the start of its candidacy, even if the listening began
        // anew when the last node was heard.
        let turn_after = listening_time + wait_for_better + wait_if_alone;
        let is_own_turn = now.since(candidate.since) >= turn_after;

        // If `members` could not have quorum, it is better to wait for the silent members of the
        // last view. That wait begins after the listening, and is then renewed by each
        // check. A node with quorum skips this: it also probes members that send no hellos, so it
        // does not know yet who will be in its view.
        let may_wait_for_silent =
            (has_listened || self.detection.silence_wait.is_some()) && !self.is_quorate(now);
        let no_stopped_members = [];
        if may_wait_for_silent && self.waits_for_silent(now, &members, &no_stopped_members) {
            return false;
        }

        // Just after a start or a change of the configuration, nodes with another configuration may
        // have a quorum of which this node has not heard yet.
        let may_miss_other_quorum = now < self.admission.listens_until;
        if !has_listened || !is_own_turn || may_miss_other_quorum {
            return false;
        }

        // After a wait for silent members, the better candidates again get to propose first.
        let end_of_wait = self.first_turn_after_wait(now, &members);
        end_of_wait.is_none_or(|end| now >= end + wait_for_better)
    }

    /// Returns the candidates with which this node could form a view, and how each of them ranks.
    fn other_candidates(&self, now: Instant) -> BTreeMap<MemberId, Preference> {
        let admission = &self.admission;

        // A node that keeps failing must wait before it may rejoin. Two nodes that impose this on
        // each other must still meet, so a candidate ignores the delays after a while.
        let respects_delays = match &self.phase {
            Phase::Candidate(candidate) => {
                now.since(candidate.since) < self.cfg.timing.rejoin_delay_ignored_after()
            }
            _ => true,
        };

        let mut candidates = BTreeMap::new();
        for ReceivedHello { from, hello, .. } in self.valid_hellos(now) {
            // No view is possible with a node whose programs hold conflicting state, such as locks
            // (R-80m), or with one that messages do not reach.
            if hello.kind != HelloKind::Candidate
                || self.is_merge_forbidden(now, from, hello)
                || admission.data_path_failures.contains(now, from.node)
            {
                continue;
            }

            // Members of the last view were in contact a moment ago, and the probe will check that
            // they still are. So they count in any case. Their coordinator does not, as it may have
            // given up the view because messages do not reach it.
            let was_fellow_member = self.is_member(from) && self.coordinator() != Some(*from);
            let hears_this_node = hello.receives_from.contains(self.me().node);
            let is_delayed =
                respects_delays && admission.rejoin_backoff.until(now, from.node).is_some();
            if was_fellow_member || (hears_this_node && !is_delayed) {
                candidates.insert(*from, preference(from, hello));
            }
        }
        candidates
    }

    /// Returns the members of the last view that may be alive although they send no hellos.
    ///
    /// This node has given up the view or the proposal of another node, but other members may still
    /// be waiting for that node. As long as this node has quorum, it probes them too, because
    /// leaving them out would split the members and cost one part its quorum.
    fn members_without_hellos(&self, now: Instant) -> Vec<MemberId> {
        let Some(view) = &self.view else { return Vec::new() };
        let Some(last_accepted) = self.ballots.promised else { return Vec::new() };
        if last_accepted.coordinator == self.me() || !self.is_quorate(now) {
            return Vec::new();
        }

        // If no proposal has followed the view, this node left it because it lost the coordinator.
        let lost_coordinator = (last_accepted == view.id).then_some(view.id.coordinator);
        let cutoff = now.before(self.hello_window());
        let sends_hellos =
            |node| self.admission.hellos.get(&node).is_some_and(|received| received.at >= cutoff);
        view.ids()
            .filter(|&id| id != self.me() && Some(id) != lost_coordinator)
            .filter(|id| !sends_hellos(id.node))
            .filter(|id| !self.admission.data_path_failures.contains(now, id.node))
            .collect()
    }

    /// Starts a round of probes to all nodes that this node would propose.
    fn probe_candidates(&mut self, now: Instant) {
        let others = self.other_candidates(now).into_keys().chain(self.members_without_hellos(now));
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

    /// Probes the nodes that have not yet answered in the present round.
    fn send_candidate_probes(&mut self, nonce: u64) {
        let Phase::Candidate(Candidate { probing: Some(probing), .. }) = &self.phase else {
            return;
        };
        let unanswered: Vec<MemberId> = probing.incomplete().map(|(id, _)| id).collect();
        for to in unanswered {
            self.send_probe(DueProbe { to, nonce, want_members: false });
        }
    }

    /// Repeats the probes that are unanswered, until all nodes have answered or the time is up.
    fn check_probes(&mut self, now: Instant) {
        let timeout = self.cfg.timing.candidate_probe_timeout();
        let next_resend = now + self.resend_after();
        let Phase::Candidate(candidate) = &mut self.phase else { return };
        let Some(probing) = &mut candidate.probing else { return };

        let all_answered = probing.incomplete().next().is_none();
        if all_answered || now.since(probing.since) >= timeout {
            self.finish_probes(now);
        } else if now >= probing.resend_at {
            probing.resend_at = next_resend;
            let nonce = probing.nonce;
            self.send_candidate_probes(nonce);
        }
    }

    /// Ends the round of probes, and proposes the nodes that have answered. A node with a one-way
    /// path is left out, as it would hold up the view change for all others.
    fn finish_probes(&mut self, now: Instant) {
        let Phase::Candidate(candidate) = &mut self.phase else { return };
        let Some(probing) = candidate.probing.take() else { return };
        let candidate_since = candidate.since;

        let failed: Vec<(MemberId, ProbeAnswers)> = probing.incomplete().collect();
        let mut answered: Vec<MemberId> = probing.targets.keys().copied().collect();
        answered.retain(|id| !failed.iter().any(|(other, _)| other == id));

        // If nobody has answered although some nodes send hellos, later probes may still pass. So
        // this node keeps trying for a while before it forms a view alone.
        let without_hellos = self.members_without_hellos(now);
        let should_retry = answered.is_empty()
            && failed.iter().any(|(id, _)| !without_hellos.contains(id))
            && now.since(candidate_since) < self.cfg.timing.alone_after_probes();

        for (id, answers) in failed {
            let lane = if answers.lacks_data() { "on the data port" } else { "" };
            debug!("leaves out node {}: it did not answer a probe {lane}", id.node);
            self.admission.rejoin_backoff.failed(now, id.node);
            if answers.lacks_data() {
                self.record_data_path_failure(now, id.node);
            }
        }

        if !should_retry {
            self.propose_candidates(now, &answered);
        }
    }

    /// Proposes a view of this node and `others`, with the reason for each difference from the last
    /// view.
    fn propose_candidates(&mut self, now: Instant, others: &[MemberId]) {
        let mut changes = MembershipChanges::default();
        let me = self.me().node;

        for id in others.iter().filter(|id| !self.is_member(id)) {
            let received = self.admission.hellos.get(&id.node);
            let is_new = received.is_some_and(|received| received.hello.view.is_none());
            let reason = if is_new { MembershipReason::Joined } else { MembershipReason::Merged };
            changes.add(id.node, reason, me, Duration::ZERO);
        }

        let old_members = self.view.iter().flat_map(|view| view.ids());
        for id in old_members.filter(|id| id.node != me && !others.contains(id)) {
            let (reason, silence) = if others.iter().any(|other| other.node == id.node) {
                (MembershipReason::Restarted, Duration::ZERO)
            } else if self.detection.ended.contains(&id) {
                (MembershipReason::Ended, Duration::ZERO)
            } else if let Some(silence) = self.awaited_silence(now, &id) {
                (MembershipReason::Silent, silence)
            } else {
                (MembershipReason::Parted, Duration::ZERO)
            };
            // The first loop has listed a restarted node as joining.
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
    use crate::test_engine::{TOKEN, started};
    use cman_wire::frame::Hello;

    /// Gives `engine` a fresh hello of `other`, and returns whether it would form a view with it.
    fn counts_as_candidate(engine: &mut Engine, other: &Engine, now: Instant) -> bool {
        let from = other.me();
        let receives_from = [engine.me().node].into_iter().collect();
        let hello = Hello { receives_from, ..other.make_hello(now) };
        engine.admission.hellos.insert(from.node, ReceivedHello { from, hello, at: now });
        engine.other_candidates(now).contains_key(&from)
    }

    /// Two candidates that delay each other must not stay apart for the whole delay.
    #[test]
    fn a_candidate_ignores_delays_after_four_tokens() {
        let start = Instant::ZERO + TOKEN;
        let cluster_size = 2;
        let mut n1 = started(start, 1, cluster_size);
        let n2 = started(start, 2, cluster_size);
        assert!(counts_as_candidate(&mut n1, &n2, start), "no node is delayed yet");

        // Eight failed attempts give the longest delay, one minute.
        for _ in 0..8 {
            n1.admission.rejoin_backoff.failed(start, n2.me().node);
        }
        assert!(!counts_as_candidate(&mut n1, &n2, start));

        let four_tokens_later = start + TOKEN * 4;
        let just_before = four_tokens_later.before(Duration::from_millis(1));
        assert!(!counts_as_candidate(&mut n1, &n2, just_before));
        assert!(counts_as_candidate(&mut n1, &n2, four_tokens_later));
    }
}
