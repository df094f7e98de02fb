//! Lists which settings of `corosync.conf` are converted to `cluster.conf`, and reports all other
//! settings to the operator, with a reason where one is known.

use super::{NO_EQUIVALENT, NotConverted, RING_ADDRESSES};
use crate::element::Element;
use cman_config::shown;

const FOLLOWS_FROM_TOKEN: &str = "is not needed: it follows from the token";
const ADAPTIVE_RATE: &str = "is not needed: senders adapt their rate to the network";
const FIXED_SIZE: &str = "is not needed: cman sends datagrams of at most 1400 bytes";
const OWN_CIPHER: &str = "is not needed: cman has one way to encrypt and authenticate";
const FOLLOWS_FROM_ADDRESS: &str =
    "is not needed: the interface is the one with the address of the node";

/// Settings of the section `quorum` that `cluster.conf` has under the same names.
pub(super) const QUORUM_OPTIONS: [&str; 6] = [
    "wait_for_all",
    "auto_tie_breaker",
    "auto_tie_breaker_node",
    "last_man_standing",
    "last_man_standing_window",
    "expected_votes_tracking",
];

/// The dotted path of each section that is converted, with its converted settings. A section may
/// have several entries.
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
    // Only pcs uses this setting, so it is dropped without a report.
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
    ("totem.max_messages", ADAPTIVE_RATE),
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
    ("totem.window_size", ADAPTIVE_RATE),
    ("totem.interface.bindnetaddr", FOLLOWS_FROM_ADDRESS),
    ("totem.interface.knet_ping_interval", FOLLOWS_FROM_TOKEN),
    ("totem.interface.knet_ping_precision", FOLLOWS_FROM_TOKEN),
    ("totem.interface.knet_ping_timeout", FOLLOWS_FROM_TOKEN),
    ("totem.interface.knet_pong_count", FOLLOWS_FROM_TOKEN),
];

/// Adds to `not_converted` all settings and subsections of `section` that are not in [`CONVERTED`].
/// `path` is the dotted path of `section`, and is empty for the whole file.
pub(super) fn list_unconverted(
    section: &Element,
    path: &str,
    not_converted: &mut Vec<NotConverted>,
) {
    let converted = CONVERTED.iter().filter(|(known, _)| *known == path);
    let is_converted = |key: &str| converted.clone().any(|(_, keys)| keys.contains(&key));
    for (key, _) in section.attributes.iter().filter(|(key, _)| !is_converted(key)) {
        let setting = path_of(path, key);
        let known = NOT_NEEDED.iter().find(|(known, _)| *known == setting);
        let reason = known.map_or(NO_EQUIVALENT, |&(_, reason)| reason);
        not_converted.push(NotConverted::new(setting, reason));
    }

    for inner in &section.children {
        let path = path_of(path, &inner.name);
        if CONVERTED.iter().any(|(known, _)| *known == path) {
            list_unconverted(inner, &path, not_converted);
        } else {
            not_converted.push(NotConverted::new(path, NO_EQUIVALENT));
        }
    }
}

pub(super) fn path_of(outer: &str, name: &str) -> String {
    let name = shown(name);
    if outer.is_empty() { name } else { format!("{outer}.{name}") }
}
