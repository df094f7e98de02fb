//! Converts the nodes of a `corosync.conf` into the `<clusternodes>` element of `cluster.conf`.
//!
//! corosync numbers its networks from 0, and calls them rings or links. A node's address in network
//! 0 becomes its `name` or `address`. Its addresses in the other networks become `<altname>`
//! elements.

use super::{NotConverted, RING_ADDRESSES};
use crate::element::Element;
use cman_config::{NODE_ID_MAX, shown};
use core::net::IpAddr;

/// Returns a `node` section for each node of the file.
pub(super) fn nodes(root: &Element) -> Vec<Element> {
    let listed: Vec<Element> = root.merged("nodelist").all("node").cloned().collect();
    if !listed.is_empty() {
        return listed;
    }

    // corosync 1.4 has no `nodelist`. Each network lists its members instead, all in the same
    // order.
    let totem = root.merged("totem");
    let mut nodes: Vec<Element> = Vec::new();
    for (number, key) in (0..).zip(RING_ADDRESSES) {
        let Some(interface) = interface(&totem, number) else { continue };
        let members = interface.all("member").filter_map(|member| member.value("memberaddr"));
        for (position, address) in members.enumerate() {
            if nodes.len() == position {
                nodes.push(Element::new("node"));
            }
            if let Some(node) = nodes.get_mut(position) {
                node.attributes.push((key.to_owned(), address.to_owned()));
            }
        }
    }
    nodes
}

/// The `interface` section of the network with this number. A section without a number describes
/// network 0.
pub(super) fn interface(totem: &Element, number: usize) -> Option<&Element> {
    let number_of = |interface: &Element| {
        let number = interface.value("linknumber").or_else(|| interface.value("ringnumber"));
        number.map_or(Some(0), |number| number.parse().ok())
    };
    totem.all("interface").find(|interface| number_of(interface) == Some(number))
}

/// Builds `<clusternodes>`. A node without a usable id gets the lowest free id.
pub(super) fn cluster_nodes(
    totem: &Element,
    nodes: &[Element],
    not_converted: &mut Vec<NotConverted>,
) -> Element {
    if nodes.is_empty() {
        let reason = "is missing: add each node with `cman node add`";
        not_converted.push(NotConverted::new("nodelist", reason));
    }

    let id_of = |node: &Element| node.value("nodeid").and_then(|id| id.parse::<u32>().ok());
    let mut used_ids: Vec<u32> = nodes.iter().filter_map(id_of).collect();
    used_ids.sort_unstable();
    let mut free_ids = (1..).filter(|id| used_ids.binary_search(id).is_err());

    let is_used = |key: &str| nodes.iter().any(|node| node.value(key).is_some());
    let further_networks: Vec<(usize, &str)> =
        (0..).zip(RING_ADDRESSES).skip(1).filter(|(_, key)| is_used(key)).collect();

    let mut list = Element::new("clusternodes");
    let mut new_id_notes = Vec::new();
    for node in nodes {
        let (name, address) = name_and_address(node);
        let id = match node.value("nodeid") {
            Some(id) if !is_out_of_range(id) => id.to_owned(),
            _ => {
                let id = free_ids.next().unwrap_or(1);
                new_id_notes.push(format!("{} has id {id} now", shown(name)));
                id.to_string()
            }
        };
        let mut element = Element::new("clusternode")
            .with("name", name)
            .with("nodeid", id)
            .with_some("address", address)
            .with_some("votes", node.value("quorum_votes").filter(|&votes| votes != "1"));
        element.children = altnames(totem, &further_networks, node, not_converted);
        list.children.push(element);
    }

    if !new_id_notes.is_empty() {
        let reason = format!("is missing or too large: {}", new_id_notes.join(", "));
        not_converted.push(NotConverted::new("nodelist.node.nodeid", reason));
    }
    list
}

/// Whether this is a number that cman does not allow as a node id. corosync derives such large ids
/// from IPv4 addresses.
fn is_out_of_range(id: &str) -> bool {
    id.parse::<u64>().is_ok_and(|id| !(1..=NODE_ID_MAX.into()).contains(&id))
}

/// The attributes `name` and `address` of a node. The address is left out if it only repeats the
/// name.
fn name_and_address(node: &Element) -> (&str, Option<&str>) {
    match (node.value("name"), node.value("ring0_addr")) {
        (Some(name), address) => (name, address.filter(|text| !text.eq_ignore_ascii_case(name))),
        // Writing the IP address into both attributes records that the node has no name of its own,
        // so Pacemaker goes on using its host name.
        (None, Some(address)) if address.parse::<IpAddr>().is_ok() => (address, Some(address)),
        (None, address) => (address.unwrap_or(""), None),
    }
}

/// The `<altname>` elements of a node. `networks` has the number and the address key, such as
/// `ring1_addr`, of each network after the first.
///
/// Only its position says to which network an `<altname>` belongs. So once the node lacks an
/// address in one network, its addresses in the later networks cannot be converted.
fn altnames(
    totem: &Element,
    networks: &[(usize, &str)],
    node: &Element,
    not_converted: &mut Vec<NotConverted>,
) -> Vec<Element> {
    let mut names = Vec::new();
    let mut is_complete = true;
    for &(number, key) in networks {
        match node.value(key) {
            Some(name) if is_complete => {
                let interface = interface(totem, number);
                let setting = |key| interface.and_then(|interface| interface.value(key));
                names.push(
                    Element::new("altname")
                        .with("name", name)
                        .with_some("port", setting("mcastport"))
                        .with_some("mcast", setting("mcastaddr")),
                );
            }
            Some(name) => {
                let setting = format!("nodelist.node.{key} {}", shown(name));
                let reason = "is not used: the node has no address in a network before this one";
                not_converted.push(NotConverted::new(setting, reason));
            }
            None => is_complete = false,
        }
    }
    names
}
