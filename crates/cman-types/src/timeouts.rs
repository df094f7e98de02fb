//! The settings from which all timers of the protocol are derived.

use core::time::Duration;

/// What a configuration says about the detection of failures. A setting that it lacks is zero.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Timeouts {
    /// The token timeout, which sets the pace of the heartbeats.
    pub token: Duration,
    /// How long an interruption may last without any consequence.
    pub tolerance: Duration,
    /// The longer token timeout of a maintenance. Below feature level 5, it is the only way to
    /// announce an outage.
    pub maintenance_token: Duration,
    /// The longer tolerance of a maintenance.
    pub maintenance_tolerance: Duration,
}

impl Timeouts {
    /// How long a keeper lets a check or an interface fail. Only a configured tolerance counts, so
    /// that older files keep their times. A long token timeout may then add to it.
    #[must_use]
    pub fn tolerance_of_services(&self) -> Duration {
        if self.tolerance.is_zero() {
            return Duration::ZERO;
        }
        self.tolerance.max(tolerance_of_token(self.token))
    }
}

/// The interruption that a token timeout tolerates by itself.
#[must_use]
pub fn tolerance_of_token(token: Duration) -> Duration {
    token * 2 / 5
}

/// The token timeout that tolerates an interruption of this length by itself.
#[must_use]
pub fn token_for_tolerance(tolerance: Duration) -> Duration {
    tolerance * 5 / 2
}
