//! Tells the operator what each fencing is waiting for, and when it will be over.
//!
//! The automatic fencing of an absent node has up to three stages:
//!
//! 1. The node gets some time to return.
//! 2. In a cluster of two nodes, the survivor *prepares*: it probes whether the fence devices
//!    answer, and waits for its turn, so that the two do not switch each other off.
//! 3. The fence methods run. A method either uses a device such as a power switch, or waits for the
//!    node's *guard*, a local program that has promised to stop its work within a known time.
//!
//! A forecast assumes that each stage takes as long as it may.

use super::{Automatic, PROBE_TIME_MAX, Phase, end_of};
use cman_ipc::fencing::{
    FenceForecast, FenceWait, FencingStatus, GuardWait, NodeFencing, Standing,
};
use cman_types::Instant;
use core::time::Duration;

impl Automatic {
    /// A forecast for each node that this member is going to fence. Call it after [`Self::decide`],
    /// with the same time and status.
    #[must_use]
    pub fn forecasts(
        &self,
        now: Instant,
        status: &FencingStatus,
        guard_waits: &[GuardWait],
    ) -> Vec<FenceForecast> {
        let mut forecasts = Vec::new();
        for victim in status.with(Standing::Lost) {
            forecasts.extend(self.forecast_of_lost(now, victim, guard_waits));
        }
        // The *suspects* have not joined since the cluster started, and are fenced unless they do.
        for victim in self.suspects(status) {
            forecasts.extend(self.forecast_of_unknown(now, victim, status, guard_waits));
        }
        forecasts
    }

    /// The forecast for a node that has dropped out of the cluster.
    fn forecast_of_lost(
        &self,
        now: Instant,
        victim: &NodeFencing,
        guard_waits: &[GuardWait],
    ) -> Option<FenceForecast> {
        let loss = self.losses.get(&victim.node)?;

        // After a failure, nobody can tell which of the further attempts will succeed.
        if loss.has_failed {
            let node = victim.node;
            return Some(FenceForecast { node, wait: FenceWait::Retry, ends_in_ms: None });
        }

        let has_quorum = self.quorum.since().is_some();
        // In a cluster of two, the survivor fences its partner even without quorum.
        let may_fence = has_quorum || self.settings.pair.is_some();
        if !may_fence {
            return None;
        }

        // Some member is already running the methods.
        if let Some(claimed_since) = loss.claimed_since {
            return self.forecast(now, victim, claimed_since, Duration::ZERO, guard_waits);
        }

        let begins_at = self.due_at(victim, loss)?.max(now);
        let preparation = match loss.phase {
            Phase::NeedsProbe(_) | Phase::Probing(_) => self.preparation_time(),
            Phase::Ready | Phase::Fencing => Duration::ZERO,
        };
        self.forecast(now, victim, begins_at, preparation, guard_waits)
    }

    /// The forecast for a node that has not joined since the cluster started. When its time to join
    /// is over, it is declared lost, and then gets the usual delay after a loss.
    fn forecast_of_unknown(
        &self,
        now: Instant,
        victim: &NodeFencing,
        status: &FencingStatus,
        guard_waits: &[GuardWait],
    ) -> Option<FenceForecast> {
        let lost_at = self.settles_at(status)?.max(now);
        let begins_at = end_of(lost_at, self.settings.after_loss)?;
        self.forecast(now, victim, begins_at, self.preparation_time(), guard_waits)
    }

    fn preparation_time(&self) -> Duration {
        self.settings.pair.map_or(Duration::ZERO, |turn| PROBE_TIME_MAX + turn.wait)
    }

    /// The forecast for a node whose time to return ends at `begins_at`.
    fn forecast(
        &self,
        now: Instant,
        victim: &NodeFencing,
        begins_at: Instant,
        preparation: Duration,
        guard_waits: &[GuardWait],
    ) -> Option<FenceForecast> {
        let methods = self.settings.fenceable.get(&victim.node)?;

        let agents_left = (begins_at + preparation + methods.time_limit).since(now);
        let ends_in = match GuardWait::left(guard_waits, victim) {
            // The guard's time runs alongside the delays and agents, so whichever ends later
            // counts.
            Some(guard_left) if methods.has_guard => Some(guard_left.max(agents_left)),
            _ if methods.has_device && !agents_left.is_zero() => Some(agents_left),
            // No guard will end the fencing, and there is no device, or its agents are overdue.
            _ => None,
        };

        let wait = if now < begins_at {
            FenceWait::Join { left_ms: milliseconds(begins_at.since(now)) }
        } else if methods.has_device {
            FenceWait::Agent
        } else {
            FenceWait::Watchdog
        };
        Some(FenceForecast { node: victim.node, wait, ends_in_ms: ends_in.map(milliseconds) })
    }
}

fn milliseconds(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}
