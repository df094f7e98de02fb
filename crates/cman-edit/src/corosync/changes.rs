//! Takes the changes of a `corosync.conf` over into the `cluster.conf` behind it.
//!
//! Tools such as pcs edit the `corosync.conf` that was made from a `cluster.conf`. It lacks much,
//! for example the fence devices. So only what they changed is changed here: both versions are
//! converted back, and the differences between the results are applied.

use super::{
    Converted, NotConverted,
    from::{cluster, text_of},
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

/// Changes `file` as a `corosync.conf` was changed that was made from it. `written` is what that
/// was, and `edited` what it is now. The notes of the result list the changes without an
/// equivalent.
///
/// # Errors
/// A file cannot be read, or the result cannot be used.
pub fn apply_corosync(
    file: &EditableFile,
    written: &EditableFile,
    edited: &EditableFile,
) -> Result<Edited, EditError> {
    let wanted = cman_config::parse(CONVERTED, text_of(&cluster(edited)?.0).as_bytes())?.config;
    let edited = merged(file, written, edited)?;
    let result = EditableFile::read(file.name(), &edited.bytes)?;
    let Converted { text, .. } = to_corosync(&result)?;
    let (result, _) = cluster(&EditableFile::read("corosync.conf", text.as_bytes())?)?;
    let result = cman_config::parse(CONVERTED, text_of(&result).as_bytes())?.config;
    let config_version = wanted.config_version;
    if (Config { config_version, ..result }) != wanted {
        return Err(EditError::Contradiction(file.name().to_owned()));
    }
    Ok(edited)
}

/// Repeats in `file` the changes that made `edited` of `written`. All three are a `corosync.conf`,
/// and so is the result. Its notes list the changes without an equivalent.
///
/// # Errors
/// A file cannot be read, or the result cannot be used.
pub fn repeat_corosync(
    file: &EditableFile,
    written: &EditableFile,
    edited: &EditableFile,
) -> Result<Edited, EditError> {
    let file = EditableFile::read(CONVERTED, text_of(&cluster(file)?.0).as_bytes())?;
    let merged = merged(&file, written, edited)?;
    let Converted { text, .. } = to_corosync(&EditableFile::read(CONVERTED, &merged.bytes)?)?;
    Ok(Edited { bytes: text.into_bytes(), ..merged })
}

/// Changes a `cluster.conf` as a `corosync.conf` was changed.
fn merged(
    file: &EditableFile,
    written: &EditableFile,
    edited: &EditableFile,
) -> Result<Edited, EditError> {
    let (old, lost_before) = cluster(written)?;
    let (new, lost) = cluster(edited)?;
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    merge(&mut draft, root, &old, &new);
    draft.notes = new_losses(&lost_before, &lost);
    services::follow_nodes(&mut draft, root, &node_changes(root, &old, &new))?;
    witness::follow_nodes(&mut draft, root, nodes_in(&new).keys().filter_map(|(_, id)| *id));
    draft.finish(root)
}

fn nodes_in(cluster: &Element) -> BTreeMap<Key<'_>, &Element> {
    let list = children(cluster).get(&("clusternodes", None)).copied();
    list.map(children).unwrap_or_default()
}

/// The nodes of a file that `new` renames or removes.
fn node_changes<'a>(root: Node<'a, '_>, old: &'a Element, new: &'a Element) -> Vec<NodeChange<'a>> {
    let (old, new) = (nodes_in(old), nodes_in(new));
    let change = |node: Node<'a, '_>| {
        let key = ("clusternode", find::number(node, "nodeid"));
        let name = new.get(&key).and_then(|node| node.value("name"));
        (old.get(&key)?.value("name") != name).then_some((find::value(node, "name")?, name))
    };
    nodes::nodes_of(root).into_iter().filter_map(change).collect()
}

/// Whether two `corosync.conf` become the same `cluster.conf`, apart from its version, and lack the
/// same.
#[must_use]
pub fn is_same_corosync(one: &EditableFile, other: &EditableFile) -> bool {
    let meaning = |file| {
        let (cluster, lost) = cluster(file).ok()?;
        Some((cluster.lacking("config_version"), lost))
    };
    meaning(one).is_some_and(|one| Some(one) == meaning(other))
}

/// What is not converted, apart from settings that the file had before.
fn new_losses(before: &[NotConverted], now: &[NotConverted]) -> Vec<String> {
    let known: BTreeSet<&str> = before.iter().map(|it| it.setting.as_str()).collect();
    let lost = now.iter().filter(|it| !known.contains(it.setting.as_str()));
    lost.map(|it| format!("{} {}", it.setting, it.reason)).collect()
}

/// What an element is among those beside it: a node by its id, a further name by its position, and
/// everything else by its name.
type Key<'e> = (&'e str, Option<u32>);

fn children(element: &Element) -> BTreeMap<Key<'_>, &Element> {
    let key = |(at, child): (u32, &Element)| match child.name.as_str() {
        "clusternode" => child.value("nodeid").and_then(|id| id.parse().ok()),
        "altname" => Some(at),
        _ => None,
    };
    let children = (0..).zip(&element.children);
    children.map(|(at, child)| ((child.name.as_str(), key((at, child))), child)).collect()
}

/// The element of a file with this key.
fn find<'a, 'input>(parent: Node<'a, 'input>, (name, key): Key<'_>) -> Option<Node<'a, 'input>> {
    let mut children = find::children(parent, name);
    match name {
        "clusternode" => children.find(|child| find::number(*child, "nodeid") == key),
        "altname" => children.nth(usize::try_from(key?).ok()?),
        _ => children.next(),
    }
}

/// Changes an element where `new` differs from `old`.
fn merge(draft: &mut Draft<'_>, element: Node<'_, '_>, old: &Element, new: &Element) {
    for (name, value) in new.attributes.iter().filter(|(name, _)| name != "config_version") {
        if old.value(name) != Some(value) {
            draft.set(element, name, value);
        }
    }
    for (name, _) in old.attributes.iter().filter(|(name, _)| new.value(name).is_none()) {
        draft.unset(element, name);
    }
    let (old, new) = (children(old), children(new));
    let mut added = Vec::new();
    for (key, new) in new.iter().filter(|(key, new)| old.get(key) != Some(new)) {
        let nothing = Element::new(&new.name);
        let old = old.get(key).copied().unwrap_or(&nothing);
        match find(element, *key) {
            Some(found) => merge(draft, found, old, new),
            None => added.extend(new.without(old)),
        }
    }
    for key in old.keys().filter(|key| !new.contains_key(key)) {
        match find(element, *key) {
            Some(node) if key.0 == "clusternode" => nodes::remove(draft, node),
            Some(found) => draft.remove(found),
            None => {}
        }
    }
    draft.insert_all(element, &added);
}
