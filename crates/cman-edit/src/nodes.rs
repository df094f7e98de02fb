//! Adds, replaces and removes the nodes in `cluster.conf`, and assigns their ids.
//!
//! A removed machine may start again with its old configuration, and would then be taken for any
//! new node that has its id. So ids are not reused while unused ones are left.
//!
//! Other parts of the file refer to nodes. The `follow_*` functions of the modules `votes`,
//! `services` and `witness` update those parts.

use crate::{
    draft::{Draft, Edited, NumberedNode},
    element::Element,
    error::EditError,
    find, services, votes, witness,
};
use cman_config::{EditableFile, NODE_ID_MAX, shown};
use core::net::IpAddr;
use roxmltree::Node;
use std::collections::BTreeMap;

/// A node to add.
#[derive(Clone, Copy, Default, Debug)]
pub struct NewNode<'a> {
    /// Its host name or address.
    pub name: &'a str,
    /// The IP address to which its name resolves, if that is to be written into the file.
    pub address: Option<IpAddr>,
    /// Its id. The default is one more than the highest id that any node has had.
    pub id: Option<u32>,
    /// Its votes; by default one, which is not written.
    pub votes: Option<u32>,
    /// Whether it only votes, and never runs services.
    pub votes_only: bool,
    /// Its name in a second network.
    pub altname: Option<&'a str>,
    /// How it is fenced.
    pub fence: Option<FenceUse<'a>>,
}

/// The fence device of a new node.
#[derive(Clone, Copy, Debug)]
pub struct FenceUse<'a> {
    /// The name of the device, which must exist.
    pub device: &'a str,
    /// Its options for this node, each as `NAME=VALUE`.
    pub options: &'a [String],
}

/// The attribute of `<clusternodes>` that remembers the highest id after its node has been removed.
pub(crate) const HIGHEST_ID: &str = "highest_nodeid";

/// Adds a node.
///
/// # Errors
/// Its name or its id is in use, or its fence device does not exist.
pub fn add_node(file: &EditableFile, node: &NewNode<'_>) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let nodes = nodes_of(root);
    refuse_used_name(file, &nodes, node.name)?;
    let id = match node.id {
        Some(id) => match nodes.iter().find(|&&node| find::number(node, "nodeid") == Some(id)) {
            Some(&owner) => return Err(EditError::IdInUse { id, owner: name_of(owner) }),
            None => id,
        },
        None => unused_id(root)?,
    };

    let mut element = Element::new("clusternode")
        .with("name", node.name)
        .with("nodeid", id)
        .with_some("address", node.address)
        .with_some("votes", node.votes)
        .with_some("votes_only", node.votes_only.then_some(1));
    if let Some(altname) = node.altname {
        element = element.containing(Element::new("altname").with("name", altname));
    }
    if let Some(fence) = node.fence {
        element = element.containing(fence_element(file, root, fence)?);
    }

    let mut draft = Draft::new(file);
    draft.insert_into_list(root, "clusternodes", element);
    votes::follow_added(&mut draft, root, &nodes, node.votes.unwrap_or(1));
    witness::follow_nodes(&mut draft, root, [id]);
    draft.nodes.push(NumberedNode { id, name: node.name.to_owned() });
    draft.finish(root)
}

/// Writes the address of a node.
///
/// # Errors
/// There is no such node.
pub fn set_node_address(
    file: &EditableFile,
    name: &str,
    address: IpAddr,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    draft.set(find_node(file, root, name)?, "address", address);
    draft.finish(root)
}

/// Writes the addresses of several nodes, by their names, and leaves the version as it is.
///
/// # Errors
/// One of the nodes does not exist.
pub fn with_node_addresses(
    file: &EditableFile,
    addresses: &BTreeMap<String, IpAddr>,
) -> Result<Vec<u8>, EditError> {
    let document = file.document()?;
    let mut draft = Draft::new(file);
    for (name, address) in addresses {
        draft.set(find_node(file, document.root_element(), name)?, "address", address);
    }
    draft.content()
}

/// Whether the file already has this node, with the same votes and names. Its fence methods are not
/// compared, because other commands add them later.
#[must_use]
pub fn has_node(file: &EditableFile, node: &NewNode<'_>) -> bool {
    let Ok(parsed) = cman_config::parse(file.name(), file.bytes()) else { return false };
    parsed.config.nodes.iter().any(|present| {
        present.name.eq_ignore_ascii_case(node.name)
            && node.id.is_none_or(|id| id == present.id.get())
            && present.votes == node.votes.unwrap_or(1)
            && present.votes_only == node.votes_only
            && present.further_names.first().and_then(Option::as_deref) == node.altname
    })
}

fn refuse_used_name(
    file: &EditableFile,
    nodes: &[Node<'_, '_>],
    name: &str,
) -> Result<(), EditError> {
    if named(nodes, name).is_none() {
        return Ok(());
    }
    Err(EditError::Exists { what: "node", name: shown(name), file: file.name().to_owned() })
}

/// The id after the highest one that any node has had. If that is out of range, it is the lowest id
/// that is free now.
fn unused_id(root: Node<'_, '_>) -> Result<u32, EditError> {
    let ids = nodes_of(root).into_iter().filter_map(|node| find::number(node, "nodeid"));
    let ids: Vec<u32> = ids.collect();
    free_id(&ids, highest_id(root).saturating_add(1)).or_else(|_| free_id(&ids, 1))
}

/// What becomes of the attribute `address` when a node is replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NewAddress {
    /// The new machine has the address of the old one.
    Inherited,
    /// The new machine has the address to which its name resolves. With `None`, that address is not
    /// known yet, and the attribute is removed.
    OfName(Option<IpAddr>),
}

/// Lets a new machine take the place of a node, possibly under another name. It inherits the votes,
/// the fence methods and the node's rank in each service, but gets a new id. With the same id, the
/// other nodes and the witness would mistake the old machine for the new one.
///
/// # Errors
/// There is no such node, or another node has the new name.
pub fn replace_node(
    file: &EditableFile,
    name: &str,
    new_name: &str,
    address: NewAddress,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let node = find_node(file, root, name)?;
    let id = unused_id(root)?;

    let mut draft = Draft::new(file);
    draft.set(node, "nodeid", id);
    match address {
        NewAddress::Inherited => {}
        NewAddress::OfName(Some(address)) => draft.set(node, "address", address),
        NewAddress::OfName(None) => draft.unset(node, "address"),
    }

    if !new_name.eq_ignore_ascii_case(name) {
        refuse_used_name(file, &nodes_of(root), new_name)?;
        draft.set(node, "name", new_name);
        services::follow_nodes(&mut draft, root, &[(name, Some(new_name))])?;
        rename_own_devices(&mut draft, root, name, new_name);
    }

    if let Some(old_id) = find::number(node, "nodeid") {
        votes::follow_replaced(&mut draft, root, old_id, id);
    }
    witness::follow_nodes(&mut draft, root, [id]);
    draft.nodes.push(NumberedNode { id, name: new_name.to_owned() });
    draft.finish(root)
}

/// Renames the fence devices and methods that are named after a node, such as `bmc-n1`.
///
/// `cman fence add` generates such names. If they kept the old node name, running that command for
/// the new machine would add a second method, and the first method would still switch the old
/// machine off.
fn rename_own_devices(draft: &mut Draft<'_>, root: Node<'_, '_>, node: &str, new_node: &str) {
    let fencing_tags = ["fencedevice", "method", "device"];
    let named_elements: Vec<_> = root
        .descendants()
        .filter(|element| fencing_tags.contains(&element.tag_name().name()))
        .filter_map(|element| Some((element, find::value(element, "name")?)))
        .collect();

    for &(element, name) in &named_elements {
        let Some(agent) = name.strip_suffix(&format!("-{node}")) else { continue };
        let new_name = format!("{agent}-{new_node}");
        // The old name stays if another device or method already has the new one.
        if named_elements.iter().all(|&(_, used)| used != new_name) {
            draft.set(element, "name", new_name);
        }
    }
}

fn fence_element(
    file: &EditableFile,
    root: Node<'_, '_>,
    fence: FenceUse<'_>,
) -> Result<Element, EditError> {
    let devices = find::listed(root, "fencedevices", "fencedevice");
    if !devices.iter().any(|&device| find::value(device, "name") == Some(fence.device)) {
        return Err(unknown("fence device", fence.device, file, &devices));
    }
    let device = Element::new("device").with("name", fence.device).with_options(fence.options)?;
    // The name of a method is only a label.
    let method = Element::new("method").with("name", "single").containing(device);
    Ok(Element::new("fence").containing(method))
}

/// Removes a node.
///
/// # Errors
/// There is no such node, or it is the only node of a service.
pub fn remove_node(file: &EditableFile, name: &str) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let nodes = nodes_of(root);
    let node = find_node(file, root, name)?;
    let mut draft = Draft::new(file);
    remove(&mut draft, node);
    services::follow_nodes(&mut draft, root, &[(name, None)])?;
    votes::follow_removed(&mut draft, root, &nodes, votes::votes_of(node));
    draft.finish(root)
}

/// Removes the element of a node. If the node has the highest id, that id is remembered.
pub(crate) fn remove(draft: &mut Draft<'_>, node: Node<'_, '_>) {
    draft.remove(node);
    if let Some(id) = find::number(node, "nodeid")
        && id == highest_id(node.document().root_element())
        && let Some(list) = node.parent_element()
    {
        draft.set(list, HIGHEST_ID, id);
    }
}

/// An operator has edited `old` into `new` by hand. If that has removed the highest id that a
/// node has ever had, this returns `new` with that id remembered. Otherwise it returns `None`.
pub fn keep_removed_ids(
    old: &EditableFile,
    new: &EditableFile,
) -> Result<Option<Vec<u8>>, EditError> {
    let old_document = old.document()?;
    let document = new.document()?;
    let root = document.root_element();
    let Some(list) = find::child(root, "clusternodes") else { return Ok(None) };

    let old_highest = highest_id(old_document.root_element());
    if old_highest <= highest_id(root) {
        return Ok(None);
    }

    let mut draft = Draft::new(new);
    draft.set(list, HIGHEST_ID, old_highest);
    draft.content().map(Some)
}

/// Gives an id to each node that has none, from `first` on. If `multicast` is given, it also
/// becomes the multicast address. If there is nothing to do, the file stays as it is.
///
/// # Errors
/// There are no free ids.
pub fn add_node_ids(
    file: &EditableFile,
    first: u32,
    multicast: Option<IpAddr>,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let nodes = nodes_of(root);

    // In files of the Red Hat Cluster Suite, id 0 means that the node has no id.
    let id_of = |node: Node<'_, '_>| find::number(node, "nodeid").filter(|&id| id != 0);
    let mut ids: Vec<u32> = nodes.iter().filter_map(|&node| id_of(node)).collect();
    let mut draft = Draft::new(file);
    let mut next = first.max(1);
    for &node in nodes.iter().filter(|&&node| id_of(node).is_none()) {
        next = free_id(&ids, next)?;
        draft.set(node, "nodeid", next);
        draft.nodes.push(NumberedNode { id: next, name: name_of(node) });
        ids.push(next);
    }

    if let Some(address) = multicast {
        let element = || Element::new("multicast").with("addr", address);
        match find::child(root, "cman").map(|cman| (cman, find::child(cman, "multicast"))) {
            Some((_, Some(found))) => draft.set(found, "addr", address),
            Some((cman, None)) => draft.insert(cman, &element()),
            None => draft.insert(root, &Element::new("cman").containing(element())),
        }
    }
    draft.finish(root)
}

/// The highest id that any node has or had.
pub(crate) fn highest_id(root: Node<'_, '_>) -> u32 {
    let ids = nodes_of(root).into_iter().filter_map(|node| find::number(node, "nodeid"));
    let before = find::child(root, "clusternodes").and_then(|list| find::number(list, HIGHEST_ID));
    ids.chain(before).max().unwrap_or(0)
}

/// The elements of all nodes.
pub(crate) fn nodes_of<'a, 'input>(root: Node<'a, 'input>) -> Vec<Node<'a, 'input>> {
    find::listed(root, "clusternodes", "clusternode")
}

/// The element of a node that must exist.
pub(crate) fn find_node<'a, 'input>(
    file: &EditableFile,
    root: Node<'a, 'input>,
    name: &str,
) -> Result<Node<'a, 'input>, EditError> {
    let nodes = nodes_of(root);
    named(&nodes, name).ok_or_else(|| unknown("node", name, file, &nodes))
}

/// The node with this name, ignoring case.
pub(crate) fn named<'a, 'input>(
    nodes: &[Node<'a, 'input>],
    name: &str,
) -> Option<Node<'a, 'input>> {
    let has_name = |node: &&Node<'_, '_>| {
        find::value(**node, "name").is_some_and(|found| found.eq_ignore_ascii_case(name))
    };
    nodes.iter().find(has_name).copied()
}

/// The name of a node or device, for messages.
fn name_of(element: Node<'_, '_>) -> String {
    shown(find::value(element, "name").unwrap_or(""))
}

/// The error for a `name` that none of the `known` elements has. `what` says what kind of element
/// was wanted.
pub(crate) fn unknown(
    what: &'static str,
    name: &str,
    file: &EditableFile,
    known: &[Node<'_, '_>],
) -> EditError {
    let known = known.iter().map(|&element| name_of(element)).collect();
    EditError::Unknown { what, name: shown(name), file: file.name().to_owned(), known }
}

/// The first free id from `first` on.
pub(crate) fn free_id(ids: &[u32], first: u32) -> Result<u32, EditError> {
    let free = (first..=NODE_ID_MAX).find(|id| !ids.contains(id));
    free.ok_or(EditError::NoFreeId(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_device_of_a_replaced_node_follows_its_name() {
        let text = "<cluster name='a' config_version='1'><clusternodes><clusternode name='n1' \
                    nodeid='1'><fence><method name='bmc-n1'><device name='bmc-n1'/></method>\
                    </fence></clusternode></clusternodes><fencedevices><fencedevice \
                    name='bmc-n1' agent='fence_bmc'/></fencedevices></cluster>";
        let file = EditableFile::read("a", text.as_bytes()).unwrap();

        let replaced = replace_node(&file, "n1", "n3", NewAddress::Inherited).unwrap();

        let new = String::from_utf8(replaced.bytes).unwrap();
        // The method, its reference to the device, and the device itself have the new name.
        assert_eq!([new.matches("bmc-n3").count(), new.matches("n1").count()], [3, 0], "{new}");
    }
}
