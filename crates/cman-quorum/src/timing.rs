//! Derives the protocol's timeouts from the few that an administrator configures.
//!
//! A node may act only while it holds a *lease*, which heartbeats renew. If it stays silent for the
//! *token timeout*, the other nodes declare it dead and take over. The lease is the shorter of the
//! two, so a node that is cut off has already stopped by then.
//!
//! Three kinds of settings decide these times ([`Timeouts`]):
//!
//! - The token timeout in the configuration's `<totem>` section, here called the *base token*.
//!   Without other settings, every timer is derived from it. With the default of 1800 ms, a
//!   heartbeat is sent every 150 ms, and a lease lasts for 1350 ms.
//! - A *tolerance*, which is the longest network outage or pause that must have no effect. It
//!   lengthens the lease and the token timeout just enough, and leaves the heartbeats as they are.
//!   A tolerance of 5 s gives a lease of 5.8 s and a token timeout of 6.3 s.
//! - A *maintenance*, which is an announced outage. While it lasts, it sets a longer tolerance, or
//!   in older clusters a longer token timeout.
//!
//! This file computes the lease and the token timeout. The submodules derive the other timers.

#[cfg(test)]
mod tests;
mod timers;
mod witness;

use cman_types::timeouts::{Timeouts, tolerance_of_token};
use cman_wire::record;
use core::time::Duration;

const MILLION: u32 = 1_000_000;
const NANOS_PER_MILLI: u32 = 1_000_000;

/// The times from which all timers are derived. The specification calls them by the symbols in
/// parentheses.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Timing {
    /// The token timeout in force (T). A node that is silent for this long is declared dead.
    pub token: Duration,
    /// What `token` would be without a maintenance.
    pub usual_token: Duration,
    /// What `token` would be without a maintenance and without a tolerance.
    pub base_token: Duration,
    /// The longest outage during which no node loses its lease or its membership (X).
    pub tolerance: Duration,
    /// The time between two heartbeats (B). At least nine of them fit into a lease, so several in a
    /// row may be lost.
    pub heartbeat_interval: Duration,
    /// How long a lease lasts if it is not renewed (L).
    pub lease: Duration,
    /// How much too fast or too slow a clock may run, in parts per million (rho).
    pub clock_error_ppm: u32,
    /// How long a client may take to finish an action after it has checked the lease (S).
    pub stall_bound: Duration,
}

record!(Timing {
    token: Duration,
    usual_token: Duration,
    base_token: Duration,
    tolerance: Duration,
    heartbeat_interval: Duration,
    lease: Duration,
    clock_error_ppm: u32,
    stall_bound: Duration,
});

impl Timing {
    /// The protocol assumes that no clock runs more than 1 % too fast or too slow.
    pub const CLOCK_ERROR_PPM: u32 = 10_000;

    /// Returns the times of a cluster that configures only a token timeout. The lease and the stall
    /// bound together take 95 % of it, which leaves room for clock drift.
    #[must_use]
    pub fn new(token: Duration) -> Self {
        Self {
            token,
            usual_token: token,
            base_token: token,
            tolerance: tolerance_of_token(token),
            heartbeat_interval: token / 12,
            lease: token * 3 / 4,
            clock_error_ppm: Self::CLOCK_ERROR_PPM,
            stall_bound: token / 5,
        }
    }

    /// Returns the times of a configuration. If several settings ask for longer times, the most
    /// tolerant one decides.
    #[must_use]
    pub fn of(timeouts: Timeouts) -> Self {
        let base = Self::new(timeouts.token);
        let without_maintenance = base.with_tolerance(timeouts.tolerance);

        let longest_token = timeouts.token.max(timeouts.maintenance_token);
        let longest_tolerance = timeouts.tolerance.max(timeouts.maintenance_tolerance);

        // A maintenance does not slow the heartbeats down, even if it sets a longer token timeout.
        let with_longest_token = Self {
            usual_token: without_maintenance.token,
            base_token: base.base_token,
            heartbeat_interval: base.heartbeat_interval,
            ..Self::new(longest_token)
        };
        with_longest_token.with_tolerance(longest_tolerance)
    }

    /// Lengthens the lease and the token timeout just enough that an outage of length `tolerance`
    /// has no effect (INV-TOLERANCE, R-262). Neither is ever shortened.
    fn with_tolerance(self, tolerance: Duration) -> Self {
        if tolerance <= self.tolerance {
            return self;
        }

        // In the worst case the outage begins just before a renewal, when two and a half heartbeat
        // intervals of the lease have already passed.
        let age_before_renewal = self.heartbeat_interval * 5 / 2;
        let usable_lease = age_before_renewal + self.lease_needed_for(tolerance);

        // The node that gives a lease and the node that receives it both shorten it to allow for
        // clock drift, so it must be lengthened twice to make up for that.
        let lease = self.lengthened(self.lengthened(usable_lease));
        let lease = next_millisecond(lease).max(self.lease);

        // A silent node is declared dead only after its lease and its last action have ended.
        let token = self.lengthened(lease) + self.on_fastest_clock(self.stall_bound);
        let token = next_millisecond(token).max(self.token);

        Self { token, tolerance, lease, ..self }
    }

    /// How much of a lease must be left when an outage begins. It has to last through the outage,
    /// and for one more heartbeat interval, in which it is renewed.
    fn lease_needed_for(&self, outage: Duration) -> Duration {
        self.on_fastest_clock(outage) + self.heartbeat_interval
    }

    /// While heartbeats and their replies arrive, a lease always has at least this much left
    ///
    #[must_use]
    pub fn lease_left_min(&self) -> Duration {
        // Without a configured tolerance, this is half of the token timeout.
        self.lease_needed_for(self.tolerance).max(self.token / 2)
    }

    /// Whether a maintenance has made the token timeout longer.
    #[must_use]
    pub fn is_extended(&self) -> bool {
        self.token > self.usual_token
    }

    /// Whether a configured tolerance is in effect, which means that it is longer than the outage
    /// that the token timeout would tolerate anyway.
    #[must_use]
    pub fn follows_tolerance(&self) -> bool {
        self.tolerance > tolerance_of_token(self.token)
    }

    /// Returns a token timeout from which [`Timing::new`] derives a lease at least as long as
    /// `self.lease`.
    ///
    /// After a reboot, a node waits until the leases that it had helped to renew have expired, so
    /// it keeps their length on disk. It stores a token timeout instead of the length itself,
    /// because that is the format of the file `token` (CF-05).
    #[must_use]
    pub fn token_of_promises(&self) -> Duration {
        if self.follows_tolerance() {
            // `new` makes the lease three quarters of the token timeout, so this is the inverse.
            next_millisecond(self.lease * 4 / 3).max(self.token)
        } else {
            self.token
        }
    }

    /// Whether a node that is cut off has lost its lease, and finished its last action, before the
    /// others declare it dead. This must hold even if its clock is slow and theirs are fast:
    ///
    /// `lease / (1 - clock error) + stall_bound < token / (1 + clock error)`
    #[must_use]
    pub fn inequality_holds(&self) -> bool {
        let million = u128::from(MILLION);
        let error = u128::from(self.clock_error_ppm);

        let longest_lease_ns = self.lease.as_nanos() * million / (million - error);
        let shortest_token_ns = self.token.as_nanos() * million / (million + error);
        longest_lease_ns + self.stall_bound.as_nanos() < shortest_token_ns
    }

    /// Shortens `span` to allow for clock drift. A timer that is set to the result expires no later
    /// than a timer of `span` on any other node.
    #[must_use]
    pub fn shortened(&self, span: Duration) -> Duration {
        span * (MILLION - self.clock_error_ppm) / (MILLION + self.clock_error_ppm)
    }

    /// Lengthens `span` to allow for clock drift. A timer that is set to the result expires no
    /// earlier than a timer of `span` on any other node.
    #[must_use]
    pub fn lengthened(&self, span: Duration) -> Duration {
        span * (MILLION + self.clock_error_ppm) / (MILLION - self.clock_error_ppm)
    }

    /// What the fastest permitted clock measures while `span` passes in real time.
    fn on_fastest_clock(&self, span: Duration) -> Duration {
        span * (MILLION + self.clock_error_ppm) / MILLION
    }
}

/// The smallest whole number of milliseconds that is strictly greater than `time`.
fn next_millisecond(time: Duration) -> Duration {
    Duration::new(time.as_secs(), (time.subsec_millis() + 1) * NANOS_PER_MILLI)
}
