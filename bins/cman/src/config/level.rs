//! `cman config level`.

use crate::{
    config::{change, files, options::Files},
    ui::{Answer, json::Schema},
};
use cman_cli::Failure;
use cman_submit::Cluster;
use cman_types::FeatureLevel;
use serde::Serialize;

#[derive(Serialize)]
struct Level {
    schema: Schema,
    feature_level: u16,
    highest: u16,
}

/// Prints the feature level of the cluster.
pub(crate) fn show(cluster: &Cluster) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, None)?;
    let level = cman_config::parse(file.name(), file.bytes())?.config.feature_level;
    let highest = FeatureLevel::HIGHEST.0;
    let json = Level { schema: Schema, feature_level: level.0, highest };
    Ok(Answer::new(format!("{level}\n"), json))
}

/// Raises the feature level of the cluster, unless it is high enough (CF-10).
pub(crate) fn raise(cluster: &Cluster, level: FeatureLevel) -> Result<Answer, Failure> {
    change::run(cluster, &Files::default(), |file| cman_edit::require_level(file, level))
}
