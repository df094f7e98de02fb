//! The guard of one machine, and another node that fences it by waiting (FR-09).
//!
//! Time advances in steps of the guard's interval. In each step any side may have quorum, programs
//! may stop, and the guard and the other node may each be paused. The model assumes INV-QUORUM.

use crate::report::Describe;
use cman_quorum::guard::{Guard, INTERVAL, ResetWait};
use cman_types::{Epoch, Instant};
use core::time::Duration;
use stateright::{Model, Property};

const STOP_TIME: Duration = Duration::from_secs(1);
const WATCHDOG: Duration = Duration::from_secs(2);

/// All runs of so many steps.
#[derive(Clone, Copy, Debug)]
pub struct Guarding(pub u32);

/// The two machines.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Machines {
    now: Instant,
    guard: Guard,
    quorate_at: Instant,
    renewed_at: Instant,
    /// Whether programs use shared things. They begin only with quorum.
    acts: bool,
    is_reset: bool,
    /// The other node, while the guarded one is no member.
    wait: Option<ResetWait>,
    is_fenced: bool,
}

/// Who has quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quorum {
    /// Both, in one view.
    Both,
    /// The guarded node, with others.
    Guarded,
    /// The same, and it ends within the step.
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
    /// If the other node is paused, it does not see that quorum was lost.
    other_runs: bool,
}

impl Describe for Machines {
    fn describe(&self) -> Vec<String> {
        vec![format!("{self:?}")]
    }
}

impl Machines {
    fn run_guarded(&mut self, step: Step) {
        self.acts &= !step.programs_stop;
        self.is_reset |= self.now.since(self.renewed_at) >= WATCHDOG;
        if self.is_reset {
            self.acts = false;
            return;
        }
        match step.quorum {
            Quorum::Both | Quorum::Guarded => (self.acts, self.quorate_at) = (true, self.now),
            Quorum::GuardedBriefly => {
                (self.acts, self.quorate_at) = (true, self.now.before(INTERVAL / 2))
            }
            Quorum::Other | Quorum::Nobody => {}
        }
        let acts = self.acts;
        if step.guard_runs && self.guard.decide(self.now, self.quorate_at, || acts).renews() {
            self.renewed_at = self.now;
        }
    }

    fn run_other(&mut self, step: Step) {
        if step.quorum == Quorum::Both {
            self.wait = None;
        } else if step.other_runs {
            let within = Guard::resets_within(STOP_TIME, WATCHDOG);
            let wait = self.wait.get_or_insert_default();
            let is_quorate = step.quorum == Quorum::Other;
            // It regains quorum from the guarded node only with a new view.
            let view = Epoch(self.quorate_at.as_nanos());
            wait.observe(self.now, view, is_quorate);
            self.is_fenced = wait.remaining(within).is_zero();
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
            acts: false,
            is_reset: false,
            wait: None,
            is_fenced: false,
        }]
    }

    fn actions(&self, machines: &Machines, steps: &mut Vec<Step>) {
        use Quorum::{Both, Guarded, GuardedBriefly, Nobody, Other};
        if machines.is_fenced || machines.now >= Instant::ZERO + INTERVAL * self.0 {
            return;
        }
        for quorum in [Both, Guarded, GuardedBriefly, Other, Nobody] {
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
            Property::always("no program acts on a fenced machine", |_, it: &Machines| {
                !(it.is_fenced && it.acts)
            }),
            Property::sometimes("a machine is reset, and counts as fenced", |_, it: &Machines| {
                it.is_fenced && it.is_reset
            }),
            Property::sometimes("an idle machine runs on", |_, it: &Machines| {
                it.is_fenced && !it.is_reset
            }),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::explore;

    /// FR-09.
    #[test]
    fn no_program_acts_on_a_machine_that_counts_as_reset() {
        let report = explore(Guarding(12), None);
        assert!(report.complete && report.broken.is_empty(), "{report}");
    }
}
