//! Scenarios for a service whose disk DRBD replicates from a primary node to a standby.
//!
//! The service must never start on a copy that lacks an acknowledged write (INV-COPY), and has to
//! survive a machine of which one part is broken. This file only lists the cases. Their steps and
//! checks are methods of `Deployment`.

use cman_config::combinations::{Arbiter, FenceKind};
use core::time::Duration;

use super::{deployed, half_broken};
use crate::{
    deployment::{copies::Sequel, half_broken::Fault, layout::Layout},
    scenarios::Scenario,
};

/// In these cases the standby misses a write, and then the primary, which has the only current
/// copy, goes down. The [`Sequel`] says what happens next. The *mark* is DRBD's stored note that
/// the peer's copy is outdated.
const STALE_COPY_CASES: [(&str, &str, Sequel); 4] = [
    (
        "stale-copy-waits",
        "DR-04, DR-07: a standby that has missed a write stays down",
        Sequel::PrimaryReturns,
    ),
    ("stale-copy-reboots", "DR-06: a reboot does not make an old copy usable", Sequel::BothReboot),
    (
        "survivor-boots",
        "DR-06: the copy with the mark starts without its peer",
        Sequel::PrimaryReturnsAlone,
    ),
    ("override", "DR-08: a copy that was given up never starts the service", Sequel::Override),
];

/// The name and description of each case, whether a power cut hits the primary (`true`) or the
/// standby, and within how many seconds the survivor must write.
const POWER_CUTS: [(&str, &str, bool, u64); 2] = [
    ("primary-dies", "DR-06: with default timeouts, the standby writes within 15 s", true, 15),
    ("standby-dies", "DR-07: with default timeouts, writes resume within 12 s", false, 12),
];

pub(super) fn all() -> Vec<Scenario> {
    // A layout gives the number of nodes, what decides a split, and how nodes are fenced.
    // `deployed` expects the steps to return whether the cluster was healthy enough for them. Steps
    // that do not check that return `true`.
    let with_drbd = |layout| Layout { has_drbd: true, ..layout };
    let three = with_drbd(Layout::new(3, Arbiter::Majority, FenceKind::Power));
    let stale_copies = STALE_COPY_CASES.into_iter().filter_map(|(name, text, sequel)| {
        deployed(format!("drbd-{name}"), text, three, move |deployment| {
            deployment.lose_newer_copy(sequel).map(|()| true)
        })
    });

    let pair = with_drbd(Layout::new(2, Arbiter::Witness, FenceKind::Guard));
    // These are the faults of `half_broken`, except that DRBD uses no shared array, and has a
    // replication link that can fail.
    let replication = ("replication", "DR-03, DR-07: replication is cut", Fault::Replication);
    let faults = half_broken::CASES.iter().copied().chain([replication]);
    let faults = faults.filter(|(.., fault)| !matches!(fault, Fault::Array(_)));
    let lasting_faults = faults.filter_map(|(name, text, fault)| {
        deployed(format!("drbd-{name}"), text, pair, move |deployment| deployment.break_part(fault))
    });

    let usual_pair = Layout { has_default_times: true, ..pair };
    let power_cuts = POWER_CUTS.into_iter().filter_map(|(name, text, hits_primary, limit)| {
        deployed(format!("drbd-{name}"), text, usual_pair, move |deployment| {
            deployment.time_power_cut(hits_primary, Duration::from_secs(limit)).map(|()| true)
        })
    });

    stale_copies.chain(lasting_faults).chain(power_cuts).collect()
}
