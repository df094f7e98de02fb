//! A whole file that replaces the present one.

use crate::{
    compare::{Difference, differences},
    draft::{Draft, Edited},
    error::EditError,
    feature_level::level,
    find, maintenance,
    nodes::{HIGHEST_ID, highest_id},
    services::find_service,
};
use cman_config::{EditableFile, LEVEL_ATTRIBUTE, NodeConfig, Parsed, mark};
use cman_types::NodeId;

/// Attributes that the tools maintain. The author of a file cannot know their present values.
const MAINTAINED: [&str; 2] = ["/cluster/@config_version", "/cluster/clusternodes/@highest_nodeid"];

const LEVEL: &str = "/cluster/@feature_level";

/// The settings that `new` changes.
///
/// # Errors
/// A file is no XML.
pub fn changed_settings(
    present: &EditableFile,
    new: &EditableFile,
) -> Result<Vec<Difference>, EditError> {
    let mut changed = differences(present, new)?;
    // A command may have raised the feature level, which never falls (CF-11).
    let raises_level =
        level(new.document()?.root_element()) > level(present.document()?.root_element());
    let is_maintained = |path: &str| MAINTAINED.contains(&path) || path == LEVEL && !raises_level;
    changed.retain(|difference| !is_maintained(&difference.path));
    Ok(changed)
}

/// Lets drained nodes and stopped services stay so, unless `new` has the attribute itself: its
/// author cannot know of them. A maintenance always stays as it is (MT-05). Returns the file, and a
/// sentence for each of them.
///
/// # Errors
/// A file is no XML.
pub fn keep_maintenance(
    present: &EditableFile,
    new: &EditableFile,
) -> Result<(EditableFile, Vec<String>), EditError> {
    let Ok(Parsed { config, .. }) = cman_config::parse("", present.bytes()) else {
        return Ok((new.clone(), Vec::new()));
    };
    let document = new.document()?;
    let (root, mut draft) = (document.root_element(), Draft::new(new));
    let lacking = |list, entry, attribute| {
        find::listed(root, list, entry).into_iter().filter(move |&it| !it.has_attribute(attribute))
    };
    for element in lacking("clusternodes", "clusternode", "drained") {
        let node = find::number(element, "nodeid").and_then(|id| config.node(NodeId::new(id)?));
        if let Some(NodeConfig { name, drained: true, .. }) = node {
            draft.set(element, "drained", 1);
            draft.notes.push(format!("{name} stays drained until `cman node resume {name}`."));
        }
    }
    for element in lacking("services", "service", "enabled") {
        let name = find::value(element, "name").unwrap_or("");
        if config.services.iter().any(|it| it.name == name && !it.enabled) {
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

/// Makes `new` the successor of `present`: it gets a higher version, keeps the feature level, and
/// no later node gets the id of one that was removed. The result depends only on the two files, so
/// nodes that do this separately write the same bytes.
///
/// # Errors
/// A file is no XML, or its version cannot be raised.
pub fn succeed(present: &EditableFile, new: &EditableFile) -> Result<Edited, EditError> {
    let (before, after) = (present.document()?, new.document()?);
    let (before, root) = (before.root_element(), after.root_element());
    let own = find::value(root, "config_version").and_then(|it| it.trim().parse().ok());
    let config_version = Draft::new(present).next_version(before)?.max(own.unwrap_or(0));
    let mut draft = Draft::new(new);
    draft.set(root, "config_version", config_version);
    if level(before) > level(root) {
        draft.set(root, LEVEL_ATTRIBUTE, level(before));
    }
    if let Some(list) = find::child(root, "clusternodes")
        && highest_id(before) > highest_id(root)
    {
        draft.set(list, HIGHEST_ID, highest_id(before));
    }
    let bytes = draft.content()?;
    // without the mark, a node that has lost its state could found the cluster again.
    let bytes = if mark::is_marked(present.bytes()) { mark::marked(&bytes) } else { bytes };
    Ok(Edited { bytes, config_version, nodes: Vec::new(), notes: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(version: u64, list: &str, nodes: u32) -> EditableFile {
        let nodes = (1..=nodes).map(|id| format!("<clusternode name='n{id}' nodeid='{id}'/>"));
        let text = format!(
            "<cluster name='a' config_version='{version}'><clusternodes{list}>{}</clusternodes>\
             </cluster>",
            nodes.collect::<String>()
        );
        EditableFile::read("cluster.conf", text.as_bytes()).unwrap()
    }

    #[test]
    fn what_the_tools_maintain_is_no_change() {
        let present = file(9, " highest_nodeid='5'", 3);
        assert_eq!(changed_settings(&present, &file(1, "", 3)).unwrap(), []);
        assert_eq!(changed_settings(&present, &file(1, "", 2)).unwrap().len(), 2);
    }

    /// CF-11
    #[test]
    fn a_raised_feature_level_is_no_change_and_stays() {
        let plain = file(9, "", 3);
        let raised = plain.text().replace("name='a'", "name='a' feature_level='2'");
        let raised = EditableFile::read("", raised.as_bytes()).unwrap();
        assert_eq!(changed_settings(&raised, &plain).unwrap(), []);
        assert_eq!(changed_settings(&plain, &raised).unwrap().len(), 1);
        let next = EditableFile::read("", &succeed(&raised, &file(1, "", 4)).unwrap().bytes);
        assert_eq!(level(next.unwrap().document().unwrap().root_element()), 2);
    }

    ///
    #[test]
    fn the_mark_of_a_running_cluster_is_no_change_and_stays() {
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
        assert_eq!(successor(file(9, kept, 3), file(1, "", 4)), file(10, kept, 4).text());
        assert_eq!(successor(file(9, "", 5), file(20, "", 4)), file(20, kept, 4).text());
        assert_eq!(successor(file(9, kept, 3), file(9, "", 6)), file(10, "", 6).text());
    }
}
