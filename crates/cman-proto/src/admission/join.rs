//! How the coordinator of a view admits other nodes.
//!
//! Nodes without a view, and the coordinators of other views, announce themselves with *hellos*.
//! The coordinator treats such a hello as a request to join, and probes the sender to check that
//! frames pass in both directions. Each view change briefly stops all messages, so it collects
//! requests for a short time, and admits all nodes that have answered with a single proposal.
//!
//! An *incarnation* is one run of a node's daemon, and a [`MemberId`] identifies an incarnation. A
//! merge is *forbidden* if the programs on the other side hold state that has become invalid, such
//! as locks: see `merge_protection`.

use cman_types::{Instant, MemberId, NodeId, NodeSet};
use cman_wire::frame::{Hello, HelloKind, MembershipReason, RejectReason};
use core::time::Duration;
use std::collections::BTreeSet;
use tracing::debug;

use super::reject::ComparedValues;
use crate::{
    engine::Engine,
    state::{
        admission::preference,
        ballots::{MembershipChanges, ProposalDraft},
        join_requests::Joiner,
    },
};

impl Engine {
    /// Handles the hello of a node with a compatible configuration and protocol version.
    pub(super) fn on_hello_as_coordinator(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        let Some(view) = &self.view else { return };
        // A hello of a member normally means that it has lost contact and wants to rejoin. But an
        // old epoch shows that the hello was sent before this view was installed.
        if view.contains(&from) && hello.epoch_seen < view.id.epoch {
            return;
        }

        let is_forbidden = self.is_merge_forbidden(now, &from, hello);
        if !is_forbidden && let Some(until) = self.rejoin_delayed_until(now, from.node) {
            self.reject_delayed_node(now, from, until);
        } else if hello.kind == HelloKind::Coordinator {
            self.on_foreign_coordinator(now, from, hello, is_forbidden);
        } else if is_forbidden {
            self.forbid_merge(now, from, hello);
        } else {
            self.add_join_request(now, from, hello, Joiner::Node);
        }
    }

    /// Tells a node that has failed repeatedly how long it must wait before it may rejoin.
    fn reject_delayed_node(&mut self, now: Instant, id: MemberId, until: Instant) {
        let pause = self.cfg.timing.hello_answer_pause();
        if !self.admission.replies.allows(now, id.node, pause) {
            return;
        }

        let reason = if self.admission.data_path_failures.contains(now, id.node) {
            RejectReason::NoDataPath
        } else {
            RejectReason::RejoinDelayed
        };
        self.reject(now, id, reason, ComparedValues::NONE, None, until.since(now));
    }

    /// Returns whether another incarnation with the node id of `from` is a member, and may still be
    /// running. If that member certainly runs, `from` is also rejected as a duplicate.
    pub(super) fn is_node_id_taken(&mut self, now: Instant, from: &MemberId) -> bool {
        let member = self.view.as_ref().and_then(|view| view.member_of_node(from.node)).copied();
        let Some(member) = member.filter(|member| member.id != *from) else { return false };
        let member_address = self.address_of(&member.id).unwrap_or(member.address);
        // Without the sender's address, a restart cannot be told from a second machine.
        let Some(sender_address) = self.address_of(from) else { return true };

        // Only one process can bind a port, so the member has stopped and the sender replaces it.
        if sender_address == member_address {
            return false;
        }
        // Port 0 stands for an unknown address.
        if member_address.port() == 0 {
            debug!("does not replace node {} yet: only relays know its old address", from.node);
            return true;
        }

        let window = self.cfg.timing.duplicate_window();
        // The hub holds the coordinator's records of the other members. If it has none for this
        // one, the member is the coordinator itself, which certainly runs.
        let member_replies = self
            .hub()
            .and_then(|hub| hub.members.get(&member.id))
            .is_none_or(|contact| now.since(contact.last_received) <= window);
        if member_replies {
            let reason = RejectReason::DuplicateNode;
            let other = Some(member_address);
            self.reject(now, *from, reason, ComparedValues::NONE, other, Duration::ZERO);
        } else {
            debug!(
                "does not replace node {} yet: the one at {member_address} may be alive",
                from.node
            );
        }
        true
    }

    /// Handles the hello of the coordinator of another view. Normally the better one of the two
    /// coordinators admits the other's view, unless the merge is forbidden (R-80m).
    fn on_foreign_coordinator(
        &mut self,
        now: Instant,
        from: MemberId,
        hello: &Hello,
        is_forbidden: bool,
    ) {
        let Some(view) = &self.view else { return };
        let me = self.me();

        // Members that appear in a newer view have *parted*: they left this one without notice
        // . If they are at least half of this view, this node gives the view up. If they are
        // fewer, it proposes a view without them, unless it has quorum. In that case they are
        // simply evicted later for their silence.
        let is_newer = hello.view.is_some_and(|id| id.epoch > view.id.epoch);
        let parted: BTreeSet<MemberId> =
            view.ids().filter(|id| *id != me && hello.members.contains(id.node)).collect();
        if is_newer && !parted.is_empty() {
            if parted.len() * 2 >= view.members.len() {
                let why = "most members of this view are in a newer one";
                self.become_candidate(now, self.cfg.timing.listen_after_loss(), why);
            } else if !self.is_quorate(now) {
                self.propose_without_parted(now, &parted, from.node);
            }
            return;
        }

        if is_forbidden {
            self.forbid_merge(now, from, hello);
            return;
        }

        // A merge would admit all members of the other view, even one that must wait to rejoin.
        let has_delayed_member = hello.members.iter().any(|node| {
            view.member_of_node(node).is_none() && self.rejoin_delayed_until(now, node).is_some()
        });
        if has_delayed_member {
            debug!("does not merge with node {} yet: the rejoin of a member is delayed", from.node);
            return;
        }

        if preference(&me, &self.make_hello(now)) > preference(&from, hello) {
            let members_not_known_yet = None;
            self.add_join_request(now, from, hello, Joiner::View(members_not_known_yet));
        } else {
            // The other coordinator begins the merge when it gets a hello, so one is sent early.
            debug!("does not admit the view of node {}: it is preferred to this one", from.node);
            let soon = now + self.cfg.timing.merge_hello_delay();
            if let Some(hub) = self.hub_mut() {
                hub.next_hello = hub.next_hello.min(soon);
            }
        }
    }

    /// Proposes a view without the `parted` members, which have joined another view.
    pub(crate) fn propose_without_parted(
        &mut self,
        now: Instant,
        parted: &BTreeSet<MemberId>,
        reported_by: NodeId,
    ) {
        let mut changes = MembershipChanges::default();
        for id in parted {
            changes.add(id.node, MembershipReason::Parted, reported_by, Duration::ZERO);
        }
        self.propose_without(now, parted, changes);
    }

    fn add_join_request(&mut self, now: Instant, from: MemberId, hello: &Hello, joiner: Joiner) {
        let nonce = self.prng.next_u64();
        let is_new = hello.view.is_none();
        self.admission.join_requests.add(now, from, nonce, is_new, joiner);
    }

    /// Probes the nodes that want to join, and admits those that have answered once the time for
    /// collecting requests is over.
    pub(crate) fn tick_join_requests(&mut self, now: Instant) {
        if !self.coordinates() || now < self.admission.join_requests.due() {
            return;
        }
        let timing = self.cfg.timing;

        self.expire_join_requests(now);
        for probe in self.admission.join_requests.due_probes(now, timing.join_probe_interval()) {
            self.send_probe(probe);
        }

        let requests = &mut self.admission.join_requests;
        let joining = requests.admissible(now, timing.join_probe_valid());
        let batch_end = requests.schedule(now, timing.heartbeat_interval, timing.join_batch());
        let Some(batch_end) = batch_end else { return };
        let more_may_join = now < batch_end && !self.would_include_all_nodes(&joining);
        if joining.is_empty() || more_may_join {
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

    /// Returns whether the merge with a joining node is forbidden by now. Since the request was
    /// made, this view may have gained quorum, or programs may have acquired state (R-80m).
    fn has_become_forbidden(&self, now: Instant, id: &MemberId) -> bool {
        let received = self.admission.hellos.get(&id.node);
        let Some(received) = received.filter(|received| received.from == *id) else { return false };

        // A node that has asked to join by itself keeps sending hellos. An ordinary member of a
        // joining view does not, and its last hello may describe a partition that has long ceased
        // to exist. So that hello counts only if it is recent.
        let has_asked_itself = self.admission.join_requests.contains(id.node);
        let is_recent = received.at >= now.before(self.hello_window());
        (has_asked_itself || is_recent) && self.is_merge_forbidden(now, id, &received.hello)
    }

    fn would_include_all_nodes(&self, joining: &BTreeSet<MemberId>) -> bool {
        let Some(view) = &self.view else { return false };
        let nodes: NodeSet = view.nodes().chain(joining.iter().map(|id| id.node)).collect();
        self.cfg.rules.covers_all_nodes(&nodes)
    }

    /// Returns a member whose replies are overdue, and for how long it has been silent. A proposal
    /// that includes it would probably fail. Nodes that are among the `joining` ones do not count.
    fn late_member(
        &self,
        now: Instant,
        joining: &BTreeSet<MemberId>,
    ) -> Option<(NodeId, Duration)> {
        let cutoff = now.before(self.cfg.timing.overdue());
        let rejoins = |id: &MemberId| joining.iter().any(|other| other.node == id.node);
        let (id, member) = self.hub()?.silent_since(cutoff).find(|(id, _)| !rejoins(id))?;
        Some((id.node, now.since(member.last_received)))
    }

    /// Proposes a view that includes the joining nodes, unless they have to wait.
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

        // A joining node replaces the member with the same node id.
        let staying = view
            .members
            .iter()
            .filter(|member| !joining.iter().any(|id| id.node == member.id.node))
            .copied();
        let members = staying.chain(joining.iter().map(|&id| self.member(id))).collect();
        let draft = ProposalDraft { members, changes, ..ProposalDraft::default() };

        // A node that has just restarted has forgotten which leases (permissions to act) it has
        // promised to respect, and must not support new ones until those have ended.
        // Admitting it earlier could interrupt quorum, or prolong the view change.
        if self.keeps_quorum(now, &draft) && !self.would_wait_for_promises(now, &draft) {
            self.start_ballot(now, draft);
        } else {
            self.admission.join_requests.postpone(joining);
        }
    }
}
