//! Additional networks between the nodes, for redundancy.
//!
//! The first link is the network to which the names of the nodes resolve. Each `altname` of a node
//! gives its name on one *further link*: the first `altname` on the second link, and so on.

use crate::{
    cluster_settings::PORT,
    code::Code,
    config::{LinkMode, MULTICAST_TTL_DEFAULT, comparable},
    diagnostic::Findings,
    elements::{NodeRead, node_name},
    text::shown,
    value::{self, Number, child, children, span_of, tag_span},
};
use core::net::IpAddr;
use roxmltree::Node;
use std::collections::BTreeSet;

/// The most links apart from the first one.
const FURTHER_MAX: usize = 7;

/// The parameters of a further link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LinkConfig {
    /// The control port on this link; data uses the port below it.
    pub port: u16,
    /// The multicast address, if one is given.
    pub multicast: Option<IpAddr>,
    /// The hop limit of multicasts.
    pub multicast_ttl: u8,
}

/// The parameters of a further link, as far as an `altname` or `altmulticast` gives them.
#[derive(Clone, Copy, Debug)]
struct Given {
    port: Option<u16>,
    multicast: Option<IpAddr>,
    ttl: Option<u8>,
}

impl Given {
    /// `address` is the name of the attribute with the multicast address.
    fn read(element: Node<'_, '_>, address: &str, findings: &mut Findings<'_>) -> Self {
        let help = format!(
            "write an address such as {address}=\"239.192.1.2\", or leave it out for the default"
        );
        let ttl_help = "write the number of routers between the nodes plus one, such as ttl=\"2\"";
        Self {
            port: PORT.read(element, findings),
            multicast: value::multicast_address(element, address, &help, findings),
            ttl: Number::or_zero(1..=u8::MAX, ttl_help).of(element, "ttl", findings),
        }
    }
}

/// One `altname`: the name of a node on a further link.
#[derive(Debug)]
pub(crate) struct AltName<'a, 'input> {
    element: Node<'a, 'input>,
    /// This is `None` if the name is invalid, or already in use.
    pub(crate) name: Option<&'a str>,
    given: Given,
}

impl<'a, 'input> AltName<'a, 'input> {
    pub(crate) fn read_all(node: Node<'a, 'input>, findings: &mut Findings<'_>) -> Vec<Self> {
        let mut altnames = Vec::new();
        for element in children(node, "altname") {
            if altnames.len() < FURTHER_MAX {
                altnames.push(Self::read(element, findings));
                continue;
            }
            let message = "a node has at most 8 links, so this one has no effect";
            let help = "remove this `altname`";
            findings.report(Code::RepeatedElement, tag_span(element), message, help);
        }
        altnames
    }

    fn read(element: Node<'a, 'input>, findings: &mut Findings<'_>) -> Self {
        let example = "name=\"...\", the name or address of the node on its second network";
        let name = value::required(element, "name", example, findings)
            .and_then(|attribute| node_name(&attribute, findings));
        Self { element, name, given: Given::read(element, "mcast", findings) }
    }
}

/// Returns the parameters of each further link. All nodes must use the same ones, so the first
/// value in the file counts for each parameter. `port_of_first` is the port of the first link,
/// which is the default for the others.
pub(crate) fn links(
    cman: Option<Node<'_, '_>>,
    port_of_first: u16,
    nodes: &mut [NodeRead<'_, '_>],
    findings: &mut Findings<'_>,
) -> Vec<LinkConfig> {
    drop_shared_names(nodes, findings);
    let count = nodes.iter().map(|node| node.altnames.len()).max().unwrap_or(0);
    report_missing(nodes, count, findings);

    // `altmulticast` has the parameters of the second link, for those that no `altname` gives.
    // `take` below ensures that it applies to no later link.
    let altmulticast = cman.and_then(|cman| child(cman, "altmulticast"));
    let mut altmulticast = altmulticast.map(|element| Given::read(element, "addr", findings));
    let mut links = Vec::new();
    for index in 0..count {
        let altnames = nodes.iter().filter_map(|node| node.altnames.get(index));
        let mut sources: Vec<Given> = altnames.map(|altname| altname.given).collect();
        sources.extend(altmulticast.take());

        let ttl = sources.iter().find_map(|given| given.ttl);
        links.push(LinkConfig {
            port: sources.iter().find_map(|given| given.port).unwrap_or(port_of_first),
            multicast: sources.iter().find_map(|given| given.multicast),
            multicast_ttl: ttl.unwrap_or(MULTICAST_TTL_DEFAULT),
        });
    }

    report_contradictions(&links, nodes, findings);
    links
}

/// Warns of nodes that lack a link, because they have less redundancy than the others.
fn report_missing(nodes: &[NodeRead<'_, '_>], count: usize, findings: &mut Findings<'_>) {
    for node in nodes.iter().filter(|node| node.altnames.len() < count) {
        let name = shown(node.name.unwrap_or_default());
        let message = format!("\"{name}\" has fewer links than other nodes");
        let help = "add an `altname` with its name or address on each further network";
        findings.report(Code::LinkMissing, tag_span(node.element), message, help);
    }
}

/// Warns of each `altname` whose port or multicast address is not the one that its link uses.
fn report_contradictions(
    links: &[LinkConfig],
    nodes: &[NodeRead<'_, '_>],
    findings: &mut Findings<'_>,
) {
    for altnames in nodes.iter().map(|node| &node.altnames) {
        for (link, altname) in links.iter().zip(altnames) {
            let help = "set it only once, or to the same value on all nodes";
            if altname.given.port.is_some_and(|port| port != link.port) {
                let message = format!("this link uses port {}, which is given first", link.port);
                let at = span_of(altname.element, "port");
                findings.report(Code::LinkContradicted, at, message, help);
            }

            let Some(group) = link.multicast else { continue };
            if altname.given.multicast.is_some_and(|multicast| multicast != group) {
                let message = format!("this link uses {group}, which is given first");
                let at = span_of(altname.element, "mcast");
                findings.report(Code::LinkContradicted, at, message, help);
            }

            let address = altname.name.and_then(|name| name.parse::<IpAddr>().ok());
            if address.is_some_and(|address| address.is_ipv4() != group.is_ipv4()) {
                let message =
                    format!("the multicast address {group} of this link is not used here");
                let help = "use IPv4 or IPv6 for both, or leave the multicast address out";
                let at = span_of(altname.element, "name");
                findings.report(Code::LinkContradicted, at, message, help);
            }
        }
    }
}

/// The mode of the links: `link_mode` of `cman`, or `rrp_mode` of `totem` as in the original cman.
pub(crate) fn mode(root: Node<'_, '_>, findings: &mut Findings<'_>) -> LinkMode {
    let mut read = |element: &str, attribute: &str, more: &[(&str, LinkMode)]| {
        let modes = [&[("active", LinkMode::Active), ("passive", LinkMode::Passive)], more];
        value::choice(child(root, element)?, attribute, &modes.concat(), findings)
    };
    let chosen = read("cman", "link_mode", &[]);
    // `none` means that there is only one link, and then both modes are the same.
    let original = read("totem", "rrp_mode", &[("none", LinkMode::Active)]);
    chosen.or(original).unwrap_or_default()
}

/// Reports and drops each `altname` that another node or link already uses.
fn drop_shared_names(nodes: &mut [NodeRead<'_, '_>], findings: &mut Findings<'_>) {
    let mut taken: BTreeSet<String> =
        nodes.iter().filter_map(NodeRead::host).map(comparable).collect();
    for altname in nodes.iter_mut().flat_map(|node| &mut node.altnames) {
        let Some(name) = altname.name else { continue };
        if taken.insert(comparable(name)) {
            continue;
        }
        let name = shown(name);
        let message =
            format!("the name \"{name}\" is already in use, so this link has no effect here");
        let help = "write the name or address that only this node has on its second network";
        findings.report(Code::LinkNameShared, span_of(altname.element, "name"), message, help);
        altname.name = None;
    }
}
