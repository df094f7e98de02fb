//! The command lines of the classic tools. They translate their words into calls of the commands,
//! and keep the texts that scripts compare. Only the root of the crate imports them.

pub(super) mod ccs_tool;
pub(super) mod cman_tool;
pub(super) mod fence_node;
