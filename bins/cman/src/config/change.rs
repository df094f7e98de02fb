//! Changes a configuration: reads it, changes it, checks the result, writes it, and reports.

use crate::{
    config::{
        check, explain_distance::warning_of_change, files, options::Files, shell_commands,
        wrong_options,
    },
    submit::{self, Cluster, Submitted},
    ui::{Answer, json::Schema},
};
use cman_client::ipc::sentences::RefusedBy;
use cman_edit::{EditError, EditableFile, Edited};
use cman_tool_support::Failure;
use serde::Serialize;

/// Removes a node. With `force`, its daemon is ended if it refuses.
pub(crate) fn remove_node(
    cluster: &Cluster,
    files: &Files,
    name: &str,
    force: bool,
) -> Result<Answer, Failure> {
    let remove = || run(cluster, files, |file| cman_edit::remove_node(file, name));
    // The node itself refuses if programs there need the cluster, or if it does not answer.
    match remove() {
        Err(refusal) if force && RefusedBy(name).is_named_in(&refusal.to_string()) => {
            cluster.end_node(name)?;
            remove()
        }
        result => result,
    }
}

/// Makes a change, on top of all changes that come first.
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
    let of_this_node = files.quietly.then(|| cluster.file());
    files::named_or_present(cluster, files.input.as_deref().or(of_this_node))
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

/// Checks the changed configuration, and writes it where it belongs.
///
/// # Errors
/// It cannot be used while the old one can, or it cannot be written, or the cluster refuses it.
/// Nothing has changed then.
pub(crate) fn finish(
    cluster: &Cluster,
    files: &Files,
    old: &EditableFile,
    edited: &Edited,
) -> Result<Answer, Failure> {
    if files.output.is_none() && edited.bytes == old.bytes() {
        return Ok(unchanged());
    }
    cman_edit::refuse_masks(old.bytes(), &edited.bytes).map_err(Failure::of)?;
    let before = cman_config::parse(old.name(), old.bytes());
    let after = cman_config::parse(old.name(), &edited.bytes);
    if let (Ok(_), Err(problems)) = (&before, &after) {
        return Err(wrong_options::unusable(old.name(), problems));
    }
    if let Ok(after) = &after {
        shell_commands::refuse_new_mistakes(Some(old), &after.config)?;
    }
    let new = submit::new_problems(check::problems(&before), check::problems(&after));
    let configs = before.as_ref().ok().zip(after.as_ref().ok());
    let warning =
        configs.and_then(|(old, new)| warning_of_change(cluster, &old.config, &new.config));
    let written = write(cluster, files, old, &edited.bytes)?;
    let nodes = edited.nodes.iter();
    let numbered = nodes.clone().map(|node| format!("Node {} now has id {}", node.name, node.id));
    let mut messages: Vec<String> = numbered.chain(edited.notes.iter().cloned()).collect();
    if let Some(Submitted { in_force, messages: more }) = &written.submitted {
        let is_in_force = format!("Configuration version {} is in force.", edited.config_version);
        messages.extend(in_force.then_some(is_in_force).into_iter().chain(more.iter().cloned()));
        messages.extend(warning);
    }
    if after.is_err() {
        messages.push(format!("{} cannot be used yet; see `cman config check`.", old.name()));
    }
    let json = Changed {
        schema: Schema,
        file: written.file,
        config_version: edited.config_version,
        in_force: written.submitted.map(|submitted| submitted.in_force),
        nodes: nodes.map(|node| NodeJson { id: node.id, name: &node.name }).collect(),
        messages: messages.clone(),
        diagnostics: new.iter().copied().map(check::problem_json).collect(),
        document: written.document.as_ref().map(EditableFile::text),
        changed: true,
    };
    messages.extend(new.into_iter().map(check::problem_text));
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

/// Where a changed configuration went.
struct Written {
    /// The name of the file.
    file: String,
    /// The answer of the cluster, if the change was sent to it.
    submitted: Option<Submitted>,
    /// The configuration, if it goes to standard output.
    document: Option<EditableFile>,
}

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
        Some(_) => written.document = Some(EditableFile::read(old.name(), new)?),
        None if files.quietly => files::write(cluster.file(), Some(old.bytes()), new)?,
        None => written.submitted = Some(cluster.submit(Some(old.bytes()), new)?),
    }
    if files.submit && output.is_some() {
        let present = cluster.configuration().ok();
        let present = present.as_ref().map(|present| present.config.bytes());
        written.submitted = Some(cluster.submit(present, new)?);
    }
    Ok(written)
}
