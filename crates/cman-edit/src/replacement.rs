//! Prepares a file that an operator has written to replace the whole configuration, as with `cman
//! config apply`.
//!
//! The configuration in force (`present`) contains state that the author of the `new` file cannot
//! know, such as its version and which nodes are drained (kept free of services). That state must
//! neither count as a difference nor get lost.

use crate::{
    compare::{Difference, differences},
    draft::{Draft, Edited},
    error::EditError,
    find, maintenance,
    nodes::{HIGHEST_ID, highest_id},
    services::find_service,
};
use cman_config::{EditableFile, NodeConfig, Parsed, mark};
use cman_types::NodeId;

/// Attributes whose values make no difference. The tools maintain them, so the author of a file
/// cannot know them.
const IGNORED: [&str; 2] = ["/cluster/@config_version", "/cluster/clusternodes/@highest_nodeid"];

/// The differences between the two files, without those that change no setting.
pub fn changed_settings(
    present: &EditableFile,
    new: &EditableFile,
) -> Result<Vec<Difference>, EditError> {
    let mut changed = differences(present, new)?;
    changed.retain(|difference| !IGNORED.contains(&difference.path.as_str()));
    Ok(changed)
}

/// Copies the temporary state of `present` into `new`. Drained nodes stay drained and stopped
/// services stay stopped, unless `new` sets `drained` or `enabled` itself. A maintenance is always
/// taken from `present`, and never from `new` (MT-05).
///
/// Returns the completed file, and a note for the operator about each piece of state.
pub fn keep_maintenance(
    present: &EditableFile,
    new: &EditableFile,
) -> Result<(EditableFile, Vec<String>), EditError> {
    let Ok(Parsed { config, .. }) = cman_config::parse("", present.bytes()) else {
        return Ok((new.clone(), Vec::new()));
    };
    let document = new.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(new);

    let entries_without = |list, tag, attribute| {
        find::listed(root, list, tag)
            .into_iter()
            .filter(move |entry| !entry.has_attribute(attribute))
    };
    for element in entries_without("clusternodes", "clusternode", "drained") {
        let node = find::number(element, "nodeid").and_then(|id| config.node(NodeId::new(id)?));
        if let Some(NodeConfig { name, drained: true, .. }) = node {
            draft.set(element, "drained", 1);
            draft.notes.push(format!("{name} stays drained until `cman node resume {name}`."));
        }
    }
    for element in entries_without("services", "service", "enabled") {
        let name = find::value(element, "name").unwrap_or("");
        if config.services.iter().any(|service| service.name == name && !service.enabled) {
            draft.set(element, "enabled", 0);
            draft.notes.push(format!("{name} stays stopped until `cman service start {name}`."));
        }
    }

    let remains = |name: &str| find_service(new, root, name).is_ok();
    let kept = config.maintenance.and_then(|present| maintenance::narrowed(present, remains));
    draft.set_maintenance(root, kept.as_ref());
    if kept.is_some() {
        draft.notes.push("The maintenance stays as it is; see `cman maintenance end`.".to_owned());
    } else if find::child(root, maintenance::ELEMENT).is_some() {
        let note = "The maintenance in this file is ignored; see `cman maintenance begin`.";
        draft.notes.push(note.to_owned());
    }
    Ok((EditableFile::read(new.name(), &draft.content()?)?, draft.notes))
}

/// Makes `new` the successor of `present`: it gets a higher version, and no later node gets the id
/// of one that was removed. The result depends only on the two files, so nodes that do this
/// separately write the same bytes.
pub fn succeed(present: &EditableFile, new: &EditableFile) -> Result<Edited, EditError> {
    let old_document = present.document()?;
    let document = new.document()?;
    let old_root = old_document.root_element();
    let root = document.root_element();
    let mut draft = Draft::new(new);

    let stated_version =
        find::value(root, "config_version").and_then(|text| text.trim().parse().ok());
    let config_version =
        Draft::new(present).next_version(old_root)?.max(stated_version.unwrap_or(0));
    draft.set(root, "config_version", config_version);
    if let Some(list) = find::child(root, "clusternodes")
        && highest_id(old_root) > highest_id(root)
    {
        draft.set(list, HIGHEST_ID, highest_id(old_root));
    }

    // The *mark* is a comment which says that a running cluster has written the file. Without it, a
    // node that has lost its state could found the cluster a second time.
    let bytes = draft.content()?;
    let bytes = if mark::is_marked(present.bytes()) { mark::marked(&bytes) } else { bytes };
    Ok(Edited { bytes, config_version, nodes: Vec::new(), notes: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file with the nodes 1 to `node_count`. `list_attributes` go into `<clusternodes>`.
    fn file(version: u64, list_attributes: &str, node_count: u32) -> EditableFile {
        let nodes = (1..=node_count).map(|id| format!("<clusternode name='n{id}' nodeid='{id}'/>"));
        let text = format!(
            "<cluster name='a' config_version='{version}'><clusternodes{list_attributes}>{}\
             </clusternodes></cluster>",
            nodes.collect::<String>()
        );
        EditableFile::read("cluster.conf", text.as_bytes()).unwrap()
    }

    #[test]
    fn attributes_that_the_tools_maintain_do_not_count_as_changes() {
        let present = file(9, " highest_nodeid='5'", 3);
        assert_eq!(changed_settings(&present, &file(1, "", 3)).unwrap(), []);

        // A removed node counts twice, for its name and for its id.
        assert_eq!(changed_settings(&present, &file(1, "", 2)).unwrap().len(), 2);
    }

    #[test]
    fn the_feature_level_is_no_difference_and_is_not_carried_over() {
        let plain = file(9, "", 3);
        let stated = plain.text().replace("name='a'", "name='a' feature_level='2'");
        let stated = EditableFile::read("", stated.as_bytes()).unwrap();

        assert_eq!(changed_settings(&stated, &plain).unwrap(), []);
        assert_eq!(changed_settings(&plain, &stated).unwrap(), []);

        let next = succeed(&stated, &file(1, "", 4)).unwrap().bytes;
        assert!(!String::from_utf8(next).unwrap().contains("feature_level"));
    }

    /// Without the mark, a node that has lost its state could found the cluster again.
    #[test]
    fn a_file_without_the_mark_of_a_running_cluster_does_not_remove_it() {
        let marked = EditableFile::read("", &mark::marked(file(9, "", 3).bytes())).unwrap();
        assert_eq!(changed_settings(&marked, &file(1, "", 3)).unwrap(), []);
        assert!(mark::is_marked(&succeed(&marked, &file(1, "", 4)).unwrap().bytes));
    }

    #[test]
    fn a_successor_has_a_higher_version_and_keeps_the_ids_of_removed_nodes() {
        let successor = |present, new| {
            String::from_utf8(succeed(&present, &new).unwrap().bytes).unwrap().replace('"', "'")
        };
        let kept = " highest_nodeid='5'";
        // The version rises above the present one, and the highest id is carried over.
        assert_eq!(successor(file(9, kept, 3), file(1, "", 4)), file(10, kept, 4).text());
        // A higher version in the new file stays, and the id of the removed node 5 is remembered.
        assert_eq!(successor(file(9, "", 5), file(20, "", 4)), file(20, kept, 4).text());
        // Node 6 has a higher id than the remembered one, so the attribute is not needed.
        assert_eq!(successor(file(9, kept, 3), file(9, "", 6)), file(10, "", 6).text());
    }
}
