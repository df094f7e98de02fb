//! The commands for machines that are off. They act on votes, witness and fencing together.
//!
//! | module | content |
//! |---|---|
//! | [`confirm_off`], [`replace`] | the commands below `cman node` |
//! | [`situation`] | reads from the daemon what a plan depends on |

pub(crate) mod confirm_off;
pub(crate) mod replace;
mod situation;
