//! Scenarios in which the surroundings mislead a cluster with the default settings. This file only
//! lists the cases. Their steps and checks are in `Deployment::deceive`.

use cman_config::combinations::{Arbiter::Majority, FenceKind::Power};

use super::deployed;
use crate::{
    deployment::{layout::Layout, misleading::Deception},
    scenarios::Scenario,
};

const THREE: Layout = Layout { has_default_times: true, ..Layout::new(3, Majority, Power) };

const CASES: &[(&str, &str, Deception)] = &[
    ("device", "FR-23: a device that calls a member off does not count", Deception::LyingDevice),
    ("disk", "KP-48: a node refuses another disk", Deception::OtherDisk),
    ("clone", "KP-48: a node refuses an old clone", Deception::OldClone),
    ("boot", "KP-50: the unit of a removed service does not start at boot", Deception::EnabledUnit),
];

pub(super) fn all() -> Vec<Scenario> {
    let scenario = |&(name, text, deception): &(&str, &'static str, Deception)| {
        deployed(format!("misled-{name}"), text, THREE, move |deployment| {
            deployment.deceive(deception)
        })
    };
    CASES.iter().filter_map(scenario).collect()
}
