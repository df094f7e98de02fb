//! The settings of `corosync.conf`, and what becomes of those that are not converted.

use super::{NO_EQUIVALENT, NotConverted, RING_ADDRESSES};
use crate::element::Element;
use cman_config::shown;

const FOLLOWS_FROM_TOKEN: &str = "is not needed: it follows from the token";
const ADAPTS: &str = "is not needed: senders adapt their rate to the network";
const FIXED_SIZE: &str = "is not needed: cman sends datagrams of at most 1400 bytes";
const OWN_CIPHER: &str = "is not needed: cman has one way to encrypt and authenticate";
const OF_THE_NAME: &str = "is not needed: the interface is the one with the address of the node";

/// Settings of the section `quorum` that `cluster.conf` has under the same names.
pub(super) const QUORUM_OPTIONS: [&str; 6] = [
    "wait_for_all",
    "auto_tie_breaker",
    "auto_tie_breaker_node",
    "last_man_standing",
    "last_man_standing_window",
    "expected_votes_tracking",
];

/// The sections that are converted, each with those around it, and their converted settings.
const CONVERTED: [(&str, &[&str]); 10] = [
    ("totem", TOTEM),
    (
        "totem.interface",
        &["ringnumber", "linknumber", "broadcast", "mcastport", "mcastaddr", "ttl"],
    ),
    ("totem.interface.member", &["memberaddr"]),
    ("nodelist", &[]),
    ("nodelist.node", &["name", "nodeid", "quorum_votes"]),
    ("nodelist.node", &RING_ADDRESSES),
    ("quorum", &["provider", "expected_votes", "two_node"]),
    ("quorum", &QUORUM_OPTIONS),
    ("quorum.device", &["model", "votes"]),
    ("quorum.device.net", super::device::NET),
];

const TOTEM: &[&str] = &[
    "version",
    "cluster_name",
    "config_version",
    "transport",
    "token",
    "token_coefficient",
    "link_mode",
    "rrp_mode",
    "ip_dscp",
    "secauth",
    "crypto_cipher",
    "crypto_hash",
    "keyfile",
    "key",
    // pcs alone uses it.
    "cluster_uuid",
];

/// Settings without an equivalent, and why nothing is lost.
const NOT_NEEDED: &[(&str, &str)] = &[
    ("totem.clear_node_high_bit", "is not needed: each node has an id"),
    ("totem.consensus", FOLLOWS_FROM_TOKEN),
    ("totem.crypto_model", OWN_CIPHER),
    ("totem.crypto_type", OWN_CIPHER),
    ("totem.downcheck", FOLLOWS_FROM_TOKEN),
    ("totem.fail_recv_const", FOLLOWS_FROM_TOKEN),
    ("totem.hold", FOLLOWS_FROM_TOKEN),
    ("totem.join", FOLLOWS_FROM_TOKEN),
    ("totem.knet_mtu", FIXED_SIZE),
    ("totem.max_messages", ADAPTS),
    ("totem.max_network_delay", FOLLOWS_FROM_TOKEN),
    ("totem.merge", FOLLOWS_FROM_TOKEN),
    ("totem.miss_count_const", FOLLOWS_FROM_TOKEN),
    ("totem.netmtu", FIXED_SIZE),
    ("totem.send_join", FOLLOWS_FROM_TOKEN),
    ("totem.seqno_unchanged_const", FOLLOWS_FROM_TOKEN),
    ("totem.threads", "is not needed"),
    ("totem.token_retransmit", FOLLOWS_FROM_TOKEN),
    ("totem.token_retransmits_before_loss_const", FOLLOWS_FROM_TOKEN),
    ("totem.vsftype", "is not needed"),
    ("totem.window_size", ADAPTS),
    ("totem.interface.bindnetaddr", OF_THE_NAME),
    ("totem.interface.knet_ping_interval", FOLLOWS_FROM_TOKEN),
    ("totem.interface.knet_ping_precision", FOLLOWS_FROM_TOKEN),
    ("totem.interface.knet_ping_timeout", FOLLOWS_FROM_TOKEN),
    ("totem.interface.knet_pong_count", FOLLOWS_FROM_TOKEN),
];

/// Lists all settings and sections that are not converted.
pub(super) fn list_unknown(section: &Element, path: &str, not_converted: &mut Vec<NotConverted>) {
    let converted = CONVERTED.iter().filter(|(known, _)| *known == path);
    let is_converted = |key: &str| converted.clone().any(|(_, keys)| keys.contains(&key));
    for (key, _) in section.attributes.iter().filter(|(key, _)| !is_converted(key)) {
        let setting = path_of(path, key);
        let reason = NOT_NEEDED.iter().find(|(known, _)| *known == setting);
        not_converted.push(NotConverted::new(setting, reason.map_or(NO_EQUIVALENT, |it| it.1)));
    }
    for inner in &section.children {
        let path = path_of(path, &inner.name);
        if CONVERTED.iter().any(|(known, _)| *known == path) {
            list_unknown(inner, &path, not_converted);
        } else {
            not_converted.push(NotConverted::new(path, NO_EQUIVALENT));
        }
    }
}

pub(super) fn path_of(outer: &str, name: &str) -> String {
    let name = shown(name);
    if outer.is_empty() { name } else { format!("{outer}.{name}") }
}
