//! The problems in the status of one node, which has ids and no names.

use cman_client::ipc::{StatusReply, status::HoldDown};
pub use cman_types::text::escape_control;
use cman_types::text::one_line;

/// All problems. Programs may choose a part of the text.
#[must_use]
pub fn troubles(status: &StatusReply) -> Vec<String> {
    let alarms = status.alarms.iter().cloned();
    let paths = status.path_troubles.iter().map(|t| format!("node {}: {}", t.node, t.text));
    let troubles = alarms.chain(paths).chain(status.hold_downs.iter().map(hold_down));
    troubles.map(|trouble| one_line(&trouble)).collect()
}

/// Why a node does not become a member yet.
#[must_use]
pub fn hold_down(held: &HoldDown) -> String {
    cman_verdict::problems::rejoin_delay(held, &format!("node {}", held.node))
}
