//! Handles a *shortage*: the node lacks the processes, threads or file descriptors to start a
//! *probe*, which here is any health check, readiness check or test of a disk (KP-46).
//!
//! A shortage shows nothing about the service, which may well be working. So the node that runs the
//! service leaves it alone. A standby stops offering to take over, because it could not start
//! anything either. If the shortage lasts, the service may be refusing its clients for the same
//! reason. Its node then no longer reports it as running, but still does not move it.

use super::{ProbeKind, Service, phase::Phase};
use cman_types::Instant;
use core::time::Duration;

/// The pause before a probe that could not be started is tried again.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The shortage is over when no probe has failed to start for this long.
const ENDS_AFTER: Duration = RETRY_INTERVAL.saturating_mul(3);
/// A service that could not be tested for this long no longer counts as running.
const UNTESTED_MAX: Duration = Duration::from_secs(60);

pub(super) const PROBLEM: &str =
    "cman cannot test it, because this node is short of processes, memory or file descriptors";

/// A period in which probes could not be started.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shortage {
    since: Instant,
    until: Instant,
}

impl Service {
    /// Records that a probe could not be started, and schedules its retry.
    pub(super) fn on_no_result(&mut self, now: Instant, probe: &ProbeKind) {
        if !self.has_shortage(now) {
            self.log(PROBLEM);
        }
        let since = self.shortage_since(now).unwrap_or(now);
        self.shortage = Some(Shortage { since, until: now + ENDS_AFTER });

        match (probe, &mut self.phase) {
            (ProbeKind::Check, Phase::Active(health)) => health.checks.on_no_result(now),
            (ProbeKind::Check, _) => {}
            (ProbeKind::Readiness, _) => self.readiness.on_no_result(now),
            (ProbeKind::Disk { directory }, _) => self.storage.on_no_result(now, directory),
        }
    }

    pub(super) fn has_shortage(&self, now: Instant) -> bool {
        self.shortage_since(now).is_some()
    }

    /// When the present shortage began; `None` if there is none.
    pub(super) fn shortage_since(&self, now: Instant) -> Option<Instant> {
        self.shortage.filter(|shortage| now < shortage.until).map(|shortage| shortage.since)
    }

    /// Whether the last results of the probes are too old to show that the service works.
    pub(super) fn is_untested(&self, now: Instant) -> bool {
        self.shortage_since(now).is_some_and(|since| now >= since + UNTESTED_MAX)
    }
}
