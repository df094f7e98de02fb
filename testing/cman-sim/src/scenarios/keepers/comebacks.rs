//! Scenarios in which a service must return, or stay, although no ready standby can help. Their
//! steps and checks are in `Deployment::expect_comeback`.

use cman_config::combinations::{
    Arbiter::{Majority, Witness},
    FenceKind::Guard,
};

use super::deployed;
use crate::{
    deployment::{
        comebacks::Comeback::{self, *},
        layout::Layout,
    },
    scenarios::Scenario,
};

const THREE: Layout = Layout::new(3, Majority, Guard).with_default_times();
const PAIR: Layout = Layout::new(2, Witness, Guard).with_default_times();

const CASES: &[(&str, &str, Layout, Comeback)] = &[
    ("hang", "KP-27: a hung program without a standby is restarted", PAIR, HangOnLastNode),
    ("promise", "FR-05: an old promise of a guard does not erase the new", THREE, ChangedPromise),
    ("stalls", "FR-09: short stalls do not restart the wait for a guard", PAIR, StallingSurvivor),
    ("pause", "KP-17: a back-off ends when a good holder is lost", PAIR, PausingStandby),
    ("old-fencing", "FR-22: a fencing does not end later work", THREE, OldFencing),
    ("lone-switch", "R-193: nodes do not give way to what they confirmed", THREE, LoneSwitch),
];

pub(super) fn all() -> Vec<Scenario> {
    let scenario = |&(name, text, layout, comeback): &(&str, &'static str, Layout, Comeback)| {
        deployed(format!("comeback-{name}"), text, layout, move |deployment| {
            deployment.expect_comeback(comeback)
        })
    };
    CASES.iter().filter_map(scenario).collect()
}
