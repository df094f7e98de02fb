//! Removes a member at once when its daemon has crashed but its machine is still running.
//!
//! Each daemon has a small companion process, which notices the daemon's end, revokes its lease,
//! and tells the other nodes. Normally they have to wait until a silent member counts as dead, and
//! until its *lease*, its permission to act, has expired. After this report they need neither wait.

use cman_types::{Instant, MemberId};
use cman_wire::frame::MembershipReason;
use core::time::Duration;
use tracing::debug;

use crate::{
    engine::Engine,
    state::{ballots::MembershipChanges, monitor::deputies, phase::Phase},
};

impl Engine {
    /// The companion of `id` reports that this run of the daemon has ended, and its lease with it.
    pub fn handle_ended(&mut self, now: Instant, id: MemberId) {
        self.begin_input(now);
        if id != self.me() && self.is_member(&id) && self.detection.ended.insert(id) {
            debug!("the daemon of node {} has ended", id.node);
            self.exclude_ended(now);
        }
        self.end_input(now);
    }

    /// The members of the last view in the order in which they propose the next one: the
    /// coordinator, then its deputies, which are the other members in their order of succession.
    pub fn proposers(&self) -> impl Iterator<Item = MemberId> {
        let deputies = self.view.iter().flat_map(deputies);
        self.view.iter().map(|view| view.id.coordinator).chain(deputies)
    }

    /// Proposes a view without the members that have ended, if this node is responsible for that.
    /// During a view change its proposer is responsible, and otherwise the coordinator. If the
    /// responsible node has ended itself, the duty passes to the first of [`Self::proposers`] that
    /// still runs.
    fn exclude_ended(&mut self, now: Instant) {
        let (proposer, has_own_proposal) = match &self.phase {
            Phase::InView => (self.coordinator(), false),
            Phase::Frozen(frozen) => {
                (Some(frozen.propose().ballot.coordinator), frozen.is_proposer())
            }
            Phase::Candidate(_) | Phase::Ended => return,
        };

        let ended = self.detection.ended.clone();
        let is_alive = |id: &MemberId| !ended.contains(id);
        let responsible = proposer.filter(is_alive).or_else(|| self.proposers().find(is_alive));
        if responsible != Some(self.me()) {
            return;
        }

        if has_own_proposal {
            self.propose_again(now, &ended, MembershipReason::Ended);
            return;
        }
        let mut changes = MembershipChanges::default();
        for id in &ended {
            changes.add(id.node, MembershipReason::Ended, self.me().node, Duration::ZERO);
        }
        self.propose_without(now, &ended, changes);
    }
}
