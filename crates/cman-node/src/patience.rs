//! Reports how long an outage this node would tolerate at present, and which waits are running.
//!
//! An operator can announce a *maintenance*, for which the cluster lengthens its *leases*, the
//! time-limited permissions to act, and its *token timeout*, the silence after which a member
//! counts as dead. Neither the start nor the end of a maintenance takes effect at once. At
//! the start, a node first has to obtain a long lease. At the end, the long leases that were
//! already given have to expire before a failover can be fast again. Tools show the
//! remaining times, and wait for them to pass.
//!
//! The *witness* is a tie-breaker: a log on shared storage, whose last record names the nodes that
//! have its vote.

use cman_types::{Instant, NodeSet};
use core::time::Duration;

use crate::{input::NodeConfig, node::Node, outages::Outage};

/// The progress of the timeouts on one node. A wait that is not running has the length zero.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Patience {
    /// Whether this node would keep quorum through an outage of [`crate::Timing::tolerance`].
    pub has_long_lease: bool,
    /// Whether it would keep quorum through such an outage only while it can reach the storage of
    /// the witness.
    pub needs_witness: bool,
    /// The members whose heartbeats are overdue. Only the coordinator observes all members.
    pub late: NodeSet,
    /// The time until the late members can be removed, at the earliest.
    pub removal_in: Duration,
    /// The time until earlier, longer timeouts no longer delay a failover.
    pub normal_in: Duration,
    /// The time until all leases that this node has helped to renew have expired.
    pub promised_for: Duration,
    /// The time until this node, after its start, may help to renew leases again. It is zero unless
    /// the wait is longer than it would be without a maintenance.
    pub grants_in: Duration,
    /// The time until a new vote of the witness counts. Outside a maintenance, it is zero unless
    /// the wait is longer than usual.
    pub witness_in: Duration,
    /// For how long the view change in progress has been holding messages back.
    pub ballot_age: Option<Duration>,
    /// The members that this view change removes. With a witness, that takes several seconds.
    pub unresponsive: NodeSet,
    /// The time since the members last changed or this node gained quorum, whichever came later.
    pub stable_for: Duration,
    /// The last period in which this node received nothing from any other node.
    pub last_outage: Option<Outage>,
}

impl Node {
    /// Returns the progress of this node's timeouts.
    #[must_use]
    pub fn patience(&self, now: Instant) -> Patience {
        let engine = &self.engine;
        let timing = engine.timing();

        // After a restart or a change of the votes, this node cannot tell whose leases it has
        // helped to renew. So it may remove no member until all such leases have expired. Only a
        // wait beyond the present length of a lease is reported.
        let old_leases_end_in = if_longer_than(timing.lease, engine.unknown_promise_left(now));
        let long_timeouts_end_at = engine.long_leases_until().max(self.log_settles_at);

        // A tenure is an uninterrupted stretch of quorum, and its id is the time when it began.
        let quorate_since = self.tenure().map(Instant::from_nanos);
        let changed_at = self.shown_views.installed_at().max(quorate_since);

        Patience {
            has_long_lease: self.has_long_lease(now),
            // A sole vote, which no other node can take, is renewed without the storage.
            needs_witness: engine.rests_on_witness() && self.sole_vote.is_none(),
            late: engine.late_members(now),
            removal_in: engine.earliest_removal(now).since(now).max(old_leases_end_in),
            normal_in: long_timeouts_end_at.since(now).max(old_leases_end_in),
            promised_for: engine.promised_until().since(now),
            grants_in: if_longer_than(timing.usual_token, engine.grants_from().since(now)),
            witness_in: self.unusual_wait_for_witness(now),
            ballot_age: engine.frozen_since().map(|since| now.since(since)),
            unresponsive: engine.excluded_members(),
            stable_for: now.since(changed_at.unwrap_or(now)),
            last_outage: self.outages.last,
        }
    }

    fn has_long_lease(&self, now: Instant) -> bool {
        let lease_left = self.engine.lease_end().since(now);
        let is_long = lease_left >= self.engine.timing().lease_left_min();
        // The only member needs no network to renew a sole vote, so even a short lease lasts
        // through any outage (W-14).
        let renews_alone = self.sole_vote.is_some() && self.members.len() == 1;

        self.engine.is_quorate(now) && (is_long || renews_alone)
    }

    /// Computes [`Patience::witness_in`].
    fn unusual_wait_for_witness(&self, now: Instant) -> Duration {
        if !self.has_witness {
            return Duration::ZERO;
        }
        let wait = self.engine.device_counts_from(now).unwrap_or(now).since(now);

        let timing = self.engine.timing();
        let is_in_maintenance = timing.is_extended();
        if is_in_maintenance {
            return wait;
        }
        // Otherwise some wait is normal, and only a longer one is worth reporting.
        let usual_wait = timing.lengthened(timing.witness_wait(self.engine.config().device_poll));
        if_longer_than(usual_wait, wait)
    }

    /// If the new configuration has shorter leases than `before`, estimates when the log of the
    /// witness will stop delaying a failover.
    ///
    /// Each record in the log has a *hold*, which a node that takes the vote over must wait for.
    /// The first record with the new, short hold still refers to the old one. When the old hold has
    /// passed, the witness's program writes a second record without that reference (W-07, W-15).
    pub(crate) fn note_shorter_hold(&mut self, now: Instant, before: &NodeConfig) {
        let old = &before.cluster;
        let is_lease_shorter = self.engine.timing().lease < old.timing.lease;
        if !self.has_witness || !is_lease_shorter {
            return;
        }

        let members = self.members.iter().map(|member| member.node).collect();
        let old_hold =
            old.timing.witness_hold(old.device_poll, old.is_configured_majority(&members));
        // Allow one poll period for each of the two writes.
        let time_for_writes = old.device_poll * 2;
        self.log_settles_at = self.log_settles_at.max(now + old_hold + time_for_writes);
    }
}

/// Returns `wait` if it is longer than `usual`, and otherwise zero.
fn if_longer_than(usual: Duration, wait: Duration) -> Duration {
    if wait > usual { wait } else { Duration::ZERO }
}
