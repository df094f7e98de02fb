//! Detects *stalls*: periods in which this node did not run.
//!
//! Suppose that n1's virtual machine is paused for two seconds. When it resumes, it has heard
//! nobody for two seconds, and would evict all the healthy members. So a node that finds one of its
//! timers long overdue blames itself. It suspects no other node for a moment, and stays a little
//! more patient for some time afterwards (see Dadgar et al., Lifeguard, 2017).
//!
//! The frames that queued up in its sockets meanwhile are the *backlog*. They are old, and must not
//! be taken as proof that their senders are still alive.

use cman_quorum::Timing;
use cman_types::Instant;
use core::time::Duration;

/// Detects that this node did not run in time.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct StallDetector {
    /// When this node last ran before the stall. Set only while the backlog is being read.
    backlog_of: Option<Instant>,
    /// This node suspects no other node before this time.
    paused_until: Instant,
    /// After the token timeout has been lowered, members may keep their earlier, longer *leases*
    /// (permissions to act) until this time. A view change that removes such a member would have to
    /// wait for its lease, and would hold up all messages meanwhile.
    long_leases_until: Instant,
    /// The extra patience that recent stalls had earned at `last_stall_at`; see [`Self::delay`]. It
    /// is capped at a quarter of the token timeout, or a real failure would take too long to
    /// detect. That is enough, because the stall itself is subtracted from all silences anyway.
    extra_patience: Duration,
    last_stall_at: Instant,
    /// How many stalls there have been.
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
        self.extra_patience = (self.delay(now, timing) + late).min(timing.stall_delay_max());
        self.last_stall_at = now;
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

    /// The time for which a frame that is read now proves that its sender was alive.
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

    /// Until when leases from before the token timeout was lowered may run.
    pub(crate) const fn long_leases_until(&self) -> Instant {
        self.long_leases_until
    }

    /// Until when this node removes no other for silence or lag.
    pub(crate) fn removals_paused_until(&self) -> Instant {
        self.paused_until.max(self.long_leases_until)
    }

    /// How much longer than usual this node waits for others, because of its own recent stalls. It
    /// halves with each token timeout that passes.
    pub(crate) fn delay(&self, now: Instant, timing: &Timing) -> Duration {
        if self.extra_patience.is_zero() {
            return Duration::ZERO; // The common case: this runs after every input.
        }
        let halvings =
            now.since(self.last_stall_at).as_nanos() / timing.base_token.as_nanos().max(1);

        // The limit keeps the divisor within a `u32`.
        self.extra_patience.checked_div(1 << halvings.min(31)).unwrap_or_default()
    }

    /// The silence after which another node counts as dead: the token timeout plus [`Self::delay`].
    pub(crate) fn silence_limit(&self, now: Instant, timing: &Timing) -> Duration {
        timing.token + self.delay(now, timing)
    }
}
