//! `cman config apply`: a file that states how the configuration should be.

use super::{answer::Answer, change, cli::Files, compare};
use cman_cli::Failure;
use cman_edit::EditableFile;
use cman_submit::Cluster;
use serde_json::json;

/// Makes a file the configuration of the cluster, unless that has the same settings. `may_remove`
/// decides whether these nodes may be removed.
///
/// # Errors
/// The file cannot be used, or the cluster refuses it. Nothing has changed then.
pub(crate) fn run(
    cluster: &Cluster,
    new: &EditableFile,
    is_dry_run: bool,
    may_remove: impl Fn(&[String]) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    let apply = || {
        let present = match cluster.configuration() {
            Err(_) if !cluster.file().exists() => return first(cluster, new, is_dry_run),
            present => present?.config,
        };
        let differences = cman_edit::changed_settings(&present, new)?;
        let successor = cman_edit::succeed(&present, new)?;
        let nodes = cman_config::parse(new.name(), &successor.bytes)?.config.nodes;
        let mut answer = if differences.is_empty() {
            change::unchanged()
        } else if is_dry_run {
            Answer::new("", json!({ "schema": 1, "changed": true }))
        } else {
            let before = cman_config::parse("", present.bytes()).map(|it| it.config.nodes);
            let before = before.unwrap_or_default().into_iter();
            let removed = before.filter(|old| nodes.iter().all(|node| node.id != old.id));
            let removed: Vec<String> = removed.map(|node| node.name).collect();
            if !removed.is_empty() {
                may_remove(&removed)?;
            }
            change::finish(cluster, &Files::default(), &present, &successor)?
        };
        answer.text = differences.iter().map(compare::line).collect::<String>().into_bytes();
        Ok(answer.with_key("differences", compare::as_json(&differences)))
    };
    cman_submit::repeat_overtaken(apply, |failure: &Failure| failure.is_overtaken)
}

/// Gives a machine its first configuration.
fn first(cluster: &Cluster, new: &EditableFile, is_dry_run: bool) -> Result<Answer, Failure> {
    let version = cman_config::parse(new.name(), new.bytes())?.config.config_version;
    let file = cluster.file().display().to_string();
    let messages = if is_dry_run {
        vec![format!("{file} does not exist, and would be written.")]
    } else {
        cluster.submit(None, new.bytes())?.messages
    };
    let json = json!({
        "schema": 1,
        "file": file,
        "changed": true,
        "config_version": version,
        "in_force": false,
        "messages": messages,
        "differences": [],
    });
    Ok(Answer { messages, ..Answer::new("", json) })
}
