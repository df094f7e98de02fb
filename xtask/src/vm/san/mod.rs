//! The suite `--san`: two virtual machines, or *guests*, follow the guide for a SAN, and a third
//! one is their storage array.
//!
//! Nothing is a mock: the array is the kernel's iSCSI target, and the guests use Debian's
//! open-iscsi, multipath and fence agents. A service increments a counter on the shared disk, and
//! reports each number that it has stored to the host. No reported number may be lost.
//!
//! The scenarios are the failures that `cargo xtask trial san` does not cause.
//!
//! | module | content |
//! |---|---|
//! | `pair` | the fixture: the guests, their set-up and the service |
//! | `storage` | one path fails, and the array restarts |
//! | `lost_reservation` | the array has the SCSI keys of the nodes, but no reservation |
//! | `bmc` | the simulated baseboard management controllers (BMCs) |
//! | `switching_off` | a node is fenced by its BMC, or by its watchdog if the BMC is dead |

mod bmc;
mod lost_reservation;
mod pair;
mod storage;
mod switching_off;

use super::{
    cluster::Cluster,
    suite::{Fixture, Outcome, Results, Scenario},
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result};
use cman_e2e::page::Section;
use pair::SanPair;
pub(super) use pair::pages;

/// Each scenario begins with a healthy cluster, whose service runs on n1.
type Run = fn(&mut SanPair<'_, '_>) -> Outcome;

/// The scenarios, in the order in which they run.
pub(super) const SCENARIOS: &[Scenario<Run>] = &[
    Scenario {
        name: "one-path",
        about: "one of the two paths fails, and then the other one: nothing moves",
        run: storage::lose_one_path,
    },
    Scenario {
        name: "no-reservation",
        about: "the reservation ends, and the active node is paused: its writes are rejected",
        run: lost_reservation::pause_active_node,
    },
    Scenario {
        name: "already-off",
        about: "the same, but the paused node's key is gone too, so the agent has nothing to do",
        run: lost_reservation::pause_node_without_key,
    },
    Scenario {
        name: "reserve-again",
        about: "the reservation ends in a healthy cluster, which restores it and warns",
        run: lost_reservation::wait_for_repair,
    },
    Scenario {
        name: "array",
        about: "the array restarts and forgets its keys; the service returns, and is protected",
        run: storage::restart_array,
    },
    Scenario {
        name: "bmc",
        about: "the active node hangs and its BMC works; it loses power together with its BMC",
        run: switching_off::run,
    },
];

/// Follows the guide, and runs the scenarios until one fails. With `--keep`, the user can then type
/// the names of further scenarios.
pub(super) fn run(
    cluster: &mut Cluster<'_>,
    steps: &[Section],
    scenarios: &[&Scenario<Run>],
    keep: bool,
    interrupt: &Interrupt,
) -> Result<Results> {
    let mut pair = SanPair::new(cluster);
    let mut results = Results::default();
    results.run_one("guide", || pair.set_up(steps));
    results.run_all(&mut pair, scenarios, keep, interrupt)?;
    Ok(results)
}

impl<'guests> Fixture<'guests> for SanPair<'_, 'guests> {
    type Run = Run;
    const SCENARIOS: &'static [Scenario<Run>] = SCENARIOS;

    fn cluster(&mut self) -> &mut Cluster<'guests> {
        self.cluster
    }

    fn run_scenario(&mut self, run: &Run) -> Outcome {
        self.prepare().context("before the scenario")?;
        let measured = run(self)?;
        let numbers = self.check_numbers()?;
        Ok(format!("{measured}; all {numbers} numbers are there"))
    }

    fn print_diagnostics(&mut self) {
        self.print_state();
    }
}
