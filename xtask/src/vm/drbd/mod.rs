//! The suite `--drbd`: two virtual machines, or *guests*, follow the guide for PostgreSQL on DRBD,
//! and then fail in every way that could lose a row. A client on the host records which rows were
//! acknowledged.
//!
//! DRBD mirrors the disk of the *primary*, which runs the database, to the *standby*. The witness,
//! which is the tie-breaker of a cluster of two, is kept in an S3 bucket. The *keeper* is the
//! program `cman-services`, which starts and stops the database on each guest.
//!
//! | module | content |
//! |---|---|
//! | `guide` | the set-up by the commands of the guide |
//! | `pair` | the fixture: the guests, the bucket and the client |
//! | `commands` | what an operator does while nothing has failed |
//! | `connection` | DRBD gives up its connection, or has a problem that cman has to show |
//! | `power_cuts` | a machine dies while both copies are current |
//! | `stale_copy` | only a copy that is out of date is left |
//! | `repairs` | a disk or a machine is replaced |
//! | `hangs` | a keeper or a machine freezes, or the cable is cut |

mod commands;
mod connection;
mod guide;
mod hangs;
mod pair;
mod power_cuts;
mod repairs;
mod stale_copy;

use super::{
    Options,
    cluster::{Cluster, PAIR},
    suite::{Fixture, Outcome, Results, Scenario},
};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result};
pub(super) use guide::Guide;
use pair::DrbdPair;
pub(super) use pair::OUTSIDE;

/// Each scenario begins with the database on n1, a current copy on n2, and a client that writes.
type Run = fn(&mut DrbdPair<'_, '_>) -> Outcome;

/// The scenarios, in the order in which they run.
pub(super) const SCENARIOS: &[Scenario<Run>] = &[
    Scenario {
        name: "unsafe",
        about: "a resource with unsafe settings is refused, with the lines to change",
        run: commands::add_unsafe_resource,
    },
    Scenario {
        name: "moves",
        about: "the database moves 20 times, and no machine is fenced",
        run: commands::move_repeatedly,
    },
    Scenario {
        name: "fsck",
        about: "the file system is checked in a maintenance, and the database stays where it is",
        run: commands::check_file_system,
    },
    Scenario {
        name: "troubles",
        about: "a wrong handler, a risky setting and different copies each cause a warning",
        run: connection::warn_of_problems,
    },
    Scenario {
        name: "own-cable",
        about: "DRBD has a direct cable under networkd, and one machine after the other reboots",
        run: connection::reboot_with_direct_cable,
    },
    Scenario {
        name: "primary-off",
        about: "the primary loses its power, and the standby takes over",
        run: power_cuts::of_primary,
    },
    Scenario {
        name: "standby-off",
        about: "the standby loses its power, and writes resume",
        run: power_cuts::of_standby,
    },
    Scenario {
        name: "stale",
        about: "replication is cut, and the primary dies: the database waits until it is back",
        run: stale_copy::wait_for_primary,
    },
    Scenario {
        name: "override",
        about: "the same, but the loss is accepted; the old primary returns with a split brain",
        run: stale_copy::accept_loss,
    },
    Scenario {
        name: "older-first",
        about: "both are off, and the older copy boots first: it does not start the database",
        run: stale_copy::boot_older_copy_first,
    },
    Scenario {
        name: "survivor",
        about: "the survivor of a failover boots alone, and starts the database",
        run: power_cuts::of_survivor,
    },
    Scenario {
        name: "no-address",
        about: "the survivor boots without its address for replication, and connects later",
        run: power_cuts::of_survivor_without_address,
    },
    Scenario {
        name: "standby-disk",
        about: "the disk of the standby fails, and is replaced during a shutdown",
        run: repairs::replace_disk_of_standby,
    },
    Scenario {
        name: "primary-disk",
        about: "the disk of the primary fails, and is replaced while the database runs",
        run: repairs::replace_disk_of_primary,
    },
    Scenario {
        name: "last-disk",
        about: "the disk of the primary fails, the standby restarts cman, and then takes over",
        run: repairs::restart_node_with_last_disk,
    },
    Scenario {
        name: "frozen-keeper",
        about: "the keeper of the standby is frozen while replication is cut; then the primary's",
        run: hangs::freeze_keepers,
    },
    Scenario {
        name: "paused",
        about: "the primary is paused with its clock, and resumed after the takeover",
        run: hangs::pause_primary,
    },
    Scenario {
        name: "cable",
        about: "the cable between the machines is cut",
        run: hangs::cut_cable,
    },
    Scenario {
        name: "machine",
        about: "a new machine replaces the standby",
        run: repairs::replace_machine,
    },
    Scenario {
        name: "third-vote",
        about: "a third machine replaces the witness; then the primary and the standby lose power",
        run: power_cuts::with_third_vote,
    },
];

/// Follows the guide, and runs the scenarios until one fails. With `--keep`, the user can then type
/// the names of further scenarios.
pub(super) fn run(
    cluster: &mut Cluster<'_>,
    guide: Guide,
    scenarios: &[&Scenario<Run>],
    options: &Options,
    interrupt: &Interrupt,
) -> Result<Results> {
    let mut pair = DrbdPair::new(cluster, guide)?;
    let mut results = Results::default();
    results.run_one("guide", || guide::set_up(&mut pair, options.default_timeouts));
    results.run_all(&mut pair, scenarios, options.keep, interrupt)?;
    Ok(results)
}

/// Leaves the guests to a person, with nothing but the packages of the guide installed.
pub(super) fn offer_bare_guests(
    cluster: &mut Cluster<'_>,
    guide: Guide,
    interrupt: &Interrupt,
) -> Result<()> {
    let mut pair = DrbdPair::new(cluster, guide)?;
    pair.provision(&PAIR)?;
    let keep_guests = true;
    Results::default().run_all(&mut pair, &[], keep_guests, interrupt)
}

impl<'guests> Fixture<'guests> for DrbdPair<'_, 'guests> {
    type Run = Run;
    const SCENARIOS: &'static [Scenario<Run>] = SCENARIOS;

    fn cluster(&mut self) -> &mut Cluster<'guests> {
        self.cluster
    }

    fn run_scenario(&mut self, run: &Run) -> Outcome {
        self.prepare().context("before the scenario")?;
        let measured = run(self)?;
        let rows = self.check_rows()?;
        Ok(format!("{measured}; all {rows} rows are there"))
    }

    fn print_diagnostics(&mut self) {
        self.print_state();
    }
}
