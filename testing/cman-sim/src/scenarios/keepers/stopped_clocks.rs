//! Scenarios in which a machine with one of the two copies of a service's data is paused together
//! with its clock.
//!
//! Its partner writes alone, and dies. The paused machine resumes with its locks, and gets quorum
//! with the third node. Only that node can tell it that its copy is stale (LK-22). This file only
//! lists the cases. Their steps and checks are in `Deployment::resume_after_missed_writes`.

use cman_config::combinations::{Arbiter::Majority, FenceKind::Guard};

use super::{deployed, postgresql};
use crate::{deployment::layout::Layout, scenarios::Scenario};

/// DRBD needs fencing. A watchdog is paused with its machine, which therefore survives it.
const DRBD: Layout =
    Layout { has_drbd: true, ..Layout::new(3, Majority, Guard).with_default_times() };

/// The name and description of each case, and whether it pauses the primary or the standby.
const CASES: [(&str, &str, bool); 2] = [
    ("primary", "LK-22: a primary that was replaced during a pause does not go on alone", true),
    ("standby", "LK-22: a standby that was left behind during a pause does not take over", false),
];

pub(super) fn all() -> Vec<Scenario> {
    let mut scenarios = Vec::new();
    for (kind, layout) in [("postgresql", postgresql::THREE), ("drbd", DRBD)] {
        for (name, text, pauses_primary) in CASES {
            let name = format!("{kind}-stopped-clock-{name}");
            scenarios.extend(deployed(name, text, layout, move |deployment| {
                deployment.resume_after_missed_writes(pauses_primary).map(|()| true)
            }));
        }
    }
    scenarios
}
