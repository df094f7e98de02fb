//! Small files that record one fact about this node, for the next daemon or for another program.

pub(crate) mod blockade_mark;
pub(crate) mod dirty_flag;
pub(crate) mod removal_mark;
