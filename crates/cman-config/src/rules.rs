//! Checks that involve several values, such as the uniqueness of node ids. Each function reports
//! the violations of one rule.

use crate::{
    code::Code,
    config::{Transport, comparable},
    diagnostic::Findings,
    elements::{Cman, NodeRead},
    own_node::Family,
    text::shown,
    value::{attribute, child, span_of, tag_span},
};
use cman_types::{NodeId, limits::NODES_MAX};
use core::net::IpAddr;
use roxmltree::Node;
use std::collections::{BTreeMap, BTreeSet};

/// `cman` and `nodes` are what has been read from the elements `<cman>` and `<clusternode>`.
pub(crate) fn check(cman: &Cman<'_, '_>, nodes: &[NodeRead<'_, '_>], findings: &mut Findings<'_>) {
    node_count(nodes, findings);
    unique_ids(nodes, findings);
    unique_names(nodes, findings);
    unique_addresses(nodes, findings);
    if let Some(element) = cman.element {
        transport(element, findings);
        address_families(cman, element, nodes, findings);
        encryption(cman, element, findings);
    }
}

fn node_count(nodes: &[NodeRead<'_, '_>], findings: &mut Findings<'_>) {
    if let Some(first_too_many) = nodes.get(NODES_MAX) {
        let count = nodes.len();
        let message = format!("the cluster has {count} nodes, expected at most {NODES_MAX}");
        let help = "split them into several clusters";
        findings.report(Code::TooManyNodes, tag_span(first_too_many.element), message, help);
    }
}

fn unique_ids(nodes: &[NodeRead<'_, '_>], findings: &mut Findings<'_>) {
    let mut owners = BTreeMap::new();
    for node in nodes {
        let Some(id) = node.id else { continue };
        let Some(owner) = owners.insert(id, node) else { continue };
        let line = findings.line_of(owner.element.range().start);
        findings.report_with(Code::RepeatedNodeId, span_of(node.element, "nodeid"), || {
            let message = format!("the node id {id} is already used by the node on line {line}");
            let help = format!("give it one of its own, such as nodeid=\"{}\"", free_id(nodes));
            (message, help)
        });
    }
}

/// The smallest node id that no node has.
fn free_id(nodes: &[NodeRead<'_, '_>]) -> u32 {
    let taken: BTreeSet<u32> = nodes.iter().filter_map(|node| node.id).map(NodeId::get).collect();
    (1..u32::MAX).find(|id| !taken.contains(id)).unwrap_or(u32::MAX)
}

fn unique_names(nodes: &[NodeRead<'_, '_>], findings: &mut Findings<'_>) {
    let mut owners = BTreeMap::new();
    for node in nodes {
        let Some(name) = node.name else { continue };
        let Some(owner) = owners.insert(comparable(name), node) else { continue };
        let line = findings.line_of(owner.element.range().start);
        let name = shown(name);
        let message = format!("the name \"{name}\" is already used by the node on line {line}");
        let help = "remove this `<clusternode>`, or correct its name; names are not case-sensitive";
        let span = span_of(node.element, "name");
        findings.report(Code::RepeatedNodeName, span, message, help);
    }
}

/// Compares the addresses as they are written. Names are not resolved here, so two names for the
/// same machine are only noticed by the daemon.
fn unique_addresses(nodes: &[NodeRead<'_, '_>], findings: &mut Findings<'_>) {
    let mut owners = BTreeMap::new();
    for node in nodes {
        let Some(host) = node.host() else { continue };
        let Some(owner) = owners.insert(comparable(host), node) else { continue };
        // A node without `address` is reached by its name. If that is true of both nodes, they have
        // the same name, which `unique_names` has reported.
        if node.address.or(owner.address).is_none() {
            continue;
        }
        let line = findings.line_of(owner.element.range().start);
        let message =
            format!("the address \"{}\" is already used by the node on line {line}", shown(host));
        let help = "write the address that only this node has";
        let attribute = if node.address.is_some() { "address" } else { "name" };
        findings.report(Code::RepeatedNodeName, span_of(node.element, attribute), message, help);
    }
}

/// Reports a multicast address in a file that asks for unicast, which is called `udpu`.
fn transport(element: Node<'_, '_>, findings: &mut Findings<'_>) {
    // `Transport::Unicast` is not tested here, because a file that asks for broadcast also gets
    // unicast, and has a warning of its own.
    let is_udpu = |given: &str| given.trim().eq_ignore_ascii_case("udpu");
    if attribute(element, "transport").is_some_and(|given| is_udpu(given.value()))
        && let Some(address) =
            child(element, "multicast").and_then(|multicast| attribute(multicast, "addr"))
    {
        let message = "the multicast address is not used with transport=\"udpu\"";
        let help = "remove `<multicast>`, or write transport=\"udp\"";
        findings.report(Code::MulticastUnused, address.range_value(), message, help);
    }
}

/// The addresses of the nodes must have the same IP version as the multicast address.
fn address_families(
    cman: &Cman<'_, '_>,
    element: Node<'_, '_>,
    nodes: &[NodeRead<'_, '_>],
    findings: &mut Findings<'_>,
) {
    // A multicast address that is not used does no harm.
    if cman.transport == Some(Transport::Unicast) {
        return;
    }
    let Some(multicast) = cman.multicast else { return };

    let addresses = nodes.iter().filter_map(|node| node.host()?.parse::<IpAddr>().ok());
    let other = addresses.into_iter().find(|node| node.is_ipv4() != multicast.is_ipv4());
    if let (Some(other), Some(at)) = (other, child(element, "multicast")) {
        let family = Family::of(multicast);
        let other_family = Family::of(other);
        let message = format!(
            "the multicast address is an {family} address, but the node \"{other}\" has an \
             {other_family} address"
        );
        let help = format!(
            "write an {other_family} multicast address, or remove `<multicast>` for the default"
        );
        findings.report(Code::FamilyMismatch, span_of(at, "addr"), message, help);
    }
}

fn encryption(cman: &Cman<'_, '_>, element: Node<'_, '_>, findings: &mut Findings<'_>) {
    if cman.encryption == Some(false) && cman.keyfile.is_some() {
        let message = "the key is not used with encryption=\"off\"";
        let help = "remove `keyfile`, or `encryption` to have datagrams encrypted";
        findings.report(Code::KeyfileUnused, span_of(element, "keyfile"), message, help);
    }
}
