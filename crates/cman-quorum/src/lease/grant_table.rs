//! Computes the quorum lease of a *hub*, which is the member that sends the heartbeats.
//!
//! A member can answer a heartbeat with a *grant*, which lets the hub count its vote for the length
//! of one lease. The hub's lease runs from the latest time for which it has grants from a majority.
//! Each grant is dated by when the hub *sent* the heartbeat, so that a delay in the network can
//! only shorten the lease.
//!
//! Suppose that n1 is the hub of five nodes, and the time is 500 ms. n1 counts its own vote as of
//! now. n2 has answered the heartbeat sent at 450 ms, and n3 the one sent at 300 ms. These three
//! are a majority, so the lease runs from 300 ms.
//!
//! While the votes are being changed, a lease needs a majority both by the new rule for counting
//! votes and by the old ones. So a [`Tally`] of votes has one sum for each rule.
//!
//! The hub passes its lease on to the members, and remembers until when each may have one. A later
//! *view* (an agreed list of members) that leaves a member out must wait until then.

use cman_types::{Instant, Majority, MemberId, NodeId};
use core::time::Duration;
use std::collections::BTreeMap;

use super::SendTimes;
use crate::{timing::Timing, votes::ViewVotes};

/// The grants that a hub has received in the current view, and the leases that it has given out in
/// any view.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct GrantTable {
    heartbeat_times: SendTimes<u64>,
    newest_heartbeat: u64,
    /// The date of each member's newest grant.
    newest_grants: BTreeMap<MemberId, Instant>,
    /// The votes of `newest_grants`, summed up by date. Most members answer the same few
    /// heartbeats, so this stays short even in a large cluster.
    votes_by_date: BTreeMap<Instant, Tally>,
    /// For each member, the time by which every lease that this hub has given it has expired.
    given_leases: BTreeMap<MemberId, Instant>,
    /// The end of the hub's own lease, or `Instant::ZERO` if this view has not given it one.
    lease_end: Instant,
    /// See [`GrantTable::cover_by_witness`].
    witness_limit: Option<Instant>,
}

impl GrantTable {
    /// Discards all grants when a new view begins, or when this node becomes a hub again.
    ///
    /// Suppose that n4 has just joined. n2 gave its last grant in a view without n4, and may never
    /// learn of the new view. It would then not wait for n4's lease when it helps to form the next
    /// one. So a lease in the new view must not rest on that grant.
    ///
    /// The leases that were given out keep running, so they stay recorded until they expire.
    pub fn forget_grants(&mut self, now: Instant) {
        self.newest_grants.clear();
        self.votes_by_date.clear();
        self.lease_end = Instant::ZERO;
        self.given_leases.retain(|_, end| *end > now);
    }

    /// Records that a heartbeat is sent now, and returns its number, which is never 0.
    pub fn next_heartbeat(&mut self, now: Instant) -> u64 {
        self.newest_heartbeat = self.newest_heartbeat.wrapping_add(1).max(1);
        self.heartbeat_times.record(self.newest_heartbeat, now);
        self.newest_heartbeat
    }

    /// The number that [`GrantTable::next_heartbeat`] returned last.
    #[must_use]
    pub const fn newest_heartbeat(&self) -> u64 {
        self.newest_heartbeat
    }

    /// Records a member's reply. If the reply carries a grant, `granted_heartbeat` is the number of
    /// the heartbeat that it answers.
    pub fn record_reply(
        &mut self,
        now: Instant,
        member: MemberId,
        granted_heartbeat: Option<u64>,
        votes: &ViewVotes,
        timing: &Timing,
    ) {
        // Any reply, even without a grant, lets the next heartbeats give this member a lease. That
        // lease runs from the sending of the reply, so it ends by `new_end`. An earlier lease may
        // end later, if the timeouts have been lowered since.
        let new_end = now + timing.lease;
        let latest_end = self.given_leases.entry(member).or_insert(new_end);
        *latest_end = new_end.max(*latest_end);

        if let Some(number) = granted_heartbeat
            && let Some(sent_at) = self.heartbeat_times.sent_at(number)
        {
            self.record_grant(member, sent_at, votes);
        }
    }

    /// Moves the member's votes from the date of its previous grant to `date`.
    fn record_grant(&mut self, member: MemberId, date: Instant, votes: &ViewVotes) {
        let previous_date = self.granted_at(&member);
        if previous_date.is_some_and(|previous| previous >= date) {
            // The reply is a duplicate, or was overtaken by a newer one.
            return;
        }

        let member_votes = Tally::of_node(member.node, votes);
        self.newest_grants.insert(member, date);
        self.votes_by_date.entry(date).or_default().add(&member_votes);

        if let Some(previous_date) = previous_date
            && let Some(tally) = self.votes_by_date.get_mut(&previous_date)
        {
            // While votes are being changed, a tally has further sums for the old rules, after the
            // sum for the current one. If the change has been completed since, they are dropped
            // here, because the tally could otherwise never become zero.
            tally.sums.truncate(votes.majorities.len());
            tally.subtract(&member_votes);
            if tally.is_zero() {
                self.votes_by_date.remove(&previous_date);
            }
        }

        debug_assert!(
            self.votes_by_date.len() <= self.newest_grants.len(),
            "only the newest grant of each member counts"
        );
    }

    /// Whether the member has sent a grant in this view.
    #[must_use]
    pub fn has_granted(&self, member: &MemberId) -> bool {
        self.newest_grants.contains_key(member)
    }

    /// The date of the member's newest grant in this view.
    #[must_use]
    pub fn granted_at(&self, member: &MemberId) -> Option<Instant> {
        self.newest_grants.get(member).copied()
    }

    /// Allows leases that depend on the witness to last up to `until`.
    ///
    /// The *witness* is a quorum device, which means a voter that is not a node. It can move its
    /// vote to the other half of a split cluster without this hub's knowledge. That half waits only
    /// until the given time, so a lease that needs the vote must not last any longer (W-14).
    pub fn cover_by_witness(&mut self, until: Instant) {
        self.witness_limit = self.witness_limit.max(Some(until));
    }

    /// Removes the limit of [`GrantTable::cover_by_witness`], when the quorum device is replaced.
    pub const fn forget_witness(&mut self) {
        self.witness_limit = None;
    }

    /// Extends the hub's lease as far as the grants allow, and returns its end.
    ///
    /// The hub counts its own vote, and the quorum device's, only if `hub_may_grant`. That is false
    /// shortly after a restart, for example, when it may still be bound by grants that it forgot.
    pub fn update_lease(
        &mut self,
        now: Instant,
        hub: MemberId,
        hub_may_grant: bool,
        votes: &ViewVotes,
        timing: &Timing,
    ) -> Instant {
        if !votes.eligible {
            // This view cannot have quorum, even if all its members grant.
            self.lease_end = Instant::ZERO;
            return self.lease_end;
        }

        let end_with = |hub_votes: &Tally| {
            let own_grant = if hub_may_grant { Some((now, hub_votes)) } else { None };
            match self.majority_date(own_grant, votes) {
                // The lease is shortened a little, because the members' clocks may run faster.
                Some(date) => date + timing.shortened(timing.lease),
                None => Instant::ZERO,
            }
        };
        let hub_alone = Tally::of_node(hub.node, votes);
        let mut hub_and_device = Tally::of_device(votes);
        hub_and_device.add(&hub_alone);

        let mut end = end_with(&hub_and_device);
        if let Some(limit) = self.witness_limit
            && end > limit
        {
            // Beyond the witness's limit, the lease lasts only if the nodes alone support it.
            end = limit.max(end_with(&hub_alone));
        }

        self.lease_end = self.lease_end.max(end);
        debug_assert!(self.lease_end <= now + timing.lease, "a lease lasts as long as its grants");
        self.lease_end
    }

    /// Adds up the grants from the newest to the oldest, beginning with the hub's own, and returns
    /// the date of the one that completes a majority.
    fn majority_date(
        &self,
        own_grant: Option<(Instant, &Tally)>,
        votes: &ViewVotes,
    ) -> Option<Instant> {
        let member_grants = self.votes_by_date.iter().rev().map(|(&date, tally)| (date, tally));

        let mut total = Tally::default();
        for (date, tally) in own_grant.into_iter().chain(member_grants) {
            total.add(tally);
            if total.reaches(&votes.majorities) {
                return Some(date);
            }
        }
        None
    }

    /// What [`GrantTable::update_lease`] returned last in this view.
    #[must_use]
    pub const fn lease_end(&self) -> Instant {
        self.lease_end
    }

    /// For each member that a new view leaves out, returns how much longer a lease from this hub
    /// may last. Members whose leases have expired are omitted.
    pub fn outstanding_leases(
        &self,
        now: Instant,
        is_left_out: impl Fn(&MemberId) -> bool,
    ) -> Vec<(NodeId, Duration)> {
        self.given_leases
            .iter()
            .filter(|(member, end)| **end > now && is_left_out(member))
            .map(|(member, end)| (member.node, end.since(now)))
            .collect()
    }
}

/// The votes of a set of voters, by each rule for counting them. There is normally only one rule.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Tally {
    /// In the order of [`ViewVotes::majorities`]. A missing sum counts as 0.
    sums: Vec<u32>,
}

impl Tally {
    fn of_node(node: NodeId, votes: &ViewVotes) -> Self {
        Self { sums: votes.majorities.iter().map(|rule| rule.votes_of(node)).collect() }
    }

    /// The votes that the quorum device currently gives to this hub, if there is one.
    fn of_device(votes: &ViewVotes) -> Self {
        Self { sums: votes.majorities.iter().map(|rule| rule.device_votes(votes.device)).collect() }
    }

    fn add(&mut self, other: &Self) {
        if self.sums.len() < other.sums.len() {
            self.sums.resize(other.sums.len(), 0);
        }
        for (sum, &votes) in self.sums.iter_mut().zip(&other.sums) {
            *sum = sum.saturating_add(votes);
        }
    }

    fn subtract(&mut self, other: &Self) {
        for (sum, &votes) in self.sums.iter_mut().zip(&other.sums) {
            *sum = sum.saturating_sub(votes);
        }
    }

    fn is_zero(&self) -> bool {
        self.sums.iter().all(|&sum| sum == 0)
    }

    /// Whether these votes are a majority by every rule.
    fn reaches(&self, rules: &[Majority]) -> bool {
        rules.iter().enumerate().all(|(index, rule)| {
            let sum = self.sums.get(index).copied().unwrap_or(0);
            sum >= rule.needed
        })
    }
}
