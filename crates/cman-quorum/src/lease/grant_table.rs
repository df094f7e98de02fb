//! The hub's side of the lease.

use cman_types::{Instant, Majority, MemberId, NodeId};
use core::time::Duration;
use std::collections::BTreeMap;

use super::SendTimes;
use crate::{timing::Timing, votes::ViewVotes};

/// The grants that a hub received, and the leases that it gave out. The table outlives views: in
/// the next view, the hub reports the leases that it gave out in this one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct GrantTable {
    sent: SendTimes<u64>,
    newest_heartbeat: u64,
    /// For each member, the send time of the newest heartbeat that it answered with a grant in this
    /// view.
    newest_grants: BTreeMap<MemberId, Instant>,
    /// The votes of those grants by the same send time: few entries, however many members.
    votes_by_heartbeat: BTreeMap<Instant, Tally>,
    /// For each member, the latest end of a lease that this hub gave it.
    outstanding: BTreeMap<MemberId, Instant>,
    /// End of the hub's own lease, by the grants of this view.
    lease_end: Instant,
    /// With a witness: the latest end of a lease that needs its vote (W-14).
    witness_limit: Option<Instant>,
}

/// Votes by each majority that is needed, in the order of [`ViewVotes::majorities`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Tally(Vec<u32>);

impl Tally {
    /// The votes of one node.
    fn of(node: NodeId, votes: &ViewVotes) -> Self {
        Self(votes.majorities.iter().map(|majority| majority.votes_of(node)).collect())
    }

    /// The quorum device votes for the hub. R-172.
    fn with_device(mut self, votes: &ViewVotes) -> Self {
        let of_device = votes.majorities.iter().map(|count| count.device_votes(votes.device));
        self.0.iter_mut().zip(of_device).for_each(|(sum, votes)| *sum = sum.saturating_add(votes));
        self
    }

    fn add(&mut self, other: &Self) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        self.0.iter_mut().zip(&other.0).for_each(|(sum, votes)| *sum = sum.saturating_add(*votes));
    }

    fn subtract(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(sum, votes)| *sum = sum.saturating_sub(*votes));
    }

    fn reaches(&self, majorities: &[Majority]) -> bool {
        let needed = majorities.iter().map(|majority| majority.needed);
        needed.zip(self.0.iter().copied().chain(core::iter::repeat(0))).all(|(n, sum)| sum >= n)
    }
}

impl GrantTable {
    /// A hub begins anew. Grants of another view do not count, because they do not protect new
    /// members. The leases given out before stay recorded.
    pub fn forget_grants(&mut self, now: Instant) {
        self.newest_grants.clear();
        self.votes_by_heartbeat.clear();
        self.lease_end = Instant::ZERO;
        self.outstanding.retain(|_, until| *until > now);
    }

    /// The number for a heartbeat that is sent now.
    pub fn next_heartbeat(&mut self, now: Instant) -> u64 {
        self.newest_heartbeat = self.newest_heartbeat.wrapping_add(1).max(1);
        self.sent.record(self.newest_heartbeat, now);
        self.newest_heartbeat
    }

    /// The number of the newest heartbeat, for a repetition to a single member.
    #[must_use]
    pub const fn newest_heartbeat(&self) -> u64 {
        self.newest_heartbeat
    }

    /// A member of this view answered. From now on, heartbeats may give it a lease. `granted` is
    /// the number of the heartbeat that it answers, if the answer is a grant.
    pub fn record_reply(
        &mut self,
        now: Instant,
        member: MemberId,
        granted: Option<u64>,
        votes: &ViewVotes,
        timing: &Timing,
    ) {
        // An earlier lease may have been longer: an administrator can lower the token.
        let until = now + timing.lease;
        let latest = self.outstanding.entry(member).or_insert(until);
        *latest = until.max(*latest);
        let Some(sent) = granted.and_then(|number| self.sent.sent_at(number)) else { return };
        let before = self.newest_grants.get(&member).copied();
        if before.is_some_and(|before| before >= sent) {
            return;
        }
        let grant = Tally::of(member.node, votes);
        self.newest_grants.insert(member, sent);
        self.votes_by_heartbeat.entry(sent).or_default().add(&grant);
        if let Some(before) = before
            && let Some(left) = self.votes_by_heartbeat.get_mut(&before)
        {
            // A change that is complete needs no earlier majorities any more.
            left.0.truncate(votes.majorities.len());
            left.subtract(&grant);
            if left.0.iter().all(|&sum| sum == 0) {
                self.votes_by_heartbeat.remove(&before);
            }
        }
        debug_assert!(
            self.votes_by_heartbeat.len() <= self.newest_grants.len(),
            "only the newest grant of each member counts"
        );
    }

    /// Whether this member has granted in this view.
    #[must_use]
    pub fn has_granted(&self, member: &MemberId) -> bool {
        self.newest_grants.contains_key(member)
    }

    /// When the newest heartbeat was sent that this member has answered with a grant in this view.
    #[must_use]
    pub fn granted_at(&self, member: &MemberId) -> Option<Instant> {
        self.newest_grants.get(member).copied()
    }

    /// The log of the witness makes other nodes wait for leases that end by this time (W-14).
    pub fn cover_by_witness(&mut self, until: Instant) {
        self.witness_limit = self.witness_limit.max(Some(until));
    }

    /// The device changes, so what an earlier witness has covered says nothing any more.
    pub const fn forget_witness(&mut self) {
        self.witness_limit = None;
    }

    /// Computes until when the hub's lease runs. It counts from the sending of the heartbeat that a
    /// quorum answered. `own_grant`: whether the hub itself may grant now.
    pub fn update_lease(
        &mut self,
        now: Instant,
        me: MemberId,
        own_grant: bool,
        votes: &ViewVotes,
        timing: &Timing,
    ) -> Instant {
        if !votes.eligible {
            self.lease_end = Instant::ZERO;
            return self.lease_end;
        }
        let end_with = |own: Tally| {
            let own = own_grant.then_some((now, &own)).into_iter();
            let others = self.votes_by_heartbeat.iter().rev().map(|(&sent, tally)| (sent, tally));
            let mut total = Tally::default();
            let quorum_at = own.chain(others).find_map(|(at, granted)| {
                total.add(granted);
                total.reaches(&votes.majorities).then_some(at)
            });
            quorum_at.map_or(Instant::ZERO, |at| at + timing.shortened(timing.lease))
        };
        let mut end = end_with(Tally::of(me.node, votes).with_device(votes));
        if let Some(limit) = self.witness_limit.filter(|&limit| limit < end) {
            end = limit.max(end_with(Tally::of(me.node, votes)));
        }
        self.lease_end = self.lease_end.max(end);
        debug_assert!(self.lease_end <= now + timing.lease, "a lease lasts as long as its grants");
        self.lease_end
    }

    /// End of the lease that [`GrantTable::update_lease`] computed.
    #[must_use]
    pub const fn lease_end(&self) -> Instant {
        self.lease_end
    }

    /// How long the leases may still last that this hub gave to members for which `lost` holds
    ///
    pub fn outstanding_leases(
        &self,
        now: Instant,
        lost: impl Fn(&MemberId) -> bool,
    ) -> Vec<(NodeId, Duration)> {
        self.outstanding
            .iter()
            .filter(|(member, until)| **until > now && lost(member))
            .map(|(member, until)| (member.node, until.since(now)))
            .collect()
    }
}
