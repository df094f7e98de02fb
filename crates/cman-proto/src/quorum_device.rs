//! Counts the vote of a *quorum device*, a voter that is not a node and that breaks ties.
//!
//! A program on each node polls the device, and tells the engine whether it votes for that node.
//! The *witness* is cman's own device, a log of records on shared storage. Any other is a *foreign*
//! device. Most devices vote for one *ring* at a time: a series of views with the same members.
//!
//! A new vote does not count at once. Suppose that n1 and n2 are split, and the device gives its
//! vote to n1. n2 may not have noticed, and may still have a lease that rests on the earlier vote.
//! So n1 waits until that lease must have ended. If n1's *ballot*, its proposed view, needs the new
//! vote for quorum, then the ballot waits too, and n1 keeps quorum in the old view meanwhile.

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
    /// Reports how many votes the device gives to this node. If this is the result of a poll,
    /// `cast` says what the device has voted for. A poll with 0 votes means that the device votes
    /// against this node, while 0 votes without a poll mean that there is no device any more.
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

        // The ballot under way may have been waiting for this vote.
        self.advance(now);
        self.end_input(now);
    }

    /// When a vote that is cast now begins to count. Until then, nodes on the other side of a split
    /// may have a lease that rests on an earlier vote.
    fn new_vote_counts_from(&self, now: Instant, scope: Option<DeviceScope>) -> Instant {
        if let Some(clear_at) = self.votes.device.clear_at {
            return clear_at.max(now + self.cfg.timing.witness_wait(self.cfg.device_poll));
        }

        // The server of a device that votes for rings may move its vote half a poll period before
        // the loser's program notices that it has lost the server. The result of that program's
        // last poll stays valid for two more periods, and a lease may begin at the very end of
        // them.
        let half_periods = if scope == Some(DeviceScope::Node) { 0 } else { 5 };
        now + self.cfg.device_poll * half_periods / 2 + self.cfg.timing.lease
    }

    /// Reports until when nodes may still act on earlier records of the witness than the one on
    /// which its next votes rest.
    pub const fn set_witness_clear_at(&mut self, clear_at: Instant) {
        self.votes.device.clear_at = Some(clear_at);
    }

    /// At `date`, the witness's last record allowed for leases of the length `lease`. A later
    /// winner will wait for that long, plus the two poll periods for which a vote stays valid, so
    /// leases that rest on the witness may run until then (W-14).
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
        self.votes.device.is_foreign = false;
        self.votes.device.clear_at = None;
        self.votes.grants.forget_witness();
    }

    /// Whether this node has a quorum device other than the witness.
    pub const fn set_foreign_device(&mut self, is_registered: bool) {
        self.votes.device.is_foreign = is_registered;
    }

    /// Whether `next` changes the times by which nodes wait for a foreign device whose vote
    /// matters. Nodes that miss the switch would then compete for the vote with other times than
    /// the rest. The witness has no such problem, because its log records the times (W-07).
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

    /// Whether the view has enough votes for quorum only because of the witness.
    #[must_use]
    pub fn rests_on_witness(&self) -> bool {
        self.votes.count.eligible
            && !self.votes.device.is_foreign
            && !self.cfg.rules.is_eligible_without_device(&self.votes.agreement)
    }

    /// Whether this node's side would have quorum without `others`, with the device's present vote.
    /// If so, it need not give way to them, and can let the device decide between the two sides.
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
        let rules = &self.cfg.rules;
        let Some(agreement) = self.current_agreement() else { return false };
        if !self.is_quorate(now) || !rules.is_eligible_without_device(agreement) {
            return false;
        }

        let device = self.votes.device.votes();
        let Some(change) = rules.expecting_device(&agreement.vote_state, device) else {
            return false;
        };
        self.request_vote_change(now, ticket, change);
        true
    }

    /// Tells the device's program about a ballot that changes the members, and so begins a new ring
    /// for which the device has to vote.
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

    /// Returns `None` if this ballot need not wait for a new vote of the device. Otherwise returns
    /// until when it waits, which is [`Instant::FAR`] as long as the device has not voted.
    ///
    /// The wait also ends if the present vote expires, because there is then no quorum left to
    /// preserve.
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

        // The other members get their votes at slightly different times, so allow a margin.
        let timing = &self.cfg.timing;
        let mut margin = timing.heartbeat_interval;
        if propose.members.len() > 1 {
            // Each member measures the wait for its vote on its own clock, which may be slower. If
            // the view came first, that member would lose its quorum, and its locks with it.
            let wait = timing.witness_wait(self.cfg.device_poll);
            margin += timing.lengthened(wait) - wait;
        }
        Some(device.for_ballot(propose.ballot).map_or(Instant::FAR, |from| from + margin))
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
