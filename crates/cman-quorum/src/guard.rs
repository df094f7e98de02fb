//! Decides when a node that has lost quorum stops its programs, or resets its machine (FR-09).
//!
//! Before other nodes take over the work of a node that is cut off, they must be sure that it has
//! stopped writing. The *guard* gives them that certainty without a power switch. It is a process
//! on each node that keeps renewing the machine's watchdog, and watches the *protected programs*,
//! which are those that must not outlive the node's quorum.
//!
//! Quorum is a lease, which expires by itself when the node is cut off. Suppose that `stop_time` is
//! 2 s, and the watchdog's timeout is 4 s. If protected programs keep running, this happens:
//!
//! | time without quorum | what happens |
//! |---|---|
//! | 0 s | The guard warns the operator. The programs may stop by themselves. |
//! | 2 s | The guard stops renewing the watchdog, and asks the programs to terminate. |
//! | 4 s | The guard kills the programs. |
//! | 5 s | The guard gives up, and waits for the reset. |
//! | 6 s | The watchdog has reset the machine by now, even if the guard itself hangs. |
//!
//! If the programs end or quorum returns before the guard gives up, it renews the watchdog again.
//! In every case, the programs are gone within [`Guard::resets_within`] unless quorum has returned.
//! The other nodes wait for that time.

use crate::timing::Timing;
use cman_types::Instant;
use core::time::Duration;

/// The usual time between two calls of [`Guard::decide`].
pub const INTERVAL: Duration = Duration::from_millis(500);
/// The time between two calls of [`Guard::decide`] while the node has no quorum.
pub const SHORT_INTERVAL: Duration = Duration::from_millis(100);
/// The time allowed for the reset itself, after the watchdog has expired.
const RESET_MARGIN: Duration = Duration::from_millis(500);

/// How far a loss of quorum has progressed. `last_quorum` is when the node was last seen to have
/// quorum, and the guard counts `stop_time` from then.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum State {
    /// The node has had no quorum since the guard started, or since the programs stopped by
    /// themselves. Programs may run, because they wait for quorum before they begin any work.
    Idle { since: Instant },
    /// The node had quorum at the last decision.
    Quorate { last_quorum: Instant },
    /// Quorum is lost, and the programs still have time to stop by themselves.
    Lost { last_quorum: Instant },
    /// That time is over. The guard is ending the programs, and does not renew the watchdog.
    Stopping { last_quorum: Instant },
    /// The guard has ended the programs, and the node has had no quorum since. If their supervisor
    /// restarts them, the guard kills them again.
    Stopped { since: Instant },
    /// The machine will be reset. This state is final, because other nodes rely on the reset.
    AwaitingReset,
}

/// What the guard has to do now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// Renew the watchdog.
    Renew,
    /// Renew the watchdog, and warn the operator that quorum has just been lost.
    RenewAndWarn,
    /// Renew the watchdog, and kill any protected program that has been restarted.
    RenewAndKill,
    /// Ask the programs to terminate. The watchdog is not renewed meanwhile, so the machine is
    /// reset in time if they do not end.
    Terminate,
    /// Kill the programs, still without renewing the watchdog.
    Kill,
    /// Never renew the watchdog again, and wait for it to reset the machine.
    Reset,
}

impl Decision {
    /// Whether this decision includes renewing the watchdog.
    #[must_use]
    pub const fn renews(self) -> bool {
        matches!(self, Self::Renew | Self::RenewAndWarn | Self::RenewAndKill)
    }
}

/// The state machine of the guard. Its caller carries out each [`Decision`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Guard {
    /// How long the programs have to stop by themselves after quorum is lost.
    stop_time: Duration,
    watchdog_timeout: Duration,
    state: State,
}

impl Guard {
    /// Creates the guard of a node that has not had quorum yet.
    #[must_use]
    pub const fn new(now: Instant, stop_time: Duration, watchdog_timeout: Duration) -> Self {
        Self { stop_time, watchdog_timeout, state: State::Idle { since: now } }
    }

    /// Applies the times of a new configuration.
    pub const fn set_times(&mut self, stop_time: Duration, watchdog_timeout: Duration) {
        self.stop_time = stop_time;
        self.watchdog_timeout = watchdog_timeout;
    }

    /// Reports that protected work is still running here, although the other nodes have counted
    /// this node as fenced. That can happen when a virtual machine is paused together with its
    /// watchdog. From now on the decision is [`Decision::Reset`], even with quorum (FR-22).
    pub const fn on_replaced(&mut self) {
        self.state = State::AwaitingReset;
    }

    /// How long the guard tries to end the programs, once `stop_time` is over. It gives up a
    /// quarter before the watchdog's timeout, because the watchdog may fire at any moment from then
    /// on.
    #[must_use]
    pub fn gives_up_after(watchdog_timeout: Duration) -> Duration {
        watchdog_timeout * 3 / 4
    }

    /// Computes how long the whole network may fail before the guards act.
    ///
    /// A guard acts when its node has been without quorum for some `grace_period`. For example,
    /// pass `stop_time` to get the longest outage during which no guard stops a program.
    #[must_use]
    pub fn outage_within(timing: &Timing, grace_period: Duration) -> Duration {
        // When the outage begins, the node keeps quorum for the rest of its lease. That of a member
        // counts from its last reply, which can be older than the coordinator's heartbeat.
        let lease_left =
            timing.lease.saturating_sub(timing.lease_age_max() + timing.reply_delay_min());
        // The guard counts from its last decision with quorum, which may be one interval before
        // the lease ends. And after the outage, the nodes need up to `base_token`, the configured
        // failure timeout, to meet again. A node whose ballot is outvoted after the members have
        // answered it waits as long again before it joins the winner.
        let overhead = INTERVAL + timing.base_token * 2;
        let outage = (lease_left + grace_period).saturating_sub(overhead);

        // The `tolerance` is the longest outage during which no lease expires. No guard notices
        // such an outage, whatever the overhead is.
        outage.max(timing.tolerance)
    }

    /// The longest time from the end of a node's lease to the reset of its machine, as measured by
    /// the clock of any node. `watchdog_delay` is the time from the last renewal to the reset.
    #[must_use]
    pub fn resets_within(stop_time: Duration, watchdog_delay: Duration) -> Duration {
        // The allowance for clock drift is the same in every `Timing`, so any one will do.
        let any_timing = Timing::new(Duration::ZERO);
        any_timing.lengthened(stop_time + watchdog_delay) + RESET_MARGIN
    }

    /// Decides what to do now.
    ///
    /// `quorate_at` is the latest time at which the node is known to have had quorum, so it equals
    /// `now` while the node has a lease. The guard takes a time rather than a flag, so that it also
    /// notices a lease that began and ended between two calls.
    /// `programs_run` tells whether any protected program is running, and is called only if needed.
    ///
    /// If the decision is to renew the watchdog, the caller must do so at once. A late renewal
    /// would put the reset off beyond the time for which the other nodes wait.
    pub fn decide(
        &mut self,
        now: Instant,
        quorate_at: Instant,
        programs_run: impl FnOnce() -> bool,
    ) -> Decision {
        let has_quorum = quorate_at == now;
        let last_quorum = match self.state {
            State::AwaitingReset => return Decision::Reset,
            _ if has_quorum => {
                self.state = State::Quorate { last_quorum: now };
                return Decision::Renew;
            }

            // There has been no quorum since the state began, so no work can have started.
            State::Idle { since } if quorate_at <= since => return Decision::Renew,
            State::Stopped { since } if quorate_at <= since => return Decision::RenewAndKill,
            // A lease has begun and ended since the last call, and work may have started under it.
            State::Idle { .. } | State::Stopped { .. } => quorate_at,

            State::Quorate { last_quorum }
            | State::Lost { last_quorum }
            | State::Stopping { last_quorum } => last_quorum,
        };

        if now.since(last_quorum) < self.stop_time {
            let was_known = matches!(self.state, State::Lost { .. } | State::Stopping { .. });
            self.state = State::Lost { last_quorum };
            return if was_known { Decision::Renew } else { Decision::RenewAndWarn };
        }

        if programs_run() {
            return self.escalate(now, last_quorum);
        }

        // No protected program is left, so the machine does not have to be reset.
        self.state = match self.state {
            State::Stopping { .. } => State::Stopped { since: now },
            _ => State::Idle { since: now },
        };
        Decision::Renew
    }

    /// Chooses the next measure against programs that are still running after `stop_time`.
    fn escalate(&mut self, now: Instant, last_quorum: Instant) -> Decision {
        let overdue = now.since(last_quorum + self.stop_time);
        if overdue >= Self::gives_up_after(self.watchdog_timeout) {
            self.state = State::AwaitingReset;
            return Decision::Reset;
        }

        self.state = State::Stopping { last_quorum };
        let kill_after = self.watchdog_timeout / 2;
        if overdue < kill_after { Decision::Terminate } else { Decision::Kill }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STOP_TIME: Duration = Duration::from_secs(2);
    const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(2);

    const PROGRAMS_RUN: bool = true;
    const NO_PROGRAMS: bool = false;

    /// The time of a test's step. The first step comes well after the guard has started.
    fn at(seconds: f32) -> Instant {
        Instant::ZERO + Duration::from_secs_f32(100.0 + seconds)
    }

    fn new_guard() -> Guard {
        Guard::new(Instant::ZERO, STOP_TIME, WATCHDOG_TIMEOUT)
    }

    impl Guard {
        fn with_quorum(&mut self, now: Instant, programs_run: bool) -> Decision {
            self.decide(now, now, || programs_run)
        }

        fn without_quorum(&mut self, now: Instant, programs_run: bool) -> Decision {
            self.decide(now, Instant::ZERO, || programs_run)
        }
    }

    #[test]
    fn a_machine_is_reset_if_its_programs_keep_running_without_quorum() {
        let mut guard = new_guard();
        assert_eq!(guard.with_quorum(at(0.0), PROGRAMS_RUN), Decision::Renew);

        assert_eq!(guard.without_quorum(at(0.5), PROGRAMS_RUN), Decision::RenewAndWarn);
        assert_eq!(guard.without_quorum(at(1.5), PROGRAMS_RUN), Decision::Renew);
        assert_eq!(guard.without_quorum(at(2.0), PROGRAMS_RUN), Decision::Terminate);
        assert_eq!(guard.without_quorum(at(3.0), PROGRAMS_RUN), Decision::Kill);
        assert_eq!(guard.without_quorum(at(3.5), PROGRAMS_RUN), Decision::Reset);

        assert_eq!(guard.with_quorum(at(3.75), NO_PROGRAMS), Decision::Reset, "a reset is final");
    }

    #[test]
    fn programs_that_the_guard_has_ended_stay_down_until_quorum_returns() {
        let mut guard = new_guard();
        guard.with_quorum(at(0.0), PROGRAMS_RUN);
        assert_eq!(guard.without_quorum(at(2.0), PROGRAMS_RUN), Decision::Terminate);
        assert_eq!(guard.without_quorum(at(2.5), NO_PROGRAMS), Decision::Renew);

        // Their supervisor restarts the programs.
        assert_eq!(guard.without_quorum(at(9.0), PROGRAMS_RUN), Decision::RenewAndKill);
        assert_eq!(guard.with_quorum(at(9.5), PROGRAMS_RUN), Decision::Renew);
    }

    #[test]
    fn an_outage_within_the_tolerance_stops_no_program() {
        // Nodes with a timeout of 120 s keep their leases through an outage of 48 s. They would
        // need so long to meet again after a longer one that the stop time adds nothing.
        let timing = Timing::new(Duration::from_secs(120));
        assert_eq!(Guard::outage_within(&timing, STOP_TIME), Duration::from_secs(48));
    }

    #[test]
    fn the_stop_time_begins_anew_after_quorum_has_returned() {
        let mut guard = new_guard();
        guard.with_quorum(at(0.0), PROGRAMS_RUN);
        guard.without_quorum(at(0.5), PROGRAMS_RUN);

        assert_eq!(guard.with_quorum(at(1.5), PROGRAMS_RUN), Decision::Renew);
        assert_eq!(guard.without_quorum(at(2.0), PROGRAMS_RUN), Decision::RenewAndWarn);
    }

    #[test]
    fn programs_that_stopped_by_themselves_may_start_again_without_quorum() {
        let mut guard = new_guard();
        guard.with_quorum(at(0.0), PROGRAMS_RUN);
        guard.without_quorum(at(1.0), PROGRAMS_RUN);

        assert_eq!(guard.without_quorum(at(3.0), NO_PROGRAMS), Decision::Renew);
        assert_eq!(guard.without_quorum(at(9.0), PROGRAMS_RUN), Decision::Renew);
    }

    /// Protected programs such as Pacemaker start before the cluster has quorum.
    #[test]
    fn a_machine_that_has_never_had_quorum_is_not_reset() {
        let mut guard = new_guard();
        assert_eq!(guard.without_quorum(at(0.0), PROGRAMS_RUN), Decision::Renew);
        assert_eq!(guard.without_quorum(at(99.0), PROGRAMS_RUN), Decision::Renew);
    }

    #[test]
    fn a_lease_between_two_decisions_starts_the_stop_time() {
        let mut guard = new_guard();
        guard.without_quorum(at(0.0), PROGRAMS_RUN);

        let quorate_at = at(1.0);
        assert_eq!(guard.decide(at(2.0), quorate_at, || PROGRAMS_RUN), Decision::RenewAndWarn);
        assert_eq!(guard.decide(at(3.0), quorate_at, || PROGRAMS_RUN), Decision::Terminate);
    }

    /// The other nodes count from the end of the lease, whether or not the guard was running then.
    #[test]
    fn a_guard_that_was_paused_gives_the_programs_no_extra_time() {
        let mut guard = new_guard();
        guard.with_quorum(at(0.0), PROGRAMS_RUN);
        assert_eq!(guard.without_quorum(at(4.0), PROGRAMS_RUN), Decision::Reset);
    }
}
