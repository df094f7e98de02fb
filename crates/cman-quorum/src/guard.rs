//! The guard of a machine, which stops its programs or resets it after the loss of quorum, and the
//! other nodes, which rely on that (FR-09).

use crate::timing::Timing;
use cman_types::{Epoch, Instant};
use core::time::Duration;

/// How often the guard looks.
pub const INTERVAL: Duration = Duration::from_millis(500);
/// How often it looks while the node has no quorum.
pub const SHORT_INTERVAL: Duration = Duration::from_millis(100);
/// What a reset takes.
const MARGIN: Duration = Duration::from_millis(500);
/// The longest pause between two observations of a cluster that has quorum all the time.
const OBSERVATION_MAX: Duration = Duration::from_secs(1);

/// What the guard knows about the quorum of this node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum State {
    /// This node has had no quorum since the guard started or protected programs stopped. So they
    /// hold nothing that others need.
    Idle { since: Instant },
    /// `seen` is the last moment at which this node had quorum for certain.
    Quorate { seen: Instant },
    /// The same, and the operator was warned.
    Lost { seen: Instant },
    /// The same, and the guard ends the programs.
    Stopping { seen: Instant },
    /// Like `Idle`, but the guard had to end the programs. Their supervisor may start them again.
    Stopped { since: Instant },
    /// The machine will be reset. Nothing ends this: others rely on it.
    Resets,
}

/// What the guard does now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// The watchdog is renewed.
    Renew,
    /// The same, and quorum was lost just now.
    RenewAndWarn,
    /// The watchdog is renewed, and programs that have started again are killed.
    RenewAndKill,
    /// The programs are asked to end. The watchdog runs down meanwhile, so the promise holds
    /// whether they end or not.
    Terminate,
    /// The same, and they are killed.
    Kill,
    /// The watchdog is not renewed any more.
    Reset,
}

impl Decision {
    /// Whether the watchdog is renewed now.
    #[must_use]
    pub const fn renews(self) -> bool {
        matches!(self, Self::Renew | Self::RenewAndWarn | Self::RenewAndKill)
    }
}

/// Decides whether the watchdog of a machine is renewed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Guard {
    stop_time: Duration,
    timeout: Duration,
    state: State,
}

impl Guard {
    /// Programs have `stop_time` to stop by themselves when quorum is lost. `timeout` is that of
    /// the watchdog.
    #[must_use]
    pub const fn new(now: Instant, stop_time: Duration, timeout: Duration) -> Self {
        Self { stop_time, timeout, state: State::Idle { since: now } }
    }

    /// Changes these times.
    pub const fn set_times(&mut self, stop_time: Duration, timeout: Duration) {
        (self.stop_time, self.timeout) = (stop_time, timeout);
    }

    /// Protected work is still running, although the other nodes have counted this one as fenced.
    /// From now on the decision is [`Decision::Reset`], even if the node has quorum (FR-22).
    pub const fn on_replaced(&mut self) {
        self.state = State::Resets;
    }

    /// How long the guard tries to end programs. Later the watchdog may fire at any moment.
    #[must_use]
    pub fn gives_up_after(timeout: Duration) -> Duration {
        timeout * 3 / 4
    }

    /// The longest outage of the network after which a guard has missed its quorum for less than
    /// `patience`. The lease covers the beginning, and the nodes need up to the token timeout of
    /// `<totem>` to meet again. An outage that ends no lease needs no such time.
    #[must_use]
    pub fn outage_within(timing: &Timing, patience: Duration) -> Duration {
        let covered = timing.lease.saturating_sub(timing.lease_age_max());
        (covered + patience).saturating_sub(INTERVAL + timing.base_token).max(timing.tolerance)
    }

    /// The longest time from the end of the quorum lease to the reset of the machine, on any clock.
    #[must_use]
    pub fn resets_within(stop_time: Duration, watchdog: Duration) -> Duration {
        Timing::new(Duration::ZERO).lengthened(stop_time + watchdog) + MARGIN
    }

    /// Decides by the lease, and by whether protected programs run, which is only asked if it
    /// matters. `quorate_at` is `now` if the node has quorum, otherwise a moment within its last
    /// lease: that may have begun and ended since the last call. The caller renews the watchdog at
    /// once, because the process may have been stopped before.
    pub fn decide(
        &mut self,
        now: Instant,
        quorate_at: Instant,
        programs_run: impl FnOnce() -> bool,
    ) -> Decision {
        let (seen, is_new) = match self.state {
            State::Resets => return Decision::Reset,
            _ if quorate_at == now => {
                self.state = State::Quorate { seen: now };
                return Decision::Renew;
            }
            State::Idle { since } if quorate_at <= since => return Decision::Renew,
            State::Stopped { since } if quorate_at <= since => return Decision::RenewAndKill,
            State::Idle { .. } | State::Stopped { .. } => (quorate_at, true),
            State::Quorate { seen } => (seen, true),
            State::Lost { seen } | State::Stopping { seen } => (seen, false),
        };
        if now.since(seen) < self.stop_time {
            self.state = State::Lost { seen };
            return if is_new { Decision::RenewAndWarn } else { Decision::Renew };
        }
        let overdue = now.since(seen + self.stop_time);
        let decision;
        (self.state, decision) = match (programs_run(), self.state) {
            (false, State::Stopping { .. }) => (State::Stopped { since: now }, Decision::Renew),
            (false, _) => (State::Idle { since: now }, Decision::Renew),
            _ if overdue < self.timeout / 2 => (State::Stopping { seen }, Decision::Terminate),
            _ if overdue < Self::gives_up_after(self.timeout) => {
                (State::Stopping { seen }, Decision::Kill)
            }
            _ => (State::Resets, Decision::Reset),
        };
        decision
    }
}

/// Measures how much time the guards of the absent nodes have certainly had.
///
/// A view without a node has quorum only after the lease of that node has ended. So the time
/// that the guard promised begins at the latest when this node has quorum without the other one. It
/// begins anew after a loss of quorum, because the other one may have had quorum meanwhile. A loss
/// between two observations shows as another view, or takes long because a quorum device moves.
///
/// The absent nodes are the same throughout a view, so one measurement serves for all of them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ResetWait {
    observed_at: Instant,
    view: Epoch,
    /// Since when this node has had quorum in that view.
    quorate_since: Option<Instant>,
}

impl ResetWait {
    /// Notes the present state. The caller has to do so several times in a second.
    pub fn observe(&mut self, now: Instant, view: Epoch, is_quorate: bool) {
        let is_gap = now.since(self.observed_at) > OBSERVATION_MAX || view != self.view;
        self.observed_at = now;
        self.view = view;
        if is_gap || !is_quorate {
            self.quorate_since = None;
        }
        if is_quorate {
            self.quorate_since.get_or_insert(now);
        }
    }

    /// How much of the promised time was left at the last observation. At zero, the guard of a node
    /// that was absent then has certainly stopped its programs, or reset its machine.
    #[must_use]
    pub fn remaining(&self, promised: Duration) -> Duration {
        let waited = self.quorate_since.map(|since| self.observed_at.since(since));
        promised.saturating_sub(waited.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STOP: Duration = Duration::from_secs(2);

    struct Run(Guard);

    impl Run {
        fn new() -> Self {
            Self(Guard::new(Instant::ZERO, STOP, STOP))
        }

        fn at(&mut self, seconds: f32, is_quorate: bool, programs_run: bool) -> Decision {
            let now = Instant::ZERO + Duration::from_secs_f32(100.0 + seconds);
            self.0.decide(now, if is_quorate { now } else { Instant::ZERO }, || programs_run)
        }
    }

    #[test]
    fn a_machine_that_loses_its_quorum_is_reset_if_programs_run_on() {
        let mut run = Run::new();
        assert_eq!(run.at(0.0, true, true), Decision::Renew);
        assert_eq!(run.at(0.5, false, true), Decision::RenewAndWarn);
        assert_eq!(run.at(1.5, false, true), Decision::Renew);
        assert_eq!(run.at(2.0, false, true), Decision::Terminate);
        assert_eq!(run.at(3.0, false, true), Decision::Kill);
        assert_eq!(run.at(3.5, false, true), Decision::Reset);
        assert_eq!(run.at(3.75, true, false), Decision::Reset, "others rely on it");
    }

    #[test]
    fn programs_that_the_guard_has_ended_stay_down_until_quorum_returns() {
        let mut run = Run::new();
        run.at(0.0, true, true);
        assert_eq!(run.at(2.0, false, true), Decision::Terminate);
        assert_eq!(run.at(2.5, false, false), Decision::Renew);
        assert_eq!(run.at(9.0, false, true), Decision::RenewAndKill);
        assert_eq!(run.at(9.5, true, true), Decision::Renew);
    }

    #[test]
    fn a_long_lease_bears_an_outage_by_itself() {
        let timing = Timing::new(Duration::from_secs(120));
        assert_eq!(Guard::outage_within(&timing, STOP), Duration::from_secs(48));
    }

    #[test]
    fn a_short_loss_changes_nothing() {
        let mut run = Run::new();
        run.at(0.0, true, true);
        run.at(0.5, false, true);
        assert_eq!(run.at(1.5, true, true), Decision::Renew);
        assert_eq!(run.at(2.0, false, true), Decision::RenewAndWarn, "the time begins anew");
    }

    #[test]
    fn programs_that_have_stopped_may_start_again_without_quorum() {
        let mut run = Run::new();
        run.at(0.0, true, true);
        run.at(1.0, false, true);
        assert_eq!(run.at(3.0, false, false), Decision::Renew);
        assert_eq!(run.at(9.0, false, true), Decision::Renew);
    }

    /// Pacemaker starts before the cluster has quorum.
    #[test]
    fn a_machine_that_starts_is_not_reset() {
        let mut run = Run::new();
        assert_eq!(run.at(0.0, false, true), Decision::Renew);
        assert_eq!(run.at(99.0, false, true), Decision::Renew);
    }

    #[test]
    fn a_lease_between_two_looks_counts() {
        let mut run = Run::new();
        run.at(0.0, false, true);
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        assert_eq!(run.0.decide(at(102), at(101), || true), Decision::RenewAndWarn);
        assert_eq!(run.0.decide(at(103), at(101), || true), Decision::Terminate);
    }

    /// The others count from the end of the lease, whatever this process did meanwhile.
    #[test]
    fn a_guard_that_was_stopped_grants_no_more_time() {
        let mut run = Run::new();
        run.at(0.0, true, true);
        assert_eq!(run.at(4.0, false, true), Decision::Reset);
    }

    #[test]
    fn a_node_counts_as_reset_after_its_time_with_quorum() {
        let at = |half_seconds: u64| Instant::ZERO + Duration::from_millis(500 * half_seconds);
        let mut wait = ResetWait::default();
        let mut is_reset = |half_seconds, quorate| {
            wait.observe(at(half_seconds), Epoch(1), quorate);
            wait.remaining(STOP).is_zero()
        };
        for (then, quorate) in [(2, false), (3, true), (4, true), (5, false), (6, true), (9, true)]
        {
            assert!(!is_reset(then, quorate), "{then}");
        }
        assert!(!(10..13).any(|then| is_reset(then, true)));
        assert!(is_reset(13, true));
    }
}
