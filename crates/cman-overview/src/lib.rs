//! How the whole cluster is, in the same words for each program that shows it.
//!
//! | module | content |
//! |---|---|
//! | [`overview`] | what the daemon of this node knows |
//! | [`output`] | that and its verdict as text |
//! | [`json`] | the same as JSON |
//! | [`older_daemons`] | reads the sentences of daemons up to release 0.3.0 |
//! | [`services`] | the services of the configuration |
//! | [`service_history`] | where each service ran, and its outages |
//! | [`events`] | events, one line each |
//! | [`history`] | the events of all members in one order |
//! | [`troubles`] | the problems in the status of one node |
//! | [`table`], [`time`] | tables and times |
#![forbid(unsafe_code)]

pub mod copies;
pub mod events;
pub mod history;
pub mod json;
pub mod older_daemons;
pub mod output;
pub mod overview;
pub mod service_history;
pub mod services;
pub mod table;
#[cfg(test)]
mod tests;
pub mod time;
pub mod troubles;
mod wrap;

pub use cman_verdict::{Health, Verdict};
pub use overview::Overview;
