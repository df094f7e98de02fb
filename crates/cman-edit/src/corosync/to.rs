//! Converts a `cluster.conf` into a `corosync.conf`, and lists the settings that corosync cannot
//! express.
//!
//! Every node has an address in the first network. A cluster may have *further networks*, which
//! this module refers to by their index in `Config::further_links`. So index 0 is the second
//! network.

use super::{
    Converted, NO_EQUIVALENT, NotConverted, RING_ADDRESSES, device, from::RECONNECT_MS,
    settings::QUORUM_OPTIONS,
};
use crate::{element::Element, find, path::steps};
use cman_config::{
    Config, Diagnostics, EditableFile, KEY_FILE, LEVEL_ATTRIBUTE, LinkMode, MULTICAST_TTL_DEFAULT,
    NodeConfig, Parsed, Transport,
};
use roxmltree::Node;

/// The elements that are converted, as (parent's tag, own tag, converted attributes).
const CONVERTED: [(&str, &str, &[&str]); 8] = [
    ("cluster", "cman", CMAN),
    ("cman", "multicast", &["addr", "port", "ttl"]),
    ("cman", "altmulticast", &["addr", "port", "ttl"]),
    ("cluster", "quorumd", device::ATTRIBUTES),
    ("cluster", "totem", &["token", "rrp_mode"]),
    ("cluster", "clusternodes", &[]),
    ("clusternodes", "clusternode", &["name", "nodeid", "address", "votes"]),
    ("clusternode", "altname", &["name", "port", "mcast"]),
];

/// The attributes of `cman` that are converted, beside [`QUORUM_OPTIONS`].
const CMAN: &[&str] = &[
    "broadcast",
    "encryption",
    "expected_votes",
    "ip_dscp",
    "keyfile",
    "link_mode",
    "port",
    "transport",
    "two_node",
];

/// Converts a `cluster.conf` into a `corosync.conf`. Fails if the `cluster.conf` is invalid.
pub fn to_corosync(file: &EditableFile) -> Result<Converted, Diagnostics> {
    let Parsed { config, disk_votes, .. } = cman_config::parse(file.name(), file.bytes())?;
    let document = file.document()?;
    let root = document.root_element();

    // `feature_level` has no effect, and the tolerance gets a report of its own.
    let unreported = ["name", "config_version", LEVEL_ATTRIBUTE, "tolerance"];
    let mut not_converted = Vec::new();
    list_unconverted(root, "/cluster", &unreported, &mut not_converted);
    if let Some(tolerance) = config.tolerance {
        // The tolerance is the longest outage that the cluster survives. corosync waits for its
        // token timeout, and then for `consensus`, which is 1.2 times as long. So it drops a node
        // after 2.2, or 11/5, token timeouts. That time must cover the outage, and the reconnection
        // after it.
        let token_ms = (tolerance.as_millis() + u128::from(RECONNECT_MS)) * 5 / 11;
        let reason = format!("is left out: for the same tolerance, set `token: {token_ms}`");
        not_converted.push(NotConverted::new("/cluster/@tolerance", reason));
    }

    let networks = exportable_networks(&config, &mut not_converted);
    // knet is the transport of corosync 3, and has no multicast.
    let needs_knet = config.encryption || !networks.is_empty();
    let is_multicast = config.transport == Transport::Multicast && !needs_knet;
    if config.transport == Transport::Multicast && needs_knet {
        let reason = "is replaced by knet, which sends to each node's own address: corosync has \
                      encryption and several networks only there";
        not_converted.push(NotConverted::new("transport=\"udp\"", reason));
    }

    let device = find::child(root, "quorumd").and_then(device::to_corosync);
    let mut sections = Element::default()
        .containing(totem(&config, &networks, is_multicast))
        .containing(node_list(&config, &networks))
        .containing(quorum(&config, disk_votes, device));
    sections.make_writable("", &mut not_converted);
    Ok(Converted { text: sections.section_text(), not_converted })
}

/// The indices of the further networks in which every node has an address. corosync accepts no
/// others.
fn exportable_networks(config: &Config, not_converted: &mut Vec<NotConverted>) -> Vec<usize> {
    let mut networks = Vec::new();
    for index in 0..config.further_links.len() {
        if config.nodes.iter().all(|node| further_name(node, index).is_some()) {
            networks.push(index);
        } else {
            // Messages count all networks from 1, so index 0 is "network 2".
            let reason = "is left out: corosync demands an address of every node there";
            not_converted.push(NotConverted::new(format!("network {}", index + 2), reason));
        }
    }
    networks
}

/// Adds to `not_converted` the attributes of `element` that are not in `converted`, and everything
/// below it that is not in [`CONVERTED`]. `path` leads to `element`.
fn list_unconverted(
    element: Node<'_, '_>,
    path: &str,
    converted: &[&str],
    not_converted: &mut Vec<NotConverted>,
) {
    let tag = element.tag_name().name();
    for attribute in element.attributes() {
        let name = attribute.name();
        let is_quorum_option = tag == "cman" && QUORUM_OPTIONS.contains(&name);
        if !converted.contains(&name) && !is_quorum_option {
            not_converted.push(NotConverted::new(format!("{path}/@{name}"), NO_EQUIVALENT));
        }
    }

    for (child, step) in steps(element) {
        let path = format!("{path}/{step}");
        let child_tag = child.tag_name().name();
        // `<quorumd>` can also describe a quorum disk, which corosync does not have.
        let is_quorum_disk = child_tag == "quorumd" && !device::is_network_device(child);
        match CONVERTED.iter().find(|&&(parent, own, _)| parent == tag && own == child_tag) {
            Some((.., attributes)) if !is_quorum_disk => {
                list_unconverted(child, &path, attributes, not_converted);
            }
            _ => not_converted.push(NotConverted::new(path, NO_EQUIVALENT)),
        }
    }
}

/// Builds the section `totem`, which has the settings for transport, timeouts and encryption.
fn totem(config: &Config, networks: &[usize], is_multicast: bool) -> Element {
    let (cipher, hash) = if config.encryption { ("aes256", "sha256") } else { ("none", "none") };
    let keyfile = config
        .keyfile
        .as_ref()
        .map_or_else(|| KEY_FILE.to_owned(), |path| path.to_string_lossy().into_owned());
    let link_mode = match config.link_mode {
        LinkMode::Active if networks.is_empty() => None,
        LinkMode::Active => Some("active"),
        LinkMode::Passive => Some("passive"),
    };

    let mut interface =
        Element::new("interface").with("linknumber", 0).with("mcastport", config.port);
    if is_multicast {
        let ttl = Some(config.multicast_ttl).filter(|&ttl| ttl != MULTICAST_TTL_DEFAULT);
        interface = interface.with_some("mcastaddr", config.multicast).with_some("ttl", ttl);
    }

    let mut totem = Element::new("totem")
        .with("version", 2)
        .with("cluster_name", &config.cluster_name)
        .with("config_version", config.config_version)
        .with("transport", if is_multicast { "udp" } else { "knet" })
        .with("token", config.token.as_millis())
        // Otherwise corosync would lengthen the token timeout for each node after the second.
        .with("token_coefficient", 0)
        .with_some("link_mode", link_mode)
        .with_some("ip_dscp", config.dscp)
        .with("crypto_cipher", cipher)
        .with("crypto_hash", hash)
        .with_some("keyfile", config.encryption.then_some(keyfile));

    totem.children.push(interface);
    let further = networks.iter().filter_map(|&index| config.further_links.get(index));
    totem.children.extend(further.zip(1..).map(|(link, number)| {
        Element::new("interface").with("linknumber", number).with("mcastport", link.port)
    }));
    totem
}

/// The host name or address of a node in the further network with this index.
fn further_name(node: &NodeConfig, index: usize) -> Option<&str> {
    node.further_names.get(index)?.as_deref()
}

fn node_list(config: &Config, networks: &[usize]) -> Element {
    let mut list = Element::new("nodelist");
    for node in &config.nodes {
        let mut section = Element::new("node");
        let further = networks.iter().filter_map(|&index| further_name(node, index));
        for (address, key) in [node.host()].into_iter().chain(further).zip(RING_ADDRESSES) {
            section = section.with(key, address);
        }
        // A name that only repeats `address` means that the node has no name of its own.
        if node.address.as_ref() != Some(&node.name) {
            section = section.with("name", &node.name);
        }
        section = section.with("nodeid", node.id);
        if node.votes != 1 {
            section = section.with("quorum_votes", node.votes);
        }
        list.children.push(section);
    }
    list
}

/// Builds the section `quorum`, leaving out the settings that equal corosync's defaults.
/// `device_votes` are the votes of `<quorumd>`, which are among the expected votes.
fn quorum(config: &Config, device_votes: u32, device: Option<Element>) -> Element {
    let mut quorum = Element::new("quorum").with("provider", "corosync_votequorum");

    let node_votes = config.nodes.iter().map(|node| node.votes).fold(0, u32::saturating_add);
    if config.two_node {
        quorum = quorum.with("two_node", 1);
    } else if config.expected_votes != node_votes.saturating_add(device_votes) {
        quorum = quorum.with("expected_votes", config.expected_votes);
    }
    // By default, `wait_for_all` is on exactly if `two_node` is on.
    if config.wait_for_all != config.two_node {
        quorum = quorum.with("wait_for_all", u8::from(config.wait_for_all));
    }

    quorum = quorum
        .with_some("auto_tie_breaker", config.auto_tie_breaker.as_ref().map(|_| 1))
        .with_some("auto_tie_breaker_node", config.auto_tie_breaker.as_ref())
        .with_some("last_man_standing", config.last_man_standing.map(|_| 1))
        .with_some(
            "last_man_standing_window",
            config.last_man_standing.map(|window| window.as_millis()),
        )
        .with_some("expected_votes_tracking", config.expected_votes_tracking.then_some(1));
    quorum.children.extend(device);
    quorum
}
