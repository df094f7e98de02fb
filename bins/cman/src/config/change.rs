//! Every command that changes a configuration takes the same steps: read it, edit it, check the
//! result, write it, and report what has happened.
//!
//! By default, the configuration comes from the running cluster, and is sent back to it. [`Files`]
//! can name an input file and an output file instead. With `quietly`, only this node's file is
//! changed, and the cluster is not told.

use crate::{
    config::{
        check, explain_distance::warning_of_change, files, options::Files, shell_commands,
        unknown_names, unsafe_changes, wrong_options,
    },
    submit::{self, Cluster, Submitted},
    ui::{Answer, json::Schema},
};
use cman_client::ipc::sentences::RefusedBy;
use cman_edit::{EditError, EditableFile, Edited};
use cman_tool_support::Failure;
use serde::Serialize;

/// Removes a node from the configuration. The node refuses its own removal if programs there need
/// the cluster, and also counts as refusing if it does not answer. With `force`, its daemon is then
/// ended, and the removal is repeated.
pub(crate) fn remove_node(
    cluster: &Cluster,
    files: &Files,
    name: &str,
    force: bool,
) -> Result<Answer, Failure> {
    let remove = || run(cluster, files, |file| cman_edit::remove_node(file, name));
    match remove() {
        Err(refusal) if force && RefusedBy(name).is_named_in(&refusal.to_string()) => {
            cluster.end_node(name)?;
            remove()
        }
        result => result,
    }
}

/// Makes a change. If another change reaches the cluster first, this one is made again on top of
/// it.
pub(crate) fn run(
    cluster: &Cluster,
    files: &Files,
    change: impl Fn(&EditableFile) -> Result<Edited, EditError>,
) -> Result<Answer, Failure> {
    let make = || {
        let old = read(cluster, files)?;
        let edited = change(&old)?;
        wrong_options::refuse(&old, &edited.bytes)?;
        finish(cluster, files, &old, &edited)
    };
    submit::repeat_overtaken(make, |failure| failure.is_overtaken)
}

/// Reads the configuration to change.
pub(crate) fn read(cluster: &Cluster, files: &Files) -> Result<EditableFile, Failure> {
    let local_file = if files.quietly { Some(cluster.file()) } else { None };
    files::named_or_present(cluster, files.input.as_deref().or(local_file))
}

#[derive(Serialize)]
struct Changed<'a> {
    schema: Schema,
    file: String,
    config_version: u64,
    in_force: Option<bool>,
    nodes: Vec<NodeJson<'a>>,
    messages: Vec<String>,
    diagnostics: Vec<check::ProblemJson<'a>>,
    document: Option<&'a str>,
    changed: bool,
}

#[derive(Serialize)]
struct NodeJson<'a> {
    id: u32,
    name: &'a str,
}

/// Checks the edited configuration, and writes it to the place that `files` names. After a failure,
/// nothing has changed.
///
/// A valid configuration must stay valid. An invalid one may stay invalid, so that it can be built
/// up or repaired in several steps.
pub(crate) fn finish(
    cluster: &Cluster,
    files: &Files,
    old: &EditableFile,
    edited: &Edited,
) -> Result<Answer, Failure> {
    // An output file is written even if the content is the same.
    if files.output.is_none() && edited.bytes == old.bytes() {
        return Ok(if files.input.is_some() { unchanged() } else { unchanged_in(cluster) });
    }

    // Text that was copied from redacted output would replace a secret with `***`.
    cman_edit::refuse_masks(old.bytes(), &edited.bytes).map_err(Failure::of)?;
    let before = cman_config::parse(old.name(), old.bytes());
    let after = cman_config::parse(old.name(), &edited.bytes);
    if let (Ok(_), Err(problems)) = (&before, &after) {
        return Err(wrong_options::unusable(old.name(), problems));
    }
    if let Ok(after) = &after {
        shell_commands::refuse_new_mistakes(Some(old), &after.config)?;
        unknown_names::refuse_in_services(before.as_ref().ok(), after, &edited.bytes)?;
        if files.submit || (files.input.is_none() && files.output.is_none()) {
            unsafe_changes::refuse(
                cluster,
                before.as_ref().ok(),
                after,
                [old.bytes(), &edited.bytes],
            )?;
        }
    }
    let new_problems = submit::new_problems(check::problems(&before), check::problems(&after));
    // A shorter timeout may not suffice for distant nodes. Their distance is measured before the
    // change, which could make them drop out.
    let distance_warning = match (&before, &after) {
        (Ok(before), Ok(after)) => warning_of_change(cluster, &before.config, &after.config),
        _ => None,
    };

    let written = write(cluster, files, old, &edited.bytes)?;

    let mut messages = Vec::new();
    for node in &edited.nodes {
        messages.push(format!("Node {} now has id {}", node.name, node.id));
    }
    messages.extend_from_slice(&edited.notes);
    if let Some(submitted) = &written.submitted {
        if submitted.in_force {
            messages.push(format!("Configuration version {} is in force.", edited.config_version));
        }
        messages.extend_from_slice(&submitted.messages);
        messages.extend(distance_warning);
    }
    if after.is_err() {
        messages.push(format!("{} cannot be used yet; see `cman config check`.", old.name()));
    }

    let json = Changed {
        schema: Schema,
        file: written.file,
        config_version: edited.config_version,
        in_force: written.submitted.map(|submitted| submitted.in_force),
        nodes: edited.nodes.iter().map(|node| NodeJson { id: node.id, name: &node.name }).collect(),
        messages: messages.clone(),
        diagnostics: new_problems.iter().copied().map(check::problem_json).collect(),
        document: written.document.as_ref().map(EditableFile::text),
        changed: true,
    };
    // The JSON has the problems as `diagnostics`, so only the text gets them as messages.
    messages.extend(new_problems.into_iter().map(check::problem_text));
    let text = written.document.as_ref().map(EditableFile::bytes).unwrap_or_default();
    Ok(Answer { messages, ..Answer::new(text, json) })
}

#[derive(Serialize)]
struct Unchanged {
    changed: bool,
    schema: Schema,
}

/// The result of a change that was not needed.
pub(crate) fn unchanged() -> Answer {
    let answer = Answer::new("", Unchanged { changed: false, schema: Schema });
    Answer { messages: vec!["Nothing was changed.".to_owned()], ..answer }
}

/// The result of a change that this node's configuration did not need. A node without quorum may
/// have missed a newer configuration, which does need the change.
pub(crate) fn unchanged_in(cluster: &Cluster) -> Answer {
    let mut answer = unchanged();
    if cluster.lacks_quorum() {
        answer.messages.push(
            "This node has no quorum, so the cluster may have a newer configuration. To be sure, \
             repeat the command on a node with quorum."
                .to_owned(),
        );
    }
    answer
}

/// Where a changed configuration went.
struct Written {
    /// The name of the file.
    file: String,
    /// The answer of the cluster, if the change was sent to it.
    submitted: Option<Submitted>,
    /// The configuration, if it goes to standard output.
    document: Option<EditableFile>,
}

/// Writes the new configuration to a file or to standard output, or sends it to the cluster.
fn write(
    cluster: &Cluster,
    files: &Files,
    old: &EditableFile,
    new: &[u8],
) -> Result<Written, Failure> {
    let input = files.input.as_deref();
    let output = files.output.as_deref().or(input);
    let mut written = Written { file: old.name().to_owned(), submitted: None, document: None };

    match output {
        Some(path) if !files::is_standard(path) => {
            // A file that is read and written must not have changed in the meantime.
            files::write(path, (output == input).then(|| old.bytes()), new)?;
            written.file = path.display().to_string();
        }
        // The path is `-`, so the caller prints the result.
        Some(_) => written.document = Some(EditableFile::read(old.name(), new)?),
        None if files.quietly => files::write(cluster.file(), Some(old.bytes()), new)?,
        None => written.submitted = Some(cluster.submit(Some(old.bytes()), new)?),
    }

    // `submit` asks that the cluster gets the result in addition to the file.
    if files.submit && output.is_some() {
        let present = cluster.configuration().ok();
        let present = present.as_ref().map(|present| present.config.bytes());
        written.submitted = Some(cluster.submit(present, new)?);
    }
    Ok(written)
}
