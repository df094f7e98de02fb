//! `cman config diff` and `ccs_tool diff`: show how two configurations differ.

use crate::{
    config::{files, options::Diff},
    submit::Cluster,
    ui::{Answer, json::Schema},
};
use cman_edit::Difference;
use cman_tool_support::Failure;
use serde::Serialize;

#[derive(Serialize)]
struct Compared<'a> {
    schema: Schema,
    old: &'a str,
    new: &'a str,
    same: bool,
    #[serde(flatten)]
    differences: Differences,
}

/// Lists all differences. The exit status is 0 if there is none.
pub(crate) fn run(cluster: &Cluster, args: &Diff) -> Result<Answer, Failure> {
    let (old, new) = match &args.second {
        Some(second) => (files::editable(&args.first)?, files::editable(second)?),
        None => (cluster.configuration()?.config, files::editable(&args.first)?),
    };
    let differences = cman_edit::differences(&old, &new)?;
    let json = Compared {
        schema: Schema,
        old: old.name(),
        new: new.name(),
        same: differences.is_empty(),
        differences: as_json(&differences),
    };
    let text: String = differences.iter().map(line).collect();
    Ok(Answer::new(text, json).with_verdict(differences.is_empty()))
}

#[derive(Serialize)]
pub(crate) struct Differences {
    differences: Vec<DifferenceJson>,
}

#[derive(Serialize)]
struct DifferenceJson {
    path: String,
    old: Option<String>,
    new: Option<String>,
}

pub(crate) fn as_json(differences: &[Difference]) -> Differences {
    let json = |Difference { path, old, new }| DifferenceJson { path, old, new };
    Differences { differences: differences.iter().cloned().map(json).collect() }
}

/// Formats a difference as a line that begins with `+` (added), `-` (removed) or `~` (changed).
pub(crate) fn line(difference: &Difference) -> String {
    let path = &difference.path;
    let value =
        |value: &str| if value.is_empty() { String::new() } else { format!(" \"{value}\"") };
    match (&difference.old, &difference.new) {
        (Some(old), Some(new)) => format!("~ {path} \"{old}\" -> \"{new}\"\n"),
        (Some(old), None) => format!("- {path}{}\n", value(old)),
        (None, new) => format!("+ {path}{}\n", value(new.as_deref().unwrap_or(""))),
    }
}
