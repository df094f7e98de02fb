//! The commands that let the cluster continue without machines that are off. To do so, they may
//! change the expected votes, take the vote of the witness, and record nodes as fenced.
//!
//! | module | content |
//! |---|---|
//! | [`confirm_off`], [`replace`] | the commands below `cman node` |
//! | [`situation`] | reads from the daemon what a plan depends on |

pub(crate) mod confirm_off;
pub(crate) mod replace;
mod situation;
