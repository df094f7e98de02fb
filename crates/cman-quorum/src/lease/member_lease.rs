//! A node's own quorum lease, and the promises with which it supports the leases of others.
//!
//! A node may act only while its lease runs. It gets the lease from a *hub*, which is the member
//! that sends the heartbeats. The hub in turn needs *grants* from a majority. A grant is a reply to
//! a heartbeat that lets the hub count the sender's vote for the length of one lease.
//!
//! Each grant is also a *promise*. Suppose that n2 grants to the hub n1, and n1 is then cut off.
//! n1 keeps acting until the grant expires. So when n2 and n3 form a new *view* (an agreed list of
//! members), n2 reports its promise to n1, and the view waits until that has expired.
//!
//! A daemon that restarts has forgotten to whom it made promises, and is told only when the last
//! one expires. Until then it sends no grants, and assumes that any node may have a lease.

use cman_types::{Instant, MemberId};
use core::time::Duration;
use std::collections::BTreeMap;

use crate::timing::Timing;

/// Until when this node may act, and what it has promised. Where there is no lease or no wait, the
/// time is `Instant::ZERO`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct MemberLease {
    end: Instant,
    /// Until this time, any node may have a lease that `promises` does not account for. This
    /// happens after a restart, and after a change of votes.
    unknown_leases_until: Instant,
    /// After a restart, this node sends no grants until this time.
    wait_until: Instant,
    /// For each hub, the latest end of a lease that relies on this node's grant, or that the hub
    /// has given to this node.
    promises: BTreeMap<MemberId, Instant>,
    /// The latest end of any lease that this node has helped to give, as a member or as a hub.
    promised_until: Instant,
}

impl MemberLease {
    /// Creates the state of a daemon that has just started. `promised_until` is the time by which
    /// all promises of its previous run have expired.
    #[must_use]
    pub const fn new(promised_until: Instant) -> Self {
        Self {
            end: Instant::ZERO,
            unknown_leases_until: promised_until,
            wait_until: promised_until,
            promises: BTreeMap::new(),
            promised_until,
        }
    }

    /// The time that the daemon's next run must pass to [`MemberLease::new`].
    #[must_use]
    pub const fn promised_until(&self) -> Instant {
        self.promised_until
    }

    /// Until when this node may act.
    #[must_use]
    pub const fn end(&self) -> Instant {
        self.end
    }

    /// The time from which this node may send grants.
    #[must_use]
    pub const fn wait_until(&self) -> Instant {
        self.wait_until
    }

    /// Whether the wait after a restart is over.
    #[must_use]
    pub fn may_grant(&self, now: Instant) -> bool {
        now >= self.wait_until
    }

    /// Returns the remaining time of each promise that has not expired, with its hub.
    pub fn promises_left(&self, now: Instant) -> impl Iterator<Item = (MemberId, Duration)> + '_ {
        self.promises
            .iter()
            .filter(move |(_, end)| **end > now)
            .map(move |(&hub, end)| (hub, end.since(now)))
    }

    /// For how much longer any node may have a lease that [`MemberLease::promises_left`] does not
    /// account for. A new view must wait this long if it leaves out any node at all.
    #[must_use]
    pub fn unknown_promise_left(&self, now: Instant) -> Duration {
        self.unknown_leases_until.since(now)
    }

    /// Records a grant to `hub`. The promise runs from the time at which the hub's heartbeat was
    /// received, which is no earlier than the time from which the hub counts the grant.
    pub fn promise(&mut self, hub: MemberId, received_at: Instant, timing: &Timing) {
        self.extend_promise(hub, received_at + timing.lease);
    }

    /// Makes a promise to every node, when the rule for counting votes changes.
    ///
    /// Leases from a majority by the old rule keep running. A majority by the new rule need not
    /// include any node that granted for them, so every node must assume that they exist.
    pub fn promise_to_all(&mut self, now: Instant, timing: &Timing) {
        // An earlier promise may last longer than one lease, if the timeouts have been lowered.
        self.promised_until = self.promised_until.max(now + timing.lease);
        self.unknown_leases_until = self.promised_until;
    }

    /// Takes over the lease that a hub passes on in a heartbeat.
    ///
    /// The heartbeat says how much of the hub's lease was left when it was sent, and which reply of
    /// this node the hub had received by then. The heartbeat may have been delayed for any length
    /// of time, so the lease runs from when this node sent that reply.
    pub fn extend_by_heartbeat(
        &mut self,
        hub: MemberId,
        reply_sent_at: Instant,
        lease_left: Duration,
        timing: &Timing,
    ) {
        if lease_left.is_zero() {
            return;
        }

        let end = reply_sent_at + timing.shortened(lease_left);
        self.end = self.end.max(end);

        // The heartbeat shows that the hub has a lease, so a view without the hub must wait for it,
        // even if this node has sent no grant.
        self.extend_promise(hub, end);
    }

    /// Takes over the lease that this node has computed as a hub. It passes that lease on to
    /// the members, so its next run must wait for the lease as well.
    pub fn extend_to(&mut self, end: Instant) {
        self.end = self.end.max(end);
        self.promised_until = self.promised_until.max(end);
    }

    /// Ends this node's lease at once, for example because it leaves. Its promises still hold.
    pub const fn drop_lease(&mut self) {
        self.end = Instant::ZERO;
    }

    /// Enters a new view. The leases of the members that it leaves out have already expired, so
    /// this node keeps its lease, unless the view cannot have quorum.
    pub fn enter_view(&mut self, now: Instant, can_have_quorum: bool, has_all_nodes: bool) {
        if has_all_nodes {
            // No node is outside the view, so a forgotten promise cannot be supporting a rival
            // partition. `unknown_leases_until` stays, because a member may still have a
            // lease from that promise, and a later view may leave that member out.
            self.wait_until = Instant::ZERO;
        }

        self.promises.retain(|_, end| *end > now);
        if !can_have_quorum {
            self.drop_lease();
        }
    }

    fn extend_promise(&mut self, hub: MemberId, end: Instant) {
        let latest_end = self.promises.entry(hub).or_insert(end);
        *latest_end = end.max(*latest_end);
        self.promised_until = self.promised_until.max(end);
    }
}
