//! Scenarios that check what the cluster reports about an incident. Its records of outages, its
//! overall verdict on its health, and its alerts must match what a client of the service has seen.
//!
//! This file only lists the cases. Their steps and checks are in `Deployment::check_reports`.

use cman_config::combinations::{Arbiter, FenceKind};

use super::deployed;
use crate::{
    deployment::{
        layout::Layout,
        reporting::Incident::{self, *},
    },
    scenarios::Scenario,
};

/// The name, description and incident of each scenario. A description begins with the rules in
/// `docs/spec` that it tests.
const CASES: &[(&str, &str, Incident)] = &[
    ("move", "AL-05: a move is planned, and causes no alert", Move),
    ("crash", "AL-03: a short outage gets one message", Crash),
    ("hang", "OU-02: an outage begins with the first failed check", Hang),
    ("broken", "OU-06: a service that fails everywhere stays down", BrokenEverywhere),
    ("reboot", "OU-03, OU-04: a node that was away gets the same record", HolderReboots),
    ("power-cut", "OU-01, OU-05: all nodes lose power", PowerCut),
];

/// Each incident hits three nodes with watchdogs.
pub(super) fn all() -> Vec<Scenario> {
    let layout = Layout::new(3, Arbiter::Majority, FenceKind::Guard);
    let scenario = |&(name, text, incident): &(&str, &'static str, Incident)| {
        deployed(format!("reporting-{name}"), text, layout, move |deployment| {
            deployment.check_reports(incident)
        })
    };
    CASES.iter().filter_map(scenario).collect()
}
