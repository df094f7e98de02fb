//! Keeps parts of a split cluster from merging if that would corrupt the state of their programs
//! (R-80m, INV-STATE).
//!
//! Suppose that n3 is cut off while its lock manager holds a lock. n1 and n2 continue without it,
//! and may hand out the same lock again. When the network heals, n3 must not simply rejoin.
//!
//! So a program with such state marks its node as *dirty*. A *partition* is the set of nodes that
//! last installed the same view, and it is dirty if one of its nodes is. The coordinator with
//! quorum, here n1, answers the announcements (*hellos*) of a dirty partition with the rejection
//! `Disallowed`. The dirty nodes there exit, and the clean ones look for another view. While
//! neither side has quorum, they stay apart and warn their operators.

use cman_types::{Instant, MemberId, NodeId, NodeSet};
use cman_wire::{
    Frame,
    frame::{Hello, HelloKind, Reject, RejectReason},
};
use core::time::Duration;
use tracing::debug;

use super::reject::ComparedValues;
use crate::{
    engine::Engine,
    event::{Fatal, Notice, Rejection},
    state::{
        admission::{ReceivedHello, preference},
        phase::Phase,
    },
};

impl Engine {
    /// Marks this node as dirty for as long as the daemon runs.
    ///
    /// # Errors
    /// Fails if this node has not been in a view yet, or has ended.
    pub fn set_dirty(&mut self, now: Instant) -> Result<(), String> {
        if self.view.is_none() || self.has_ended() {
            return Err("this node is in no view yet; try again when it is a member".into());
        }
        self.begin_input(now);

        // During a view change, this node has already told the proposer whether it is dirty. So the
        // mark takes effect only when that view change ends, which `end_ballot` records. If none is
        // under way, it takes effect at once.
        self.admission.merge_protection.requested = true;
        if !matches!(self.phase, Phase::Frozen(_)) {
            self.admission.merge_protection.end_ballot();
        }

        // The coordinator learns of the mark from the next heartbeat reply, so that is sent at
        // once.
        if let Some(heartbeats) = self.heartbeats_mut() {
            heartbeats.monitor.next_reply = now;
        }
        self.end_input(now);
        Ok(())
    }

    /// Whether a program has marked this node as dirty.
    #[must_use]
    pub const fn is_dirty(&self) -> bool {
        self.admission.merge_protection.requested
    }

    /// Returns the nodes that are running, but with which this node's partition must not merge.
    #[must_use]
    pub fn disallowed(&self, now: Instant) -> NodeSet {
        // Coordinators send hellos less often than candidates, which are the nodes without a
        // working view. So a hello is valid for twice the usual time here.
        let cutoff = now.before(self.hello_window() * 2);
        let mut nodes = NodeSet::new();
        for ReceivedHello { from, hello, .. } in self.admission.hellos_since(cutoff) {
            if !self.is_merge_forbidden(now, from, hello) {
                continue;
            }
            if hello.kind == HelloKind::Coordinator {
                nodes.extend(hello.members.iter());
            } else {
                nodes.insert(from.node);
            }
        }

        let is_member =
            |node| self.view.as_ref().is_some_and(|view| view.member_of_node(node).is_some());
        nodes.iter().filter(|&node| !is_member(node)).collect()
    }

    /// Whether any node of this node's partition is known to be dirty.
    pub(super) fn is_partition_dirty(&self) -> bool {
        if self.admission.merge_protection.dirty {
            return true;
        }
        let Some(heartbeats) = self.working_heartbeats() else { return false };

        // The node that sends the heartbeats learns it from the replies of the members.
        let mut members = heartbeats.hub.iter().flat_map(|hub| hub.members.values());
        if members.any(|member| member.dirty) {
            return true;
        }

        // The members learn it from the hello of their coordinator.
        let Some(view) = &self.view else { return false };
        let coordinator = view.id.coordinator;
        self.admission.hellos.get(&coordinator.node).is_some_and(|received| {
            let ReceivedHello { from, hello, .. } = received;
            *from == coordinator && hello.view == Some(view.id) && hello.dirty
        })
    }

    /// Whether the sender's partition must not merge with this node's.
    ///
    /// That is so if both are dirty. It is also so if only the sender's partition is dirty,
    /// provided that it once had quorum and that this node has quorum now. This side may then have
    /// taken over the work of the sender's.
    pub(super) fn is_merge_forbidden(&self, now: Instant, from: &MemberId, hello: &Hello) -> bool {
        hello.dirty
            && self.is_from_other_partition(from, hello)
            && (self.is_partition_dirty() || (hello.had_quorum && self.is_quorate(now)))
    }

    /// Whether the sender certainly belongs to another partition. Two nodes can also differ in
    /// their last view because one of them has merely missed the installation of the newer view.
    /// The next view change then brings that node up to date.
    fn is_from_other_partition(&self, from: &MemberId, hello: &Hello) -> bool {
        let Some(our_view) = &self.view else { return true };
        let Some(their_view) = hello.view else { return true };

        let sender_is_behind = their_view < our_view.id && our_view.contains(from);
        // This node has confirmed that view as a proposal, but was never told to install it.
        let this_node_is_behind = self.has_confirmed(their_view);
        their_view != our_view.id && !sender_is_behind && !this_node_is_behind
    }

    /// As coordinator, handles the hello of a partition that must not merge with this one.
    pub(super) fn forbid_merge(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        // A member is never rejected. A view change first decides whether it still belongs to this
        // view.
        if self.view.as_ref().is_none_or(|view| view.contains(&from)) {
            return;
        }
        debug!("does not merge with node {}: programs on both sides carry state", from.node);

        let me = self.me();
        if self.is_quorate(now) {
            // With the option `two_node`, both sides may have quorum. They must not end each other,
            // so only the one that ranks higher rejects.
            let is_better = preference(&me, &self.make_hello(now)) > preference(&from, hello);
            let pause = self.cfg.timing.hello_answer_pause();
            if is_better && self.admission.replies.allows(now, from.node, pause) {
                // This rejection uses the two values to say who rejects, and which view is meant.
                let values = ComparedValues {
                    ours: u64::from(me.node.get()),
                    theirs: hello.view.map_or(0, |id| id.epoch.0),
                };
                self.reject(now, from, RejectReason::Disallowed, values, None, Duration::ZERO);
            }
        } else if !hello.quorate {
            // Neither side has quorum. The operator is warned once for each run of the sender's
            // daemon.
            let warned_about = self.admission.merge_protection.warned.insert(from.node, from);
            if warned_about != Some(from) {
                self.notice(now, from.node, Notice::Disallowing(from.node));
            }
        }
    }

    /// Handles the rejection `Disallowed`. It comes either from the partition with quorum, or from
    /// this node's own coordinator, which has forwarded it.
    pub(super) fn on_disallowed(&mut self, now: Instant, from: MemberId, reject: &Reject) {
        // See `forbid_merge` for the two values. An epoch is the number of a view.
        let rejected_epoch = reject.theirs;
        let rejecting_node = u32::try_from(reject.ours).ok().and_then(NodeId::new);
        let by = rejecting_node.unwrap_or(from.node);

        // A delayed rejection may be about a view that this node has left since.
        let Some(view) = &self.view else { return };
        if view.id.epoch.0 != rejected_epoch {
            return;
        }

        // Only a sender with quorum is obeyed, and not during a view change.
        let working = self.is_working();
        if !reject.quorate || !(working || self.is_candidate()) {
            return;
        }

        let is_forwarded = by != from.node;
        let obeys = if is_forwarded {
            // A former coordinator no longer speaks for this node.
            working && view.id.coordinator == from
        } else {
            // If both sides have quorum, only the one that ranks lower obeys.
            let keeps_quorum = self.is_quorate(now) && !self.is_outranked_by(&from);
            !keeps_quorum && self.is_partition_dirty()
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

    /// Forwards the rejection to the members of this node's view. A member that misses it notices
    /// that its coordinator is gone, begins to send hellos, and is then rejected directly.
    fn forward_rejection(&mut self, reject: &Reject) {
        let me = self.me();
        let Some(view) = &self.view else { return };
        let others: Vec<MemberId> = view.ids().filter(|&id| id != me).collect();
        for target in others {
            self.send(target, Frame::Reject(Reject { target, ..reject.clone() }));
        }
    }
}
