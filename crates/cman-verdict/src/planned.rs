//! The redundancy that a configuration gives if every program and device works: how the votes are
//! counted, which nodes can be fenced, and where each service can run. From this, [`crate::losses`]
//! finds out which failures the cluster would survive.

use cman_config::{
    Config, FenceDevice, FenceMethod, Fencing, GUARD_AGENT, NodeConfig, ServiceConfig,
};
use cman_ipc::diagnosis::{Redundancy, ServicePlaces, VoteCount};
use cman_types::{Majority, NodeId, NodeSet};
use core::time::Duration;

/// The redundancy of a cluster with these `members`. For quorum they need each of the `majorities`,
/// of which there are several while a change of the votes is incomplete. `device_votes` are the
/// votes that they get from a tie-breaker: a witness or a quorum device.
#[must_use]
pub fn redundancy(
    config: &Config,
    fencing: &Fencing,
    members: &NodeSet,
    majorities: &[Majority],
    device_votes: u32,
) -> Redundancy {
    let members_where = |matches: &dyn Fn(&NodeConfig) -> bool| -> Vec<NodeId> {
        members.iter().filter(|id| config.node(*id).is_some_and(matches)).collect()
    };

    let places = |service: &ServiceConfig| ServicePlaces {
        name: service.name.clone(),
        holder: None,
        candidates: members_where(&|node| {
            service.is_meant_for(node) && service.obstacle(node, fencing).is_none()
        }),
        // With `two_node`, both sides of a split may have quorum, so every service waits for
        // fencing (LK-05).
        needs_fencing: service.fencing || config.two_node,
        // The service is restricted to one node on purpose.
        is_pinned: service.nodes.len() == 1 && !service.admits_others,
        has_replicas: false,
    };
    let enabled = config.services.iter().filter(|service| service.enabled);
    let services: Vec<_> = enabled.map(places).collect();

    // With `survivor_acts`, one of two nodes gets quorum by fencing the other one, not by votes.
    let quorum_needs_fencing = config.survivor_acts;
    let count = |majority: &Majority| VoteCount {
        votes: members.iter().map(|node| majority.votes_of(node)).collect(),
        needed: majority.needed.saturating_sub(majority.device_votes(device_votes)),
    };
    let counts =
        if quorum_needs_fencing { Vec::new() } else { majorities.iter().map(count).collect() };

    // A lost node has to be fenced if quorum or a service waits for that, or if the configuration
    // asks for it. A node that only votes runs no services.
    let services_need_fencing = services.iter().any(|service| service.needs_fencing);
    let need_fencing = members_where(&|node| {
        let is_configured = is_automatic(fencing) && !fencing.methods(node.id).is_empty();
        quorum_needs_fencing || (!node.votes_only && (services_need_fencing || is_configured))
    });

    let has_guard = config.guard.is_some();
    Redundancy {
        members: members.iter().collect(),
        counts,
        quorum_needs_fencing,
        need_fencing,
        fenceable: members_where(&|node| is_fenceable(config, fencing, node.id, has_guard)),
        fencers: members.iter().collect(),
        services,
    }
}

/// Whether a lost node is fenced without an operator. An infinite delay switches that off.
fn is_automatic(fencing: &Fencing) -> bool {
    fencing.automatic.is_some_and(|automatic| automatic.after_loss != Duration::MAX)
}

/// Whether the other nodes would fence `node` without an operator. `has_guard` is whether it runs
/// the *guard*, the program that lets its watchdog reset it when it has lost quorum.
#[must_use]
pub fn is_fenceable(config: &Config, fencing: &Fencing, node: NodeId, has_guard: bool) -> bool {
    // With `two_node`, a node that is cut off may keep its quorum, so its partner cannot rely on
    // the guard.
    let can_rely_on_guard = has_guard && !config.two_node;
    let works = |device: &FenceDevice| can_rely_on_guard || device.agent() != GUARD_AGENT;
    let is_usable = |method: &FenceMethod| {
        method.devices.as_ref().is_ok_and(|devices| devices.iter().all(works))
    };
    is_automatic(fencing) && fencing.methods(node).iter().any(is_usable)
}
