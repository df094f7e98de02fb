//! Decides when the operator is alerted, about what, and by which node.
//! `docs/spec/alerts.md` has its rules.
//!
//! | module | content |
//! |---|---|
//! | [`schedule`] | which changes are reported, and when |
//! | [`planned`] | which problems follow from the operator's own work |
//! | [`requests`] | how the nodes choose the sender, publish its failures, and answer a test |

pub mod planned;
pub mod requests;
pub mod schedule;
#[cfg(test)]
mod tests;
