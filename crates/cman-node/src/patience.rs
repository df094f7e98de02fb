//! What a node bears and waits for in a maintenance, and after it.

use cman_types::{Instant, NodeSet};
use core::time::Duration;

use crate::{node::Node, outages::Outage};

/// What a node bears, and what it waits for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Patience {
    /// This node would keep its quorum in an outage of [`crate::Timing::borne_outage`].
    pub has_long_lease: bool,
    /// That holds only while it reaches the store of the witness.
    pub needs_witness: bool,
    /// The members that are late. Only the coordinator observes all of them.
    pub late: NodeSet,
    /// For how long this node still removes no member, because the token was lowered.
    pub normal_in: Duration,
    /// For how long the ballot under way has held messages back.
    pub ballot_age: Option<Duration>,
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
        Patience {
            has_long_lease: engine.is_quorate(now) && (is_long || renews_alone),
            needs_witness: engine.rests_on_witness() && !is_sole,
            late: engine.late_members(now),
            normal_in: engine.long_leases_until().since(now),
            ballot_age: engine.frozen_since().map(|since| now.since(since)),
            last_outage: self.outages.last,
        }
    }
}
