//! Two guests follow the guide for PostgreSQL, and the active one is then paused together with its
//! clock and its watchdog. A client on this machine records which rows were acknowledged.
//!
//! The third guest plays their hypervisor. Debian's `fence_virsh` logs in to it with ssh, and finds
//! a script in place of `virsh`, which works the power switches of the other two.
//!
//! | module | content |
//! |---|---|
//! | `guide` | the commands of the guide |
//! | `site` | the guests, their database and the client |
//! | `hypervisor` | the paused machine is switched off, and no row is lost |
//! | `watchdog` | the paused machine resumes, and the operator is told in time |

mod guide;
mod hypervisor;
mod site;
mod watchdog;

use super::{
    cluster::Cluster,
    scenarios::Outcome,
    suite::{Results, Scenario, SetUp},
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result};
use cman_e2e::page::Section;
pub(super) use guide::{is_for_hypervisor, pages};
use site::Site;

/// Each scenario begins with a database that could fail over, and a client that writes.
type Run = fn(&mut Site<'_, '_>) -> Outcome;

/// All of them, in the order in which they run.
pub(super) const SCENARIOS: &[Scenario<Run>] = &[
    Scenario {
        name: "hypervisor",
        about: "fence_virsh switches the paused machine off; later its successor loses its power",
        run: hypervisor::run,
    },
    Scenario {
        name: "watchdog",
        about: "with only the watchdog, five machines resume after a takeover, and raise the alarm",
        run: watchdog::run,
    },
];

/// Follows the guide, and runs the scenarios until one fails. With `--keep`, it then runs those
/// that are typed.
pub(super) fn run(
    cluster: &mut Cluster<'_>,
    steps: Vec<Section>,
    scenarios: &[&Scenario<Run>],
    keep: bool,
    interrupt: &Interrupt,
) -> Result<Results> {
    let mut site = Site::new(cluster, steps);
    let mut results = Results::default();
    results.add("guide", || guide::set_up(&mut site));
    results.add_all(&mut site, scenarios, keep, interrupt)?;
    Ok(results)
}

impl<'guests> SetUp<'guests> for Site<'_, 'guests> {
    type Run = Run;
    const SCENARIOS: &'static [Scenario<Run>] = SCENARIOS;

    fn cluster(&mut self) -> &mut Cluster<'guests> {
        self.cluster
    }

    fn play(&mut self, run: &Run) -> Outcome {
        self.prepare().context("before the scenario")?;
        run(self)
    }

    fn explain(&mut self) {
        self.print_state();
    }
}
