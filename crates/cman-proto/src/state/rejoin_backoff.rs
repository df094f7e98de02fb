//! Delays for nodes that join and fail repeatedly, so that views do not oscillate (R-81h).
//!
//! Each view change costs all members. A node that falls silent soon after its admission is
//! admitted again after a second the first time, and after a minute from then on. So a single
//! unstable node causes at most two views a minute, one without it and one with it (INV-STABILITY).
//! Two stable minutes clear its record, and so does a restart: what was wrong with the old
//! incarnation says nothing about the new one. Many restarts in a row cause delays of their own.

use cman_types::{Instant, MemberId, NodeId};
use core::time::Duration;
use std::collections::BTreeMap;

/// The first delay after a loss or a failed admission.
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(60);
/// A member that stayed for this long starts again without a record.
const FORGIVEN_AFTER: Duration = Duration::from_secs(120);
/// This number of losses within [`LOSSES_WITHIN`] causes the longest delay, even if the member
/// stayed long each time.
const LOSSES_MAX: usize = 4;
const LOSSES_WITHIN: Duration = Duration::from_secs(180);
/// This number of restarts within [`FORGIVEN_AFTER`] is a normal repair and causes no delay.
const RESTARTS_FREE: u32 = 3;

/// The record of one node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Record {
    /// The newest incarnation, which everything but the restarts is about.
    newest: Option<MemberId>,
    admitted_at: Option<Instant>,
    /// Number of losses soon after an admission.
    strikes: u32,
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

/// Delays the readmission of unstable nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct RejoinBackoff(BTreeMap<NodeId, Record>);

impl RejoinBackoff {
    /// A hello or a view shows an incarnation. A newer one than before is a restart: a few in a row
    /// are a repair, more are a daemon that crashes as it starts. R-124.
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
            record.delay(now, doubled(restarts - RESTARTS_FREE));
        }
    }

    /// A node became a member.
    pub(crate) fn admitted(&mut self, now: Instant, id: MemberId) {
        self.seen(now, id);
        let record = self.0.entry(id.node).or_default();
        record.newest = Some(id); // Its number may be lower if the node lost its state.
        record.admitted_at.get_or_insert(now);
        record.failed_attempts = 0;
    }

    /// A silent member was evicted. A loss within `lost_soon` of its admission is a strike.
    pub(crate) fn lost(&mut self, now: Instant, id: MemberId, lost_soon: Duration) {
        let record = self.0.entry(id.node).or_default();
        if record.newest.is_some_and(|newest| newest > id) {
            return; // It has restarted.
        }
        let since = record.admitted_at.take().map(|at| now.since(at));
        if since.is_some_and(|steady| steady > FORGIVEN_AFTER) {
            record.strikes = 0;
        }
        record.losses.retain(|&at| now.since(at) < LOSSES_WITHIN);
        record.losses.push(now);
        let soon = since.is_some_and(|steady| steady < lost_soon);
        if soon {
            record.strikes += 1;
        }
        if record.losses.len() >= LOSSES_MAX {
            record.strikes = record.strikes.max(2);
        }
        let delay = match record.strikes {
            0 => Duration::ZERO,
            1 => DELAY_MIN,
            _ => DELAY_MAX,
        };
        record.delay(now, delay);
    }

    /// A member left cleanly: its record is removed.
    pub(crate) fn left(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// An attempt to admit a node failed: the delay doubles from one second to a minute. R-118.
    pub(crate) fn failed(&mut self, now: Instant, node: NodeId) {
        let record = self.0.entry(node).or_default();
        record.failed_attempts += 1;
        record.delay(now, doubled(record.failed_attempts));
    }

    /// A node refused a proposal: it is not proposed again for the length of `pause`.
    pub(crate) fn pause(&mut self, now: Instant, node: NodeId, pause: Duration) {
        let record = self.0.entry(node).or_default();
        record.delay(now, pause);
    }

    /// Until when the admission of a node is delayed.
    pub(crate) fn until(&self, now: Instant, node: NodeId) -> Option<Instant> {
        self.0.get(&node).map(|record| record.delayed_until).filter(|&until| until > now)
    }

    /// The same for a view without quorum. It needs all nodes, so no delay is longer than
    /// `limit`. R-125.
    pub(crate) fn until_at_most(
        &self,
        now: Instant,
        node: NodeId,
        limit: Duration,
    ) -> Option<Instant> {
        let latest = self.0.get(&node)?.delayed_at + limit;
        self.until(now, node).map(|until| until.min(latest)).filter(|&until| until > now)
    }

    /// This node stalled, so its observations of others prove nothing.
    pub(crate) fn forgive_all(&mut self, now: Instant) {
        for record in self.0.values_mut() {
            record.delayed_until = record.delayed_until.min(now);
            record.admitted_at = None;
        }
    }
}

/// One second, doubled `times - 1` times, at most a minute.
fn doubled(times: u32) -> Duration {
    (DELAY_MIN * 2u32.saturating_pow(times.saturating_sub(1).min(6))).min(DELAY_MAX)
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
        for minute in losses.windows(2).skip(1) {
            assert!(minute[1].since(minute[0]) >= Duration::from_secs(60), "{losses:?}");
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
    fn failed_attempts_double() {
        let mut backoff = RejoinBackoff::default();
        let mut waits = Vec::new();
        for _ in 0..8 {
            backoff.failed(at(10), node());
            waits.push(backoff.until(at(10), node()).unwrap().since(at(10)).as_secs());
        }
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60]);
    }

    /// the delay is bounded from its beginning.
    #[test]
    fn without_quorum_delays_are_short() {
        let mut backoff = RejoinBackoff::default();
        (0..8).for_each(|_| backoff.failed(at(10), node()));
        let until = |now| backoff.until_at_most(now, node(), TOKEN * 5);
        assert_eq!(
            (until(at(10)), until(at(19)), until(at(20))),
            (Some(at(20)), Some(at(20)), None)
        );
        assert_eq!(backoff.until(at(20), node()), Some(at(70)), "with quorum the delay is longer");
    }

    #[test]
    fn the_fourth_restart_causes_a_delay() {
        let mut backoff = RejoinBackoff::default();
        for start in 1..=4 {
            backoff.seen(at(10), id(start));
            backoff.seen(at(10), id(start));
            assert_eq!(backoff.until(at(10), node()), None);
        }
        backoff.seen(at(10), id(5));
        assert!(backoff.until(at(10), node()).is_some());
    }

    /// Who tests a new cluster pulls the plug more than once.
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
