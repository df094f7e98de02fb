//! Two guests follow the guide for a SAN, and the third one is their storage array. Nothing is a
//! mock: the array is the kernel's iSCSI target, and the guests use Debian's open-iscsi, multipath
//! and fence agents. A service counts on the shared disk, and reports each number that is safe.
//!
//! | module | content |
//! |---|---|
//! | `site` | the guests, the guide and the service |
//! | `storage` | paths fail, the array restarts, and a node is fenced at the storage |
//! | `lost_reservation` | the array has the keys of the nodes, but no reservation |
//! | `bmc` | the management controllers |
//! | `switching_off` | a node is fenced by its BMC, or by its watchdog if the BMC is dead |

mod bmc;
mod lost_reservation;
mod site;
mod storage;
mod switching_off;

use super::{
    cluster::Cluster,
    scenarios::Outcome,
    suite::{Results, Scenario, SetUp},
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result};
use cman_e2e::page::Section;
use site::Site;
pub(super) use site::pages;

/// Each scenario begins with a healthy cluster, whose service runs on n1.
type Run = fn(&mut Site<'_, '_>) -> Outcome;

/// All of them, in the order in which they run.
pub(super) const SCENARIOS: &[Scenario<Run>] = &[
    Scenario {
        name: "one-path",
        about: "one of the two paths fails, and then the other one: nothing moves",
        run: storage::lose_one_path,
    },
    Scenario {
        name: "all-paths",
        about: "all paths of the active node fail, and the service fails over",
        run: storage::lose_all_paths,
    },
    Scenario {
        name: "reboot",
        about: "the active node reboots, and stops the service while it still has its disks",
        run: storage::reboot,
    },
    Scenario {
        name: "cut-off",
        about: "the active node is cut off and fenced: its writes are rejected until it reboots",
        run: storage::cut_off,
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

/// Follows the guide, and runs the scenarios until one fails. With `--keep`, it then runs those
/// that are typed.
pub(super) fn run(
    cluster: &mut Cluster<'_>,
    steps: &[Section],
    scenarios: &[&Scenario<Run>],
    keep: bool,
    interrupt: &Interrupt,
) -> Result<Results> {
    let mut site = Site::new(cluster);
    let mut results = Results::default();
    results.add("guide", || site.set_up(steps));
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
        let measured = run(self)?;
        let numbers = self.check_numbers()?;
        Ok(format!("{measured}; all {numbers} numbers are there"))
    }

    fn explain(&mut self) {
        self.print_state();
    }
}
