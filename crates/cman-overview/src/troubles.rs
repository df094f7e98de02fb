//! Lists the problems in the status of one node. A status has no names of other nodes, so these
//! texts refer to nodes by id.

use cman_client::ipc::{StatusReply, status::HoldDown};
pub use cman_types::text::escape_control;
use cman_types::text::one_line;

/// All problems, one line each. Parts of a text may come from clients, so they are escaped.
#[must_use]
pub fn troubles(status: &StatusReply) -> Vec<String> {
    let alarms = status.alarms.iter().cloned();
    let paths =
        status.path_troubles.iter().map(|path| format!("node {}: {}", path.node, path.text));
    let troubles = alarms.chain(paths).chain(status.hold_downs.iter().map(hold_down));
    troubles.map(|trouble| one_line(&trouble)).collect()
}

/// Explains why a node has to wait before it may rejoin: it was lost soon after its last joins.
#[must_use]
pub fn hold_down(held: &HoldDown) -> String {
    cman_verdict::problems::rejoin_delay(held, &format!("node {}", held.node))
}
