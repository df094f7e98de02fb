//! Scenarios in which a hypervisor pauses the machine that runs a service, until another node has
//! taken the service over.
//!
//! The watchdog is paused too. With `risk_data_loss`, the machine counts as fenced without having
//! been reset. When it resumes, the service runs on two nodes. This overlap must end soon, and must
//! be reported. This file only lists the cases. Their steps and checks are in
//! `Deployment::pause_holder`.

use cman_config::combinations::{
    Arbiter::{Majority, Witness},
    FenceKind::Guard,
};
use core::time::Duration;

use super::deployed;
use crate::{
    deployment::{layout::Layout, pauses::Pause},
    fencing::Timers,
    scenarios::Scenario,
};

/// The machine's clock and its watchdog both stand still, and the network works afterwards.
const PAUSE: Pause = Pause {
    length: Duration::from_secs(40),
    timers: Timers::AllStandStill,
    cut_off_for: Duration::ZERO,
    risks_data: true,
};
/// With the default settings, the watchdog does not count, and nobody takes over.
const SAFE_PAUSE: Pause = Pause { risks_data: false, ..PAUSE };
/// The machine is also cut off, for long enough that it loses quorum and finishes stopping its
/// service.
const PAUSE_AND_CUT: Pause = Pause { cut_off_for: Duration::from_secs(25), ..PAUSE };
/// Only the watchdog stands still, so the clock of the machine jumps ahead when it resumes.
const PAUSE_AND_JUMP: Pause = Pause { timers: Timers::WatchdogStandsStill, ..PAUSE };

// All these clusters are fenced by watchdogs (`Guard`). A pair has a witness as its tie-breaker,
// which keeps a log on a shared disk if `has_disk` is set.
const THREE: Layout = Layout::new(3, Majority, Guard).with_default_times();
const PAIR: Layout =
    Layout { has_disk: true, ..Layout::new(2, Witness, Guard).with_default_times() };
const DRBD: Layout = Layout { has_drbd: true, has_disk: false, ..PAIR };

/// The name, description, cluster and pause of each scenario. A description begins with the rules
/// in `docs/spec` that it tests.
const CASES: &[(&str, &str, Layout, Pause)] = &[
    ("defaults", "FR-21: the watchdog of a virtual machine does not count", PAIR, SAFE_PAUSE),
    ("three", "FR-22, OU-07: the members tell a resumed node that it was fenced", THREE, PAUSE),
    ("pair", "KP-47, OU-07: the resumed node of a pair is killed and reset", PAIR, PAUSE),
    ("pair-cut", "W-22: the witness tells a node that reaches no member", PAIR, PAUSE_AND_CUT),
    ("three-cut", "LK-18: an overlap that is over by the merge is reported", THREE, PAUSE_AND_CUT),
    ("jump", "FR-22: the clock jumps, and quorum returns before the reset", THREE, PAUSE_AND_JUMP),
    ("drbd", "KP-47: a resumed primary whose disk is frozen does not stay for ever", DRBD, PAUSE),
];

pub(super) fn all() -> Vec<Scenario> {
    let scenario = |&(name, text, layout, pause): &(&str, &'static str, Layout, Pause)| {
        deployed(format!("paused-{name}"), text, layout, move |deployment| {
            deployment.pause_holder(pause)
        })
    };
    CASES.iter().filter_map(scenario).collect()
}
