//! A model of fencing by the watchdog, with the real `Guard` (FR-09).
//!
//! A machine's *guard* renews the watchdog only while the machine has quorum, or its programs have
//! stopped in time. So once another node has had quorum without the guarded machine for long
//! enough, it may count that machine as fenced. The model checks that no program is running on the
//! guarded machine by then.
//!
//! Time advances in steps of the guard's interval. In each step either side may have quorum, the
//! programs may stop, and the guard and the other node may each be paused. The model assumes that
//! the two never have quorum apart at the same time (INV-QUORUM).

use crate::report::Describe;
use cman_quorum::guard::{Guard, INTERVAL};
use cman_types::Instant;
use core::time::Duration;
use stateright::{Model, Property};

/// How long programs may take to stop after a loss of quorum.
const STOP_TIME: Duration = Duration::from_secs(1);
/// The watchdog resets the machine if it is not renewed for this long.
const WATCHDOG: Duration = Duration::from_secs(2);

/// The model of all runs with this number of steps.
#[derive(Clone, Copy, Debug)]
pub struct Guarding(pub u32);

/// The two machines.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Machines {
    now: Instant,
    guard: Guard,
    /// When the guarded machine last had quorum.
    quorate_at: Instant,
    /// When the guard last renewed the watchdog.
    renewed_at: Instant,
    /// Whether programs are using shared resources. They start only with quorum.
    programs_run: bool,
    is_reset: bool,
    /// Since when the other node has had quorum without the guarded machine.
    alone_since: Option<Instant>,
    /// Whether the other node counts the guarded machine as fenced.
    is_fenced: bool,
}

/// Who has quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quorum {
    /// Both, in one view.
    Both,
    /// The guarded node, in a view with further nodes that are not modelled.
    Guarded,
    /// The guarded node, but only for the first half of the step. Quorum can end between two runs
    /// of the guard, and this case checks that such a loss is covered too.
    GuardedBriefly,
    /// The other node.
    Other,
    /// Neither.
    Nobody,
}

/// What happens in one step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Step {
    quorum: Quorum,
    programs_stop: bool,
    guard_runs: bool,
    other_runs: bool,
}

impl Describe for Machines {
    fn describe(&self) -> Vec<String> {
        vec![format!("{self:?}")]
    }
}

impl Machines {
    fn run_guarded(&mut self, step: Step) {
        self.programs_run &= !step.programs_stop;
        self.is_reset |= self.now.since(self.renewed_at) >= WATCHDOG;
        if self.is_reset {
            self.programs_run = false;
            return;
        }

        match step.quorum {
            Quorum::Both | Quorum::Guarded => {
                self.programs_run = true;
                self.quorate_at = self.now;
            }
            Quorum::GuardedBriefly => {
                self.programs_run = true;
                self.quorate_at = self.now.before(INTERVAL / 2);
            }
            Quorum::Other | Quorum::Nobody => {}
        }

        let programs_run = self.programs_run;
        if step.guard_runs && self.guard.decide(self.now, self.quorate_at, || programs_run).renews()
        {
            self.renewed_at = self.now;
        }
    }

    fn run_other(&mut self, step: Step) {
        // Even a daemon that was paused knows from the end of its lease that it has lost quorum.
        if step.quorum != Quorum::Other {
            self.alone_since = None;
        } else if step.other_runs {
            let since = *self.alone_since.get_or_insert(self.now);
            self.is_fenced = self.now.since(since) >= Guard::resets_within(STOP_TIME, WATCHDOG);
        }
    }
}

impl Model for Guarding {
    type State = Machines;
    type Action = Step;

    fn init_states(&self) -> Vec<Machines> {
        let now = Instant::ZERO;
        vec![Machines {
            now,
            guard: Guard::new(now, STOP_TIME, WATCHDOG),
            quorate_at: now,
            renewed_at: now,
            programs_run: false,
            is_reset: false,
            alone_since: None,
            is_fenced: false,
        }]
    }

    fn actions(&self, machines: &Machines, steps: &mut Vec<Step>) {
        use Quorum::{Both, Guarded, GuardedBriefly, Nobody, Other};
        if machines.is_fenced || machines.now >= Instant::ZERO + INTERVAL * self.0 {
            return;
        }
        for quorum in [Both, Guarded, GuardedBriefly, Other, Nobody] {
            // Each combination of the three flags.
            steps.extend((0..8).map(|bits| Step {
                quorum,
                programs_stop: bits & 1 != 0,
                guard_runs: bits & 2 != 0,
                other_runs: bits & 4 != 0,
            }));
        }
    }

    fn next_state(&self, machines: &Machines, step: Step) -> Option<Machines> {
        let mut next = Machines { now: machines.now + INTERVAL, ..machines.clone() };
        next.run_guarded(step);
        next.run_other(step);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no program acts on a fenced machine", |_, machines: &Machines| {
                !(machines.is_fenced && machines.programs_run)
            }),
            Property::sometimes(
                "a machine is reset, and counts as fenced",
                |_, machines: &Machines| machines.is_fenced && machines.is_reset,
            ),
            Property::sometimes("an idle machine runs on", |_, machines: &Machines| {
                machines.is_fenced && !machines.is_reset
            }),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::explore;

    /// Twelve steps are enough for some runs to end in a fencing (FR-09).
    #[test]
    fn no_program_acts_on_a_machine_that_counts_as_reset() {
        let report = explore(Guarding(12), None);
        assert!(report.complete && report.broken.is_empty(), "{report}");
    }
}
