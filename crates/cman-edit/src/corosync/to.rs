//! From `cluster.conf` to `corosync.conf`.

use super::{
    Converted, NO_EQUIVALENT, NotConverted, RING_ADDRESSES, device, from::REUNION_MS,
    settings::QUORUM_OPTIONS,
};
use crate::{element::Element, find, path::steps};
use cman_config::{
    Config, Diagnostics, EditableFile, KEY_FILE, LEVEL_ATTRIBUTE, LinkMode, MULTICAST_TTL_DEFAULT,
    NodeConfig, Parsed, Transport,
};
use roxmltree::Node;

/// The elements that are converted: the name of the parent, the name, and the attributes.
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

/// Converts a `cluster.conf` into a `corosync.conf`.
///
/// # Errors
/// The file cannot be used.
pub fn to_corosync(file: &EditableFile) -> Result<Converted, Diagnostics> {
    let Parsed { config, disk_votes, .. } = cman_config::parse(file.name(), file.bytes())?;
    let document = file.document()?;
    let mut not_converted = Vec::new();
    let root = document.root_element();
    // The feature level is not reported as lost: the settings that need it are.
    list_unknown(
        root,
        "/cluster",
        &["name", "config_version", LEVEL_ATTRIBUTE, "tolerance"],
        &mut not_converted,
    );
    if let Some(tolerance) = config.tolerance {
        // corosync waits for its token timeout, and then for `consensus`, which is 1.2 times that.
        let token_ms = (tolerance.as_millis() + u128::from(REUNION_MS)) * 5 / 11;
        let reason = format!("is left out: for the same tolerance, set `token: {token_ms}`");
        not_converted.push(NotConverted::new("/cluster/@tolerance", reason));
    }
    let (networks, partial): (Vec<usize>, Vec<usize>) = (0..config.further_links.len())
        .partition(|&at| config.nodes.iter().all(|node| further_name(node, at).is_some()));
    for at in partial {
        let reason = "is left out: corosync demands an address of every node there";
        not_converted.push(NotConverted::new(format!("network {}", at + 2), reason));
    }
    let needs_knet = config.encryption || !networks.is_empty();
    let is_multicast = config.transport == Transport::Multicast && !needs_knet;
    if config.transport == Transport::Multicast && needs_knet {
        let reason = "is replaced by knet, which sends to each node's own address: corosync has \
                      encryption and several networks only there";
        not_converted.push(NotConverted::new("transport=\"udp\"", reason));
    }
    let device = find::child(root, "quorumd").and_then(device::to_corosync);
    let mut root = Element::default()
        .containing(totem(&config, &networks, is_multicast))
        .containing(node_list(&config, &networks))
        .containing(quorum(&config, disk_votes, device));
    root.make_writable("", &mut not_converted);
    Ok(Converted { text: root.section_text(), not_converted })
}

/// Lists all attributes and elements that are not converted.
fn list_unknown(
    element: Node<'_, '_>,
    path: &str,
    converted: &[&str],
    not_converted: &mut Vec<NotConverted>,
) {
    let outer = element.tag_name().name();
    let is_converted =
        |name: &str| converted.contains(&name) || outer == "cman" && QUORUM_OPTIONS.contains(&name);
    for attribute in element.attributes().filter(|it| !is_converted(it.name())) {
        let setting = format!("{path}/@{}", attribute.name());
        not_converted.push(NotConverted::new(setting, NO_EQUIVALENT));
    }
    for (child, step) in steps(element) {
        let path = format!("{path}/{step}");
        let name = child.tag_name().name();
        // A quorum disk belongs to the cluster suite.
        let is_disk = name == "quorumd" && !device::is_network_device(child);
        match CONVERTED.iter().find(|known| (known.0, known.1) == (outer, name) && !is_disk) {
            Some((.., converted)) => list_unknown(child, &path, converted, not_converted),
            None => not_converted.push(NotConverted::new(path, NO_EQUIVALENT)),
        }
    }
}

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
        .with("token_coefficient", 0)
        .with_some("link_mode", link_mode)
        .with_some("ip_dscp", config.dscp)
        .with("crypto_cipher", cipher)
        .with("crypto_hash", hash)
        .with_some("keyfile", config.encryption.then_some(keyfile));
    totem.children.push(interface);
    let further = networks.iter().filter_map(|&at| config.further_links.get(at));
    totem.children.extend(further.zip(1..).map(|(link, number)| {
        Element::new("interface").with("linknumber", number).with("mcastport", link.port)
    }));
    totem
}

/// The name of a node on a network beside the first one.
fn further_name(node: &NodeConfig, at: usize) -> Option<&str> {
    node.further_names.get(at)?.as_deref()
}

fn node_list(config: &Config, networks: &[usize]) -> Element {
    let mut list = Element::new("nodelist");
    list.children.extend(config.nodes.iter().map(|node| {
        let further = networks.iter().filter_map(|&at| further_name(node, at));
        let name = Some(&node.name).filter(|&name| node.address.as_ref() != Some(name));
        let addresses = [node.host()].into_iter().chain(further).zip(RING_ADDRESSES);
        addresses
            .fold(Element::new("node"), |section, (address, key)| section.with(key, address))
            .with_some("name", name)
            .with("nodeid", node.id)
            .with_some("quorum_votes", Some(node.votes).filter(|&votes| votes != 1))
    }));
    list
}

fn quorum(config: &Config, disk_votes: u32, device: Option<Element>) -> Element {
    let sum = config.nodes.iter().map(|node| node.votes).fold(0, u32::saturating_add);
    let expected = config.expected_votes.saturating_sub(disk_votes);
    let expected = Some(expected).filter(|&expected| expected != sum && !config.two_node);
    let waits = Some(config.wait_for_all).filter(|&waits| waits != config.two_node);
    let mut quorum = Element::new("quorum")
        .with("provider", "corosync_votequorum")
        .with_some("expected_votes", expected)
        .with_some("two_node", config.two_node.then_some(1))
        .with_some("wait_for_all", waits.map(u8::from))
        .with_some("auto_tie_breaker", config.auto_tie_breaker.as_ref().map(|_| 1))
        .with_some("auto_tie_breaker_node", config.auto_tie_breaker.as_ref())
        .with_some("last_man_standing", config.last_man_standing.map(|_| 1))
        .with_some("last_man_standing_window", config.last_man_standing.map(|it| it.as_millis()))
        .with_some("expected_votes_tracking", config.expected_votes_tracking.then_some(1));
    quorum.children.extend(device);
    quorum
}
