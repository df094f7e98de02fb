//! What a node bears and waits for in a maintenance, and after it.

use cman_types::{Instant, NodeSet};
use core::time::Duration;

use crate::{input::NodeConfig, node::Node, outages::Outage};

/// What a node bears, and what it waits for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Patience {
    /// This node would keep its quorum in an outage of [`crate::Timing::tolerance`].
    pub has_long_lease: bool,
    /// That holds only while it reaches the store of the witness.
    pub needs_witness: bool,
    /// The members that are late. Only the coordinator observes all of them.
    pub late: NodeSet,
    /// For how long they stay members at least.
    pub removal_in: Duration,
    /// For how long an earlier, longer token still delays a takeover.
    pub normal_in: Duration,
    /// For how long leases may run that this node has helped to give.
    pub promised_for: Duration,
    /// For how long a long token keeps this node from granting after its start.
    pub grants_in: Duration,
    /// For how long a long token keeps a new vote of the witness from counting.
    pub witness_in: Duration,
    /// For how long the ballot under way has held messages back.
    pub ballot_age: Option<Duration>,
    /// The members that this ballot removes. With a witness, that takes several seconds.
    pub unresponsive: NodeSet,
    /// The time since the members last changed, or this node gained quorum.
    pub stable_for: Duration,
    /// The last time in which this node received no other one.
    pub last_outage: Option<Outage>,
}

impl Node {
    /// What this node bears, and what it waits for.
    #[must_use]
    pub fn patience(&self, now: Instant) -> Patience {
        let (engine, is_sole) = (&self.engine, self.sole_vote.is_some());
        let is_long = engine.lease_end().since(now) >= engine.timing().lease_left_min();
        // Without its store a survivor has short leases, but renews them by itself (W-14).
        let renews_alone = is_sole && self.members.len() == 1;
        let timing = engine.timing();
        let beyond = |usual, left| if left > usual { left } else { Duration::ZERO };
        let tail = engine.long_leases_until().max(self.log_settles_at).since(now);
        let unknown = beyond(timing.lease, engine.unknown_promise_left(now));
        let witness_from = engine.device_counts_from(now).filter(|_| self.has_witness);
        let usual_wait = if timing.is_extended() {
            Duration::ZERO
        } else {
            timing.lengthened(timing.witness_wait(engine.config().device_poll))
        };
        let changed_at = self.shown.installed_at().max(self.tenure().map(Instant::from_nanos));
        Patience {
            has_long_lease: engine.is_quorate(now) && (is_long || renews_alone),
            needs_witness: engine.rests_on_witness() && !is_sole,
            late: engine.late_members(now),
            removal_in: engine.earliest_removal(now).since(now).max(unknown),
            normal_in: tail.max(unknown),
            promised_for: engine.promised_until().since(now),
            grants_in: beyond(timing.usual_token, engine.grants_from().since(now)),
            witness_in: beyond(usual_wait, witness_from.unwrap_or(now).since(now)),
            ballot_age: engine.frozen_since().map(|since| now.since(since)),
            unresponsive: engine.excluded_members(),
            stable_for: now.since(changed_at.unwrap_or(now)),
            last_outage: self.outages.last,
        }
    }

    /// The program writes one record now, and one when the earlier hold has passed (W-07, W-15).
    pub(crate) fn note_shorter_hold(&mut self, now: Instant, before: &NodeConfig) {
        let (timing, poll) = (before.cluster.timing, before.cluster.device_poll);
        if self.has_witness && timing.lease > self.engine.timing().lease {
            let members = self.members.iter().map(|member| member.node).collect();
            let hold = timing.witness_hold(poll, before.cluster.is_configured_majority(&members));
            self.log_settles_at = self.log_settles_at.max(now + hold + poll * 2);
        }
    }
}
