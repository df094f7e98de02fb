//! Measures outages of the network and pauses of this node, for the operator. No decision depends
//! on them.

use cman_quorum::Timing;
use cman_types::{Instant, MemberId};
use core::time::Duration;
use std::collections::BTreeSet;

/// A time in which a node ran, and received no other one, although a member ran too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outage {
    /// When the next frame of that member arrived.
    pub ended_at: Instant,
    /// The time since the frame before.
    pub length: Duration,
}

/// An interruption of this node that used up more than half of the tolerance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NearMiss {
    /// How long it lasted.
    pub length: Duration,
    /// The tolerance in force.
    pub tolerance: Duration,
    /// Whether the node did not run. Otherwise it received no other node.
    pub was_paused: bool,
}

impl NearMiss {
    /// `None` if the interruption was short, or so long that the view change tells of it.
    fn of(length: Duration, was_paused: bool, timing: &Timing) -> Option<Self> {
        let is_near = length > timing.tolerance / 2 && length < timing.token;
        let near_miss = Self { length, tolerance: timing.tolerance, was_paused };
        (is_near && timing.follows_tolerance()).then_some(near_miss)
    }
}

/// Notices the gaps between the frames of other nodes.
#[derive(Debug, Default)]
pub(crate) struct OutageWatch {
    ran_at: Instant,
    received_at: Instant,
    /// During a gap: the members at its beginning. The view may change before it ends.
    missed: Option<BTreeSet<MemberId>>,
    pub(crate) last: Option<Outage>,
}

impl OutageWatch {
    /// The node runs. A long silence is a gap, unless the node itself has stalled for so long.
    pub(crate) fn on_input(
        &mut self,
        now: Instant,
        timing: &Timing,
        members: &BTreeSet<MemberId>,
    ) -> Option<NearMiss> {
        let pause = now.since(core::mem::replace(&mut self.ran_at, now));
        if self.missed.is_some() {
            return None;
        }
        let shortest = if timing.follows_tolerance() {
            timing.overdue().min(timing.tolerance / 2)
        } else {
            timing.overdue()
        };
        if pause >= shortest {
            self.received_at = now;
            // Only a member has heartbeats that wake it regularly.
            return NearMiss::of(pause, true, timing).filter(|_| !members.is_empty());
        }
        if now.since(self.received_at) >= shortest {
            self.missed = Some(members.clone());
        }
        None
    }

    /// A frame of another node has arrived. If that has restarted, the network was not at fault.
    pub(crate) fn on_frame(
        &mut self,
        now: Instant,
        from: &MemberId,
        timing: &Timing,
    ) -> Option<NearMiss> {
        let length = now.since(core::mem::replace(&mut self.received_at, now));
        self.missed.take().filter(|members| members.contains(from))?;
        self.last = Some(Outage { ended_at: now, length });
        NearMiss::of(length, false, timing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Incarnation, NodeId, Salt, timeouts::Timeouts};

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    /// What a node reports about a silence of 9 s, in which it runs every `step` seconds.
    fn measure(tolerance: u64, step: usize, returning: u64) -> (Option<Duration>, Vec<NearMiss>) {
        let timeouts =
            Timeouts { token: seconds(5), tolerance: seconds(tolerance), ..Timeouts::default() };
        let timing = Timing::of(timeouts);
        let id = |incarnation| MemberId {
            node: NodeId::MIN,
            incarnation: Incarnation(incarnation),
            salt: Salt::default(),
        };
        let mut watch = OutageWatch::default();
        let mut near_misses = Vec::new();
        for second in (0..=9).step_by(step) {
            let members = (second < 5 || step > 5).then(|| id(1)).into_iter().collect();
            near_misses.extend(watch.on_input(Instant::ZERO + seconds(second), &timing, &members));
        }
        near_misses.extend(watch.on_frame(Instant::ZERO + seconds(9), &id(returning), &timing));
        (watch.last.map(|outage| outage.length), near_misses)
    }

    #[test]
    fn a_stall_or_a_restart_is_no_outage() {
        assert_eq!(measure(0, 1, 1).0, Some(seconds(9)));
        assert_eq!([measure(0, 3, 1).0, measure(0, 1, 2).0], [None, None]);
    }

    ///
    #[test]
    fn more_than_half_of_the_tolerance_is_a_near_miss() {
        let near_miss =
            |was_paused| NearMiss { length: seconds(9), tolerance: seconds(10), was_paused };
        assert_eq!(measure(10, 1, 1).1, [near_miss(false)]);
        assert_eq!(measure(10, 9, 1).1, [near_miss(true)]);
        for tolerance in [0, 3, 18] {
            assert_eq!(measure(tolerance, 1, 1).1, [], "{tolerance} s");
        }
    }
}
