//! Notices a guard that has died, and a watchdog that fails to reset the machine (KP-42).
//!
//! The other nodes rely on the guard's promise even after the guard has died, because its watchdog
//! then resets the machine. If that reset does not come, the promise is false, and the guard can no
//! longer take it back. So the keeper does that in its place.

use cman_types::Instant;
use core::time::Duration;

/// How long the keeper must see the same overdue reset. A single look proves nothing: when a paused
/// virtual machine resumes, its clock jumps before the guard has had a chance to run.
const CONFIRMATION_TIME: Duration = Duration::from_secs(10);
/// The slowest watchdog resets the machine within this time. It stands in for the deadline that
/// guards of release 0.5.0 do not publish.
const RESET_TIME_MAX: Duration = Duration::from_secs(60);
/// A guard that is feeding the watchdog does so twice as often as this.
const RENEWAL_GAP_MAX: Duration = Duration::from_secs(1);

/// What the files in the guard's directory show.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GuardSigns {
    /// Whether the guard has ended without stopping its watchdog.
    pub has_died: bool,
    /// When the watchdog resets the machine, unless it is renewed again.
    pub reset_due_at: Option<Instant>,
}

/// A reset that should have happened by now.
#[derive(Clone, Copy, Debug)]
struct MissedReset {
    was_due_at: Instant,
    noticed_at: Instant,
    /// When the keeper next tries to withdraw the promise.
    withdraw_at: Instant,
    is_withdrawn: bool,
}

/// What the keeper has concluded about the guard of its machine.
#[derive(Debug, Default)]
pub struct GuardWatch {
    /// When this keeper noticed that the guard has died.
    died_at: Option<Instant>,
    missed_reset: Option<MissedReset>,
    /// When this keeper saw the last renewal of the watchdog, and the reset that it has postponed.
    renewal: Option<(Instant, Instant)>,
}

impl GuardWatch {
    /// Records the latest signs.
    pub fn observe(&mut self, now: Instant, signs: GuardSigns) {
        self.died_at = signs.has_died.then(|| self.died_at.unwrap_or(now));
        if self.renewal.map(|(_, due_at)| due_at) != signs.reset_due_at {
            self.renewal = signs.reset_due_at.map(|due_at| (now, due_at));
        }
        let due_at = signs.reset_due_at.or(self.died_at.map(|died_at| died_at + RESET_TIME_MAX));
        let overdue = due_at.filter(|due_at| *due_at <= now);
        if overdue != self.missed_reset.map(|missed| missed.was_due_at) {
            self.missed_reset = overdue.map(|was_due_at| MissedReset {
                was_due_at,
                noticed_at: now,
                withdraw_at: now + CONFIRMATION_TIME,
                is_withdrawn: false,
            });
        }
    }

    /// Returns whether the caller has to withdraw the promise now, and to store that the watchdog
    /// has failed its test (FR-21). Either can fail, so this repeats while the signs remain.
    pub fn begin_due_withdrawal(&mut self, now: Instant) -> bool {
        match &mut self.missed_reset {
            Some(missed) if now >= missed.withdraw_at => {
                missed.withdraw_at = now + CONFIRMATION_TIME;
                true
            }
            _ => false,
        }
    }

    /// Records that the other members have stored the withdrawal.
    pub const fn on_withdrawn(&mut self) {
        if let Some(missed) = &mut self.missed_reset {
            missed.is_withdrawn = true;
        }
    }

    /// Whether a quarter of the watchdog's timeout has passed without a renewal. The guard cancels
    /// the reset only until three quarters have, so this leaves half of it for a kill and an
    /// unmount (KP-45).
    pub fn is_reset_impending(&self, now: Instant) -> bool {
        self.renewal.is_some_and(|(renewed_at, due_at)| {
            let gap_max = (due_at.since(renewed_at) / 4).max(RENEWAL_GAP_MAX);
            now >= renewed_at + gap_max && now < due_at
        })
    }

    /// Whether there is a watchdog, and it has not been seen to miss a reset (KP-47).
    pub fn has_working_watchdog(&self, now: Instant) -> bool {
        let has_failed = |missed: MissedReset| now >= missed.noticed_at + CONFIRMATION_TIME;
        self.renewal.is_some() && !self.missed_reset.is_some_and(has_failed)
    }

    /// Whether the other nodes expect this machine to be reset, so that it must run no service.
    pub fn awaits_reset(&self) -> bool {
        self.died_at.is_some() && !self.missed_reset.is_some_and(|missed| missed.is_withdrawn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    /// The seconds of the first 90 in which a withdrawal begins.
    fn withdrawals(watch: &mut GuardWatch, signs: impl Fn(u64) -> GuardSigns) -> Vec<u64> {
        let begins = |second: &u64| {
            watch.observe(at(*second), signs(*second));
            watch.begin_due_withdrawal(at(*second))
        };
        (0..90).filter(begins).collect()
    }

    /// KP-42
    #[test]
    fn a_node_takes_services_again_only_after_the_promise_is_withdrawn() {
        for (reset_due_at, expected) in [(Some(at(5)), [15, 25]), (None, [70, 80])] {
            let mut watch = GuardWatch::default();
            let attempts = withdrawals(&mut watch, |_| GuardSigns { has_died: true, reset_due_at });
            assert_eq!(attempts[..2], expected);
            assert!(watch.awaits_reset());
            watch.on_withdrawn();
            assert!(!watch.awaits_reset());
        }
    }

    /// KP-42, FR-21
    #[test]
    fn a_frozen_guard_loses_its_promise_but_a_paused_machine_does_not() {
        let due_at = |second| GuardSigns { has_died: false, reset_due_at: Some(at(second)) };
        assert_eq!(withdrawals(&mut GuardWatch::default(), |_| due_at(5))[0], 15);

        // Each look finds the deadline passed, but the guard has renewed the watchdog in between.
        let mut watch = GuardWatch::default();
        assert!(withdrawals(&mut watch, due_at).is_empty());
        assert!(!watch.awaits_reset());
    }
}
