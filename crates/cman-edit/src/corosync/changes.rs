//! Carries the changes of a `corosync.conf` over to the `cluster.conf` from which it was exported.
//!
//! cman exports a `corosync.conf` so that tools such as pcs can edit it. The edited file cannot
//! simply be converted back, because it lacks many settings, such as the fence devices. So this
//! module does a three-way merge. It converts two versions of the file to the form of
//! `cluster.conf`:
//!
//! - `written`, the `corosync.conf` as cman exported it, and
//! - `edited`, the same file after the tool has changed it.
//!
//! Then it applies only the differences between the two results to the real `cluster.conf`.

use super::{
    Converted, NotConverted,
    from::{convert, text_of},
    to_corosync,
};
use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    find, nodes,
    services::{self, NodeChange},
    witness,
};
use cman_config::{Config, EditableFile};
use roxmltree::Node;
use std::collections::{BTreeMap, BTreeSet};

/// The name of the converted file in messages.
const CONVERTED: &str = "the cluster.conf that corosync.conf becomes";

/// Applies the change from `written` to `edited` to `file`, which is a `cluster.conf`. The notes of
/// the result list the changes that have no equivalent in cman.
///
/// # Errors
/// A file cannot be parsed, the result is invalid, or other settings in `file` override the change.
pub fn apply_corosync(
    file: &EditableFile,
    written: &EditableFile,
    edited: &EditableFile,
) -> Result<Edited, EditError> {
    let wanted = config_of(edited)?;
    let merged = merge_change(file, written, edited)?;

    // If the change has taken effect, an export of the result means the same as the tool's file. It
    // may not have: a tool that removes `link_mode: passive`, for example, changes nothing if
    // `cluster.conf` sets that mode under its older name `rrp_mode`.
    let exported = to_corosync(&EditableFile::read(file.name(), &merged.bytes)?)?.text;
    let achieved = config_of(&EditableFile::read("corosync.conf", exported.as_bytes())?)?;
    if (Config { config_version: wanted.config_version, ..achieved }) != wanted {
        return Err(EditError::Contradiction(file.name().to_owned()));
    }
    Ok(merged)
}

/// The configuration that a `corosync.conf` describes.
fn config_of(corosync_conf: &EditableFile) -> Result<Config, EditError> {
    let (cluster, _) = convert(corosync_conf)?;
    Ok(cman_config::parse(CONVERTED, text_of(&cluster).as_bytes())?.config)
}

/// Like [`apply_corosync`], but `file` and the result are in the format of `corosync.conf`. Suppose
/// that a tool has edited the export, and the daemon has to export a new version before it has
/// applied that edit. It then repeats the edit on the new export, so that the edit is not lost.
pub fn repeat_corosync(
    file: &EditableFile,
    written: &EditableFile,
    edited: &EditableFile,
) -> Result<Edited, EditError> {
    let (cluster, _) = convert(file)?;
    let file = EditableFile::read(CONVERTED, text_of(&cluster).as_bytes())?;
    let merged = merge_change(&file, written, edited)?;
    let Converted { text, .. } = to_corosync(&EditableFile::read(CONVERTED, &merged.bytes)?)?;
    Ok(Edited { bytes: text.into_bytes(), ..merged })
}

/// Does the three-way merge into `file`, which is a `cluster.conf`. The result is not checked.
fn merge_change(
    file: &EditableFile,
    written: &EditableFile,
    edited: &EditableFile,
) -> Result<Edited, EditError> {
    let (old, old_unconverted) = convert(written)?;
    let (new, new_unconverted) = convert(edited)?;
    let document = file.document()?;
    let root = document.root_element();

    let mut draft = Draft::new(file);
    merge_element(&mut draft, root, &old, &new);
    draft.notes = notes_on_unconverted(&old_unconverted, &new_unconverted);

    // The services and the witness refer to nodes, but are not part of `corosync.conf`.
    services::follow_nodes(&mut draft, root, &node_changes(root, &old, &new))?;
    witness::follow_nodes(&mut draft, root, nodes_in(&new).keys().filter_map(|(_, id)| *id));
    draft.finish(root)
}

fn nodes_in(cluster: &Element) -> BTreeMap<Key<'_>, &Element> {
    let list = children(cluster).get(&("clusternodes", None)).copied();
    list.map(children).unwrap_or_default()
}

/// The nodes under `root` that the change from `old` to `new` renames or removes.
fn node_changes<'a>(root: Node<'a, '_>, old: &'a Element, new: &'a Element) -> Vec<NodeChange<'a>> {
    let old_nodes = nodes_in(old);
    let new_nodes = nodes_in(new);

    let mut changes = Vec::new();
    for node in nodes::nodes_of(root) {
        let key = ("clusternode", find::number(node, "nodeid"));
        let new_name = new_nodes.get(&key).and_then(|new_node| new_node.value("name"));
        if let Some(old_node) = old_nodes.get(&key)
            && old_node.value("name") != new_name
            && let Some(name) = find::value(node, "name")
        {
            changes.push((name, new_name));
        }
    }
    changes
}

/// Whether two `corosync.conf` files convert to the same `cluster.conf`, apart from its version,
/// and have the same settings that cannot be converted.
#[must_use]
pub fn is_same_corosync(one: &EditableFile, other: &EditableFile) -> bool {
    let meaning = |file| {
        let (cluster, unconverted) = convert(file).ok()?;
        Some((cluster.lacking("config_version"), unconverted))
    };
    meaning(one).is_some_and(|one| Some(one) == meaning(other))
}

/// A note for each setting that cannot be converted, unless the file had that setting before the
/// change.
fn notes_on_unconverted(before: &[NotConverted], after: &[NotConverted]) -> Vec<String> {
    let known: BTreeSet<&str> = before.iter().map(|entry| entry.setting.as_str()).collect();
    let added = after.iter().filter(|entry| !known.contains(entry.setting.as_str()));
    added.map(|entry| format!("{} {}", entry.setting, entry.reason)).collect()
}

/// Identifies an element among its siblings, so that it can be matched across files. The first part
/// is the tag. The second part is the node id of a `clusternode`, the position of an `altname`, and
/// `None` for all other elements, which occur only once.
type Key<'e> = (&'e str, Option<u32>);

fn children(element: &Element) -> BTreeMap<Key<'_>, &Element> {
    let mut by_key = BTreeMap::new();
    for (position, child) in (0..).zip(&element.children) {
        let number = match child.name.as_str() {
            "clusternode" => child.value("nodeid").and_then(|id| id.parse().ok()),
            "altname" => Some(position),
            _ => None,
        };
        by_key.insert((child.name.as_str(), number), child);
    }
    by_key
}

/// Finds the child of `parent` that has this key.
fn find_child<'a, 'input>(
    parent: Node<'a, 'input>,
    (tag, number): Key<'_>,
) -> Option<Node<'a, 'input>> {
    let mut children = find::children(parent, tag);
    match tag {
        "clusternode" => children.find(|child| find::number(*child, "nodeid") == number),
        "altname" => children.nth(usize::try_from(number?).ok()?),
        _ => children.next(),
    }
}

/// Changes `target`, an element of the real `cluster.conf`, wherever `new` differs from `old`.
fn merge_element(draft: &mut Draft<'_>, target: Node<'_, '_>, old: &Element, new: &Element) {
    for (name, value) in &new.attributes {
        // The draft raises the version itself.
        if name != "config_version" && old.value(name) != Some(value) {
            draft.set(target, name, value);
        }
    }
    for (name, _) in &old.attributes {
        if new.value(name).is_none() {
            draft.unset(target, name);
        }
    }

    let old_children = children(old);
    let new_children = children(new);
    let mut added = Vec::new();
    for (&key, &new_child) in &new_children {
        let old_child = old_children.get(&key).copied();
        if old_child == Some(new_child) {
            continue;
        }
        let empty = Element::new(&new_child.name);
        let old_child = old_child.unwrap_or(&empty);
        match find_child(target, key) {
            Some(child) => merge_element(draft, child, old_child, new_child),
            // The real file lacks this element. The export may have had it all the same, because it
            // spells out defaults, so only the parts that the tool has changed are added.
            None => added.extend(new_child.without(old_child)),
        }
    }

    let removed_keys = old_children.keys().filter(|key| !new_children.contains_key(key));
    for &key in removed_keys {
        match find_child(target, key) {
            Some(node) if key.0 == "clusternode" => nodes::remove(draft, node),
            Some(child) => draft.remove(child),
            None => {}
        }
    }
    draft.insert_all(target, &added);
}
