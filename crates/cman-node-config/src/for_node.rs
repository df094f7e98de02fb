//! Translates a parsed `cluster.conf` into the settings of the protocol code in `cman-node`.
//!
//! [`ClusterConfig`] is the part that is the same on all members. [`NodeConfig`] adds everything
//! else that one node needs. The functions that build them take an `id`, which identifies this
//! version of the configuration, and a `key`, which is the id of the encryption key if there is
//! one.

use cman_config::{Config, Parsed, ServiceConfig};
use cman_node::{ClusterConfig, NodeConfig, Safeguards, Timing, VoteRules};
use cman_replicated::locks::{StopTime, WorkId};
use cman_types::{
    ConfigId, NodeId,
    hash::fnv_1a,
    lock::{LockName, STOP_TIME},
};
use core::{
    fmt::Debug,
    net::{IpAddr, SocketAddr},
};

/// The configuration of the node `own_node`, which has the address `own_ip`.
///
/// Other nodes get an address here only if the file gives it as an IP address. Host names are
/// resolved later, in the background.
#[must_use]
pub fn node_config(
    parsed: &Parsed,
    id: ConfigId,
    key: Option<u8>,
    own_node: NodeId,
    own_ip: IpAddr,
) -> NodeConfig {
    let Parsed { config, fencing, .. } = parsed;
    let nodes = || config.nodes.iter();
    let node_ids = || nodes().map(|node| node.id);
    let address = |node: &cman_config::NodeConfig| {
        let ip = if node.id == own_node { own_ip } else { node.host().parse().ok()? };
        Some((node.id, SocketAddr::new(ip, config.port)))
    };
    let long_stop_times =
        config.services.iter().filter(|service| service.stop_time > STOP_TIME).filter_map(
            |service| {
                Some((LockName::of_service(&service.name).ok()?, StopTime(service.stop_time)))
            },
        );

    NodeConfig {
        names: nodes().map(|node| (node.id, node.name.clone())).collect(),
        votes_only: nodes().filter(|node| node.votes_only).map(|node| node.id).collect(),
        // `survivor_acts` marks a pair in which one node continues after it has fenced the other.
        needs_quick_views: config.survivor_acts,
        has_tie_breaker: config.witness.is_some() || config.has_quorumd || config.two_node,
        fenceable: node_ids().filter(|id| !fencing.methods(*id).is_empty()).collect(),
        stop_times: long_stop_times.collect(),
        unfencing: node_ids().filter(|id| fencing.is_unfenced_at_start(*id)).collect(),
        works: config.services.iter().filter_map(work).collect(),
        cluster: cluster_config(parsed, id, key),
        port: config.port,
        multicast: config.multicast_group(own_ip).is_some(),
        addresses: nodes().filter_map(address).collect(),
    }
}

/// The lock of a service, and a hash of its *work*, which is what runs under that lock: its
/// addresses, and its steps, such as mounts and systemd units. The hash reveals when a change gives
/// the service different work.
fn work(service: &ServiceConfig) -> Option<(LockName, WorkId)> {
    let text = format!("{:?} {:?}", service.ips().collect::<Vec<_>>(), service.steps);
    Some((LockName::of_service(&service.name).ok()?, WorkId(fnv_1a(text.as_bytes()))))
}

#[must_use]
pub fn cluster_config(parsed: &Parsed, id: ConfigId, key: Option<u8>) -> ClusterConfig {
    let config = &parsed.config;
    let (expected_votes, two_node) = config.quorum_rule();
    let rules = VoteRules {
        votes: config.nodes.iter().map(|node| (node.id, node.votes)).collect(),
        expected_votes,
        two_node,
        wait_for_all: config.wait_for_all,
        options: config.vote_options(),
    };
    ClusterConfig {
        id,
        rules,
        timing: timing(config),
        device_poll: config.device_poll,
        key,
        safeguards: safeguards(parsed),
    }
}

/// The timeouts of the protocol. They are longer during a maintenance that announces an outage
/// (R-262).
#[must_use]
pub fn timing(config: &Config) -> Timing {
    Timing::of(config.timeouts())
}

/// Hashes the settings that prevent a split brain: what breaks a tie (`arbiter`), and what a node
/// waits for before it takes over a service (`takeover`).
///
/// Members without a majority may change the configuration only as long as absent nodes can safely
/// go on using the old one. Comparing these hashes is part of that decision (CF-13).
fn safeguards(Parsed { config, fencing, .. }: &Parsed) -> Safeguards {
    let digest = |settings: &dyn Debug| fnv_1a(format!("{settings:?}").as_bytes());
    let witness = config.voting_witness().map(|witness| (&witness.id, &witness.location));
    let services: Vec<_> = config
        .services
        .iter()
        .map(|service| (work(service), service.fencing, service.stop_time))
        .collect();
    let nodes: Vec<_> =
        config.working_nodes().map(|node| (node.id, fencing.methods(node.id))).collect();
    Safeguards {
        arbiter: digest(&(witness, config.has_quorumd, &config.quorum_device, config.two_node)),
        takeover: digest(&(services, nodes, &config.guard)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAIR: &str = r#"<cluster name="a" config_version="1">
<totem token="1800"/><witness url="s3://b/a" id="w" credentials="old"/>
<clusternodes><clusternode name="n1" nodeid="1"/><clusternode name="n2" nodeid="2"/></clusternodes>
<services><service name="web" unit="a.service" fencing="off"/></services></cluster>"#;

    fn config(text: &str) -> ClusterConfig {
        let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        cluster_config(&parsed, ConfigId { version: 1, hash: 0 }, None)
    }

    /// Absent nodes go on using the old configuration, so the two must be able to coexist. With a
    /// quorum device, fewer changes are safe (CF-13).
    #[test]
    fn absent_nodes_need_not_know_of_a_change_that_keeps_their_safeguards() {
        // The expected answers without a quorum device, and with one.
        const ALWAYS: [bool; 2] = [true, true];
        const ONLY_WITHOUT_DEVICE: [bool; 2] = [true, false];
        const NEVER: [bool; 2] = [false, false];

        for (old_text, new_text, may_coexist) in [
            // Other credentials of the witness, and a renamed and drained node.
            ("\"old\"", "\"new\"", ALWAYS),
            ("\"n2\"", "\"m2\" drained=\"1\"", ALWAYS),
            // Changes of a takeover: the timeout, the work, its stop time, and who may run it.
            ("1800", "900", ONLY_WITHOUT_DEVICE),
            ("a.service", "b.service", ONLY_WITHOUT_DEVICE),
            ("\"off\"", "\"off\" stop_time=\"9\"", ONLY_WITHOUT_DEVICE),
            ("\"n2\"", "\"n2\" votes_only=\"1\"", ONLY_WITHOUT_DEVICE),
            // Changes of the votes: a node's votes, its id, and a witness that is only being
            // tested.
            ("\"n2\"", "\"n2\" votes=\"2\"", NEVER),
            ("nodeid=\"2\"", "nodeid=\"3\"", NEVER),
            ("\"w\"", "\"w\" trial=\"1\"", NEVER),
        ] {
            let next = config(&PAIR.replace(old_text, new_text));
            let found =
                [false, true].map(|has_device| config(PAIR).may_coexist_with(&next, has_device));
            assert_eq!(found, may_coexist, "{new_text}");
        }
    }
}
