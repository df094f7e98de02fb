//! The command lines of the classic tools, which scripts for the original cman still call. These
//! modules translate the arguments into calls of the shared commands, and preserve the output that
//! scripts compare. Only the root of the crate imports them.

pub(super) mod ccs_tool;
pub(super) mod cman_tool;
pub(super) mod fence_node;
