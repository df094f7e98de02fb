//! The guard of a machine, which resets it after the loss of quorum, and the other nodes, which
//! rely on that (FR-09).

use crate::timing::Timing;
use cman_types::{Epoch, Instant};
use core::time::Duration;

/// How often the guard looks.
pub const INTERVAL: Duration = Duration::from_millis(500);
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
    /// The watchdog is not renewed any more.
    Reset,
}

/// Decides whether the watchdog of a machine is renewed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Guard {
    stop_time: Duration,
    state: State,
}

impl Guard {
    /// Programs have this time to stop when quorum is lost.
    #[must_use]
    pub const fn new(now: Instant, stop_time: Duration) -> Self {
        Self { stop_time, state: State::Idle { since: now } }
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
        programs_run: impl Fn() -> bool,
    ) -> Decision {
        let (seen, is_new) = match self.state {
            State::Resets => return Decision::Reset,
            _ if quorate_at == now => {
                self.state = State::Quorate { seen: now };
                return Decision::Renew;
            }
            State::Idle { since } if quorate_at <= since => return Decision::Renew,
            State::Idle { .. } => (quorate_at, true),
            State::Quorate { seen } => (seen, true),
            State::Lost { seen } => (seen, false),
        };
        if now.since(seen) < self.stop_time {
            self.state = State::Lost { seen };
            return if is_new { Decision::RenewAndWarn } else { Decision::Renew };
        }
        if programs_run() {
            self.state = State::Resets;
            return Decision::Reset;
        }
        self.state = State::Idle { since: now };
        Decision::Renew
    }
}

/// What another node knows about the machine of a lost one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reset {
    /// It may still run.
    Pending,
    /// Its guard has certainly reset it.
    Done,
    /// The node is a member again, so it was not reset in time, or has started anew.
    Returned,
}

/// Waits until the guard of a lost node has certainly reset its machine.
///
/// A view without a node has quorum only after the lease of that node has ended. So the time
/// that the guard promised begins at the latest when this node has quorum without the other one. It
/// begins anew after a loss of quorum, because the other one may have had quorum meanwhile. A loss
/// between two observations shows as another view, or takes long because a quorum device moves.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ResetWait {
    within: Duration,
    /// The node is a member until it is removed.
    is_leaving: bool,
    /// The time and the view of the last observation.
    observed: (Instant, Epoch),
    /// Since when this node has had quorum without the other one.
    without_it: Option<Instant>,
}

impl ResetWait {
    /// `within`: what the guard promised. `is_member`: whether the node has yet to be removed.
    #[must_use]
    pub const fn new(now: Instant, within: Duration, is_member: bool) -> Self {
        Self { within, is_leaving: is_member, observed: (now, Epoch(0)), without_it: None }
    }

    /// Handles the present state, which the caller observes several times in a second.
    pub fn observe(
        &mut self,
        now: Instant,
        view: Epoch,
        is_member: bool,
        is_quorate: bool,
    ) -> Reset {
        let (last_at, last_view) = core::mem::replace(&mut self.observed, (now, view));
        let is_gap = now.since(last_at) > OBSERVATION_MAX || view != last_view;
        if is_member {
            return if self.is_leaving { Reset::Pending } else { Reset::Returned };
        }
        self.is_leaving = false;
        if is_gap || !is_quorate {
            self.without_it = None;
        }
        if !is_quorate {
            return Reset::Pending;
        }
        let since = *self.without_it.get_or_insert(now);
        if now.since(since) >= self.within { Reset::Done } else { Reset::Pending }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STOP: Duration = Duration::from_secs(2);

    struct Run(Guard);

    impl Run {
        fn new() -> Self {
            Self(Guard::new(Instant::ZERO, STOP))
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
        assert_eq!(run.at(2.0, false, true), Decision::Reset);
        assert_eq!(run.at(3.5, true, false), Decision::Reset, "others rely on it");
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
        assert_eq!(run.0.decide(at(103), at(101), || true), Decision::Reset);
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
        let mut wait = ResetWait::new(at(0), STOP, true);
        let mut observe = |half_seconds, member, quorate| {
            wait.observe(at(half_seconds), Epoch(1), member, quorate)
        };
        assert_eq!(observe(1, true, true), Reset::Pending, "it is killed first");
        for (then, quorate) in [(2, false), (3, true), (4, true), (5, false), (6, true), (9, true)]
        {
            assert_eq!(observe(then, false, quorate), Reset::Pending, "{then}");
        }
        assert_eq!((10..13).map(|then| observe(then, false, true)).last(), Some(Reset::Pending));
        assert_eq!(observe(13, false, true), Reset::Done);
        assert_eq!(observe(14, true, true), Reset::Returned);
    }
}
