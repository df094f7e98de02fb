//! The vote of this node's quorum device, which is asked about each ballot that needs it.

use cman_quorum::{BallotVoteChanges, ClusterConfig};
use cman_types::{Instant, NodeSet};
use cman_wire::frame::Propose;
use core::time::Duration;
use tracing::debug;

use crate::{
    engine::Engine,
    event::Event,
    state::{device_vote::DeviceScope, phase::Phase},
    view_change::leaves_out_members,
};

impl Engine {
    /// The votes of this node's quorum device; 0: there is none, or it does not vote for this node.
    /// `cast`: for what it votes now, if it was polled.
    pub fn set_device_votes(&mut self, now: Instant, votes: u32, cast: Option<DeviceScope>) {
        self.begin_input(now);
        let from = self.new_vote_counts_from(now, cast);
        let device = &mut self.votes.device;
        match cast {
            _ if votes == 0 => device.withdraw(cast.is_none()),
            Some(scope) => {
                device.cast(votes, scope, from);
                device.note_cast(now, scope);
            }
            None => device.set_votes(votes),
        }
        self.count_device(now);
        self.advance(now);
        self.end_input(now);
    }

    /// Until when another part may still have a lease by an earlier vote than this one. The server
    /// of a device that votes for rings moves its vote up to half a period before a program notices
    /// that it has lost the server, and the last poll of that program lasts for two more.
    fn new_vote_counts_from(&self, now: Instant, scope: Option<DeviceScope>) -> Instant {
        if let Some(clear_at) = self.votes.device.clear_at {
            return clear_at.max(now + self.cfg.timing.witness_wait(self.cfg.device_poll));
        }
        let half_periods = if scope == Some(DeviceScope::Node) { 0 } else { 5 };
        now + self.cfg.device_poll * half_periods / 2 + self.cfg.timing.lease
    }

    /// The next votes of the witness rest on a record before which nodes may act until `clear_at`.
    pub const fn set_witness_clear_at(&mut self, clear_at: Instant) {
        self.votes.device.clear_at = Some(clear_at);
    }

    /// At `date` the last record of the witness covered leases of this length (W-14).
    pub fn cover_by_witness(&mut self, date: Instant, lease: Duration) {
        self.votes.grants.cover_by_witness(date + self.cfg.device_poll * 2 + lease);
    }

    /// Another member has answered a frame of this view that was sent at `sent_at`. In a pair, that
    /// shows that no other part has a long lease for which the witness would have to wait (W-19).
    pub(crate) fn on_member_answer(&mut self, now: Instant, sent_at: Instant) {
        let agreement = &self.votes.agreement;
        if self.device_counts_from(now).is_some()
            && agreement.members.len() == 2
            && self.cfg.rules.covers_all_leases(&agreement.vote_state, &agreement.members)
        {
            let usual_wait = self.cfg.timing.witness_wait(self.cfg.device_poll);
            self.votes.device.skip_earlier_leases(sent_at, usual_wait);
            self.count_device(now);
        }
    }

    /// This node has no quorum device any more.
    pub const fn forget_device(&mut self) {
        (self.votes.device.is_foreign, self.votes.device.clear_at) = (false, None);
        self.votes.grants.forget_witness();
    }

    /// Whether this node has a quorum device other than the witness.
    pub const fn set_foreign_device(&mut self, is_registered: bool) {
        self.votes.device.is_foreign = is_registered;
    }

    /// Whether a part that misses the switch to `next` could compete for a device by other times
    /// . The witness is not expected, and has the times in its log (W-07).
    pub(crate) fn changes_device_times(&self, next: &ClusterConfig) -> bool {
        let has_room = self.votes.count.majorities.iter().any(|count| count.device_votes(1) > 0);
        next.device_times() != self.cfg.device_times() && has_room && self.has_foreign_device()
    }

    /// Whether the cluster expects a quorum device, or this node has one other than the witness.
    pub(crate) fn has_foreign_device(&self) -> bool {
        let of_nodes = self.cfg.rules.sum(self.cfg.rules.votes.keys().copied());
        let is_expected = self.cfg.rules.expected_votes.max(self.votes.count.expected) > of_nodes;
        is_expected || self.votes.device.is_foreign
    }

    /// Whether the view is eligible only with the witness.
    #[must_use]
    pub fn rests_on_witness(&self) -> bool {
        self.votes.count.eligible
            && !self.votes.device.is_foreign
            && !self.cfg.rules.is_eligible_without_device(&self.votes.agreement)
    }

    /// Whether this node's part has quorum by the device without `others`. Then the device decides
    /// between the two parts.
    pub(crate) fn goes_on_with_device(&self, now: Instant, others: &NodeSet) -> bool {
        let part = match &self.phase {
            Phase::Frozen(frozen) => frozen.propose().nodes(),
            // A node that can send but not receive may be the first to propose. It must not win the
            // tie merely by asking, before the witness has ranked the two sides (W-17).
            _ if self.is_working() && self.is_quorate(now) && !self.has_foreign_device() => {
                self.votes.agreement.members.clone()
            }
            _ => return false,
        };
        let nodes = part.without(others);
        let device = self.votes.device.counted(now);
        device > 0 && self.votes.count.is_majority(&nodes, device)
    }

    /// Whether the quorum device votes for this node.
    #[must_use]
    pub const fn has_device_vote(&self) -> bool {
        self.votes.device.votes() > 0
    }

    /// Counts votes again if those of the device have changed.
    pub(crate) fn count_device(&mut self, now: Instant) {
        let counted = self.votes.device.counted(now);
        if counted == self.votes.count.device || self.view.is_none() {
            return;
        }
        debug!("the quorum device counts {counted} votes now, not {}", self.votes.count.device);
        self.count_votes(now);
        if !self.votes.count.eligible {
            self.votes.lease.drop_lease();
        }
        if self.hub().is_some() {
            self.update_lease(now);
        }
    }

    /// Requests that the cluster expects the votes of this node's quorum device, if it does not
    /// yet. The members must have quorum without the device, so that all of them agree to the
    /// request. Returns whether it was sent.
    pub fn request_device_votes(&mut self, now: Instant, ticket: u64) -> bool {
        let (rules, device) = (&self.cfg.rules, self.votes.device.votes());
        let agreement = self.current_agreement().filter(|_| self.is_quorate(now));
        let agreement = agreement.filter(|agreement| rules.is_eligible_without_device(agreement));
        let change = agreement.and_then(|it| rules.expecting_device(&it.vote_state, device));
        if let Some(change) = change {
            self.request_vote_change(now, ticket, change);
        }
        change.is_some()
    }

    /// Tells the program of the device about a ballot with other members, so that it can vote for
    /// it.
    pub(crate) fn announce_ballot_to_device(&mut self) {
        let Some(propose) = self.phase.proposal() else { return };
        let device = &self.votes.device;
        if !device.follows_rings() || device.knows(propose.ballot) {
            return;
        }
        let stays = |node| !propose.departing.contains(node);
        let members = propose.members.iter().map(|member| member.id);
        let members: Vec<_> = members.filter(|id| stays(id.node)).collect();
        let is_same = self.view.as_ref().is_some_and(|view| view.ids().eq(members.iter().copied()));
        let ballot = propose.ballot;
        if !is_same {
            self.votes.device.announce(ballot);
            let members = members.iter().map(|id| id.node).collect();
            self.emit(Event::DeviceAsked { ballot, members });
        }
    }

    /// If the view of this ballot needs a new vote of the device, returns when it can rely on that
    /// vote: [`Instant::FAR`] until the device has given it. The other members get a moment more
    /// for their votes. The wait also ends with the present vote, which the program does not renew
    /// meanwhile.
    pub(crate) fn awaited_device_vote(
        &self,
        now: Instant,
        propose: &Propose,
        changes: &BallotVoteChanges,
    ) -> Option<Instant> {
        let device = &self.votes.device;
        let has_vote = device.follows_rings() && device.counted(now) > 0;
        let leaves_out = leaves_out_members(self.view.as_ref(), propose);
        if !has_vote || !leaves_out || !self.needs_device(propose, changes) {
            return None;
        }
        let timing = &self.cfg.timing;
        let mut moment = timing.heartbeat_interval;
        if propose.members.len() > 1 {
            // Each member measures the wait for its vote on its own clock, which may be slower. If
            // the view came first, that member would lose its quorum, and its locks with it.
            let wait = timing.witness_wait(self.cfg.device_poll);
            moment += timing.lengthened(wait) - wait;
        }
        Some(device.for_ballot(propose.ballot).map_or(Instant::FAR, |from| from + moment))
    }

    /// Whether the members of the ballot can have quorum only with the votes of the device.
    fn needs_device(&self, propose: &Propose, changes: &BallotVoteChanges) -> bool {
        let nodes = propose.nodes();
        let is_eligible = |device| {
            let agreement = &self.votes.agreement;
            self.cfg.rules.after_ballot(agreement, &nodes, changes, device).eligible
        };
        !is_eligible(0) && is_eligible(self.votes.device.votes())
    }
}
