//! `cman config level`: shows or raises the *feature level*, which is the number in the
//! configuration that says which features the cluster may use. All nodes must support that level.

use crate::{
    config::{change, files, options::Files},
    submit::Cluster,
    ui::{Answer, json::Schema},
};
use cman_tool_support::Failure;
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
    let level = present_level(cluster)?;
    let highest = FeatureLevel::HIGHEST.0;
    let json = Level { schema: Schema, feature_level: level.0, highest };
    Ok(Answer::new(format!("{level}\n"), json))
}

/// Raises the feature level of the cluster, unless it is high enough (CF-10).
pub(crate) fn raise(cluster: &Cluster, level: FeatureLevel) -> Result<Answer, Failure> {
    let mut answer =
        change::run(cluster, &Files::default(), |file| cman_edit::require_level(file, level))?;
    if let Ok(present) = present_level(cluster)
        && present > level
    {
        answer
            .messages
            .push(format!("The feature level stays at {present}: it cannot be lowered."));
    }
    Ok(answer)
}

fn present_level(cluster: &Cluster) -> Result<FeatureLevel, Failure> {
    Ok(files::parse_present(cluster)?.config.feature_level)
}
