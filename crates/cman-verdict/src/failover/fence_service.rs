//! Derives the settings for automatic fencing from the configuration. The *fence service*, a
//! program that runs beside the daemon, uses them to decide when to fence a lost node.
//!
//! In a *pair* (`Config::survivor_acts`), either of two nodes may continue alone once it has fenced
//! its partner. After a network split both try to do so. So time is divided into *rounds*, and each
//! node has its own [`Turn`] within a round, which ensures that one of them survives.

use cman_config::{FenceDevice, Fencing, GUARD_AGENT, Parsed};
use cman_replicated::fencing::automatic::{Methods, Settings, Turn};
use cman_types::NodeId;
use core::time::Duration;

/// How long a fence agent may run, unless its options or its description ask for more.
pub const AGENT_TIME_LIMIT: Duration = Duration::from_secs(60);

/// The settings of the fence service on the node `own`. Returns `None` if automatic fencing is off,
/// or if this node does not run fence agents.
#[must_use]
pub fn fence_settings(Parsed { config, fencing, .. }: &Parsed, own: NodeId) -> Option<Settings> {
    let automatic = fencing.automatic?;
    if config.node(own).is_some_and(|node| !fencing.is_done_by(node)) {
        return None;
    }

    let node_ids = || config.nodes.iter().map(|node| node.id);
    let partner = if config.survivor_acts { node_ids().find(|&id| id != own) } else { None };
    let turn_against = |partner| Turn {
        wait: fencing.pair_wait(own, partner),
        delay: fencing.delay(partner),
        round: fencing.pair_round(own, partner),
    };

    // A node that the operator has drained would run no services if it survived, so it lets its
    // partner fence first. It waits for a whole round, which keeps the turns apart even if the
    // partner does not know of the drain.
    let is_drained = |id| config.node(id).is_some_and(|node| node.drained);
    let extra_wait = match partner {
        Some(partner) if is_drained(own) && !is_drained(partner) => turn_against(partner).round,
        _ => Duration::ZERO,
    };

    Some(Settings {
        after_loss: automatic.after_loss.saturating_add(extra_wait),
        after_join: automatic.after_join,
        fences_unknown: automatic.fences_unknown,
        token: config.token,
        pair: partner.map(turn_against),
        fenceable: node_ids()
            .filter(|node| !fencing.methods(*node).is_empty())
            .map(|node| (node, methods_of(fencing, node)))
            .collect(),
    })
}

/// Summarizes the fence methods of a node. The *guard* is configured like a device, but is a
/// program on the lost node that stops its own work. Fencing by the guard only waits, so it adds no
/// time for an agent.
fn methods_of(fencing: &Fencing, node: NodeId) -> Methods {
    let is_guard = |device: &FenceDevice| device.agent() == GUARD_AGENT;
    let time_limit = |device: &FenceDevice| {
        device.delay() + if is_guard(device) { Duration::ZERO } else { AGENT_TIME_LIMIT }
    };
    Methods {
        has_device: !fencing.devices(node).all(is_guard),
        has_guard: fencing.devices(node).any(is_guard),
        time_limit: fencing.devices(node).map(time_limit).sum(),
    }
}
