//! Formats the daemon's replies as text and as JSON. These functions do no I/O. Output that the web
//! page shares is in the crate `cman-overview`.
//!
//! | module | content |
//! |---|---|
//! | [`classic`] | the classic text, in which every byte is fixed |
//! | [`long`] | information that has no place in that text |
//! | [`node_table`] | the nodes, for people |
//! | [`groups`] | groups and their members |
//! | [`metrics`] | the state for monitoring systems |
//! | [`json`] | everything as JSON |
//! | [`why`] | what led to the loss of a node |
//! | [`why_outage`] | the last network outage |
//! | [`why_service`] | the state and the history of a service |

pub(crate) mod classic;
pub(crate) mod groups;
pub(crate) mod json;
pub(crate) mod long;
pub(crate) mod metrics;
pub(crate) mod node_table;
pub(crate) mod why;
pub(crate) mod why_job;
pub(crate) mod why_outage;
pub(crate) mod why_service;
