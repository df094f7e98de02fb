//! Stalls of this node. After one, it suspects no other node for a while (R-14; Dadgar et al.,
//! Lifeguard, 2017).

use cman_quorum::Timing;
use cman_types::Instant;
use core::time::Duration;

/// Detects that this node did not run in time.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct StallDetector {
    /// Set while the sockets are read out after a stall: when this node last ran before it. Frames
    /// that are read now came later, at unknown times.
    backlog_of: Option<Instant>,
    /// This node suspects no other node before.
    paused_until: Instant,
    /// Leases of an earlier, longer token may run until then.
    long_leases_until: Instant,
    /// The smoothed delay of this node, at most a quarter of the token. It halves with every token.
    /// Frames from the backlog count as old and all suspicions are shifted by the stall, so the
    /// score only covers the moments after it. If it were larger, the next real death would take
    /// long to detect.
    score: Duration,
    scored_at: Instant,
    /// Number of stalls.
    pub count: u64,
}

impl StallDetector {
    /// An input came at `now`, while a timer was due at `due`; `ran` is when this node last ran.
    /// Returns the length of the stall, if it is longer than a heartbeat interval.
    pub(crate) fn observe(
        &mut self,
        now: Instant,
        ran: Instant,
        due: Instant,
        timing: &Timing,
    ) -> Option<Duration> {
        let late = now.since(due);
        if late <= timing.heartbeat_interval {
            return None;
        }
        self.score = (self.delay(now, timing) + late).min(timing.stall_delay_max());
        self.scored_at = now;
        self.count += 1;
        self.pause_suspicion(now, timing);
        self.backlog_of = Some(ran);
        Some(late)
    }

    /// This node suspects no other node for two heartbeat intervals.
    pub(crate) fn pause_suspicion(&mut self, now: Instant, timing: &Timing) {
        self.paused_until = now + timing.suspicion_pause();
    }

    /// The sockets are empty: later frames are new.
    pub(crate) const fn drained(&mut self) {
        self.backlog_of = None;
    }

    /// Whether frames that are read now come from the backlog of a stall. Such frames are not
    /// relayed, because the receiver would take them for new.
    pub(crate) const fn in_backlog(&self) -> bool {
        self.backlog_of.is_some()
    }

    /// The moment at which the sender of a frame that is read now certainly ran.
    pub(crate) fn evidence_time(&self, now: Instant) -> Instant {
        self.backlog_of.unwrap_or(now)
    }

    /// Whether this node must not suspect others now.
    pub(crate) fn suspicion_paused(&self, now: Instant) -> bool {
        now < self.paused_until
    }

    /// Until when this node must not suspect others.
    pub(crate) const fn suspicion_paused_until(&self) -> Instant {
        self.paused_until
    }

    /// This node removes no other for silence or lag before this time.
    pub(crate) fn await_long_leases(&mut self, until: Instant) {
        self.long_leases_until = self.long_leases_until.max(until);
    }

    /// Until when leases of an earlier, longer token may run.
    pub(crate) const fn long_leases_until(&self) -> Instant {
        self.long_leases_until
    }

    /// Until when this node removes no other for silence or lag.
    pub(crate) fn removals_paused_until(&self) -> Instant {
        self.paused_until.max(self.long_leases_until)
    }

    /// The smoothed delay of this node.
    pub(crate) fn delay(&self, now: Instant, timing: &Timing) -> Duration {
        if self.score.is_zero() {
            return Duration::ZERO; // The common case: this runs after every input.
        }
        let halvings = now.since(self.scored_at).as_nanos() / timing.base_token.as_nanos().max(1);
        self.score.checked_div(1 << halvings.min(31)).unwrap_or_default()
    }

    /// The silence after which another node counts as dead: the token, extended by the own delay.
    pub(crate) fn silence_limit(&self, now: Instant, timing: &Timing) -> Duration {
        timing.token + self.delay(now, timing)
    }
}
