//! Scenarios that check that services neither wait, nor cause a fencing, without a reason (FR-08,
//! FR-09, FR-11, FR-19, W-20).
//!
//! `cman config explain` tells the operator how long a failover takes. Each scenario installs a
//! complete simulated deployment, makes the node that runs a service absent in the way that its
//! `Case` describes, and lets `Deployment::time_wait` compare the real wait with that promise.
//!
//! A node is fenced by switching off its `Power` through its management *board*, or by its `Guard`,
//! which lets a watchdog reset it. With `PowerThenGuard`, the guard is the fallback if the board
//! fails. `agent_seconds` is how long the fence agent runs.

use cman_config::combinations::{
    Arbiter,
    FenceKind::{self, Guard, Power, PowerThenGuard},
};
use cman_types::Prng;

use super::{Scenario, helpers::expect};
use crate::{
    cluster::Cluster,
    deployment::{Deployment, layout::Layout, waits::Case},
};

/// The name, number of nodes, kind of fencing and situation of each scenario.
const CASES: [(&str, usize, FenceKind, Case); 11] = [
    ("dead-board", 3, PowerThenGuard, Case::PowerCut { agent_seconds: 20 }),
    ("dead-board-with-timeout", 3, PowerThenGuard, Case::PowerCut { agent_seconds: 6 }),
    ("slow-board", 3, PowerThenGuard, Case::SlowDevice { agent_seconds: 15 }),
    ("survivor", 2, Guard, Case::PowerCut { agent_seconds: 0 }),
    ("survivor-with-board", 2, PowerThenGuard, Case::PowerCut { agent_seconds: 6 }),
    ("cold-start", 3, Guard, Case::ColdStart),
    ("cold-start-with-board", 3, PowerThenGuard, Case::ColdStart),
    ("clean-stop", 2, Power, Case::CleanStop),
    ("replacement", 3, Power, Case::Replacement),
    ("replacement-of-partner", 2, Power, Case::Replacement),
    ("restore", 3, Power, Case::Restore),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().filter_map(scenario).collect()
}

/// Builds the scenario for one case. A cluster of two nodes gets a witness, which is a voter on
/// shared storage, to decide splits.
fn scenario((name, nodes, fencing, case): (&str, usize, FenceKind, Case)) -> Option<Scenario> {
    let arbiter = if nodes == 2 { Arbiter::Witness } else { Arbiter::Majority };
    let layout = Layout::new(nodes, arbiter, fencing);

    // A layout draws its settings at random, so look for a seed that gives the default ones.
    let mut drawn = (0..1000).filter_map(|seed| layout.cluster(&mut Prng::new(seed)).ok());
    let cluster = drawn.find(has_defaults)?;

    let text = "services start within the times of `cman config explain`";
    Some(Scenario::new(format!("waits-{name}"), text, cluster, move |world, prng| {
        let mut deployment = Deployment::new(world, layout, Prng::new(prng.next_u64()));
        deployment.install()?;
        let was_measured = deployment.time_wait(case)?;
        expect(world, was_measured, "the cluster suits the case")
    }))
}

/// Whether the cluster has the default fencing delays and token timeout, and only ordinary nodes
/// with one vote each.
fn has_defaults(cluster: &Cluster) -> bool {
    let Some(parsed) = cluster.parsed() else { return false };

    // After `cman init`, a lost node is fenced at once, and the delay after a join is 180 s.
    let has_default_delays = parsed.fencing.automatic.is_some_and(|delays| {
        delays.after_loss.as_secs() == 0 && delays.after_join.as_secs() == 180
    });
    has_default_delays
        && parsed.config.token.as_millis() == 1800
        && parsed.config.nodes.iter().all(|node| node.votes == 1 && !node.votes_only)
}
