//! What the fence service needs of a configuration.

use cman_config::{FenceDevice, Fencing, GUARD_AGENT, Parsed};
use cman_replicated::fencing::automatic::{Methods, Settings, Turn};
use cman_types::NodeId;
use core::time::Duration;

/// How long a fence agent may run, unless its options or its description ask for more.
pub const AGENT_TIME_LIMIT: Duration = Duration::from_secs(60);

/// The settings of the service on the node `own`; `None` if it fences no node by itself.
#[must_use]
pub fn fence_settings(Parsed { config, fencing, .. }: &Parsed, own: NodeId) -> Option<Settings> {
    let automatic =
        fencing.automatic.filter(|_| config.node(own).is_none_or(|it| fencing.is_done_by(it)))?;
    let nodes = || config.nodes.iter().map(|node| node.id);
    let turn = |other| Turn {
        wait: fencing.pair_wait(own, other),
        delay: fencing.delay(other),
        round: fencing.pair_round(own, other),
    };
    let partner = nodes().find(|node| config.survivor_acts && *node != own);
    // A drained node would run nothing after its victory, so it lets its partner go first. It skips
    // a whole round, which keeps the turns apart even if the partner does not know of the drain.
    let is_drained = |node| config.node(node).is_some_and(|node| node.drained);
    let skipped = match partner {
        Some(partner) if is_drained(own) && !is_drained(partner) => turn(partner).round,
        _ => Duration::ZERO,
    };
    Some(Settings {
        after_loss: automatic.after_loss.saturating_add(skipped),
        after_join: automatic.after_join,
        fences_unknown: automatic.fences_unknown,
        token: config.token,
        pair: partner.map(turn),
        fenceable: nodes()
            .filter(|node| !fencing.methods(*node).is_empty())
            .map(|node| (node, methods_of(fencing, node)))
            .collect(),
    })
}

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
