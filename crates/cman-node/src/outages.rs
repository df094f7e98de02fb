//! Measures outages of the network and pauses of this node. The results are only shown to the
//! operator, and no decision depends on them.
//!
//! Members exchange heartbeats, so a node normally runs and receives frames several times a second.
//! If it runs but receives nothing, that is an *outage*. If it does not run at all, for example
//! because its virtual machine is suspended, that is a *pause*.
//!
//! The operator can configure a *tolerance*, the longest interruption that must have no effect. An
//! interruption that comes close to it is reported as a *near miss*.

use cman_quorum::Timing;
use cman_types::{Instant, MemberId};
use core::time::Duration;
use std::collections::BTreeSet;

/// A period in which this node ran but received nothing, although another member was running too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outage {
    /// When a frame of that member ended the silence.
    pub ended_at: Instant,
    /// How long the silence lasted.
    pub length: Duration,
}

/// An interruption of this node that used up more than half of the tolerance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NearMiss {
    /// How long it lasted.
    pub length: Duration,
    /// The tolerance in force.
    pub tolerance: Duration,
    /// True for a pause of this node, and false for an outage of the network.
    pub was_paused: bool,
}

impl NearMiss {
    /// Returns this interruption if it is worth reporting.
    fn if_notable(self, timing: &Timing) -> Option<Self> {
        let is_long = self.length > near_miss_threshold(timing);
        // After a silence as long as the token timeout, the members remove each other. That is no
        // *near* miss, and is reported anyway.
        let is_survived = self.length < timing.token;
        let has_tolerance = timing.follows_tolerance();

        (has_tolerance && is_long && is_survived).then_some(self)
    }
}

fn near_miss_threshold(timing: &Timing) -> Duration {
    timing.tolerance / 2
}

/// The shortest silence or pause that counts as an interruption. It is the time after which a
/// heartbeat is overdue, unless a near miss can be shorter than that.
fn shortest_interruption(timing: &Timing) -> Duration {
    if timing.follows_tolerance() {
        timing.overdue().min(near_miss_threshold(timing))
    } else {
        timing.overdue()
    }
}

/// Detects outages and pauses.
#[derive(Debug, Default)]
pub(crate) struct OutageWatch {
    /// When this node last handled any input.
    ran_at: Instant,
    /// When the last frame of another node arrived, or the last pause ended.
    silent_since: Instant,
    /// During an outage, the members at its beginning. The view may change before it ends.
    members_before_outage: Option<BTreeSet<MemberId>>,
    /// The last outage that has ended.
    pub(crate) last: Option<Outage>,
}

impl OutageWatch {
    /// Called whenever the node runs. Detects the end of a pause, and the beginning of an outage.
    pub(crate) fn on_input(
        &mut self,
        now: Instant,
        timing: &Timing,
        members: &BTreeSet<MemberId>,
    ) -> Option<NearMiss> {
        let pause = now.since(self.ran_at);
        self.ran_at = now;

        let is_in_outage = self.members_before_outage.is_some();
        if is_in_outage {
            // Only a frame ends an outage, so a pause during it counts as a part of it.
            return None;
        }

        let shortest = shortest_interruption(timing);
        if pause >= shortest {
            // The node could not receive during the pause, so the network is not to blame.
            self.silent_since = now;
            // Before its first view, a node has no heartbeats to wake it, and may just be idle.
            if members.is_empty() {
                return None;
            }
            let near_miss =
                NearMiss { length: pause, tolerance: timing.tolerance, was_paused: true };
            return near_miss.if_notable(timing);
        }

        if now.since(self.silent_since) >= shortest {
            self.members_before_outage = Some(members.clone());
        }
        None
    }

    /// Called for each frame of another node. Detects the end of an outage.
    pub(crate) fn on_frame(
        &mut self,
        now: Instant,
        from: &MemberId,
        timing: &Timing,
    ) -> Option<NearMiss> {
        let length = now.since(self.silent_since);
        self.silent_since = now;

        // A daemon gets a new `MemberId` at each start. If the sender is new, the silence may only
        // mean that no other daemon was running.
        let members = self.members_before_outage.take()?;
        if !members.contains(from) {
            return None;
        }

        self.last = Some(Outage { ended_at: now, length });
        NearMiss { length, tolerance: timing.tolerance, was_paused: false }.if_notable(timing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Incarnation, NodeId, Salt, timeouts::Timeouts};

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    const SILENCE_SECONDS: u64 = 9;
    const TOKEN_SECONDS: u64 = 5;
    const SILENCE: Duration = seconds(SILENCE_SECONDS);

    /// A silence between this node and its only peer.
    #[derive(Clone, Copy)]
    struct Silence {
        tolerance: Duration,
        /// This node runs once in this many seconds.
        runs_every: u64,
        peer_restarts: bool,
    }

    const NETWORK_OUTAGE: Silence =
        Silence { tolerance: Duration::ZERO, runs_every: 1, peer_restarts: false };

    struct Report {
        outage: Option<Duration>,
        near_misses: Vec<NearMiss>,
    }

    fn peer(incarnation: u64) -> MemberId {
        MemberId { node: NodeId::MIN, incarnation: Incarnation(incarnation), salt: Salt::default() }
    }

    /// Plays through a silence of [`SILENCE_SECONDS`], which a frame of the peer ends.
    fn measure(Silence { tolerance, runs_every, peer_restarts }: Silence) -> Report {
        let token = seconds(TOKEN_SECONDS);
        let timing = Timing::of(Timeouts { token, tolerance, ..Timeouts::default() });
        let mut watch = OutageWatch::default();
        let mut near_misses = Vec::new();

        for second in (0..=SILENCE_SECONDS).filter(|second| second % runs_every == 0) {
            // The node removes its peer after the token timeout, unless it sleeps through that.
            let is_peer_member = second < TOKEN_SECONDS || runs_every > TOKEN_SECONDS;
            let members = if is_peer_member { BTreeSet::from([peer(1)]) } else { BTreeSet::new() };
            near_misses.extend(watch.on_input(Instant::ZERO + seconds(second), &timing, &members));
        }

        let sender = if peer_restarts { peer(2) } else { peer(1) };
        near_misses.extend(watch.on_frame(Instant::ZERO + SILENCE, &sender, &timing));
        Report { outage: watch.last.map(|outage| outage.length), near_misses }
    }

    #[test]
    fn a_stall_or_a_restart_is_no_outage() {
        assert_eq!(measure(NETWORK_OUTAGE).outage, Some(SILENCE));
        // A node that runs only every 3 s is pausing, and does not blame the network.
        assert_eq!(measure(Silence { runs_every: 3, ..NETWORK_OUTAGE }).outage, None);
        assert_eq!(measure(Silence { peer_restarts: true, ..NETWORK_OUTAGE }).outage, None);
    }

    /// Both outages and pauses are reported.
    #[test]
    fn more_than_half_of_the_tolerance_is_a_near_miss() {
        let tolerance = seconds(10);
        let near_miss = |was_paused| NearMiss { length: SILENCE, tolerance, was_paused };

        let outage = Silence { tolerance, ..NETWORK_OUTAGE };
        assert_eq!(measure(outage).near_misses, [near_miss(false)]);

        let pause = Silence { runs_every: SILENCE_SECONDS, ..outage };
        assert_eq!(measure(pause).near_misses, [near_miss(true)]);
    }

    #[test]
    fn a_near_miss_needs_a_tolerance_that_is_close_to_the_silence() {
        let none = Duration::ZERO;
        let far_exceeded = SILENCE / 3;
        let only_half_used = SILENCE * 2;
        for tolerance in [none, far_exceeded, only_half_used] {
            let report = measure(Silence { tolerance, ..NETWORK_OUTAGE });
            assert_eq!(report.near_misses, [], "{tolerance:?}");
        }
    }
}
