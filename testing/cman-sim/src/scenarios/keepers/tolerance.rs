//! Scenarios for the tolerance: the longest outage of the network, or pause of a machine, that must
//! have no effect on the cluster (INV-TOLERANCE, R-262, W-21). Its price is that a real death is
//! detected later, so the scenarios also limit that time.
//!
//! This file only lists the cases. Their steps and checks are methods of `Deployment`.

use cman_config::combinations::{
    Arbiter::{Majority, TwoNode, Witness},
    FenceKind::{Guard, Power, Unfenced},
};
use core::time::Duration;

use super::deployed;
use crate::{
    deployment::{Deployment, layout::Layout},
    scenarios::Scenario,
    violation::Check,
};

/// How long the survivor of a pair waits for the vote of the witness (the tie-breaker on shared
/// storage), plus a moment for the view change.
const WITNESS_WAIT: Duration = Duration::from_millis(4050);

/// The clusters that go through all kinds of interruptions, and then a death. Each has a name, a
/// layout (the number of nodes, what decides a split, and how nodes are fenced), and the time that
/// it needs for a new view after it has detected the death.
const CLUSTERS: &[(&str, Layout, Duration)] = &[
    ("three", Layout::new(3, Majority, Power), Duration::ZERO),
    ("unfenced", Layout::new(5, Majority, Unfenced), Duration::ZERO),
    ("pair", Layout { has_disk: true, ..Layout::new(2, Witness, Guard) }, WITNESS_WAIT),
    ("drbd", Layout { has_drbd: true, ..Layout::new(2, Witness, Power) }, WITNESS_WAIT),
    ("two-node", Layout::new(2, TwoNode, Power), Duration::ZERO),
];

/// The name, description, cluster and steps of a scenario that tests one special situation.
type Case = (&'static str, &'static str, Layout, fn(&mut Deployment<'_>) -> Check);

const CASES: &[Case] = &[
    (
        "split",
        "a lease that rests on the witness has ended when the other side goes on",
        Layout::new(2, Witness, Power),
        |deployment| deployment.pause_at_end_of_split(),
    ),
    (
        "two-deaths",
        "a node that dies soon after another one is removed as quickly",
        Layout::new(5, Majority, Power),
        |deployment| deployment.time_two_detections(),
    ),
    (
        "leave",
        "a node that leaves during an interruption stays until the others know",
        Layout::new(5, Majority, Power),
        |deployment| deployment.leave_during_interruption(),
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    // `deployed` expects the steps to return whether the cluster was healthy enough for them. These
    // steps do not check that, and return `true`.
    let text = "outages and pauses of 5 s have no effect, and a death is detected soon after that";
    let general = |&(name, layout, further_wait): &(&str, Layout, Duration)| {
        deployed(format!("tolerance-{name}"), text, tolerant(layout), move |deployment| {
            deployment.interrupt_everything()?;
            deployment.time_detection(further_wait).map(|()| true)
        })
    };

    let special = |&(name, text, layout, steps): &Case| {
        deployed(format!("tolerance-{name}"), text, tolerant(layout), move |deployment| {
            steps(deployment).map(|()| true)
        })
    };

    CLUSTERS.iter().filter_map(general).chain(CASES.iter().filter_map(special)).collect()
}

/// Gives a cluster the default timeouts, and a tolerance of 5 s.
fn tolerant(layout: Layout) -> Layout {
    Layout { has_default_times: true, tolerance_ms: Some(5000), ..layout }
}
