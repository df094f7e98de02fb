//! The commands for machines that are off. They act on votes, witness and fencing together.
//!
//! | module | content |
//! |---|---|
//! | [`confirm_off`], [`replace`] | the commands below `cman node` |
//! | [`plan`] | what the cluster needs to go on without these machines; no I/O |
//! | [`situation`] | reads from the daemon what a plan depends on |

pub(crate) mod confirm_off;
mod plan;
pub(crate) mod replace;
mod situation;
