//! Merge protection: partitions of a cluster that carry state never become one view by themselves
//! (R-80m, INV-STATE).
//!
//! A *partition* is the set of nodes that last installed the same view. It is dirty if the clients
//! of one of its members carry state, such as locks or a mounted file system. That state is
//! worthless once other nodes continued without these clients.

use cman_types::{Instant, MemberId, NodeId, NodeSet, View};
use cman_wire::{
    Frame,
    frame::{Hello, HelloKind, Reject, RejectReason},
};
use core::time::Duration;
use tracing::debug;

use crate::{
    engine::Engine,
    event::{Fatal, Notice, Rejection},
    state::{admission::preference, phase::Phase},
};

impl Engine {
    /// The clients of this node carry state from now on, until the node ends.
    ///
    /// # Errors
    /// This node was in no view yet, or has ended.
    pub fn set_dirty(&mut self, now: Instant) -> Result<(), String> {
        if self.view.is_none() || self.has_ended() {
            return Err("this node is in no view yet; try again when it is a member".into());
        }
        self.begin_input(now);
        self.admission.merge_protection.requested = true;
        if !matches!(self.phase, Phase::Frozen(_)) {
            self.admission.merge_protection.end_ballot();
        }
        if let Some(heartbeats) = self.heartbeats_mut() {
            // Report it to the coordinator at once.
            heartbeats.monitor.next_reply = now;
        }
        self.end_input(now);
        Ok(())
    }

    /// Whether clients of this node reported that they carry state.
    #[must_use]
    pub const fn is_dirty(&self) -> bool {
        self.admission.merge_protection.requested
    }

    /// Nodes of partitions that must not merge with this node's, as far as their hellos arrive.
    #[must_use]
    pub fn disallowed(&self, now: Instant) -> NodeSet {
        let limit = now.before(self.hello_window() * 2);
        let forbidden = self
            .admission
            .hellos
            .values()
            .filter(|h| h.at >= limit)
            .filter(|h| self.is_merge_forbidden(now, &h.from, &h.hello));
        let nodes = forbidden.flat_map(|h| match h.hello.kind {
            HelloKind::Coordinator => h.hello.members.iter().collect(),
            HelloKind::Candidate | HelloKind::Member | HelloKind::Other(_) => vec![h.from.node],
        });
        let is_ours = |node| self.view.as_ref().is_some_and(|v| v.member_of_node(node).is_some());
        nodes.filter(|&node| !is_ours(node)).collect()
    }

    /// Whether a member of this node's partition is known to be dirty. The coordinator's hello
    /// reports it to the clean members.
    pub(super) fn is_partition_dirty(&self) -> bool {
        let own = self.admission.merge_protection.dirty;
        let Some(heartbeats) = self.working_heartbeats() else { return own };
        let view = self.view.as_ref().map(|view| view.id);
        let coordinator_reports = || {
            let coordinator = self.coordinator()?;
            let received = self.admission.hellos.get(&coordinator.node)?;
            let hello = &received.hello;
            Some(received.from == coordinator && hello.view == view && hello.dirty)
        };
        let mut members = heartbeats.hub.iter().flat_map(|hub| hub.members.values());
        own || members.any(|member| member.dirty) || coordinator_reports() == Some(true)
    }

    /// Whether the sender's partition must not merge with this node's. Both are dirty; or theirs is
    /// dirty and had quorum before, and this node's has quorum now.
    pub(super) fn is_merge_forbidden(&self, now: Instant, from: &MemberId, hello: &Hello) -> bool {
        hello.dirty
            && self.is_from_other_view(from, hello)
            && (self.is_partition_dirty() || (hello.had_quorum && self.is_quorate(now)))
    }

    /// Whether the sender certainly comes from another view. If one of the two may only have missed
    /// the installation of the newer view, a ballot finds that out.
    fn is_from_other_view(&self, from: &MemberId, hello: &Hello) -> bool {
        let (Some(ours), Some(theirs)) = (&self.view, hello.view) else { return true };
        let sender_is_behind = theirs < ours.id && ours.contains(from);
        let is_behind = self.has_confirmed(theirs);
        theirs != ours.id && !sender_is_behind && !is_behind
    }

    /// The coordinator received a hello of a partition that must not merge with its own. If this
    /// node has quorum, the other partition must end. If not, both warn their operators.
    pub(super) fn forbid_merge(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        if self.view.as_ref().is_none_or(|view| view.contains(&from)) {
            return; // The view change without that member or with it comes first.
        }
        let me = self.me();
        debug!("does not merge with node {}: programs on both sides carry state", from.node);
        if self.is_quorate(now) {
            let stays = preference(&me, &self.make_hello(now)) > preference(&from, hello);
            let pause = self.cfg.timing.hello_answer_pause();
            if stays && self.admission.replies.allows(now, from.node, pause) {
                let values = (u64::from(me.node.get()), hello.view.map_or(0, |id| id.epoch.0));
                self.reject(now, from, RejectReason::Disallowed, values, None, Duration::ZERO);
            }
        } else if !hello.quorate
            && self.admission.merge_protection.warned.insert(from.node, from) != Some(from)
        {
            self.notice(now, from.node, Notice::Disallowing(from.node));
        }
    }

    /// This node's partition is disallowed: by a partition with quorum, or by this node's own
    /// coordinator, which forwards the rejection. A dirty node ends; a clean one looks for another
    /// view.
    pub(super) fn on_disallowed(&mut self, now: Instant, from: MemberId, reject: &Reject) {
        // A late rejection is about a partition that has ended.
        let is_meant = |view: &&View| view.id.epoch.0 == reject.theirs;
        let Some(view) = self.view.as_ref().filter(is_meant) else { return };
        let working = self.is_working();
        if !reject.quorate || !(working || self.is_candidate()) {
            return;
        }
        let by = u32::try_from(reject.ours).ok().and_then(NodeId::new).unwrap_or(from.node);
        let obeys = if by == from.node {
            let keeps_quorum = self.is_quorate(now) && !self.is_outranked_by(&from);
            !keeps_quorum && self.is_partition_dirty()
        } else {
            // Any other node that forwards one is a coordinator that this node has left.
            working && view.id.coordinator == from
        };
        if !obeys {
            return;
        }
        if self.coordinates() {
            self.forward_rejection(reject);
        }
        if self.admission.merge_protection.dirty {
            self.end_fatally(Fatal::Rejected(Rejection {
                by,
                node: self.me().node,
                reason: RejectReason::Disallowed,
                ours: reject.ours,
                theirs: reject.theirs,
                other: None,
            }));
        } else {
            let why = "its view must not merge with the one that has quorum";
            self.become_candidate(now, self.cfg.timing.listen_after_giving_up(), why);
        }
    }

    /// Forwards the rejection to the members of this node's view. A member that it does not reach
    /// loses its coordinator, and is rejected again when it sends a hello.
    fn forward_rejection(&mut self, reject: &Reject) {
        let me = self.me();
        let Some(view) = &self.view else { return };
        let others: Vec<MemberId> = view.ids().filter(|&id| id != me).collect();
        for target in others {
            self.send(target, Frame::Reject(Reject { target, ..reject.clone() }));
        }
    }
}
