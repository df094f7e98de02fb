//! Measures outages of the network, for the operator. No decision depends on them.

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
    /// The node runs. A silence of `shortest` is a gap, unless the node has stalled for so long.
    pub(crate) fn on_input(
        &mut self,
        now: Instant,
        shortest: Duration,
        members: &BTreeSet<MemberId>,
    ) {
        let pause = now.since(core::mem::replace(&mut self.ran_at, now));
        if self.missed.is_some() {
            return;
        }
        if pause >= shortest {
            self.received_at = now;
        } else if now.since(self.received_at) >= shortest {
            self.missed = Some(members.clone());
        }
    }

    /// A frame of another node has arrived. If that has restarted, the network was not at fault.
    pub(crate) fn on_frame(&mut self, now: Instant, from: &MemberId) {
        if self.missed.take().is_some_and(|members| members.contains(from)) {
            self.last = Some(Outage { ended_at: now, length: now.since(self.received_at) });
        }
        self.received_at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Incarnation, NodeId, Salt};

    /// The outage after a silence of 9 s, in which the node runs every `step` seconds.
    fn measure(step: usize, returning: u64) -> Option<Duration> {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let id = |it| MemberId {
            node: NodeId::MIN,
            incarnation: Incarnation(it),
            salt: Salt::default(),
        };
        let mut watch = OutageWatch::default();
        for second in (0..=9).step_by(step) {
            let members = (second < 5).then(|| id(1)).into_iter().collect();
            watch.on_input(at(second), Duration::from_secs(2), &members);
        }
        watch.on_frame(at(9), &id(returning));
        watch.last.map(|outage| outage.length)
    }

    #[test]
    fn a_stall_or_a_restart_is_no_outage() {
        assert_eq!(measure(1, 1), Some(Duration::from_secs(9)));
        assert_eq!([measure(3, 1), measure(1, 2)], [None, None]);
    }
}
