//! Makes a node that keeps failing wait before it may rejoin the cluster.
//!
//! Each view change briefly interrupts all members, and a node with a loose cable could cause one
//! every few seconds. So three kinds of failure delay its next admission:
//!
//! - It falls silent soon after it was admitted. That is a *strike*. The first strike delays it by
//!   a second, and each further one by a minute. An unstable node then causes at most two views per
//!   minute, one without it and one with it (R-81h, INV-STABILITY).
//! - It does not answer while it is being admitted. The delay doubles with each attempt.
//! - Its daemon restarts many times in a row. The delay doubles with each further restart.
//!
//! The first two count per *incarnation*, which is one run of the daemon, because a restart may
//! have removed the cause.

use cman_types::{Instant, MemberId, NodeId};
use core::time::Duration;
use std::collections::BTreeMap;

const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(60);

/// A node that runs for this long without a failure loses its strikes, and its count of restarts.
const FORGIVEN_AFTER: Duration = Duration::from_secs(120);

/// From this number of strikes on, a node gets the longest delay.
const STRIKES_MAX: u32 = 2;

/// This number of losses within [`LOSSES_WITHIN`] causes the longest delay, even if none of them
/// came soon enough after an admission to be a strike.
const LOSSES_MAX: usize = 4;
const LOSSES_WITHIN: Duration = Duration::from_secs(180);

/// This many restarts in a row are normal during a repair, and cause no delay.
const RESTARTS_FREE: u32 = 3;

/// The recent failures of one node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Record {
    /// The newest incarnation. All fields but those for restarts describe only this incarnation.
    newest: Option<MemberId>,
    admitted_at: Option<Instant>,
    strikes: u32,
    /// When the node was recently evicted for its silence.
    losses: Vec<Instant>,
    failed_attempts: u32,
    restarts: u32,
    restarted_at: Instant,
    delayed_at: Instant,
    delayed_until: Instant,
}

impl Record {
    fn delay(&mut self, now: Instant, delay: Duration) {
        if !delay.is_zero() {
            self.delayed_at = now;
        }
        self.delayed_until = self.delayed_until.max(now + delay);
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct RejoinBackoff(BTreeMap<NodeId, Record>);

impl RejoinBackoff {
    /// Notes that an incarnation is running. If it is a new one, the node has restarted. Many
    /// restarts in a row suggest a daemon that crashes as it starts, and cause a delay.
    pub(crate) fn seen(&mut self, now: Instant, id: MemberId) {
        let record = self.0.entry(id.node).or_default();
        let is_restart = record.newest.is_some_and(|newest| id > newest);
        record.newest = record.newest.max(Some(id));
        if !is_restart {
            return;
        }

        let in_a_row = now.since(record.restarted_at) <= FORGIVEN_AFTER;
        let restarts = if in_a_row { record.restarts + 1 } else { 1 };
        *record = Record { newest: Some(id), restarts, restarted_at: now, ..Record::default() };
        if restarts > RESTARTS_FREE {
            record.delay(now, exponential_delay(restarts - RESTARTS_FREE));
        }
    }

    /// Notes that a node has become a member.
    pub(crate) fn admitted(&mut self, now: Instant, id: MemberId) {
        self.seen(now, id);
        let record = self.0.entry(id.node).or_default();
        // A node that has lost its state file may come back with a lower incarnation number.
        record.newest = Some(id);
        record.admitted_at.get_or_insert(now);
        record.failed_attempts = 0;
    }

    /// Notes that a member was evicted for its silence. If it had been a member for less than
    /// `lost_soon`, that is a strike.
    pub(crate) fn lost(&mut self, now: Instant, id: MemberId, lost_soon: Duration) {
        let record = self.0.entry(id.node).or_default();
        let has_restarted_since = record.newest.is_some_and(|newest| newest > id);
        if has_restarted_since {
            return;
        }

        if let Some(admitted_at) = record.admitted_at.take() {
            let time_as_member = now.since(admitted_at);
            // With a long token timeout, a loss can be soon even after the time of forgiveness.
            if time_as_member < lost_soon {
                record.strikes += 1;
            } else if time_as_member > FORGIVEN_AFTER {
                record.strikes = 0;
            }
        }

        record.losses.retain(|&at| now.since(at) < LOSSES_WITHIN);
        record.losses.push(now);
        if record.losses.len() >= LOSSES_MAX {
            record.strikes = record.strikes.max(STRIKES_MAX);
        }

        let delay = match record.strikes {
            0 => Duration::ZERO,
            1 => DELAY_MIN,
            _ => DELAY_MAX,
        };
        record.delay(now, delay);
    }

    /// Forgets the failures of a member that has left on request.
    pub(crate) fn left(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Notes that a node did not answer while it was being admitted.
    pub(crate) fn failed(&mut self, now: Instant, node: NodeId) {
        let record = self.0.entry(node).or_default();
        record.failed_attempts += 1;
        record.delay(now, exponential_delay(record.failed_attempts));
    }

    /// Delays a node that has refused a proposed view, without counting that as a failure.
    pub(crate) fn pause(&mut self, now: Instant, node: NodeId, pause: Duration) {
        let record = self.0.entry(node).or_default();
        record.delay(now, pause);
    }

    /// Returns until when the admission of a node is delayed, or `None` if it may join now.
    pub(crate) fn until(&self, now: Instant, node: NodeId) -> Option<Instant> {
        self.0.get(&node).map(|record| record.delayed_until).filter(|&until| until > now)
    }

    /// Like [`Self::until`], but ends the delay at most `limit` after it began. This is for a view
    /// without quorum, which needs every node that it can get.
    pub(crate) fn until_at_most(
        &self,
        now: Instant,
        node: NodeId,
        limit: Duration,
    ) -> Option<Instant> {
        let latest = self.0.get(&node)?.delayed_at + limit;
        self.until(now, node).map(|until| until.min(latest)).filter(|&until| until > now)
    }

    /// Ends all delays, because this node was itself kept from running, and so may have misjudged
    /// the others.
    pub(crate) fn forgive_all(&mut self, now: Instant) {
        for record in self.0.values_mut() {
            record.delayed_until = record.delayed_until.min(now);
            record.admitted_at = None;
        }
    }
}

/// Returns 1 s for the first failure, 2 s for the second, 4 s for the third, and so on, up to
/// [`DELAY_MAX`].
fn exponential_delay(failures: u32) -> Duration {
    let factor = 2u32.saturating_pow(failures.saturating_sub(1));
    DELAY_MIN.saturating_mul(factor).min(DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Incarnation, Salt};

    const TOKEN: Duration = Duration::from_secs(2);
    const LOST_SOON: Duration = Duration::from_secs(30);

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn node() -> NodeId {
        NodeId::new(3).unwrap()
    }

    fn id(incarnation: u64) -> MemberId {
        MemberId { node: node(), incarnation: Incarnation(incarnation), salt: Salt([0; 16]) }
    }

    #[test]
    fn an_unstable_node_costs_two_views_a_minute() {
        let mut backoff = RejoinBackoff::default();
        let mut now = at(100);

        // The node joins whenever it may, and falls silent three seconds later.
        let mut losses = Vec::new();
        while now < at(1000) {
            if backoff.until(now, node()).is_none() {
                backoff.admitted(now, id(1));
                now += Duration::from_secs(3);
                backoff.lost(now, id(1), LOST_SOON);
                losses.push(now);
            }
            now += Duration::from_secs(1);
        }

        // Only the first strike has a short delay.
        for pair in losses.windows(2).skip(1) {
            assert!(pair[1].since(pair[0]) >= Duration::from_secs(60), "{losses:?}");
        }
    }

    #[test]
    fn three_partitions_a_minute_apart_cause_no_delay() {
        let mut backoff = RejoinBackoff::default();
        for round in 0..3 {
            let now = at(1000 + round * 60);
            backoff.lost(now, id(1), LOST_SOON);
            assert_eq!(backoff.until(now + Duration::from_secs(5), node()), None);
            backoff.admitted(now + Duration::from_secs(10), id(1));
        }
    }

    #[test]
    fn each_failed_attempt_doubles_the_delay() {
        let mut backoff = RejoinBackoff::default();
        let mut waits = Vec::new();
        for _ in 0..8 {
            backoff.failed(at(10), node());
            waits.push(backoff.until(at(10), node()).unwrap().since(at(10)).as_secs());
        }
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60]);
    }

    /// The limit counts from the beginning of the delay, not from the time of asking.
    #[test]
    fn without_quorum_delays_are_short() {
        let mut backoff = RejoinBackoff::default();
        for _ in 0..8 {
            backoff.failed(at(10), node());
        }

        // The delay of a minute is cut to five token timeouts, which are 10 s.
        let until = |now| backoff.until_at_most(now, node(), TOKEN * 5);
        assert_eq!(until(at(10)), Some(at(20)));
        assert_eq!(until(at(19)), Some(at(20)));
        assert_eq!(until(at(20)), None);
        assert_eq!(backoff.until(at(20), node()), Some(at(70)), "with quorum the delay is longer");
    }

    #[test]
    fn the_fourth_restart_causes_a_delay() {
        let mut backoff = RejoinBackoff::default();

        // The first start and three restarts. Seeing the same incarnation twice is not a restart.
        for start in 1..=4 {
            backoff.seen(at(10), id(start));
            backoff.seen(at(10), id(start));
            assert_eq!(backoff.until(at(10), node()), None);
        }

        backoff.seen(at(10), id(5));
        assert!(backoff.until(at(10), node()).is_some());
    }

    /// People who test a new cluster pull the plug more than once, and should not be kept waiting.
    #[test]
    fn a_machine_that_lost_power_twice_returns_as_soon_as_it_runs() {
        let mut backoff = RejoinBackoff::default();
        for start in 1..=3 {
            let now = at(start * 20);
            backoff.seen(now, id(start));
            assert_eq!(backoff.until(now, node()), None);
            backoff.admitted(now, id(start));
            backoff.lost(now + Duration::from_secs(10), id(start), LOST_SOON);
        }

        backoff.seen(at(70), id(3));
        assert!(backoff.until(at(70), node()).is_some(), "the same incarnation is delayed");
    }
}
