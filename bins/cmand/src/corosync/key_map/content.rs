//! The *key map* is cman's version of corosync's `cmap`, a store of named values that local
//! programs read. This module builds the keys that describe the configuration and the members. They
//! have the same names and types as in corosync, because programs such as Pacemaker and the
//! kernel's lock manager (DLM) depend on those. Settings that cman does not have get no key.

use super::statistics::Change;
use cman_config::{Config, Transport};
use cman_keymap::{KeyMap, Value};
use cman_types::{NodeId, View};
use std::{net::IpAddr, time::Duration};

/// The version of corosync's configuration that has these keys.
const TOTEM_VERSION: u32 = 2;

/// The key that shows whether the node still waits for all others (`wait_for_all`).
pub(super) const WAITS_FOR_ALL: &str = "runtime.votequorum.wait_for_all_status";

/// The keys that programs watch to see when a new configuration is complete.
const TOTEM_RELOADS: &str = "config.totemconfig_reload_in_progress";
const RELOADS: &str = "config.reload_in_progress";

/// Why the last reload has failed. Since corosync 3.1.9, `corosync-cfgtool -R` takes its exit
/// status from this key, and not from the reply.
pub(super) const RELOAD_ERROR: &str = "config.reload_error_message";

/// The changes that tell programs that a reload has begun.
pub(super) fn reload_begins() -> Vec<Change> {
    [TOTEM_RELOADS, RELOADS].map(|key| (key.to_owned(), Some(1_u8.into()))).into()
}

/// The changes that tell programs that a reload has succeeded.
pub(super) fn reload_ends() -> Vec<Change> {
    const CS_OK: i32 = 1;
    let status = ("config.reload_status".to_owned(), Some(CS_OK.into()));
    let ended = [TOTEM_RELOADS, RELOADS].map(|key| (key.to_owned(), Some(0_u8.into())));
    [status].into_iter().chain(ended).collect()
}

/// The keys of a configuration. In the keys `nodelist.node.N`, the nodes are numbered from 0 in
/// ascending order of their ids.
pub(super) fn configuration(config: &Config, own_node: NodeId) -> Vec<(String, Value)> {
    let transport = match config.transport {
        Transport::Multicast => "udp",
        Transport::Unicast => "udpu",
    };
    // Programs read this *token timeout* to learn how long a silent node stays a member.
    let effective_token = cman_node_config::timing(config).usual_token;

    // If the quorum device uses the algorithm `lms` (last man standing), `quorum.wait_for_all` is
    // shown as off. Otherwise `corosync-qdevice` would keep its vote when it loses its server,
    // while the server gives the vote to another partition.
    let mut device_settings = config.quorum_device.iter().flat_map(|device| &device.net);
    let is_lms = device_settings.any(|(name, value)| (*name, &**value) == ("algorithm", "lms"));
    let waits_for_all = config.wait_for_all && !is_lms;

    let mut keys = vec![
        ("totem.version", TOTEM_VERSION.into()),
        ("totem.cluster_name", config.cluster_name.as_str().into()),
        ("totem.config_version", config.config_version.into()),
        ("totem.transport", transport.into()),
        ("totem.token", milliseconds(config.token).into()),
        ("runtime.config.totem.token", milliseconds(effective_token).into()),
        ("quorum.provider", "corosync_votequorum".into()),
        ("quorum.expected_votes", expected_votes(config).into()),
        ("quorum.two_node", u8::from(config.two_node).into()),
        ("quorum.wait_for_all", u8::from(waits_for_all).into()),
        ("runtime.votequorum.this_node_id", own_node.get().into()),
        ("runtime.votequorum.two_node", u8::from(config.two_node).into()),
    ];

    if config.further_links.is_empty() {
        // With several links (networks), this key is left out. Any value other than `none` would
        // make DLM use SCTP from its next start on, and machines with different protocols cannot
        // reach each other.
        keys.push(("totem.rrp_mode", "none".into()));
    }
    if let Some(tie_breaker) = &config.auto_tie_breaker {
        keys.push(("quorum.auto_tie_breaker", 1_u8.into()));
        keys.push(("quorum.auto_tie_breaker_node", tie_breaker.to_string().as_str().into()));
    }
    if let Some(window) = config.last_man_standing {
        keys.push(("quorum.last_man_standing", 1_u8.into()));
        keys.push(("quorum.last_man_standing_window", milliseconds(window).into()));
    }
    if config.expected_votes_tracking {
        keys.push(("quorum.expected_votes_tracking", 1_u8.into()));
    }
    if let Some(device) = &config.quorum_device {
        keys.push(("quorum.device.model", "net".into()));
        keys.push(("quorum.device.votes", device.votes.into()));
        keys.push(("quorum.device.timeout", milliseconds(config.device_poll).into()));
    }

    // Nodes that only vote run no programs, and are not listed.
    let positions = (0_u32..).zip(config.working_nodes());
    let own_position = positions.clone().find(|(_, node)| node.id == own_node);
    keys.extend(own_position.map(|(position, _)| ("nodelist.local_node_pos", position.into())));

    let mut keys: Vec<_> = keys.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    let device_settings = config.quorum_device.iter().flat_map(|device| &device.net);
    keys.extend(
        device_settings
            .map(|(name, value)| (format!("quorum.device.net.{name}"), (**value).into())),
    );

    for (position, node) in positions {
        let key = |name: &str| format!("nodelist.node.{position}.{name}");
        keys.extend([
            (key("nodeid"), node.id.get().into()),
            (key("ring0_addr"), node.host().into()),
            (key("quorum_votes"), node.votes.into()),
        ]);
        // Without this key, Pacemaker uses the address as the name of the node.
        if node.address.as_ref() != Some(&node.name) {
            keys.push((key("name"), node.name.as_str().into()));
        }
        let further_links = (1..).zip(&node.further_names);
        let further_links = further_links.filter_map(|(link, name)| Some((link, name.as_deref()?)));
        keys.extend(
            further_links.map(|(link, name)| (key(&format!("ring{link}_addr")), name.into())),
        );
    }
    keys
}

fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

/// In a `two_node` cluster, cman expects one vote, but programs have to see the votes of both
/// nodes.
fn expected_votes(config: &Config) -> u32 {
    let votes = config.nodes.iter().map(|node| node.votes);
    if config.two_node { votes.sum() } else { config.expected_votes }
}

/// The keys that change with a new view (list of members): the state of its members, and of nodes
/// that have left. `further_links` maps a node's address on the first link to its addresses on the
/// other links.
pub(super) fn members(
    map: &KeyMap,
    view: &View,
    further_links: impl Fn(IpAddr) -> Vec<IpAddr>,
) -> Vec<(String, Value)> {
    const PREFIX: &str = "runtime.members.";
    let mut keys = Vec::new();
    for member in &view.members {
        let key = |name: &str| format!("{PREFIX}{}.{name}", member.id.node);
        let joined = Value::from("joined");
        if map.get(&key("status")) != Some(&joined) {
            let joins = map.get(&key("join_count")).and_then(|joins| joins.add(1).ok());
            keys.push((key("join_count"), joins.unwrap_or_else(|| 1_u32.into())));
        }

        let first = member.address.ip();
        let addresses = [first].into_iter().chain(further_links(first)).enumerate();
        let text: String = addresses.map(|(link, ip)| format!("r({link}) ip({ip}) ")).collect();
        keys.push((key("ip"), text.as_str().into()));
        keys.push((key("status"), joined));
    }

    // Each node that has a status in the map and is not in the view has left.
    let mut last = String::new();
    while let Some((key, _)) = map.next(PREFIX, &last) {
        key.clone_into(&mut last);
        let node = last.strip_prefix(PREFIX).and_then(|rest| rest.strip_suffix(".status"));
        let node = node.and_then(|node| NodeId::new(node.parse().ok()?));
        if node.is_some_and(|node| view.member_of_node(node).is_none()) {
            keys.push((last.clone(), "left".into()));
        }
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{id, view};

    fn text(map: &KeyMap, key: &str) -> String {
        let value = map.get(key).map(Value::bytes).unwrap_or_default();
        String::from_utf8_lossy(value).trim_end_matches('\0').to_owned()
    }

    #[test]
    fn configuration_has_the_keys_that_programs_read() {
        let file = "<cluster name=\"alpha\" config_version=\"7\"><cman two_node=\"1\" \
                    expected_votes=\"1\"/><clusternodes><clusternode name=\"b\" nodeid=\"9\"/>\
                    <clusternode name=\"a\" nodeid=\"4\"/></clusternodes></cluster>";
        let config = cman_config::parse("cluster.conf", file.as_bytes()).unwrap().config;
        let mut map = KeyMap::default();
        for (key, value) in configuration(&config, NodeId::new(9).unwrap()) {
            map.set(&key, value);
        }

        assert_eq!(text(&map, "totem.cluster_name"), "alpha");
        assert_eq!(map.get("totem.config_version"), Some(&7_u64.into()));
        assert_eq!(text(&map, "totem.rrp_mode"), "none");
        assert_eq!(map.get("quorum.two_node"), Some(&1_u8.into()));
        assert_eq!(map.get("nodelist.node.0.nodeid"), Some(&4_u32.into()));
        assert_eq!(
            (text(&map, "nodelist.node.1.name"), map.get("nodelist.node.2.nodeid")),
            ("b".to_owned(), None)
        );
        assert_eq!(map.get("nodelist.local_node_pos"), Some(&1_u32.into()));
    }

    #[test]
    fn options_have_keys_if_they_are_on() {
        let keys = |cman: &str| {
            let file = format!(
                "<cluster name=\"a\" config_version=\"1\"><cman {cman}/><clusternodes>\
                 <clusternode name=\"a\" nodeid=\"4\"/></clusternodes></cluster>"
            );
            let config = cman_config::parse("cluster.conf", file.as_bytes()).unwrap().config;
            let mut map = KeyMap::default();
            for (key, value) in configuration(&config, NodeId::new(4).unwrap()) {
                map.set(&key, value);
            }
            map
        };

        assert_eq!(keys("").get("quorum.auto_tie_breaker"), None);
        let map = keys("auto_tie_breaker=\"1\" last_man_standing=\"1\"");
        assert_eq!(map.get("quorum.last_man_standing_window"), Some(&10_000_u32.into()));
        assert_eq!(map.get("quorum.auto_tie_breaker"), Some(&1_u8.into()));
        assert_eq!(text(&map, "quorum.auto_tie_breaker_node"), "lowest");

        // `wait_for_all` is on in both cases, but `lms` hides it. The argument of `keys` closes the
        // element `<cman>`, and opens another one.
        for (algorithm, shown) in [("ffsplit", 1_u8), ("lms", 0)] {
            let device = format!("<quorumd model=\"net\" host=\"q\" algorithm=\"{algorithm}\"");
            let map = keys(&format!("wait_for_all=\"1\"/>{device}"));
            assert_eq!(map.get("quorum.wait_for_all"), Some(&shown.into()));
        }
    }

    #[test]
    fn members_join_and_leave() {
        let mut map = KeyMap::default();
        // Installs a view of these nodes. Returns node 2's status, addresses and join count.
        let mut install = |members: &[u32]| {
            let members: Vec<_> = members.iter().map(|node| id(*node, 1)).collect();
            let cman_node::Event::View(event) = view(5, &members, &[1]) else { panic!("no view") };
            for (key, value) in
                super::members(&map, &event.view, |_| vec!["10.1.0.1".parse().unwrap()])
            {
                map.set(&key, value);
            }
            let state = |name: &str| text(&map, &format!("runtime.members.2.{name}"));
            (state("status"), state("ip"), map.get("runtime.members.2.join_count").cloned())
        };

        let address = || "r(0) ip(10.0.0.1) r(1) ip(10.1.0.1) ".to_owned();
        assert_eq!(install(&[1]), (String::new(), String::new(), None));
        assert_eq!(install(&[1, 2]), ("joined".to_owned(), address(), Some(1_u32.into())));
        assert_eq!(install(&[1, 2]), ("joined".to_owned(), address(), Some(1_u32.into())));
        assert_eq!(install(&[1]), ("left".to_owned(), address(), Some(1_u32.into())));
        assert_eq!(install(&[1, 2]), ("joined".to_owned(), address(), Some(2_u32.into())));
    }
}
