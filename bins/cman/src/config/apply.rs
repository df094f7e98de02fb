//! `cman config apply`: a file that states how the configuration should be.

use super::{
    change, check, compare, explain_distance::warning_of_change, options::Files, pause_risk,
    shell_commands,
};
use crate::{
    submit::{self, Cluster},
    ui::{Answer, json::Schema},
};
use cman_config::Parsed;
use cman_edit::{EditableFile, find};
use cman_tool_support::Failure;
use cman_types::limits::NODES_MAX;
use serde::Serialize;

#[derive(Serialize)]
struct Planned {
    schema: Schema,
    changed: bool,
}

/// Makes a file the configuration of the cluster, unless that has the same settings. `confirm`
/// decides whether a dangerous change may be made. `try_out` gets the present and the next file,
/// and fails if the change would break a service.
///
/// # Errors
/// The file cannot be used, or the cluster refuses it. Nothing has changed then.
pub(crate) fn run(
    cluster: &Cluster,
    new: &EditableFile,
    is_dry_run: bool,
    confirm: impl Fn(&str) -> Result<(), Failure>,
    try_out: impl Fn(&[u8], &[u8]) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    let apply = || {
        let present = match cluster.configuration() {
            Err(_) if !cluster.file().exists() => return first(cluster, new, is_dry_run),
            present => present?.config,
        };
        cman_edit::refuse_masks(present.bytes(), new.bytes()).map_err(Failure::of)?;
        let written_for = cman_edit::level_written_for(new)?;
        let (new, outdated) = &complete(&present, new)?;
        let (new, later) = &cman_edit::keep_later_settings(&present, new, written_for)?;
        let (new, kept) = &cman_edit::keep_maintenance(&present, new)?;
        let (new, names) = &cman_edit::keep_step_names(&present, new)?;
        let differences = cman_edit::changed_settings(&present, new)?;
        let successor =
            cman_edit::spread_new_services(&present, cman_edit::succeed(&present, new)?)?;
        let after = cman_config::parse(new.name(), &successor.bytes)?;
        shell_commands::refuse_new_mistakes(Some(&present), &after.config)?;
        let before = cman_config::parse("", present.bytes());
        let mut answer = if differences.is_empty() {
            change::unchanged()
        } else if is_dry_run {
            let mut messages = Vec::new();
            if let Ok(before) = before {
                let warnings = submit::new_problems(&before.warnings, &after.warnings);
                messages.extend(warnings.into_iter().map(check::problem_text));
                messages.extend(warning_of_change(cluster, &before.config, &after.config));
                messages.extend(pause_risk::warning_of_change(Some(&before), &after));
            }
            Answer { messages, ..Answer::new("", Planned { schema: Schema, changed: true }) }
        } else {
            try_out(present.bytes(), &successor.bytes)?;
            confirm_dangers(present.bytes(), &successor.bytes, &confirm)?;
            change::finish(cluster, &Files::default(), &present, &successor)?
        };
        answer.messages.extend_from_slice(outdated);
        answer.messages.extend_from_slice(later);
        answer.messages.extend_from_slice(kept);
        answer.messages.extend_from_slice(names);
        answer.text = differences.iter().map(compare::line).collect::<String>().into_bytes();
        Ok(answer.with_fields(compare::as_json(&differences)))
    };
    submit::repeat_overtaken(apply, |failure: &Failure| failure.is_overtaken)
}

/// Fills in the values that cman generates. Returns the file, and a sentence for each outdated one.
fn complete(
    present: &EditableFile,
    new: &EditableFile,
) -> Result<(EditableFile, Vec<String>), Failure> {
    // The nodes are counted first, because finding ids for tens of thousands takes very long.
    let count = find::listed(new.document()?.root_element(), "clusternodes", "clusternode").len();
    if count > NODES_MAX {
        return Err(Failure::new(
            format!("{} has {count} nodes, expected at most {NODES_MAX}.", new.name()),
            "Make several clusters of them.",
        ));
    }
    Ok(cman_edit::fill_in_generated(present, new)?)
}

/// Asks before a file that an operator has written takes something away.
pub(super) fn confirm_dangers(
    old: &[u8],
    new: &[u8],
    confirm: impl Fn(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let [Ok(before), Ok(after)] = [old, new].map(|it| cman_config::parse("", it)) else {
        return Ok(());
    };
    let dangers = dangers(&before, &after);
    if dangers.is_empty() {
        return Ok(());
    }
    // A warning may be the cause, such as that of a second list, which does not count.
    let warnings = submit::new_problems(&before.warnings, &after.warnings);
    let warnings = warnings.into_iter().map(check::problem_text);
    confirm(&warnings.chain([dangers.join(" ")]).collect::<Vec<_>>().join("\n"))
}

/// What a file takes away that an older copy may merely lack, one sentence each.
fn dangers(before: &Parsed, after: &Parsed) -> Vec<String> {
    let (mut removed, mut unfenced) = (Vec::new(), Vec::new());
    for node in &before.config.nodes {
        let is_fenced = |file: &Parsed| !file.fencing.methods(node.id).is_empty();
        if after.config.node(node.id).is_none() {
            removed.push(&*node.name);
        } else if is_fenced(before) && !is_fenced(after) {
            unfenced.push(&*node.name);
        }
    }
    let sentence = |nodes: &[&str], begin, end| {
        (!nodes.is_empty()).then(|| format!("This file removes {begin}{}{end}.", nodes.join(", ")))
    };
    let removed = sentence(&removed, "", " from the cluster");
    let has_witness = |file: &Parsed| file.config.voting_witness().is_some();
    let witness = (has_witness(before) && !has_witness(after))
        .then(|| "This file removes the witness.".to_owned());
    let alert = (before.config.alert.is_some() && after.config.alert.is_none())
        .then(|| "This file removes the alert command.".to_owned());
    let services = before.config.services.iter().map(|service| &*service.name);
    let ended = services.filter(|name| after.config.services.iter().all(|it| it.name != *name));
    let ended = sentence(&ended.collect::<Vec<_>>(), "and stops these services: ", "");
    [removed, sentence(&unfenced, "all fencing of ", ""), witness, alert, ended]
        .into_iter()
        .flatten()
        .collect()
}

#[derive(Serialize)]
struct First {
    schema: Schema,
    file: String,
    changed: bool,
    config_version: u64,
    in_force: bool,
    messages: Vec<String>,
    #[serde(flatten)]
    differences: compare::Differences,
}

/// Gives a machine its first configuration.
fn first(cluster: &Cluster, new: &EditableFile, is_dry_run: bool) -> Result<Answer, Failure> {
    let no_cluster = EditableFile::read("", b"<cluster/>")?;
    let (new, _) = complete(&no_cluster, new)?;
    let config = cman_config::parse(new.name(), new.bytes())?.config;
    shell_commands::refuse_new_mistakes(None, &config)?;
    let version = config.config_version;
    let file = cluster.file().display().to_string();
    let messages = if is_dry_run {
        vec![format!("{file} does not exist, and would be written.")]
    } else {
        cluster.submit(None, new.bytes())?.messages
    };
    let json = First {
        schema: Schema,
        file,
        changed: true,
        config_version: version,
        in_force: false,
        messages: messages.clone(),
        differences: compare::as_json(&[]),
    };
    Ok(Answer { messages, ..Answer::new("", json) })
}
