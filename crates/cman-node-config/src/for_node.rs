//! What the node needs of a configuration.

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

/// A configuration, as this node uses it. Names are resolved later in the background. IP addresses
/// are used at once.
#[must_use]
pub fn node_config(
    parsed: &Parsed,
    id: ConfigId,
    key: Option<u8>,
    own_node: NodeId,
    own: IpAddr,
) -> NodeConfig {
    let Parsed { config, fencing, .. } = parsed;
    let address = |node: &cman_config::NodeConfig| {
        let ip = if node.id == own_node { Some(own) } else { node.host().parse().ok() };
        Some((node.id, SocketAddr::new(ip?, config.port)))
    };
    let nodes = || config.nodes.iter();
    let slow = config.services.iter().filter(|service| service.stop_time > STOP_TIME);
    NodeConfig {
        names: nodes().map(|node| (node.id, node.name.clone())).collect(),
        votes_only: nodes().filter(|node| node.votes_only).map(|node| node.id).collect(),
        needs_quick_views: config.survivor_acts,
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
        cluster: cluster_config(parsed, id, key),
        port: config.port,
        multicast: config.multicast_group(own).is_some(),
        addresses: config.nodes.iter().filter_map(address).collect(),
    }
}

fn work(service: &ServiceConfig) -> Option<(LockName, WorkId)> {
    let text = format!("{:?} {:?}", service.ips().collect::<Vec<_>>(), service.steps);
    Some((LockName::of_service(&service.name).ok()?, WorkId(fnv_1a(text.as_bytes()))))
}

/// What all members have in common.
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
    let Config { device_poll, feature_level, .. } = *config;
    let (timing, safeguards) = (timing(config), safeguards(parsed));
    ClusterConfig { id, rules, timing, device_poll, key, feature_level, safeguards }
}

/// The timers, with those of a maintenance (R-262).
#[must_use]
pub fn timing(config: &Config) -> Timing {
    Timing::of(config.timeouts())
}

/// CF-13
fn safeguards(Parsed { config, fencing, .. }: &Parsed) -> Safeguards {
    let digest = |settings: &dyn Debug| fnv_1a(format!("{settings:?}").as_bytes());
    let witness = config.voting_witness().map(|it| (&it.id, &it.location));
    let services = config.services.iter().map(|it| (work(it), it.fencing, it.stop_time));
    let nodes = config.working_nodes().map(|it| (it.id, fencing.methods(it.id)));
    let (services, nodes): (Vec<_>, Vec<_>) = (services.collect(), nodes.collect());
    Safeguards {
        arbiter: digest(&(witness, config.has_quorumd, &config.quorum_device, config.two_node)),
        takeover: digest(&(services, nodes, &config.guard)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAIR: &str = r#"<cluster name="a" config_version="1" feature_level="3">
<totem token="1800"/><witness url="s3://b/a" id="w" credentials="old"/>
<clusternodes><clusternode name="n1" nodeid="1"/><clusternode name="n2" nodeid="2"/></clusternodes>
<services><service name="web" unit="a.service" fencing="off"/></services></cluster>"#;

    fn config(text: &str) -> ClusterConfig {
        let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        cluster_config(&parsed, ConfigId { version: 1, hash: 0 }, None)
    }

    /// CF-13: without a quorum device, and with one.
    #[test]
    fn absent_nodes_need_not_know_of_a_change_that_keeps_their_safeguards() {
        for (old, new, expected) in [
            ("\"old\"", "\"new\"", [true, true]),
            ("\"n2\"", "\"m2\" drained=\"1\"", [true, true]),
            ("1800", "900", [true, false]),
            ("a.service", "b.service", [true, false]),
            ("\"off\"", "\"off\" stop_time=\"9\"", [true, false]),
            ("\"n2\"", "\"n2\" votes_only=\"1\"", [true, false]),
            ("\"n2\"", "\"n2\" votes=\"2\"", [false, false]),
            ("nodeid=\"2\"", "nodeid=\"3\"", [false, false]),
            ("\"w\"", "\"w\" trial=\"1\"", [false, false]),
        ] {
            let next = config(&PAIR.replace(old, new));
            let found = [false, true].map(|device| config(PAIR).may_coexist_with(&next, device));
            assert_eq!(found, expected, "{new}");
        }
    }
}
