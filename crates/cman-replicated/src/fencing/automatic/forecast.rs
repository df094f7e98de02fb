//! Tells the operator what each fencing is waiting for, and when it will be over.

use super::{Automatic, Loss, PROBE_TIME_MAX, Phase, end_of};
use cman_ipc::fencing::{FenceForecast, FenceWait, FencingStatus, NodeFencing, Standing};
use cman_types::Instant;
use core::time::Duration;

impl Automatic {
    /// A forecast for each node that this member is going to fence. Call it after [`Self::decide`],
    /// with the same arguments.
    #[must_use]
    pub fn forecasts(&self, now: Instant, status: &FencingStatus) -> Vec<FenceForecast> {
        let lost = status.with(Standing::Lost).filter_map(|victim| {
            let loss = self.losses.get(&victim.node)?;
            self.forecast_of_lost(now, victim, loss)
        });
        let unknown = self.suspects(status).filter_map(|victim| {
            let due_at = end_of(self.settles_at(status)?.max(now), self.settings.after_loss)?;
            self.forecast(now, victim, due_at, self.probe_and_turn())
        });
        lost.chain(unknown).collect()
    }

    fn forecast_of_lost(
        &self,
        now: Instant,
        victim: &NodeFencing,
        loss: &Loss,
    ) -> Option<FenceForecast> {
        if loss.has_failed {
            let node = victim.node;
            return Some(FenceForecast { node, wait: FenceWait::Retry, ends_in_ms: None });
        }
        if self.quorum.since().is_none() && self.settings.pair.is_none() {
            return None;
        }
        let (begins_at, preparation) = match (loss.claimed_since, loss.phase) {
            (Some(since), _) => (since, Duration::ZERO),
            (None, Phase::NeedsProbe(_) | Phase::Probing(_)) => {
                (self.due_at(victim, loss)?.max(now), self.probe_and_turn())
            }
            (None, _) => (self.due_at(victim, loss)?.max(now), Duration::ZERO),
        };
        self.forecast(now, victim, begins_at, preparation)
    }

    /// How long one node of a pair needs before it may run its agents.
    fn probe_and_turn(&self) -> Duration {
        self.settings.pair.map_or(Duration::ZERO, |turn| PROBE_TIME_MAX + turn.wait)
    }

    fn forecast(
        &self,
        now: Instant,
        victim: &NodeFencing,
        begins_at: Instant,
        preparation: Duration,
    ) -> Option<FenceForecast> {
        let methods = self.settings.fenceable.get(&victim.node)?;
        let promise = victim.guard_ms.filter(|_| methods.has_guard);
        let guard_left =
            promise.map(|ms| self.reset_wait.remaining(Duration::from_millis(ms.into())));
        let agents_left = (begins_at + preparation + methods.time_limit).since(now);
        let ends_in = match guard_left {
            Some(guard_left) => Some(guard_left.max(agents_left)),
            None if methods.has_device && !agents_left.is_zero() => Some(agents_left),
            // The guard has promised nothing, or the agents are overdue.
            None => None,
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
