//! What the fence service needs of a configuration. The simulator includes this file.

use cman_config::Parsed;
use cman_replicated::fencing::automatic::{Settings, Turn};
use cman_types::NodeId;

/// The settings of the service on the node `own`; `None` if it fences no node by itself.
pub(super) fn fence_settings(
    Parsed { config, fencing, .. }: &Parsed,
    own: NodeId,
) -> Option<Settings> {
    let automatic =
        fencing.automatic.filter(|_| config.node(own).is_none_or(|it| fencing.is_done_by(it)))?;
    let nodes = || config.nodes.iter().map(|node| node.id);
    let turn = |other| Turn {
        wait: fencing.pair_wait(own, other),
        delay: fencing.delay(other),
        round: fencing.pair_round(own, other),
    };
    Some(Settings {
        after_loss: automatic.after_loss,
        after_join: automatic.after_join,
        fences_unknown: automatic.fences_unknown,
        token: config.token,
        pair: nodes().find(|node| config.survivor_acts && *node != own).map(turn),
        fenceable: nodes().filter(|node| !fencing.methods(*node).is_empty()).collect(),
    })
}
