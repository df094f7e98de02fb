//! The settings of `corosync.conf`, and what becomes of those that are not converted.

use super::{NO_EQUIVALENT, NotConverted, RING_ADDRESSES};
use crate::element::Element;
use cman_config::shown;

const FOLLOWS_FROM_TOKEN: &str = "is not needed: it follows from the token";
const ADAPTS: &str = "is not needed: the nodes measure what the network carries";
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

/// A section whose settings are converted.
struct Known {
    /// Its name with those around it.
    path: &'static str,
    converted: &'static [&'static str],
    /// Settings without an equivalent, and why nothing is lost.
    not_needed: &'static [(&'static str, &'static str)],
}

const KNOWN: [Known; 8] = [
    Known {
        path: "totem",
        converted: &[
            "version",
            "cluster_name",
            "config_version",
            "transport",
            "token",
            "token_coefficient",
            "link_mode",
            "rrp_mode",
            "secauth",
            "crypto_cipher",
            "crypto_hash",
            "keyfile",
            "key",
            // pcs alone uses it.
            "cluster_uuid",
        ],
        not_needed: &[
            ("clear_node_high_bit", "is not needed: each node has an id"),
            ("consensus", FOLLOWS_FROM_TOKEN),
            ("crypto_model", OWN_CIPHER),
            ("crypto_type", OWN_CIPHER),
            ("downcheck", FOLLOWS_FROM_TOKEN),
            ("fail_recv_const", FOLLOWS_FROM_TOKEN),
            ("hold", FOLLOWS_FROM_TOKEN),
            ("join", FOLLOWS_FROM_TOKEN),
            ("knet_mtu", ADAPTS),
            ("max_messages", ADAPTS),
            ("max_network_delay", FOLLOWS_FROM_TOKEN),
            ("merge", FOLLOWS_FROM_TOKEN),
            ("miss_count_const", FOLLOWS_FROM_TOKEN),
            ("netmtu", ADAPTS),
            ("send_join", FOLLOWS_FROM_TOKEN),
            ("seqno_unchanged_const", FOLLOWS_FROM_TOKEN),
            ("threads", "is not needed"),
            ("token_retransmit", FOLLOWS_FROM_TOKEN),
            ("token_retransmits_before_loss_const", FOLLOWS_FROM_TOKEN),
            ("vsftype", "is not needed"),
            ("window_size", ADAPTS),
        ],
    },
    Known {
        path: "totem.interface",
        converted: &["ringnumber", "linknumber", "broadcast", "mcastport", "mcastaddr", "ttl"],
        not_needed: &[
            ("bindnetaddr", OF_THE_NAME),
            ("knet_ping_interval", FOLLOWS_FROM_TOKEN),
            ("knet_ping_precision", FOLLOWS_FROM_TOKEN),
            ("knet_ping_timeout", FOLLOWS_FROM_TOKEN),
            ("knet_pong_count", FOLLOWS_FROM_TOKEN),
        ],
    },
    Known { path: "totem.interface.member", converted: &["memberaddr"], not_needed: &[] },
    Known { path: "nodelist", converted: &[], not_needed: &[] },
    Known {
        path: "nodelist.node",
        converted: &["name", "nodeid", "quorum_votes"],
        not_needed: &[],
    },
    Known {
        path: "quorum",
        converted: &["provider", "expected_votes", "two_node"],
        not_needed: &[],
    },
    Known { path: "quorum.device", converted: &["model", "votes"], not_needed: &[] },
    Known { path: "quorum.device.net", converted: super::device::NET, not_needed: &[] },
];

/// Lists all settings and sections that are not converted.
pub(super) fn list_unknown(section: &Element, path: &str, not_converted: &mut Vec<NotConverted>) {
    let known = KNOWN.iter().find(|known| known.path == path);
    let alike: &[&str] = match path {
        "nodelist.node" => &RING_ADDRESSES,
        "quorum" => &QUORUM_OPTIONS,
        _ => &[],
    };
    for (key, _) in &section.attributes {
        let is_key = |name: &&str| name == key;
        if alike.iter().any(is_key) || known.is_some_and(|known| known.converted.iter().any(is_key))
        {
            continue;
        }
        let mut not_needed = known.map_or(&[][..], |known| known.not_needed).iter();
        let reason = not_needed.find(|(name, _)| name == key);
        let reason = reason.map_or(NO_EQUIVALENT, |(_, reason)| *reason);
        not_converted.push(NotConverted::new(path_of(path, key), reason));
    }
    for inner in &section.children {
        let path = path_of(path, &inner.name);
        if KNOWN.iter().any(|known| known.path == path) {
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
