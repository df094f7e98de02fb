//! Tests the network path to a node before that node is admitted to a view.
//!
//! That a node's announcements (*hellos*) arrive proves little. The opposite direction may be
//! broken, and the view change would then get stuck. Also, nodes use two UDP ports, called *lanes*:
//! one for control frames, and one for the messages of programs. A firewall or a small MTU may
//! block only the data lane, and the node would have to be evicted again.
//!
//! So each probe consists of two frames, one per lane, and the frame on the data lane fills a whole
//! datagram. A node is admitted only after it has answered both.

use cman_types::{Instant, MemberId, NodeId};
use cman_wire::{
    FULL_SIZE, Frame,
    frame::{DataProbe, Probe, ProbeAck},
};
use std::collections::BTreeSet;

use crate::{
    engine::Engine,
    event::{Notice, To},
    state::{
        data_path::{FAILURES_FOR_BROKEN_PATH, ProbeAnswers},
        join_requests::DueProbe,
        phase::Phase,
    },
};

#[derive(Clone, Copy)]
enum Lane {
    Control,
    Data,
}

impl Engine {
    pub(super) fn send_probe(&mut self, probe: DueProbe) {
        let DueProbe { to, nonce, want_members } = probe;
        let epoch_seen = self.durable.epoch_seen;
        self.send(to, Frame::Probe(Probe { nonce, epoch_seen, want_members }));
        self.push(To::Member(to), Frame::DataProbe(DataProbe::both_ways(nonce, FULL_SIZE)));
    }

    /// Answers a probe on the control lane. If the prober wants to merge with the view that this
    /// node coordinates, the answer includes that view's members. Both frames carry the highest
    /// *epoch*, or view number, that their sender has seen.
    pub(crate) fn on_probe(&mut self, now: Instant, from: MemberId, probe: &Probe) {
        self.observe_epoch(probe.epoch_seen);
        // The prober is a coordinator, or a node that has the right to propose before this one.
        if probe.want_members || self.is_outranked_by(&from) {
            self.wait_for_admission(now);
        }

        let view = if probe.want_members && self.coordinates() { self.view.clone() } else { None };
        let ack = ProbeAck { nonce: probe.nonce, epoch_seen: self.durable.epoch_seen, view };
        self.send(from, Frame::ProbeAck(ack));
    }

    /// Keeps a node without a view from proposing one, as the prober is about to admit it.
    fn wait_for_admission(&mut self, now: Instant) {
        if let Phase::Candidate(candidate) = &mut self.phase {
            candidate.coordinator_since.get_or_insert(now);
        }
    }

    pub(crate) fn on_probe_ack(&mut self, now: Instant, from: MemberId, ack: &ProbeAck) {
        self.observe_epoch(ack.epoch_seen);

        if let Some(mut view) = ack.view.clone() {
            // The other view may still contain nodes that were deleted from the configuration. This
            // node drops their frames, so it must not wait for their answers (CF-04).
            view.members.retain(|member| self.takes_part(member.id.node));
            self.admission.join_requests.record_members(from, ack.nonce, view);
        }
        self.record_answer(now, from, ack.nonce, Lane::Control);
    }

    /// Handles the answer to a probe on the data lane. The probes themselves are answered by the
    /// engine's caller, which owns the sockets.
    pub(crate) fn on_data_probe(&mut self, now: Instant, from: MemberId, probe: DataProbe) {
        if !probe.is_reply {
            return;
        }
        // An answer without padding does not prove that full datagrams arrive from that node. It
        // serves only to measure the round-trip time.
        if probe.padding == 0 {
            return self.on_short_probe_reply(now, from, probe.nonce);
        }

        if self.record_answer(now, from, probe.nonce, Lane::Data) {
            self.admission.data_path_failures.remove(from.node);
        }

        // A coordinator also probes its own members, before it evicts one that holds up messages.
        self.on_member_heard(now, from, probe.nonce);
    }

    /// Records an answer, and returns whether the node has now answered on both lanes.
    fn record_answer(&mut self, now: Instant, from: MemberId, nonce: u64, lane: Lane) -> bool {
        let Some(answers) = self.answers_to_probe(now, from, nonce) else { return false };
        match lane {
            Lane::Control => answers.control = now,
            Lane::Data => answers.data = now,
        }
        answers.complete().is_some()
    }

    /// Finds the answers of `from` to the round of probes with this nonce, if that is still open.
    /// The answer that the caller is about to record may complete the round, so this also makes the
    /// round's timer due at once.
    fn answers_to_probe(
        &mut self,
        now: Instant,
        from: MemberId,
        nonce: u64,
    ) -> Option<&mut ProbeAnswers> {
        if self.coordinates() {
            return self.admission.join_requests.answers_mut(now, from, nonce);
        }

        let Phase::Candidate(candidate) = &mut self.phase else { return None };
        let probing = candidate.probing.as_mut().filter(|probing| probing.nonce == nonce)?;
        let answers = probing.targets.get_mut(&from)?;
        candidate.next_check = now;
        Some(answers)
    }

    /// Records that a node has answered on the control lane only, and warns the operator if that
    /// has happened repeatedly.
    pub(super) fn record_data_path_failure(&mut self, now: Instant, node: NodeId) {
        let until = now + self.cfg.timing.data_path_failure_valid();
        self.admission.data_path_failures.add(node, 1, until);
        if self.admission.data_path_failures.contains(now, node) {
            self.notice(now, node, Notice::DataPathFailed(node));
        }
    }

    /// Returns the nodes that send hellos, but did not answer the last probe on the data lane.
    pub fn without_data_path(&self, now: Instant) -> impl Iterator<Item = MemberId> + '_ {
        let cutoff = now.before(self.hello_window());
        self.admission
            .data_path_failures
            .nodes()
            .filter_map(|node| self.admission.hellos.get(&node))
            .filter(move |received| received.at >= cutoff)
            .map(|received| received.from)
    }

    /// As coordinator or proposer, gives up the view because no messages pass between this node and
    /// `others`, which have too many votes to be evicted. The fault is more likely here than on all
    /// of them, so they should continue without this node.
    pub(crate) fn give_up_without_data_path(&mut self, now: Instant, others: &BTreeSet<MemberId>) {
        self.notice(now, self.me().node, Notice::DataPathLost);
        let until = now + self.cfg.timing.data_path_failure_valid();
        for id in others {
            self.admission.data_path_failures.add(id.node, FAILURES_FOR_BROKEN_PATH, until);
        }

        // This node listens for a whole token timeout, so that the others propose first. A view
        // that it proposed itself would include only some of them.
        let why = "messages do not pass between it and most members";
        self.become_candidate(now, self.cfg.timing.base_token, why);
    }
}
