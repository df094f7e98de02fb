//! The suite `--pause`: two virtual machines, or *guests*, follow the guide for PostgreSQL. The
//! active one is then paused, together with its clock and its watchdog. A client on the host
//! records which rows were acknowledged.
//!
//! The third guest acts as their hypervisor. Debian's `fence_virsh` logs in to it with ssh, and
//! finds a script in place of `virsh`, which operates the power switches of the other two.
//!
//! | module | content |
//! |---|---|
//! | `guide` | the set-up by the commands of the guide |
//! | `pair` | the fixture: the guests and their database |
//! | `hypervisor` | the successor waits until the paused machine is off |
//! | `cable` | nobody takes over while the hypervisor cannot be reached |
//! | `watchdog` | the paused machine resumes, and the operator is told in time |

mod cable;
mod guide;
mod hypervisor;
mod pair;
mod watchdog;

use super::{
    cluster::Cluster,
    suite::{Fixture, Outcome, Results, Scenario},
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result};
use cman_e2e::page::Section;
pub(super) use guide::pages;
use pair::HostedPair;

/// Each scenario begins with a database that could fail over, and a client that writes.
type Run = fn(&mut HostedPair<'_, '_>) -> Outcome;

/// The scenarios, in the order in which they run.
pub(super) const SCENARIOS: &[Scenario<Run>] = &[
    Scenario {
        name: "hypervisor",
        about: "the successor waits until a slow hypervisor has switched the paused machine off",
        run: hypervisor::run,
    },
    Scenario {
        name: "cable",
        about: "five times, a machine is paused while the other cannot reach the hypervisor",
        run: cable::run,
    },
    Scenario {
        name: "watchdog",
        about: "with --risk-data-loss, five machines resume after a takeover, and raise the alarm",
        run: watchdog::run,
    },
];

/// Follows the guide, and runs the scenarios until one fails. With `--keep`, the user can then type
/// the names of further scenarios.
pub(super) fn run(
    cluster: &mut Cluster<'_>,
    steps: Vec<Section>,
    scenarios: &[&Scenario<Run>],
    keep: bool,
    interrupt: &Interrupt,
) -> Result<Results> {
    let mut pair = HostedPair::new(cluster, steps);
    let mut results = Results::default();
    results.run_one("guide", || guide::set_up(&mut pair));
    results.run_all(&mut pair, scenarios, keep, interrupt)?;
    Ok(results)
}

impl<'guests> Fixture<'guests> for HostedPair<'_, 'guests> {
    type Run = Run;
    const SCENARIOS: &'static [Scenario<Run>] = SCENARIOS;

    fn cluster(&mut self) -> &mut Cluster<'guests> {
        self.cluster
    }

    fn run_scenario(&mut self, run: &Run) -> Outcome {
        self.prepare().context("before the scenario")?;
        run(self)
    }

    fn print_diagnostics(&mut self) {
        self.print_state();
    }
}
