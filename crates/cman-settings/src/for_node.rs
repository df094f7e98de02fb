//! What the node needs of a configuration.

use cman_config::{Config, Parsed, ServiceConfig};
use cman_node::{ClusterConfig, NodeConfig, Timing, VoteRules};
use cman_replicated::locks::{StopTime, WorkId};
use cman_types::{
    ConfigId, NodeId,
    hash::fnv_1a,
    lock::{LockName, STOP_TIME},
};
use core::net::{IpAddr, SocketAddr};

/// A configuration, as this node uses it. Names are resolved later in the background. IP addresses
/// are used at once.
#[must_use]
pub fn node_config(
    Parsed { config, fencing, .. }: &Parsed,
    id: ConfigId,
    key: Option<u8>,
    own_node: NodeId,
    own: IpAddr,
) -> NodeConfig {
    let address = |node: &cman_config::NodeConfig| {
        let ip = if node.id == own_node { Some(own) } else { node.host().parse().ok() };
        Some((node.id, SocketAddr::new(ip?, config.port)))
    };
    let nodes = || config.nodes.iter();
    let slow = config.services.iter().filter(|service| service.stop_time > STOP_TIME);
    NodeConfig {
        names: nodes().map(|node| (node.id, node.name.clone())).collect(),
        votes_only: nodes().filter(|node| node.votes_only).map(|node| node.id).collect(),
        fenceable: nodes()
            .map(|node| node.id)
            .filter(|id| !fencing.methods(*id).is_empty())
            .collect(),
        stop_times: slow
            .filter_map(|it| Some((LockName::of_service(&it.name).ok()?, StopTime(it.stop_time))))
            .collect(),
        unfencing: nodes()
            .map(|node| node.id)
            .filter(|id| fencing.is_unfenced_at_start(*id))
            .collect(),
        works: config.services.iter().filter_map(work).collect(),
        cluster: cluster_config(config, id, key),
        port: config.port,
        multicast: config.multicast_group(own).is_some(),
        addresses: config.nodes.iter().filter_map(address).collect(),
    }
}

fn work(service: &ServiceConfig) -> Option<(LockName, WorkId)> {
    let text = format!("{:?} {:?}", service.address, service.unit);
    Some((LockName::of_service(&service.name).ok()?, WorkId(fnv_1a(text.as_bytes()))))
}

/// What all members have in common.
#[must_use]
pub fn cluster_config(config: &Config, id: ConfigId, key: Option<u8>) -> ClusterConfig {
    let (expected_votes, two_node) = config.quorum_rule();
    let rules = VoteRules {
        votes: config.nodes.iter().map(|node| (node.id, node.votes)).collect(),
        expected_votes,
        two_node,
        wait_for_all: config.wait_for_all,
        options: config.vote_options(),
    };
    let Config { token, device_poll, feature_level, .. } = *config;
    ClusterConfig { id, rules, timing: Timing::new(token), device_poll, key, feature_level }
}
