//! A node's own side of the lease: until when it may act, and what it promised.

use cman_types::{Instant, MemberId};
use core::time::Duration;
use std::collections::BTreeMap;

use crate::timing::Timing;

/// Until when this node may act, and what it promised to hubs.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct MemberLease {
    end: Instant,
    /// Until when any member may have a lease that no promise to a hub covers: by a grant of a
    /// former incarnation, or by an earlier count of votes.
    unknown_until: Instant,
    /// Until when this node does not grant, because of a former incarnation.
    wait_until: Instant,
    /// For each hub, until when leases may run that it gave with a grant of this node, or to this
    /// node.
    promises: BTreeMap<MemberId, Instant>,
    /// The latest end of a lease that this node has helped to give, also as a hub.
    promised_until: Instant,
}

impl MemberLease {
    /// A node that starts does not grant while a promise of a former incarnation may hold.
    #[must_use]
    pub const fn new(promised_until: Instant) -> Self {
        Self {
            end: Instant::ZERO,
            unknown_until: promised_until,
            wait_until: promised_until,
            promises: BTreeMap::new(),
            promised_until,
        }
    }

    /// Until when leases may run that this node has helped to give. The next incarnation must not
    /// grant before.
    #[must_use]
    pub const fn promised_until(&self) -> Instant {
        self.promised_until
    }

    /// Until when this node may act.
    #[must_use]
    pub const fn end(&self) -> Instant {
        self.end
    }

    /// When this node may grant.
    #[must_use]
    pub const fn wait_until(&self) -> Instant {
        self.wait_until
    }

    /// Whether this node may grant now.
    #[must_use]
    pub fn may_grant(&self, now: Instant) -> bool {
        now >= self.wait_until
    }

    /// How long any member may still have a lease that no promise to a hub covers.
    #[must_use]
    pub fn unknown_promise_left(&self, now: Instant) -> Duration {
        self.unknown_until.since(now)
    }

    /// Gives up the lease, because the node leaves or was evicted.
    pub const fn drop_lease(&mut self) {
        self.end = Instant::ZERO;
    }

    /// Promises one lease to a hub whose heartbeat was received at `received`.
    pub fn promise(&mut self, hub: MemberId, received: Instant, timing: &Timing) {
        self.promise_until(hub, received + timing.lease);
    }

    /// Votes count in another way from now on. The leases of any member may rest on grants of which
    /// no quorum by the new count knows, also on those of an earlier, longer token.
    pub fn promise_to_all(&mut self, now: Instant, timing: &Timing) {
        self.promised_until = self.promised_until.max(now + timing.lease);
        self.unknown_until = self.promised_until;
    }

    /// A hub's heartbeat gives a lease of length `left`, and echoes our reply sent at `echoed`. The
    /// lease counts from our own sending: the heartbeat may have been on its way for long.
    pub fn extend_by_heartbeat(
        &mut self,
        hub: MemberId,
        echoed: Instant,
        left: Duration,
        timing: &Timing,
    ) {
        if !left.is_zero() {
            let end = echoed + timing.shortened(left);
            self.promise_until(hub, end);
            self.end = self.end.max(end);
        }
    }

    fn promise_until(&mut self, hub: MemberId, until: Instant) {
        let promise = self.promises.entry(hub).or_insert(until);
        *promise = until.max(*promise);
        self.promised_until = until.max(self.promised_until);
    }

    /// At a hub, the lease that it computed from the grants is its own.
    pub fn extend_to(&mut self, end: Instant) {
        self.end = self.end.max(end);
        self.promised_until = end.max(self.promised_until);
    }

    /// How long each promise to a hub still lasts.
    pub fn promises_left(&self, now: Instant) -> impl Iterator<Item = (MemberId, Duration)> + '_ {
        self.promises
            .iter()
            .filter(move |(_, until)| **until > now)
            .map(move |(&hub, until)| (hub, until.since(now)))
    }

    /// A view is installed. The lease of each excluded member has ended before, so the own
    /// one runs on, unless the view can't have quorum. `all_here`: no absent node can have one.
    pub fn enter_view(&mut self, now: Instant, eligible: bool, all_here: bool) {
        if all_here {
            // A later proposer waits for the unknown promises before it leaves a member out.
            self.wait_until = Instant::ZERO;
        }
        self.promises.retain(|_, until| *until > now);
        if !eligible {
            self.drop_lease();
        }
    }
}
