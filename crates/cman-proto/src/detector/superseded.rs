//! What a node does when it learns that members of its view have moved on to a newer one.
//!
//! Suppose that n3 is cut off from n1 and n2 for a while. If n1 and n2 have continued without it,
//! n3 should at once give up its view and its *lease*, which is its permission to act. But if n3
//! has formed a newer view of itself alone, that must not cost n1 and n2 their quorum. So a node
//! with quorum gives way only if the larger part of its view has moved on.
//!
//! A node that gives up its view becomes a *candidate*, and looks for a new one. A *ballot* is a
//! proposed view, and a *deputy* is a member that sends the heartbeats for a silent coordinator.

use cman_types::{Instant, MemberId, NodeSet, ViewId};
use cman_wire::{
    Frame,
    frame::{Stopped, ViewSuperseded},
};
use tracing::debug;

use crate::{engine::Engine, state::phase::Phase};

impl Engine {
    /// A heartbeat shows that `from` coordinates a newer view, but not who else is in that view.
    pub(super) fn on_newer_view(&mut self, now: Instant, from: MemberId) {
        let quorate = self.is_quorate(now);
        let give_up = if self.coordinates() {
            // With quorum, the coordinator decides later, when the periodic announcement of the
            // newer view tells it the members.
            !quorate && self.is_member(&from)
        } else {
            // A member reacts only if its own coordinator has left. Even then it stays if it has
            // quorum, and a deputy keeps the view going.
            let timeout = self.cfg.timing.deputy_timeout();
            let has_deputy = self.acts_as_hub() || self.other_deputy_acts(now, timeout);
            self.coordinator() == Some(from) && !(quorate && has_deputy)
        };

        if give_up {
            let why = "a member of this view is in a newer one";
            self.become_candidate(now, self.cfg.timing.listen_after_loss(), why);
        } else if self.is_member(&from) {
            debug!("stays in its view: node {} may have continued alone", from.node);
        }
    }

    /// `from` reports a newer view or ballot, and its members.
    ///
    /// A proposer sends this frame to the members that it leaves out, because it has to wait for
    /// their leases. A member that gives up its lease answers with `Stopped`, which ends that wait
    ///
    pub(crate) fn on_view_superseded(
        &mut self,
        now: Instant,
        from: MemberId,
        newer: &ViewSuperseded,
    ) {
        self.observe_epoch(newer.view.epoch);

        // If two ballots leave each other's proposer out, only the lower one gives way.
        // Views and ballots are ordered by their number, the *epoch*, and then by their proposer.
        let has_higher_ballot = self.phase.proposal().is_some_and(|own| own.ballot > newer.view);
        if newer.view.epoch <= self.view_epoch() || has_higher_ballot {
            return;
        }
        let Some(view) = &self.view else { return };

        let me = self.me().node;
        let is_left_out = !newer.members.contains(me);
        let moved_on: NodeSet =
            view.nodes().filter(|&node| node != me && newer.members.contains(node)).collect();
        // The newer view matters only if it takes members from this one, or if the news comes from
        // this node's own coordinator.
        if moved_on.is_empty() && view.id.coordinator != from {
            return;
        }

        // The rest of the view can carry on if the members that have moved on are the smaller part.
        // It can also if it has quorum through a quorum device, an external voter that breaks ties.
        let all_nodes = view.nodes().collect();
        let is_minority =
            self.votes.rules.compare_part(&moved_on, &all_nodes, self.removed_nodes()).is_lt();
        let device_decides = !is_minority && self.has_device_quorum_without(now, &moved_on);
        let rest_carries_on = is_minority || device_decides;

        // The members that have moved on are already asking the device for its vote. This side asks
        // only once it has a ballot of its own. If it first waited for the others to fall silent,
        // they would have a head start of up to a token timeout (W-17).
        if device_decides && is_left_out && self.coordinates() {
            let parted = view.ids().filter(|id| moved_on.contains(id.node)).collect();
            self.propose_without_parted(now, &parted, from.node);
            return;
        }

        let gives_up_lease = is_left_out && !rest_carries_on;
        if gives_up_lease {
            self.release_lease(from, newer.view);
        }

        // A proposer that has given way also abandons its own ballot. A retry would have a higher
        // epoch, and would make the other proposer give up its lease too.
        let proposes = matches!(&self.phase, Phase::Frozen(frozen) if frozen.is_proposer());
        let stays = rest_carries_on && self.is_quorate(now);
        if (self.is_working() && !stays) || (proposes && gives_up_lease) {
            let why = "members of this view continue in a newer one";
            self.become_candidate(now, self.cfg.timing.listen_after_loss(), why);
        }
    }

    /// Gives up the lease and all that could renew it, and confirms that to the `proposer`.
    fn release_lease(&mut self, proposer: MemberId, ballot: ViewId) {
        debug!("gives up its lease: most members continue in view {}", ballot.epoch);
        self.votes.lease.drop_lease();
        self.detection.heartbeats = None;
        self.votes.device.forget_ring_vote();

        let stopped = Stopped { ballot, view_epoch: self.view_epoch() };
        self.send(proposer, Frame::Stopped(stopped));
    }
}
