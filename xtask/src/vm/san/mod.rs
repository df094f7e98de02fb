//! Two guests follow the guide for a SAN, and the third one is their storage array. Nothing is a
//! mock: the array is the kernel's iSCSI target, and the guests use Debian's open-iscsi, multipath
//! and fence agents. A service counts on the shared disk, and reports each number that is safe.
//!
//! | module | content |
//! |---|---|
//! | `site` | the guests, the guide and the service |
//! | `storage` | paths fail, the array restarts, and a node is fenced at the storage |
//! | `bmc` | the management controllers |
//! | `switching_off` | a node is fenced by its BMC, or by its watchdog if the BMC is dead |

mod bmc;
mod site;
mod storage;
mod switching_off;

use super::{Options, Results, cluster::Cluster, scenarios::Outcome, typed_lines};
use crate::interrupt::Interrupt;
use anyhow::{Context, Result};
use cman_e2e::page::Section;
use site::Site;
pub(super) use site::pages;

/// Each scenario begins with a healthy cluster, whose service runs on n1.
#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    run: fn(&mut Site<'_, '_>) -> Outcome,
}

/// All of them, in the order in which they run.
pub(super) const SCENARIOS: &[Scenario] = &[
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

/// The scenarios with these names in this order, or all.
pub(super) fn chosen(names: &[String]) -> Result<Vec<&'static Scenario>> {
    if names.is_empty() {
        return Ok(SCENARIOS.iter().collect());
    }
    names.iter().map(|name| find(name)).collect()
}

fn find(name: &str) -> Result<&'static Scenario> {
    SCENARIOS.iter().find(|scenario| scenario.name == name).with_context(|| {
        format!("there is no scenario {name}: `cargo xtask vm --san --list` shows them")
    })
}

/// Follows the guide, and runs the scenarios until one fails. With `--keep`, it then runs those
/// that are typed.
pub(super) fn run(
    cluster: &mut Cluster<'_>,
    steps: &[Section],
    scenarios: &[&Scenario],
    options: &Options,
    interrupt: &Interrupt,
) -> Result<Results> {
    let mut site = Site::new(cluster);
    let mut results = Results::default();
    results.add("guide", || site.set_up(steps));
    for scenario in scenarios {
        if results.failed > 0 || interrupt.raised() {
            break;
        }
        results.add(scenario.name, || scenario.run_on(&mut site));
    }
    if results.failed > 0 {
        site.explain();
    }
    if options.keep {
        for line in typed_lines(site.cluster, interrupt)? {
            match line.as_str() {
                "boot" => site.cluster.boot_missing()?,
                name => results.add(name, || find(name)?.run_on(&mut site)),
            }
        }
    }
    Ok(results)
}

impl Scenario {
    fn run_on(&self, site: &mut Site<'_, '_>) -> Outcome {
        site.prepare().context("before the scenario")?;
        let measured = (self.run)(site)?;
        let numbers = site.check_numbers()?;
        Ok(format!("{measured}; all {numbers} numbers are there"))
    }
}
