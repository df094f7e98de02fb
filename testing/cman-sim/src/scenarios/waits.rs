//! No wait and no fencing without a reason (FR-08, FR-09, FR-11, FR-19, W-20).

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

/// With the number of nodes. Two have a witness.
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

fn scenario((name, nodes, fencing, case): (&str, usize, FenceKind, Case)) -> Option<Scenario> {
    let arbiter = if nodes == 2 { Arbiter::Witness } else { Arbiter::Majority };
    let layout = Layout::new(nodes, arbiter, fencing);
    let mut drawn = (0..1000).filter_map(|seed| layout.cluster(&mut Prng::new(seed)).ok());
    let cluster = drawn.find(has_defaults)?;
    let text = "services start within the times of `cman config explain`";
    Some(Scenario::new(format!("waits-{name}"), text, cluster, move |world, prng| {
        let mut deployment = Deployment::new(world, layout, Prng::new(prng.next_u64()));
        deployment.install()?;
        let is_played = deployment.time_wait(case)?;
        expect(world, is_played, "the cluster suits the case")
    }))
}

fn has_defaults(cluster: &Cluster) -> bool {
    let Some(parsed) = cluster.parsed() else { return false };
    let delays =
        parsed.fencing.automatic.map(|set| (set.after_loss.as_secs(), set.after_join.as_secs()));
    delays == Some((0, 180))
        && parsed.config.token.as_millis() == 1800
        && parsed.config.nodes.iter().all(|node| node.votes == 1 && !node.votes_only)
}
