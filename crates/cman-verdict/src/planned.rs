//! The redundancy that a configuration gives if every program and device works.

use cman_config::{
    Config, FenceDevice, FenceMethod, Fencing, GUARD_AGENT, NodeConfig, ServiceConfig,
};
use cman_ipc::diagnosis::{Redundancy, ServicePlaces, VoteCount};
use cman_types::{Majority, NodeId, NodeSet};
use core::time::Duration;

/// The redundancy of `members`, who need all `majorities`, and get `device` votes of an arbiter.
#[must_use]
pub fn redundancy(
    config: &Config,
    fencing: &Fencing,
    members: &NodeSet,
    majorities: &[Majority],
    device: u32,
) -> Redundancy {
    let those = |matches: &dyn Fn(&NodeConfig) -> bool| -> Vec<NodeId> {
        members.iter().filter(|id| config.node(*id).is_some_and(matches)).collect()
    };
    let places = |service: &ServiceConfig| ServicePlaces {
        name: service.name.clone(),
        holder: None,
        candidates: those(&|it| {
            service.is_meant_for(it) && service.obstacle(it, fencing).is_none()
        }),
        // LK-05
        needs_fencing: service.fencing || config.two_node,
        is_pinned: service.nodes.len() == 1 && !service.admits_others,
    };
    let services: Vec<_> = config.services.iter().filter(|it| it.enabled).map(places).collect();
    let count = |majority: &Majority| VoteCount {
        votes: members.iter().map(|node| majority.votes_of(node)).collect(),
        needed: majority.needed.saturating_sub(majority.device_votes(device)),
    };
    let services_wait = services.iter().any(|service| service.needs_fencing);
    let is_fenced = |id| is_automatic(fencing) && !fencing.methods(id).is_empty();
    Redundancy {
        members: members.iter().collect(),
        counts: majorities.iter().filter(|_| !config.survivor_acts).map(count).collect(),
        quorum_needs_fencing: config.survivor_acts,
        need_fencing: those(&|it| {
            config.survivor_acts || !it.votes_only && (services_wait || is_fenced(it.id))
        }),
        fenceable: those(&|it| is_fenceable(config, fencing, it.id, config.guard.is_some())),
        fencers: members.iter().collect(),
        services,
    }
}

fn is_automatic(fencing: &Fencing) -> bool {
    fencing.automatic.is_some_and(|it| it.after_loss != Duration::MAX)
}

/// Whether the others would fence a node without an operator.
#[must_use]
pub fn is_fenceable(config: &Config, fencing: &Fencing, node: NodeId, has_guard: bool) -> bool {
    // One of two nodes cannot know that the other one has lost its quorum.
    let guard_helps = has_guard && !config.two_node;
    let works = |device: &FenceDevice| guard_helps || device.agent() != GUARD_AGENT;
    let is_usable =
        |method: &FenceMethod| method.devices.as_ref().is_ok_and(|it| it.iter().all(works));
    is_automatic(fencing) && fencing.methods(node).iter().any(is_usable)
}
