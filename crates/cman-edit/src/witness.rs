//! Adds and removes the witness, and gives new nodes a slot on its disk.

use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    find,
    votes::is_two_node,
};
use cman_config::{EditableFile, StoreKind, WitnessConfig};
use cman_types::{FeatureLevel, NodeId};
use roxmltree::Node;

/// Adds the witness, or replaces the present one. Unless it is on trial, it replaces `two_node`.
///
/// # Errors
/// The file is no XML.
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
        .with_some("trial", witness.trial.as_ref().map(|nodes| listed(nodes.iter())))
        .with_some("slots", is_disk.then(|| listed(witness.slots.iter().copied())))
        .with_some("credentials", witness.credentials.as_ref().map(|it| &it.0));
    let mut draft = Draft::new(file);
    match find::child(root, "witness") {
        Some(present) => draft.exchange(present, &element),
        None => draft.insert(root, &element),
    }
    let level = match witness.ping {
        Some(_) => FeatureLevel::WITNESS_PING,
        None if is_disk => FeatureLevel::DISK_WITNESS,
        None => FeatureLevel::WITNESS,
    };
    draft.require_level(root, level);
    let cman = find::child(root, "cman").filter(|&cman| is_two_node(cman));
    if let Some(cman) = cman.filter(|_| witness.trial.is_none()) {
        draft.unset(cman, "two_node");
        draft.unset(cman, "expected_votes");
        draft.notes.push("`two_node` was removed, because the witness now breaks ties.".to_owned());
    }
    draft.finish(root)
}

fn listed(nodes: impl Iterator<Item = NodeId>) -> String {
    nodes.map(|node| node.get().to_string()).collect::<Vec<_>>().join(" ")
}

/// DW-09: appends a slot for each of these nodes that has none, if the witness is a disk.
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
///
/// # Errors
/// The file is no XML.
pub fn remove_witness(file: &EditableFile) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    find::children(root, "witness").for_each(|witness| draft.remove(witness));
    draft.finish(root)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_config::{Config, Credentials, Location};

    fn config(edited: &Edited) -> (EditableFile, Config) {
        let config = cman_config::parse("", &edited.bytes).unwrap().config;
        (EditableFile::read("", &edited.bytes).unwrap(), config)
    }

    /// DW-09
    #[test]
    fn each_new_node_gets_a_new_slot() {
        let text = cman_config::template("a", &[(1, "n1"), (2, "n2")], None);
        let witness = WitnessConfig {
            slots: [1, 2].into_iter().filter_map(NodeId::new).collect(),
            ..WitnessConfig::new(Location::parse("disk:///dev/w").unwrap(), "a1".into())
        };
        let file = EditableFile::read("", text.as_bytes()).unwrap();
        let (file, added) = config(&set_witness(&file, &witness).unwrap());
        assert_eq!(
            (added.witness, added.feature_level),
            (Some(witness), FeatureLevel::DISK_WITNESS)
        );
        let (file, _) =
            config(&crate::replace_node(&file, "n1", "n1", crate::NewAddress::Inherited).unwrap());
        let new = crate::NewNode { name: "n4", ..Default::default() };
        let (file, _) = config(&crate::add_node(&file, &new).unwrap());
        let (file, _) = config(&crate::remove_node(&file, "n2").unwrap());
        let written = crate::to_corosync(&file).unwrap().text;
        let node = "nodelist {\nnode {\nring0_addr: n9\nnodeid: 9\n}";
        let [written, edited] = [written.clone(), written.replace("nodelist {", node)]
            .map(|text| EditableFile::read("", text.as_bytes()).unwrap());
        let (_, grown) = config(&crate::apply_corosync(&file, &written, &edited).unwrap());
        assert_eq!(listed(grown.witness.unwrap().slots.into_iter()), "1 2 3 4 9");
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
        let (file, tried) = config(&set_witness(&file, &witness).unwrap());
        assert_eq!((tried.two_node, tried.witness.as_ref()), (true, Some(&witness)));
        witness.trial = None;
        let (file, added) = config(&set_witness(&file, &witness).unwrap());
        assert_eq!((added.two_node, added.expected_votes), (false, 2));
        assert_eq!(added.voting_witness(), Some(&witness));
        let (file, removed) = config(&remove_witness(&file).unwrap());
        assert_eq!((removed.witness, removed.feature_level), (None, FeatureLevel::WITNESS));
        assert!(!cman_config::has_secrets(file.bytes()));
    }
}
