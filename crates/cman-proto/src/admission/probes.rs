//! Probes: whether frames pass in both directions and on both lanes between this node and one that
//! may be admitted.

use cman_types::{Instant, MemberId, NodeId};
use cman_wire::{
    FULL_SIZE, Frame,
    frame::{Appended, DataProbe, Probe, ProbeAck},
};
use std::collections::BTreeSet;

use crate::{
    engine::Engine,
    event::{Notice, To},
    state::{
        data_path::ProbeAnswers,
        phase::{Phase, Probing},
    },
};

/// Selects the time of the answer on one lane.
type Lane = fn(&mut ProbeAnswers) -> &mut Instant;

impl Engine {
    /// Sends a probe on each lane.
    pub(super) fn send_probe(&mut self, to: MemberId, nonce: u64, want_members: bool) {
        let epoch_seen = self.durable.epoch_seen;
        self.send(to, Frame::Probe(Probe { nonce, epoch_seen, want_members }));
        self.push(To::Member(to), Frame::DataProbe(DataProbe::both_ways(nonce, FULL_SIZE)));
    }

    pub(crate) fn on_probe(&mut self, now: Instant, from: MemberId, probe: &Probe) {
        self.observe_epoch(probe.epoch_seen);
        if probe.want_members || self.is_outranked_by(&from) {
            self.wait_for_admission(now);
        }
        let view = self.view.clone().filter(|_| probe.want_members && self.coordinates());
        let (epoch_seen, wire_max) = (self.durable.epoch_seen, Appended(self.cfg.wire.1));
        let ack = ProbeAck { nonce: probe.nonce, epoch_seen, view, wire_max };
        self.send(from, Frame::ProbeAck(ack));
    }

    /// A candidate that is about to be admitted proposes nothing for a while. R-35.
    fn wait_for_admission(&mut self, now: Instant) {
        if let Phase::Candidate(candidate) = &mut self.phase {
            candidate.coordinator_since.get_or_insert(now);
        }
    }

    pub(crate) fn on_probe_ack(&mut self, now: Instant, from: MemberId, ack: &ProbeAck) {
        self.observe_epoch(ack.epoch_seen);
        self.learn_wire_max(from, ack.wire_max.0);
        if let Some(mut view) = ack.view.clone() {
            // The other view may still hold deleted nodes, whose answers are dropped here (CF-04).
            view.members.retain(|member| self.takes_part(member.id.node));
            self.admission.join_requests.record_members(from, ack.nonce, view);
        }
        self.record_answer(now, from, ack.nonce, |answers| &mut answers.control);
    }

    /// The caller answers probes. A short reply shows only that one direction works.
    pub(crate) fn on_data_probe(&mut self, now: Instant, from: MemberId, probe: DataProbe) {
        if !probe.is_reply {
            return;
        }
        if probe.padding == 0 {
            return self.on_short_probe_reply(now, from, probe.nonce);
        }
        if self.record_answer(now, from, probe.nonce, |answers| &mut answers.data) {
            self.admission.data_path_failures.remove(from.node);
        }
        self.on_member_heard(now, from, probe.nonce);
    }

    /// Returns whether the node has answered on both lanes.
    fn record_answer(&mut self, now: Instant, from: MemberId, nonce: u64, lane: Lane) -> bool {
        if let Phase::Candidate(candidate) = &mut self.phase {
            if let Some(Probing { targets, .. }) =
                candidate.probing.as_mut().filter(|probing| probing.nonce == nonce)
                && let Some(answers) = targets.get_mut(&from)
            {
                *lane(answers) = now;
                candidate.next_check = now;
                return answers.complete().is_some();
            }
        } else if self.coordinates()
            && let Some(answers) = self.admission.join_requests.answers_mut(now, from, nonce)
        {
            *lane(answers) = now;
            return answers.complete().is_some();
        }
        false
    }

    /// Hellos of a node arrive, but messages do not pass, so it cannot be admitted. R-127.
    pub(super) fn record_data_path_failure(&mut self, now: Instant, node: NodeId) {
        let until = now + self.cfg.timing.data_path_failure_valid();
        self.admission.data_path_failures.add(node, 1, until);
        if self.admission.data_path_failures.contains(now, node) {
            self.notice(now, node, Notice::DataPathFailed(node));
        }
    }

    /// Nodes that send hellos, but did not answer the last test whether messages pass.
    pub fn without_data_path(&self, now: Instant) -> impl Iterator<Item = MemberId> + '_ {
        let limit = now.before(self.hello_window());
        let hellos = self.admission.data_path_failures.nodes();
        let hellos = hellos.filter_map(|node| self.admission.hellos.get(&node));
        hellos.filter(move |hello| hello.at >= limit).map(|hello| hello.from)
    }

    /// Messages do not pass between this node and most of the view. More likely the fault is here
    /// than at all of them, so they must continue without this node. R-128.
    pub(crate) fn give_up_without_data_path(&mut self, now: Instant, others: &BTreeSet<MemberId>) {
        self.notice(now, self.me().node, Notice::DataPathLost);
        let until = now + self.cfg.timing.data_path_failure_valid();
        others.iter().for_each(|id| self.admission.data_path_failures.add(id.node, 2, until));
        let why = "messages do not pass between it and most members";
        // They go first. This node would take only some of them along.
        self.become_candidate(now, self.cfg.timing.base_token, why);
    }
}
