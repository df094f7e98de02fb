//! The nodes of a `corosync.conf`.

use super::{NotConverted, RING_ADDRESSES};
use crate::element::Element;
use cman_config::{NODE_ID_MAX, shown};
use core::net::IpAddr;

/// The nodes of a file: those of `nodelist`, or of version 1.4, which lists the members of each
/// network in the same order.
pub(super) fn nodes(root: &Element) -> Vec<Element> {
    let listed: Vec<Element> = root.merged("nodelist").all("node").cloned().collect();
    if !listed.is_empty() {
        return listed;
    }
    let totem = root.merged("totem");
    let mut nodes: Vec<Element> = Vec::new();
    for (number, key) in (0..).zip(RING_ADDRESSES) {
        let Some(interface) = interface(&totem, number) else { continue };
        let members = interface.all("member").filter_map(|member| member.value("memberaddr"));
        for (at, address) in members.enumerate() {
            if nodes.len() == at {
                nodes.push(Element::new("node"));
            }
            if let Some(node) = nodes.get_mut(at) {
                node.attributes.push((key.to_owned(), address.to_owned()));
            }
        }
    }
    nodes
}

/// The settings of a network.
pub(super) fn interface(totem: &Element, number: usize) -> Option<&Element> {
    let number_of = |interface: &Element| {
        let number = interface.value("linknumber").or_else(|| interface.value("ringnumber"));
        number.map_or(Some(0), |number| number.parse().ok())
    };
    totem.all("interface").find(|interface| number_of(interface) == Some(number))
}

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
    let mut ids: Vec<u32> = nodes.iter().filter_map(id_of).collect();
    ids.sort_unstable();
    let mut free = (1..).filter(|id| ids.binary_search(id).is_err());
    let mut numbered = Vec::new();
    let is_used = |key: &str| nodes.iter().any(|node| node.value(key).is_some());
    let used = (0..).zip(RING_ADDRESSES).skip(1).filter(|(_, key)| is_used(key));
    let networks: Vec<(usize, &str)> = used.collect();
    let mut list = Element::new("clusternodes");
    for node in nodes {
        let (name, address) = name_and_address(node);
        let given = node.value("nodeid").filter(|id| !is_unusable(id));
        let id = given.map_or_else(
            || {
                let free = free.next().unwrap_or(1);
                numbered.push(format!("{} has id {free} now", shown(name)));
                free.to_string()
            },
            str::to_owned,
        );
        let element = Element::new("clusternode")
            .with("name", name)
            .with("nodeid", id)
            .with_some("address", address)
            .with_some("votes", node.value("quorum_votes").filter(|&votes| votes != "1"));
        let names = altnames(totem, &networks, node, not_converted).into_iter();
        list = list.containing(names.fold(element, Element::containing));
    }
    if !numbered.is_empty() {
        let reason = format!("is missing or too large: {}", numbered.join(", "));
        not_converted.push(NotConverted::new("nodelist.node.nodeid", reason));
    }
    list
}

/// Whether this is a number that no node can have here. corosync makes such ids from addresses.
fn is_unusable(id: &str) -> bool {
    id.parse::<u64>().is_ok_and(|id| !(1..=NODE_ID_MAX.into()).contains(&id))
}

/// The name of a node, and its address if that has to be given. A node whose only name is its
/// address has both, so that Pacemaker continues to use its host name.
fn name_and_address(node: &Element) -> (&str, Option<&str>) {
    match (node.value("name"), node.value("ring0_addr")) {
        (Some(name), address) => (name, address.filter(|it| !it.eq_ignore_ascii_case(name))),
        (None, Some(address)) if address.parse::<IpAddr>().is_ok() => (address, Some(address)),
        (None, address) => (address.unwrap_or(""), None),
    }
}

/// The names of a node in further networks, in the order of their numbers.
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
