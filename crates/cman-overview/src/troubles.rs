//! Problems for the operator, one sentence each.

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
    let seconds = held.left_ms.div_ceil(1000);
    let (node, why) = (held.node, &held.why);
    format!("the rejoin of node {node} is delayed for another {seconds} s: {why}")
}
