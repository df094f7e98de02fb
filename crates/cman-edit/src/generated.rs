//! Fills the values that cman generates into a `cluster.conf` that an operator has written.
//!
//! An operator may keep a file under version control, and apply it to replace the whole
//! configuration. That file should not have to contain generated values such as node ids, nor go
//! out of date when they change. So these values are copied into it from the configuration in
//! force. In this module, `present` and `old_root` refer to the configuration in force, and
//! `wanted` and `root` to the operator's file.

use crate::{
    draft::Draft,
    error::EditError,
    find,
    nodes::{free_id, highest_id, named, nodes_of},
    services::find_service,
    votes::TIE_BREAKERS,
};
use cman_config::{
    EditableFile, Location,
    service_settings::{DISCARDED_COPY, GENERATION, REPLICATION_PASSWORD, SPREAD_ORDER},
    shown,
};
use roxmltree::Node;

/// Completes `wanted` with the tolerance, the node ids, the identity of the witness and the
/// generated settings of the services from `present`. Returns the file, and a sentence for each
/// outdated node id in it.
///
/// # Errors
/// A file is not XML, or there is no free id for a new node.
pub fn fill_in_generated(
    present: &EditableFile,
    wanted: &EditableFile,
) -> Result<(EditableFile, Vec<String>), EditError> {
    let old_document = present.document()?;
    let document = wanted.document()?;
    let old_root = old_document.root_element();
    let root = document.root_element();

    let mut draft = Draft::new(wanted);
    // Any version will do here. `succeed` later raises it above that of `present`.
    if !root.has_attribute("config_version") {
        draft.set(root, "config_version", 1);
    }
    // `cman init` writes the tolerance. Without it, a pause of two seconds gets a machine fenced.
    if let Some(tolerance) = find::value(old_root, "tolerance")
        && !root.has_attribute("tolerance")
    {
        draft.set(root, "tolerance", tolerance);
    }
    let ids = fill_in_node_ids(&mut draft, old_root, root)?;
    update_tie_breakers(&mut draft, old_root, root);
    if let Some((old, new)) = find::child(old_root, "witness").zip(find::child(root, "witness")) {
        fill_in_witness(&mut draft, old, new, &ids);
    }

    for service in find::listed(root, "services", "service") {
        let name = find::value(service, "name").unwrap_or("");
        let Ok(old) = find_service(present, old_root, name) else {
            // With its old generation, a removed service would revive a copy that has been left
            // behind since. Without one, the members refuse it (PG-08).
            draft.unset(service, GENERATION.name);
            continue;
        };
        // cman writes these: the nodes that it has chosen for the service, and what it needs for
        // the two copies of replicated data.
        for setting in [&SPREAD_ORDER, &DISCARDED_COPY, &GENERATION, &REPLICATION_PASSWORD] {
            if let Some(value) = find::value(old, setting.name) {
                draft.set(service, setting.name, value);
            }
        }
    }
    Ok((EditableFile::read(wanted.name(), &draft.content()?)?, draft.notes))
}

fn ids_in(root: Node<'_, '_>) -> Vec<u32> {
    nodes_of(root).into_iter().filter_map(|node| find::number(node, "nodeid")).collect()
}

/// Gives each node without an id the id of the present node of the same name, or else an id that
/// was never used. Returns the ids of all nodes in the operator's file.
fn fill_in_node_ids(
    draft: &mut Draft<'_>,
    old_root: Node<'_, '_>,
    root: Node<'_, '_>,
) -> Result<Vec<u32>, EditError> {
    let old_nodes = nodes_of(old_root);
    let old_ids = ids_in(old_root);
    let first_unused = highest_id(old_root).max(highest_id(root)).saturating_add(1);

    let mut ids = Vec::new();
    for node in nodes_of(root) {
        let name = find::value(node, "name").unwrap_or("");
        let current = named(&old_nodes, name).and_then(|old| find::number(old, "nodeid"));
        let id = match (find::number(node, "nodeid"), current) {
            // `node replace` retires an id and assigns a higher one. Going back to the retired id
            // would expel the new machine and admit the old one.
            (Some(written), Some(current)) if written < current && !old_ids.contains(&written) => {
                draft.notes.push(format!(
                    "{} keeps its node id {current}. The id {written} in the file is out of date, \
                     and can be left out.",
                    shown(name)
                ));
                current
            }
            // Any other id in the file stays, even a malformed one, which validation reports later.
            (written, _) if node.has_attribute("nodeid") => {
                ids.extend(written);
                continue;
            }
            (_, Some(current)) => current,
            (_, None) => free_id(&ids, first_unused)?,
        };
        draft.set(node, "nodeid", id);
        ids.push(id);
    }
    Ok(ids)
}

/// `cman node replace` also updates the list of node ids that win a tie. If the operator's list
/// differs from the present one only by still having retired ids, the present list is kept.
fn update_tie_breakers(draft: &mut Draft<'_>, old_root: Node<'_, '_>, root: Node<'_, '_>) {
    let Some(old_cman) = find::child(old_root, "cman") else { return };
    let Some(present) = find::value(old_cman, TIE_BREAKERS) else { return };
    let Some(cman) = find::child(root, "cman") else { return };
    let written = find::value(cman, TIE_BREAKERS).unwrap_or("").split_whitespace();

    let old_ids = ids_in(old_root);
    let is_same_node = |(written, current): (&str, &str)| match (written.parse(), current.parse()) {
        // No present node has the written id, so it is retired. Its replacement has a higher id.
        (Ok(written), Ok(current)) if !old_ids.contains(&written) => written < current,
        _ => written == current,
    };
    if written.clone().count() == present.split_whitespace().count()
        && written.zip(present.split_whitespace()).all(is_same_node)
    {
        draft.set(cman, TIE_BREAKERS, present);
    }
}

/// Completes the `<witness>` element `new` from `old`, if both describe the same witness. The
/// witness is a tie-breaker on shared storage. On a disk it has a *slot* for each node, so each of
/// `ids` needs one.
fn fill_in_witness(draft: &mut Draft<'_>, old: Node<'_, '_>, new: Node<'_, '_>, ids: &[u32]) {
    let location = |witness: Node<'_, '_>| Location::parse(find::value(witness, "url")?).ok();
    let id = find::value(new, "id");
    let has_other_id = id.is_some() && id != find::value(old, "id");
    if location(old) != location(new) || has_other_id {
        return;
    }

    // An element with an id was copied in full from a configuration, so an attribute that it lacks
    // is meant to have its default. Only an element without an id needs completing.
    if id.is_none() {
        for name in ["id", "endpoint", "poll", "credentials", "trial"] {
            if let (Some(value), None) = (find::value(old, name), find::value(new, name)) {
                draft.set(new, name, value);
            }
        }
    }

    // Slots are only ever appended (DW-09), so the list in an outdated file is a prefix of the
    // present list.
    let slots_of = |witness: Node<'_, '_>| -> Vec<String> {
        find::value(witness, "slots").unwrap_or("").split_whitespace().map(str::to_owned).collect()
    };
    let mut slots = slots_of(old);
    if !slots.is_empty() && slots.starts_with(&slots_of(new)) {
        for id in ids.iter().map(u32::to_string) {
            if !slots.contains(&id) {
                slots.push(id);
            }
        }
        draft.set(new, "slots", slots.join(" "));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{changed_settings, replace_node, succeed};

    /// A configuration with all generated values.
    const FULL: &str = "<cluster name='a' config_version='7' tolerance='5000'><clusternodes>\
        <clusternode name='n1' nodeid='1'/><clusternode name='n2' nodeid='2'/></clusternodes>\
        <witness url='disk:///dev/w' id='a1' poll='1200' slots='1 2'/><services>\
        <service name='ip' address='10.0.0.9' spread_order='n2,n1'/></services></cluster>";

    /// The same cluster without them, as an operator would write it.
    const SHORT: &str = "<cluster name='a'><clusternodes><clusternode name='n1'/>\
        <clusternode name='n2'/></clusternodes><witness url='disk:///dev/w'/><services>\
        <service name='ip' address='10.0.0.9'/></services></cluster>";

    fn file(text: impl AsRef<[u8]>) -> EditableFile {
        EditableFile::read("", text.as_ref()).unwrap()
    }

    fn with_n1_replaced(text: &str) -> EditableFile {
        file(replace_node(&file(text), "n1", "n1", crate::NewAddress::Inherited).unwrap().bytes)
    }

    #[test]
    fn missing_and_outdated_values_do_not_count_as_changes() {
        let with_tie_breakers =
            FULL.replace("<witness", "<cman auto_tie_breaker_node='1 2'/><witness");
        for (present, wanted) in [
            (file(FULL), SHORT),
            (with_n1_replaced(FULL), SHORT),
            (with_n1_replaced(FULL), FULL),
            (with_n1_replaced(&with_tie_breakers), &with_tie_breakers),
        ] {
            let (filled, _) = fill_in_generated(&present, &file(wanted)).unwrap();
            assert_eq!(changed_settings(&present, &filled).unwrap(), [], "{wanted}");
        }
    }

    #[test]
    fn a_file_can_still_change_the_tolerance() {
        let wanted = SHORT.replace("name='a'", "name='a' tolerance='9000'");
        let (filled, _) = fill_in_generated(&file(FULL), &file(wanted)).unwrap();
        let changed = changed_settings(&file(FULL), &filled).unwrap();
        let paths: Vec<_> = changed.iter().map(|difference| &difference.path).collect();
        assert_eq!(paths, ["/cluster/@tolerance"]);
    }

    /// A removed machine might still write to its old slot, so ids and slots are never reused
    /// (DW-09).
    #[test]
    fn new_nodes_get_ids_and_slots_that_no_machine_has_had() {
        let present = with_n1_replaced(FULL);
        let more = "<clusternodes><clusternode name='x'/><clusternode name='y'/>";
        let wanted = file(SHORT.replace("<clusternodes>", more));
        let (filled, _) = fill_in_generated(&present, &wanted).unwrap();
        let next = cman_config::parse("", &succeed(&present, &filled).unwrap().bytes).unwrap();

        // x and y get 4 and 5, because the replacement of n1 has retired id 1 and taken id 3.
        assert_eq!(ids_in(filled.document().unwrap().root_element()), [4, 5, 3, 2]);
        assert!(next.config.witness.unwrap().slots.iter().map(|id| id.get()).eq(1..=5));
    }

    #[test]
    fn another_store_does_not_inherit_the_identity_of_the_witness() {
        let moved = file(SHORT.replace("/dev/w", "/dev/other"));
        assert!(!fill_in_generated(&file(FULL), &moved).unwrap().0.text().contains("a1"));
    }
}
