//! When a node asks its fence devices whether it still has access to its storage (FR-15).
//!
//! An agent that fails or is killed may still have cut its victim off, and only the device knows.
//! That mostly happens while the victim is absent. So a node asks at once when it has rejoined, a
//! few more times in case a command was still on its way, and then rarely.

use super::FencingStatus;
use cman_types::Instant;
use core::time::Duration;

const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The node should become a standby again soon after an administrator has unfenced it.
const PAUSE_WHILE_CUT_OFF: Duration = Duration::from_secs(10);

/// The schedule of the checks, and their result.
#[derive(Debug, Default)]
pub struct StorageChecks {
    /// The membership period in which the last check began.
    period: Option<u64>,
    pause: Duration,
    due: Instant,
    is_cut_off: bool,
}

impl StorageChecks {
    /// Returns whether a check has to begin now. Do not call it while one is running.
    pub fn begin_if_due(&mut self, now: Instant, status: &FencingStatus) -> bool {
        let period = status.of(status.node).map(|own| own.period);
        if period != self.period {
            self.period = period;
            self.pause = Duration::ZERO;
            return true;
        }
        now >= self.due
    }

    /// Ends a check. `has_access` is `None` if the devices have given no clear answer.
    pub fn finish(&mut self, now: Instant, has_access: Option<bool>) {
        if let Some(has_access) = has_access {
            self.is_cut_off = !has_access;
        }
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        self.due = now + if self.is_cut_off { PAUSE_WHILE_CUT_OFF } else { self.pause };
    }

    /// Whether the last clear answer was that this node has no access.
    #[must_use]
    pub const fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }
}
