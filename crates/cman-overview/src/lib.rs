//! The state of the whole cluster as text and as JSON, so that all programs show it in the same
//! words.
//!
//! | module | content |
//! |---|---|
//! | [`overview`] | collects what the daemon of this node knows |
//! | [`output`] | the overview, with a verdict on the cluster's health, as text |
//! | [`json`] | the same as JSON |
//! | [`sentences`] | interprets the sentences of a daemon |
//! | [`services`] | the state of each configured service |
//! | [`copies`] | the state of the copies of a service that uses DRBD |
//! | [`service_history`] | where each service ran, and its outages |
//! | [`events`] | events, one line each |
//! | [`history`] | merges the events of all members |
//! | [`troubles`] | the problems in the status of one node |
//! | [`table`], [`time`] | formatting of tables and times |
#![forbid(unsafe_code)]

pub mod copies;
pub mod events;
pub mod history;
pub mod json;
pub mod output;
pub mod overview;
pub mod sentences;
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
