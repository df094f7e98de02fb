//! Scenarios in which one part of a machine breaks and stays broken, while the machine keeps
//! running. The services must come back without an operator (INV-SERVED).
//!
//! The holder is the node that runs a service, and a standby is a node that could take it over. The
//! array is the shared storage of the services, and the store is where the witness, the
//! tie-breaker, keeps its log. "The check" is the health check of a service. This file only lists
//! the cases. Their steps and checks are methods of `Deployment`.

use cman_config::combinations::{Arbiter, FenceKind};

use super::deployed;
use crate::{
    deployment::{half_broken::Fault, layout::Layout},
    locks::defects::DiskPath::{Fails, Hangs},
    scenarios::Scenario,
    world::Cable,
};

/// The name, description and fault of each scenario. A description begins with the rules in
/// `docs/spec` that it tests.
pub(super) const CASES: &[(&str, &str, Fault)] = &[
    ("disk-fails", "KP-26, KP-28: the holder's disk path fails", Fault::Disk(Fails)),
    ("disk-hangs", "KP-26, KP-28: the holder's disk path hangs", Fault::Disk(Hangs)),
    ("glitch", "KP-26: the file system stays dead after a short error", Fault::Glitch),
    ("standby-fails", "KP-26: a standby's disk path fails", Fault::DiskOfStandby(Fails)),
    ("standby-hangs", "KP-26: a standby's disk path hangs", Fault::DiskOfStandby(Hangs)),
    ("array-fails", "KP-27: the array fails for all nodes", Fault::Array(Fails)),
    ("array-hangs", "KP-27: the array hangs for all nodes", Fault::Array(Hangs)),
    ("check", "KP-17: the check fails on the holder", Fault::FailingCheck),
    ("endless-stop", "KP-28: a failed service does not exit", Fault::EndlessStop),
    ("endless-start", "KP-07: a unit never finishes starting", Fault::EndlessStart),
    ("last-node", "KP-27: the service crashes on the last node", Fault::CrashOnLastNode),
    ("cable", "a cable is pulled", Fault::Network(Cable::Pulled)),
    ("dead-port", "a switch port is dead", Fault::Network(Cable::DeadPort)),
    ("state-directory", "a state directory is unwritable", Fault::StateDirectory),
    ("store", "the store of the witness hangs", Fault::Store),
];

/// Each fault hits the pair that the manual recommends: two nodes with a shared disk, a witness as
/// the tie-breaker, and watchdogs for fencing.
pub(super) fn all() -> Vec<Scenario> {
    let layout = Layout { has_disk: true, ..Layout::new(2, Arbiter::Witness, FenceKind::Guard) };
    let scenario = |&(name, text, fault): &(&str, &'static str, Fault)| {
        deployed(format!("half-broken-{name}"), text, layout, move |deployment| {
            deployment.break_part(fault)
        })
    };
    let recurring_hang = deployed(
        "half-broken-recurring-hang".to_owned(),
        "KP-17: the program hangs soon after each start",
        layout,
        |deployment| deployment.hang_repeatedly(),
    );
    CASES.iter().filter_map(scenario).chain(recurring_hang).collect()
}
