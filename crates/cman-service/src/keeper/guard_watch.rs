//! Notices a guard that has died, and a watchdog that fails to reset the machine (KP-42).
//!
//! The *guard* is the program that feeds the watchdog. It *promises* the other nodes that this
//! machine's services will end soon after it loses quorum, if necessary by a reset. So they can
//! take the services over without a fence device.
//!
//! The other nodes rely on that promise even after the guard has died, because the watchdog then
//! resets the machine. If that reset does not come, the promise is false, and the guard can no
//! longer withdraw it. So the keeper, the program that runs the services, does that in its place.

use cman_types::Instant;
use core::time::Duration;

/// How long the keeper must see the same overdue reset. A single reading proves nothing: when a
/// paused virtual machine resumes, its clock jumps before the guard has had a chance to run.
const CONFIRMATION_TIME: Duration = Duration::from_secs(10);
/// The slowest watchdog resets the machine within this time. It stands in for the deadline if a
/// dead guard has left none.
const RESET_TIME_MAX: Duration = Duration::from_secs(60);
/// A working guard renews the watchdog twice within this time, so a shorter gap means nothing.
const RENEWAL_GAP_MAX: Duration = Duration::from_secs(1);

/// What the files in the guard's directory show.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GuardSigns {
    /// Whether the guard has ended without stopping its watchdog.
    pub has_died: bool,
    /// When the watchdog resets the machine, unless it is renewed again.
    pub reset_due_at: Option<Instant>,
}

/// The latest time that the guard has fed the watchdog.
#[derive(Clone, Copy, Debug)]
struct Renewal {
    seen_at: Instant,
    reset_due_at: Instant,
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
    renewal: Option<Renewal>,
}

impl GuardWatch {
    /// Records the latest reading of the guard's files.
    pub fn observe(&mut self, now: Instant, signs: GuardSigns) {
        self.died_at = if signs.has_died { self.died_at.or(Some(now)) } else { None };
        if self.renewal.map(|renewal| renewal.reset_due_at) != signs.reset_due_at {
            self.renewal =
                signs.reset_due_at.map(|reset_due_at| Renewal { seen_at: now, reset_due_at });
        }

        // The confirmation time begins anew whenever the deadline changes.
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
    /// does not work, so that no later guard makes a promise (FR-21). Either step can fail, so this
    /// returns true periodically for as long as the files show the missed reset.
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

    /// Whether the guard has stopped feeding the watchdog, so that the keeper should kill the
    /// services to avoid a reset (KP-45).
    ///
    /// The guard stops feeding when the node has lost quorum while services are running, and
    /// resumes if they end before three quarters of the watchdog's timeout have passed. This
    /// function returns true after one quarter, which leaves half of the timeout for a kill and an
    /// unmount.
    pub fn is_reset_impending(&self, now: Instant) -> bool {
        let Some(Renewal { seen_at, reset_due_at }) = self.renewal else { return false };
        // The keeper sees a renewal just after it happens, so this is about the watchdog's timeout.
        let timeout = reset_due_at.since(seen_at);
        let gap_max = (timeout / 4).max(RENEWAL_GAP_MAX);
        now >= seen_at + gap_max && now < reset_due_at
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

    /// Reads the guard's files once a second for 90 s, and returns the seconds in which a
    /// withdrawal of the promise begins. `signs` gives the content of the files in each second.
    fn withdrawals(watch: &mut GuardWatch, signs: impl Fn(u64) -> GuardSigns) -> Vec<u64> {
        let mut seconds = Vec::new();
        for second in 0..90 {
            watch.observe(at(second), signs(second));
            if watch.begin_due_withdrawal(at(second)) {
                seconds.push(second);
            }
        }
        seconds
    }

    fn living_guard(reset_due_second: u64) -> GuardSigns {
        GuardSigns { has_died: false, reset_due_at: Some(at(reset_due_second)) }
    }

    /// The attempts begin 10 s after the reset was due. Without a published deadline, the reset is
    /// due after 60 s (KP-42).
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

    /// A frozen guard is alive, but its deadline stays the same (KP-42, FR-21).
    #[test]
    fn the_promise_of_a_frozen_guard_is_withdrawn() {
        let attempts = withdrawals(&mut GuardWatch::default(), |_| living_guard(5));

        // The reset was due in second 5, and the keeper waits for `CONFIRMATION_TIME`.
        assert_eq!(attempts[0], 15);
    }

    /// Each reading finds that the deadline has passed, but the guard has renewed the watchdog in
    /// between (KP-42, FR-21).
    #[test]
    fn a_paused_machine_keeps_its_promise() {
        let mut watch = GuardWatch::default();

        // In each second, the files show that very second as the deadline.
        assert!(withdrawals(&mut watch, living_guard).is_empty());
        assert!(!watch.awaits_reset());
    }
}
