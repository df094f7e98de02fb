//! `cman config apply`: makes the configuration of the cluster match a file.
//!
//! Such a file usually comes from version control, and is applied again and again. It need not have
//! the values that cman generates, such as node ids, nor temporary state such as a drained node.
//! These are carried over from the present configuration.

use super::{
    change, check, compare, explain_distance::warning_of_change, options::Files, shell_commands,
    unknown_names, unsafe_changes,
};
use crate::{
    submit::{self, Cluster},
    ui::{Answer, json::Schema},
};
use cman_config::{GUARD_AGENT, Parsed, ServiceConfig, Step};
use cman_edit::{EditableFile, find};
use cman_tool_support::Failure;
use cman_types::limits::NODES_MAX;
use cman_verdict::words::listed;
use serde::Serialize;

#[derive(Serialize)]
struct DryRunJson {
    schema: Schema,
    changed: bool,
}

/// Makes `new` the configuration of the cluster, unless the cluster has the same settings already.
/// After a failure, nothing has changed.
///
/// `confirm` asks the operator about a dangerous change. `try_out` gets the present and the next
/// configuration, and fails if the change would break a service.
pub(crate) fn run(
    cluster: &Cluster,
    new: &EditableFile,
    is_dry_run: bool,
    confirm: impl Fn(&str) -> Result<(), Failure>,
    try_out: impl Fn(&[u8], &[u8]) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    let apply = || {
        let present = match cluster.configuration() {
            Err(_) if !cluster.file().exists() => return write_first(cluster, new, is_dry_run),
            present => present?.config,
        };
        // A file that was copied from redacted output would replace the secrets with `***`.
        cman_edit::refuse_masks(present.bytes(), new.bytes()).map_err(Failure::of)?;

        let (new, notes) = carry_over(&present, new)?;
        let differences = cman_edit::changed_settings(&present, &new)?;
        // The successor is `new` with a higher version. New services that name no nodes are spread
        // over the nodes.
        let successor =
            cman_edit::spread_new_services(&present, cman_edit::succeed(&present, &new)?)?;
        let before = cman_config::parse("", present.bytes()).ok();
        let after = cman_config::parse(new.name(), &successor.bytes)?;
        shell_commands::refuse_new_mistakes(Some(&present), &after.config)?;
        unknown_names::refuse_in_services(before.as_ref(), &after, &successor.bytes)?;
        unsafe_changes::refuse(
            cluster,
            before.as_ref(),
            &after,
            [present.bytes(), &successor.bytes],
        )?;

        let mut answer = if differences.is_empty() {
            change::unchanged_in(cluster)
        } else if is_dry_run {
            let messages = dry_run_warnings(cluster, before.as_ref(), &after);
            Answer { messages, ..Answer::new("", DryRunJson { schema: Schema, changed: true }) }
        } else {
            try_out(present.bytes(), &successor.bytes)?;
            if let Some(before) = &before {
                confirm_removals(before, &after, &confirm)?;
            }
            change::finish(cluster, &Files::default(), &present, &successor)?
        };

        answer.messages.extend(notes);
        answer.text = differences.iter().map(compare::line).collect::<String>().into_bytes();
        Ok(answer.with_fields(compare::as_json(&differences)))
    };
    // If another change reaches the cluster first, this one is made again on top of it.
    submit::repeat_overtaken(apply, |failure: &Failure| failure.is_overtaken)
}

/// Completes `new` with what only the present configuration has. Returns the file, and notes for
/// the operator.
fn carry_over(
    present: &EditableFile,
    new: &EditableFile,
) -> Result<(EditableFile, Vec<String>), Failure> {
    let (new, id_notes) = fill_in_generated(present, new)?;
    let new = cman_edit::keep_derived_values(present, &new)?;
    let (new, state_notes) = cman_edit::keep_maintenance(present, &new)?;
    // The steps of a service are its mounts, units and so on. Those that exist already keep their
    // names.
    let (new, step_notes) = cman_edit::keep_step_names(present, &new)?;
    Ok((new, [id_notes, state_notes, step_notes].concat()))
}

/// The warnings that the change would print if it were made.
fn dry_run_warnings(cluster: &Cluster, before: Option<&Parsed>, after: &Parsed) -> Vec<String> {
    let Some(before) = before else { return Vec::new() };
    let warnings = submit::new_problems(&before.warnings, &after.warnings);
    let mut messages: Vec<_> = warnings.into_iter().map(check::problem_text).collect();
    messages.extend(warning_of_change(cluster, &before.config, &after.config));
    messages
}

/// Fills in the values that cman generates, such as node ids. Returns the file, and a note for each
/// outdated node id.
fn fill_in_generated(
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

/// Asks the operator to confirm a change that removes something important. An outdated copy of the
/// configuration may lack a node or a service by accident.
pub(super) fn confirm_removals(
    before: &Parsed,
    after: &Parsed,
    confirm: impl Fn(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let removals = removals(before, after);
    if removals.is_empty() {
        return Ok(());
    }

    // New warnings are shown too, because they may explain the removal. For example, a second list
    // of nodes is ignored.
    let warnings = submit::new_problems(&before.warnings, &after.warnings);
    let warnings = warnings.into_iter().map(check::problem_text);
    confirm(&warnings.chain([removals.join(" ")]).collect::<Vec<_>>().join("\n"))
}

/// One sentence for each kind of important thing that `before` has and `after` lacks.
fn removals(before: &Parsed, after: &Parsed) -> Vec<String> {
    let mut removed_nodes = Vec::new();
    let mut unfenced_nodes = Vec::new();
    let mut nodes_with_only_guard = Vec::new();
    for node in &before.config.nodes {
        let has_fencing = |file: &Parsed| !file.fencing.methods(node.id).is_empty();
        let has_device = |file: &Parsed| {
            file.fencing.devices(node.id).any(|device| device.agent() != GUARD_AGENT)
        };
        if after.config.node(node.id).is_none() {
            removed_nodes.push(&*node.name);
        } else if has_fencing(before) && !has_fencing(after) {
            unfenced_nodes.push(&*node.name);
        } else if has_device(before) && !has_device(after) {
            nodes_with_only_guard.push(&*node.name);
        }
    }

    let mut removed_services: Vec<_> =
        before.config.services.iter().map(|service| &*service.name).collect();
    removed_services.retain(|name| after.config.services.iter().all(|kept| kept.name != *name));

    let mut sentences = Vec::new();
    if !removed_nodes.is_empty() {
        sentences.push(format!("This file removes {} from the cluster.", removed_nodes.join(", ")));
    }
    if !unfenced_nodes.is_empty() {
        sentences.push(format!("This file removes all fencing of {}.", unfenced_nodes.join(", ")));
    }
    if !nodes_with_only_guard.is_empty() {
        let names = nodes_with_only_guard.join(", ");
        sentences.push(format!("This file leaves only the watchdog as the fencing of {names}."));
    }
    if before.config.voting_witness().is_some() && after.config.voting_witness().is_none() {
        sentences.push("This file removes the witness.".to_owned());
    }
    if before.config.alert.is_some() && after.config.alert.is_none() {
        sentences.push("This file removes the alert command.".to_owned());
    }
    if !removed_services.is_empty() {
        let names = removed_services.join(", ");
        sentences.push(format!("This file removes and stops these services: {names}."));
    }
    for old in &before.config.services {
        let new = after.config.services.iter().find(|new| new.name == old.name);
        sentences.extend(new.and_then(|new| step_removal(old, new)));
    }
    sentences
}

/// Names the steps that a change takes out of a service. A step whose options change is not
/// removed.
pub(crate) fn step_removal(old: &ServiceConfig, new: &ServiceConfig) -> Option<String> {
    let is_kept = |step: &Step| {
        new.steps.iter().any(|other| match (step, other) {
            (Step::Mount(mount), Step::Mount(other)) => {
                (&mount.device, &mount.directory) == (&other.device, &other.directory)
            }
            // Of two agents of the same kind, one may have gone.
            (Step::Agent(agent), Step::Agent(other)) => {
                let count = |service: &ServiceConfig| {
                    let agents = service.steps.iter().filter_map(Step::agent);
                    agents.filter(|found| found.full_name() == agent.full_name()).count()
                };
                agent == other || count(new) >= count(old)
            }
            _ => step == other,
        })
    };
    let name = |step: &Step| match step {
        Step::Mount(mount) => format!("the mount of {} on {}", mount.device, mount.directory),
        step => step.to_string(),
    };
    let removed: Vec<_> = old.steps.iter().filter(|step| !is_kept(step)).map(name).collect();
    (!removed.is_empty())
        .then(|| format!("This removes {} from the service {}.", listed(&removed), old.name))
}

#[derive(Serialize)]
struct FirstConfigJson {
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
fn write_first(cluster: &Cluster, new: &EditableFile, is_dry_run: bool) -> Result<Answer, Failure> {
    // With an empty configuration to carry values over from, all of them are generated anew.
    let no_cluster = EditableFile::read("", b"<cluster/>")?;
    let (new, _) = fill_in_generated(&no_cluster, new)?;
    let parsed = cman_config::parse(new.name(), new.bytes())?;
    shell_commands::refuse_new_mistakes(None, &parsed.config)?;
    unknown_names::refuse_in_services(None, &parsed, new.bytes())?;
    unsafe_changes::refuse(cluster, None, &parsed, [b"", new.bytes()])?;

    let version = parsed.config.config_version;
    let file = cluster.file().display().to_string();
    let messages = if is_dry_run {
        vec![format!("{file} does not exist, and would be written.")]
    } else {
        cluster.submit(None, new.bytes())?.messages
    };

    let json = FirstConfigJson {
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
