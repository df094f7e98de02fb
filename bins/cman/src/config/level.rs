//! `cman config level`, which scripts run to ask for features or to turn them on. Every cluster has
//! all features, so the answer is always the highest level, and there is nothing to change.

use crate::ui::{Answer, json::Schema};
use cman_config::LEVEL_MAX;
use serde::Serialize;

#[derive(Serialize)]
struct Level {
    schema: Schema,
    feature_level: u16,
    highest: u16,
}

pub(crate) fn show() -> Answer {
    let json = Level { schema: Schema, feature_level: LEVEL_MAX, highest: LEVEL_MAX };
    Answer::new(format!("{LEVEL_MAX}\n"), json)
}
