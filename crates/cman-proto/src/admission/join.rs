//! The coordinator answers join requests of nodes and of foreign views.

use cman_types::{Instant, Member, MemberId, NodeId, NodeSet};
use cman_wire::frame::{Hello, HelloKind, MembershipReason, RejectReason};
use core::time::Duration;
use std::collections::BTreeSet;
use tracing::debug;

use crate::{
    engine::Engine,
    state::{
        admission::preference,
        ballots::{MembershipChanges, ProposalDraft},
        join_requests::Joiner,
    },
};

impl Engine {
    /// A hello is a join request, unless its sender is a member or is delayed. R-125.
    pub(super) fn on_hello_as_coordinator(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        let Some(view) = &self.view else { return };
        if view.contains(&from) && hello.epoch_seen < view.id.epoch {
            return; // Sent before the view was installed.
        }
        let forbidden = self.is_merge_forbidden(now, &from, hello);
        if let Some(until) = self.rejoin_delayed_until(now, from.node).filter(|_| !forbidden) {
            let pause = self.cfg.timing.hello_answer_pause();
            if self.admission.replies.allows(now, from.node, pause) {
                let no_data = self.admission.data_path_failures.contains(now, from.node);
                let reason =
                    if no_data { RejectReason::NoDataPath } else { RejectReason::RejoinDelayed };
                self.reject(now, from, reason, (0, 0), None, until.since(now));
            }
            return;
        }
        if hello.kind == HelloKind::Coordinator {
            self.on_foreign_coordinator(now, from, hello, forbidden);
        } else if forbidden {
            self.forbid_merge(now, from, hello);
        } else {
            self.add_join_request(now, from, hello, Joiner::Node);
        }
    }

    /// Whether a living member has the node id of `from`, which is then rejected for this reason,
    /// whatever else is wrong with it.
    pub(super) fn is_node_id_taken(&mut self, now: Instant, from: &MemberId) -> bool {
        let known = self.view.as_ref().and_then(|view| view.member_of_node(from.node)).copied();
        known.is_some_and(|known| known.id != *from && !self.replaces(now, &known, from))
    }

    /// whether a new incarnation of a member's node takes its place. From the same
    /// address it does, because a port has one owner. From another address it does not while the
    /// member replies.
    fn replaces(&mut self, now: Instant, known: &Member, from: &MemberId) -> bool {
        let known_at = self.address_of(&known.id).unwrap_or(known.address);
        let Some(address) = self.address_of(from) else { return false };
        if address == known_at {
            return true;
        }
        if known_at.port() == 0 {
            debug!("does not replace node {} yet: only relays know its old address", from.node);
            return false;
        }
        let window = self.cfg.timing.duplicate_window();
        let replies = self
            .hub()
            .and_then(|hub| hub.members.get(&known.id))
            .is_none_or(|member| now.since(member.last_received) <= window);
        if replies {
            let reason = RejectReason::DuplicateNode;
            self.reject(now, *from, reason, (0, 0), Some(known_at), Duration::ZERO);
        } else {
            debug!("does not replace node {} yet: the one at {known_at} may be alive", from.node);
        }
        false
    }

    /// A foreign coordinator: one of the two views admits the other, unless the merge is
    /// `forbidden` (R-80m). If the foreign view took members of this one, they do not belong here
    /// any more.
    fn on_foreign_coordinator(
        &mut self,
        now: Instant,
        from: MemberId,
        hello: &Hello,
        forbidden: bool,
    ) {
        let (me, Some(view)) = (self.me(), &self.view) else { return };
        let newer = hello.view.is_some_and(|id| id.epoch > view.id.epoch);
        let taken: BTreeSet<MemberId> =
            view.ids().filter(|id| *id != me && hello.members.contains(id.node)).collect();
        if newer && !taken.is_empty() {
            if taken.len() * 2 >= view.members.len() {
                let why = "most members of this view are in a newer one";
                self.become_candidate(now, self.cfg.timing.listen_after_loss(), why);
            } else if !self.is_quorate(now) {
                self.propose_without_parted(now, &taken, from.node);
            }
            return;
        }
        if forbidden {
            self.forbid_merge(now, from, hello);
            return;
        }
        let delays_member = hello.members.iter().any(|node| {
            view.member_of_node(node).is_none() && self.rejoin_delayed_until(now, node).is_some()
        });
        if delays_member {
            debug!("does not merge with node {} yet: the rejoin of a member is delayed", from.node);
            return;
        }
        if preference(&me, &self.make_hello(now)) > preference(&from, hello) {
            self.add_join_request(now, from, hello, Joiner::View(None));
        } else {
            debug!("does not admit the view of node {}: it is preferred to this one", from.node);
            let soon = now + self.cfg.timing.merge_hello_delay();
            if let Some(hub) = self.hub_mut() {
                hub.next_hello = hub.next_hello.min(soon);
            }
        }
    }

    /// Proposes a view without members that go on in another one, as the node `by` has reported.
    pub(crate) fn propose_without_parted(
        &mut self,
        now: Instant,
        parted: &BTreeSet<MemberId>,
        by: NodeId,
    ) {
        let mut changes = MembershipChanges::default();
        for id in parted {
            changes.add(id.node, MembershipReason::Parted, by, Duration::ZERO);
        }
        self.propose_without(now, parted, changes);
    }

    fn add_join_request(&mut self, now: Instant, from: MemberId, hello: &Hello, joiner: Joiner) {
        let nonce = self.prng.next_u64();
        let is_new = hello.view.is_none();
        self.admission.join_requests.add(now, from, nonce, is_new, joiner);
    }

    /// Probes the nodes that want to join, and starts the ballot when the batch is complete.
    pub(crate) fn tick_join_requests(&mut self, now: Instant) {
        if !self.coordinates() || now < self.admission.join_requests.due() {
            return;
        }
        let timing = self.cfg.timing;
        let (interval, batch) = (timing.heartbeat_interval, timing.join_batch());
        self.expire_join_requests(now);
        for probe in self.admission.join_requests.due_probes(now, timing.join_probe_interval()) {
            self.send_probe(probe.to, probe.nonce, probe.want_members);
        }
        let joining = self.admission.join_requests.admissible(now, timing.join_probe_valid());
        let Some(batch_end) = self.admission.join_requests.schedule(now, interval, batch) else {
            return;
        };
        if joining.is_empty() || (now < batch_end && !self.would_be_complete(&joining)) {
            return;
        }
        if joining.iter().any(|id| self.has_become_forbidden(now, id)) {
            debug!("does not admit {joining:?}: the next hellos show who may still join");
            self.admission.join_requests.clear();
        } else if let Some((late, silent)) = self.late_member(now, &joining) {
            debug!("admits {joining:?} later: nothing came from node {late} for {silent:?}");
        } else if self.detection.stall.suspicion_paused(now) {
            debug!("admits {joining:?} later: this node has just been stalled");
        } else {
            self.admit(now, &joining);
        }
    }

    fn expire_join_requests(&mut self, now: Instant) {
        let timeout = self.cfg.timing.join_request_timeout();
        for failed in self.admission.join_requests.expire(now, timeout) {
            debug!("does not admit node {}: it did not answer the probes", failed.node);
            self.admission.rejoin_backoff.failed(now, failed.node);
            for node in failed.without_data_path {
                self.record_data_path_failure(now, node);
            }
        }
    }

    /// Since a request was made, this view may have gained quorum, or either side state (R-80m).
    /// A member of another view does not announce itself, so its last hello may describe a
    /// partition that has ended.
    fn has_become_forbidden(&self, now: Instant, id: &MemberId) -> bool {
        let has_asked = self.admission.join_requests.contains(id.node);
        let limit = if has_asked { Instant::ZERO } else { now.before(self.hello_window()) };
        let newest = self.admission.hellos.get(&id.node);
        let valid = newest.filter(|newest| newest.from == *id && newest.at >= limit);
        valid.is_some_and(|valid| self.is_merge_forbidden(now, id, &valid.hello))
    }

    /// Whether all configured nodes would be members: then there is no other node to wait for.
    fn would_be_complete(&self, joining: &BTreeSet<MemberId>) -> bool {
        let Some(view) = &self.view else { return false };
        let nodes: NodeSet = view.nodes().chain(joining.iter().map(|id| id.node)).collect();
        self.cfg.rules.covers_all_nodes(&nodes)
    }

    /// A late member that does not rejoin and is not replaced, and for how long it is silent. A
    /// ballot with it would probably fail.
    fn late_member(
        &self,
        now: Instant,
        joining: &BTreeSet<MemberId>,
    ) -> Option<(NodeId, Duration)> {
        let limit = now.before(self.cfg.timing.overdue());
        let rejoins = |id: &MemberId| joining.iter().any(|other| other.node == id.node);
        let (id, member) = self.hub()?.silent_since(limit).find(|(id, _)| !rejoins(id))?;
        Some((id.node, now.since(member.last_received)))
    }

    /// Proposes the view with the joining nodes.
    fn admit(&mut self, now: Instant, joining: &BTreeSet<MemberId>) {
        let Some(view) = &self.view else { return };
        let me = self.me().node;
        let mut changes = MembershipChanges::default();
        for id in joining.iter().filter(|id| !view.contains(id)) {
            let reason = if view.member_of_node(id.node).is_some() {
                MembershipReason::Restarted
            } else if self.admission.join_requests.is_new(id.node) {
                MembershipReason::Joined
            } else {
                MembershipReason::Merged
            };
            changes.add(id.node, reason, me, Duration::ZERO);
        }
        let staying = view
            .members
            .iter()
            .filter(|member| !joining.iter().any(|id| id.node == member.id.node))
            .copied();
        let members = staying.chain(joining.iter().map(|&id| self.member(id))).collect();
        let draft = ProposalDraft { members, changes, ..ProposalDraft::default() };
        if self.keeps_quorum(now, &draft) && !self.would_wait_for_promises(now, &draft) {
            self.start_ballot(now, draft);
        } else {
            self.admission.join_requests.postpone(joining);
        }
    }
}
