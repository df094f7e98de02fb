//! Adds and removes the `<witness>` element of `cluster.conf`.
//!
//! The *witness* is a log on shared storage that gives the deciding vote to one half of a split
//! cluster. A new witness is first *on trial*: the nodes test their access to it, and it does not
//! vote yet. A witness on a shared disk has one *slot* for each node to write to.

use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    find,
    votes::is_two_node,
};
use cman_config::{EditableFile, StoreKind, WitnessConfig};
use cman_types::NodeId;
use roxmltree::Node;

/// Adds the witness, or replaces the existing one. Once its trial is over, the witness breaks ties,
/// so the setting `two_node`, which gives each of two nodes quorum on its own, is removed.
pub fn set_witness(file: &EditableFile, witness: &WitnessConfig) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let is_disk = witness.location.kind == StoreKind::Disk;
    let element = Element::new("witness")
        .with("url", &witness.location)
        .with_some("endpoint", witness.endpoint.as_ref())
        .with("id", &witness.id)
        .with("poll", witness.poll.as_millis())
        .with_some("ping", witness.ping)
        .with_some("trial", witness.trial.as_ref().map(|nodes| id_list(nodes.iter())))
        .with_some("slots", is_disk.then(|| id_list(witness.slots.iter().copied())))
        .with_some("credentials", witness.credentials.as_ref().map(|credentials| &credentials.0));

    let mut draft = Draft::new(file);
    match find::child(root, "witness") {
        Some(present) => draft.exchange(present, &element),
        None => draft.insert(root, &element),
    }

    if witness.trial.is_none()
        && let Some(cman) = find::child(root, "cman")
        && is_two_node(cman)
    {
        draft.unset(cman, "two_node");
        draft.unset(cman, "expected_votes");
        draft.notes.push("`two_node` was removed, because the witness now breaks ties.".to_owned());
    }
    draft.finish(root)
}

fn id_list(nodes: impl Iterator<Item = NodeId>) -> String {
    nodes.map(|node| node.get().to_string()).collect::<Vec<_>>().join(" ")
}

/// Appends a slot for each of these nodes that has none, if the witness is a disk. Slots are never
/// reused, because a removed machine might still write to its old one (DW-09).
pub(crate) fn follow_nodes(
    draft: &mut Draft<'_>,
    root: Node<'_, '_>,
    ids: impl IntoIterator<Item = u32>,
) {
    let Some(witness) = find::child(root, "witness") else { return };
    let Some(slots) = find::value(witness, "slots") else { return };
    let is_new = |id: &u32| slots.split_whitespace().all(|owner| owner.parse() != Ok(*id));
    let new: String = ids.into_iter().filter(is_new).map(|id| format!(" {id}")).collect();
    if !new.is_empty() {
        draft.set(witness, "slots", format!("{slots}{new}"));
    }
}

/// Removes the witness, with its credentials.
pub fn remove_witness(file: &EditableFile) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    for witness in find::children(root, "witness") {
        draft.remove(witness);
    }
    draft.finish(root)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_config::{Config, Credentials, Location};

    fn reread(edited: &Edited) -> (EditableFile, Config) {
        let config = cman_config::parse("", &edited.bytes).unwrap().config;
        (EditableFile::read("", &edited.bytes).unwrap(), config)
    }

    /// A removed machine might still write to its slot, so no slot is reused (DW-09).
    #[test]
    fn each_new_node_gets_a_new_slot() {
        let text = cman_config::template("a", &[(1, "n1"), (2, "n2")], None);
        let witness = WitnessConfig {
            slots: [1, 2].into_iter().filter_map(NodeId::new).collect(),
            ..WitnessConfig::new(Location::parse("disk:///dev/w").unwrap(), "a1".into())
        };
        let file = EditableFile::read("", text.as_bytes()).unwrap();
        let (file, added) = reread(&set_witness(&file, &witness).unwrap());
        assert_eq!(added.witness, Some(witness));

        // The replacement of n1 gets id 3, and n4 gets id 4. The slot of the removed n2 stays.
        let (file, _) =
            reread(&crate::replace_node(&file, "n1", "n1", crate::NewAddress::Inherited).unwrap());
        let new = crate::NewNode { name: "n4", ..Default::default() };
        let (file, _) = reread(&crate::add_node(&file, &new).unwrap());
        let (file, _) = reread(&crate::remove_node(&file, "n2").unwrap());

        // Node 9 is added by editing the exported `corosync.conf`.
        let exported = crate::to_corosync(&file).unwrap().text;
        let with_n9 =
            exported.replace("nodelist {", "nodelist {\nnode {\nring0_addr: n9\nnodeid: 9\n}");
        let written = EditableFile::read("", exported.as_bytes()).unwrap();
        let edited = EditableFile::read("", with_n9.as_bytes()).unwrap();
        let (_, grown) = reread(&crate::apply_corosync(&file, &written, &edited).unwrap());
        assert_eq!(id_list(grown.witness.unwrap().slots.into_iter()), "1 2 3 4 9");
    }

    #[test]
    fn two_node_stays_until_the_trial_is_over() {
        let text = cman_config::template("a", &[(1, "n1"), (2, "n2")], None);
        let two_node = "<cman two_node=\"1\" expected_votes=\"1\"/><clusternodes";
        let text = text.replacen("<clusternodes", two_node, 1);
        let file = EditableFile::read("", text.as_bytes()).unwrap();
        let mut witness = WitnessConfig {
            location: Location::parse("s3://b/a&b").unwrap(),
            endpoint: Some("http://127.0.0.1:9000".into()),
            id: "a1".into(),
            credentials: Some(Credentials("aHVzaA==".into())),
            poll: core::time::Duration::from_millis(1100),
            ping: None,
            trial: Some([1, 2].into_iter().filter_map(NodeId::new).collect()),
            slots: Vec::new(),
            fenced_disks: Vec::new(),
        };

        let (file, tried) = reread(&set_witness(&file, &witness).unwrap());
        assert_eq!((tried.two_node, tried.witness.as_ref()), (true, Some(&witness)));

        witness.trial = None;
        let (file, added) = reread(&set_witness(&file, &witness).unwrap());
        assert_eq!((added.two_node, added.expected_votes), (false, 2));
        assert_eq!(added.voting_witness(), Some(&witness));

        let (file, removed) = reread(&remove_witness(&file).unwrap());
        assert_eq!(removed.witness, None);
        assert!(!cman_config::has_secrets(file.bytes()));
    }
}
