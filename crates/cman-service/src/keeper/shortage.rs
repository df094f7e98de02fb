//! A node that lacks processes, threads or file descriptors cannot test anything (KP-46).
//!
//! That shows nothing about the service, which may well be working. So the holder leaves it alone,
//! and a standby is not a candidate, because it could not start anything either.

use super::{ProbeKind, Service, phase::Phase};
use cman_types::Instant;
use core::time::Duration;

/// The pause before a probe that could not be started is tried again.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The shortage is over when no probe has failed to start for this long.
const ENDS_AFTER: Duration = RETRY_INTERVAL.saturating_mul(3);

pub(super) const PROBLEM: &str =
    "cman cannot test it, because this node is short of processes, memory or file descriptors";

impl Service {
    pub(super) fn on_no_result(&mut self, now: Instant, probe: &ProbeKind) {
        if !self.has_shortage(now) {
            self.log(PROBLEM);
        }
        self.shortage_until = now + ENDS_AFTER;
        match (probe, &mut self.phase) {
            (ProbeKind::Check, Phase::Active(health)) => health.checks.on_no_result(now),
            (ProbeKind::Check, _) => {}
            (ProbeKind::Readiness, _) => self.readiness.on_no_result(now),
            (ProbeKind::Disk { directory }, _) => self.storage.on_no_result(now, directory),
        }
    }

    pub(super) fn has_shortage(&self, now: Instant) -> bool {
        now < self.shortage_until
    }
}
