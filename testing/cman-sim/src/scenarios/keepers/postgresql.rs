//! Scenarios for a PostgreSQL database with a synchronous standby on a second node, in clusters
//! without any fencing.
//!
//! No failover may lose a commit that has been acknowledged (INV-COPY). This file only lists the
//! cases. Their steps and checks are methods of `Deployment`.

use cman_config::combinations::{
    Arbiter::{Majority, Witness},
    FenceKind::Unfenced,
};
use core::time::Duration;

use super::deployed;
use crate::{
    deployment::{Deployment, copies::Sequel, layout::Layout},
    scenarios::Scenario,
    violation::Check,
};

pub(super) const THREE: Layout =
    Layout { has_postgresql: true, ..Layout::new(3, Majority, Unfenced).with_default_times() };
const PAIR: Layout = Layout { nodes: 2, arbiter: Witness, ..THREE };

type Steps = fn(&mut Deployment<'_>) -> Check;

/// The name, description, cluster and steps of each scenario. A node has the *mark* while it is the
/// only one that is sure to have every commit.
const CASES: [(&str, &str, Layout, Steps); 12] = [
    (
        "stale-copy-waits",
        "PG-03, PG-05: a standby that has missed a commit stays down",
        THREE,
        |deployment| deployment.lose_newer_copy(Sequel::PrimaryReturns),
    ),
    (
        "stale-copy-reboots",
        "PG-04: a reboot does not make an old copy usable",
        THREE,
        |deployment| deployment.lose_newer_copy(Sequel::BothReboot),
    ),
    (
        "survivor-boots",
        "PG-04: the copy with the mark starts without its partner",
        THREE,
        |deployment| deployment.lose_newer_copy(Sequel::PrimaryReturnsAlone),
    ),
    ("override", "PG-08: a copy that was given up never starts the service", THREE, |deployment| {
        deployment.lose_newer_copy(Sequel::Override)
    }),
    (
        "standby-crashes",
        "PG-03: a standby whose server is down holds no commit up",
        THREE,
        |deployment| deployment.crash_standby(),
    ),
    (
        "slow-recovery",
        "PG-07: a standby that replays for a long time is not rewound",
        THREE,
        |deployment| deployment.recover_standby_slowly(),
    ),
    (
        "stalled-checkpointer",
        "PG-04: a standby counts only once commits really wait for it",
        THREE,
        |deployment| deployment.pair_with_stalled_checkpointer(),
    ),
    (
        "both-reboot",
        "PG-04, PG-07: two standbys wait until they can confirm each other",
        THREE,
        |deployment| deployment.reboot_both_copies(),
    ),
    ("move", "PG-06: after a planned move, the former primary follows", PAIR, |deployment| {
        deployment.move_database()
    }),
    (
        "primary-dies",
        "PG-05: with a third node, the standby writes within 10 s",
        THREE,
        |deployment| {
            let hits_primary = true;
            deployment.time_power_cut(hits_primary, Duration::from_secs(10))
        },
    ),
    (
        "primary-of-pair-dies",
        "PG-05: with a witness, the standby writes within 14 s",
        PAIR,
        |deployment| {
            let hits_primary = true;
            deployment.time_power_cut(hits_primary, Duration::from_secs(14))
        },
    ),
    ("standby-dies", "PG-05: with a third node, commits resume within 9 s", THREE, |deployment| {
        let hits_primary = false;
        deployment.time_power_cut(hits_primary, Duration::from_secs(9))
    }),
];

pub(super) fn all() -> Vec<Scenario> {
    let scenario = |(name, text, layout, steps): (&str, &'static str, Layout, Steps)| {
        deployed(format!("postgresql-{name}"), text, layout, move |deployment| {
            steps(deployment).map(|()| true)
        })
    };
    CASES.into_iter().filter_map(scenario).collect()
}
