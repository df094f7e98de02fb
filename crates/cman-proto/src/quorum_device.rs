//! Counts the vote of a *quorum device*, a voter that is not a node and that breaks ties.
//!
//! A program on each node polls the device, and tells the engine whether it votes for that node.
//! The *witness* is cman's own device, a log of records on shared storage. Any other is a *foreign*
//! device. Most devices vote for one *ring* at a time: a series of views with the same members.
//!
//! A new vote does not count at once. Suppose that n1 and n2 are split, and the device gives its
//! vote to n1. n2 may not have noticed, and may still have a *lease*, a permission to act, that
//! rests on the earlier vote. So n1 waits until that lease must have ended. If n1's *ballot*, its
//! proposed view, needs the new vote for quorum, then the ballot waits too, and n1 keeps quorum in
//! the old view meanwhile.

use cman_quorum::{BallotVoteChanges, ClusterConfig};
use cman_types::{Instant, NodeSet};
use cman_wire::frame::Propose;
use core::time::Duration;
use tracing::debug;

use crate::{
    engine::Engine, event::Event, state::device_vote::DeviceScope, view_change::leaves_out_members,
};

impl Engine {
    /// Reports how many votes the device gives to this node. If this is the result of a poll,
    /// `cast` says what the device has voted for, and 0 votes mean that it votes against this node.
    /// Without a poll, 0 votes mean that the device is gone, or was not polled in time.
    pub fn set_device_votes(&mut self, now: Instant, votes: u32, cast: Option<DeviceScope>) {
        self.begin_input(now);
        let from = self.new_vote_counts_from(now, cast);
        let device = &mut self.votes.device;
        match cast {
            _ if votes == 0 => {
                let is_gone = cast.is_none();
                device.withdraw(is_gone);
            }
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
        // `clear_at` is set only if the device is the witness. It is when the leases end that rest
        // on earlier records in the witness's log (W-07).
        if let Some(clear_at) = self.votes.device.clear_at {
            return clear_at.max(now + self.cfg.timing.witness_wait(self.cfg.device_poll));
        }

        // A device that votes for rings can move its vote without asking the loser. The loser's
        // program may need half a poll period to notice, and its last poll stays valid for two more
        // periods. The loser's last lease may begin at the very end of these five half periods. For
        // a device that votes for single nodes, only the lease is waited for.
        let half_periods = if scope == Some(DeviceScope::Node) { 0 } else { 5 };
        now + self.cfg.device_poll * half_periods / 2 + self.cfg.timing.lease
    }

    /// Reports until when other nodes may still act on earlier records in the witness's log. A new
    /// vote of the witness does not count before then.
    pub const fn set_witness_clear_at(&mut self, clear_at: Instant) {
        self.votes.device.clear_at = Some(clear_at);
    }

    /// Reports that at the time `date`, the witness's last record allowed for leases of the length
    /// `lease`. A side that takes the vote later waits for that long, plus the two poll periods for
    /// which a vote stays valid. So a lease that depends on the witness may last until then (W-14).
    pub fn cover_by_witness(&mut self, date: Instant, lease: Duration) {
        self.votes.grants.cover_by_witness(date + self.cfg.device_poll * 2 + lease);
    }

    /// Another member has answered a frame of this view that was sent at `sent_at`.
    ///
    /// During a maintenance, in which the operator has lengthened the timeouts, leases last for
    /// minutes, and a new vote of the witness has to wait as long for a possible other side. But in
    /// a cluster of two, an answer from the partner proves that there is no other side, so the
    /// usual short wait is enough (W-19).
    pub(crate) fn on_member_answer(&mut self, now: Instant, sent_at: Instant) {
        let is_vote_waiting = self.device_counts_from(now).is_some();
        let agreement = &self.votes.agreement;
        // The view must have two members, and no node outside it may be able to hold a lease.
        if is_vote_waiting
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
        let is_gone = true;
        self.votes.device.withdraw(is_gone);
        self.votes.device.is_foreign = false;
        self.votes.device.clear_at = None;
        self.votes.grants.forget_witness();
    }

    /// Reports whether this node has a foreign device.
    pub const fn set_foreign_device(&mut self, is_registered: bool) {
        self.votes.device.is_foreign = is_registered;
    }

    /// Whether a switch to the configuration `next` changes the waits for a foreign device whose
    /// vote can count. A node that missed the switch would keep the old waits, and both sides of a
    /// split could then count the vote at once. The witness has no such problem, because
    /// its log records the waits (W-07).
    pub(crate) fn changes_device_times(&self, next: &ClusterConfig) -> bool {
        // Where the nodes cannot tie, for example among three equal nodes, not even a single vote
        // of a device counts.
        let can_count = self.votes.count.majorities.iter().any(|rule| rule.device_votes(1) > 0);
        next.device_times() != self.cfg.device_times() && can_count && self.has_foreign_device()
    }

    /// Whether this node has a foreign device, or the cluster expects more votes than its nodes
    /// have. Such extra votes must belong to a foreign device, because the witness's vote is never
    /// part of the expected votes.
    pub(crate) fn has_foreign_device(&self) -> bool {
        let node_votes = self.cfg.rules.sum(self.cfg.rules.votes.keys().copied());
        let expected_votes = self.cfg.rules.expected_votes.max(self.votes.count.expected);
        expected_votes > node_votes || self.votes.device.is_foreign
    }

    /// Whether the view has enough votes for quorum only because of the witness.
    #[must_use]
    pub fn rests_on_witness(&self) -> bool {
        self.votes.count.eligible
            && !self.votes.device.is_foreign
            && !self.cfg.rules.is_eligible_without_device(&self.votes.agreement)
    }

    /// Whether this node's side has quorum without `others`, counting the device's present vote. If
    /// so, it need not give way to them, and can let the device decide between the two sides.
    pub(crate) fn has_device_quorum_without(&self, now: Instant, others: &NodeSet) -> bool {
        let side = if let Some(propose) = self.phase.proposal() {
            propose.nodes()
        } else if self.is_working() && self.is_quorate(now) && !self.has_foreign_device() {
            // This side has no ballot yet, because the other side was quicker. But a node with a
            // faulty network may well be the first to propose. The witness prefers the healthy
            // side, so it should get to decide (W-17).
            self.votes.agreement.members.clone()
        } else {
            return false;
        };

        let nodes = side.without(others);
        let device = self.votes.device.counted(now);
        device > 0 && self.votes.count.is_majority(&nodes, device)
    }

    /// Whether the quorum device votes for this node.
    #[must_use]
    pub const fn has_device_vote(&self) -> bool {
        self.votes.device.votes() > 0
    }

    /// Counts the view's votes again, if the device's vote has begun or ceased to count.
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

    /// A device's votes count only as far as the cluster's expected votes include them. If they do
    /// not yet, this asks the coordinator to raise the expected votes, and returns `true`. The
    /// outcome is reported later, with the `ticket`.
    ///
    /// It asks only while the members have quorum without the device. Each member sees only its own
    /// device, and all of them must come to the same answer.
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

        let proposed = propose.members.iter().map(|member| member.id);
        let staying: Vec<_> = proposed.filter(|id| !propose.departing.contains(id.node)).collect();
        let is_same_ring =
            self.view.as_ref().is_some_and(|view| view.ids().eq(staying.iter().copied()));
        if is_same_ring {
            return;
        }

        let ballot = propose.ballot;
        self.votes.device.announce(ballot);
        let members = staying.iter().map(|id| id.node).collect();
        self.emit(Event::DeviceAsked { ballot, members });
    }

    /// Returns `None` if this ballot need not wait for a new vote of the device. Otherwise returns
    /// until when it waits, which is [`Instant::FAR`] as long as the device has not voted.
    ///
    /// A ballot waits if it needs the device for quorum, and leaves out members that may still use
    /// the present vote. The wait ends early if that vote expires, because there is then no quorum
    /// left to preserve.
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
            // The programs of a foreign device pass the vote on at unrelated times.
            if device.is_foreign {
                margin += self.cfg.device_poll / 2;
            }
        }
        Some(device.for_ballot(propose.ballot).map_or(Instant::FAR, |from| from + margin))
    }

    /// Whether the members of the ballot can have quorum only with the votes of the device.
    fn needs_device(&self, propose: &Propose, changes: &BallotVoteChanges) -> bool {
        let nodes = propose.nodes();
        let has_enough_votes_with = |device_votes| {
            let agreement = &self.votes.agreement;
            self.cfg.rules.after_ballot(agreement, &nodes, changes, device_votes).eligible
        };
        !has_enough_votes_with(0) && has_enough_votes_with(self.votes.device.votes())
    }
}
