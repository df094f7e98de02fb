//! The settings from which all timers of the protocol are derived.
//!
//! Two settings decide how fast the cluster reacts to a failure. The *token timeout* is the silence
//! after which a node is declared dead. The *tolerance* is the longest interruption, of the network
//! or of a machine, that must have no consequences. An operator can raise either for the duration
//! of a planned *maintenance*, such as the restart of a switch.

use core::time::Duration;

/// The timeouts in a configuration. A setting that the configuration lacks is zero.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Timeouts {
    /// The token timeout, which also sets the pace of the heartbeats.
    pub token: Duration,
    /// The tolerance outside a maintenance.
    pub tolerance: Duration,
    /// The token timeout during the current maintenance. A file may have this setting
    /// instead of `maintenance_tolerance`.
    pub maintenance_token: Duration,
    /// The tolerance during the current maintenance.
    pub maintenance_tolerance: Duration,
}

impl Timeouts {
    /// The shortest time for which a service's health check or network interface must have failed
    /// before that has consequences. A service's own settings can make it wait longer.
    #[must_use]
    pub fn tolerance_of_services(&self) -> Duration {
        // A configuration from before the tolerance existed keeps its quick reaction, even if it
        // has a long token timeout.
        if self.tolerance.is_zero() {
            return Duration::ZERO;
        }
        self.tolerance.max(tolerance_of_token(self.token))
    }
}

/// Returns the interruption that a cluster with this token timeout survives without a tolerance.
///
/// That is only 40 % of the timeout, because a node's quorum expires well before the others declare
/// it dead, and renewing the quorum takes some time as well.
#[must_use]
pub fn tolerance_of_token(token: Duration) -> Duration {
    token * 2 / 5
}

/// The inverse of [`tolerance_of_token`].
#[must_use]
pub fn token_for_tolerance(tolerance: Duration) -> Duration {
    tolerance * 5 / 2
}
