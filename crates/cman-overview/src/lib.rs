//! How the whole cluster is, in the same words for each program that shows it.
//!
//! | module | content |
//! |---|---|
//! | [`health`] | what the daemon of this node knows, and what follows from it |
//! | [`output`] | that as text and as JSON |
//! | [`services`] | the services of the configuration |
//! | [`events`] | events, one line each |
//! | [`history`] | the events of all members in one order |
//! | [`troubles`] | problems for the operator |
//! | [`time`] | times |
#![forbid(unsafe_code)]

pub mod events;
pub mod health;
pub mod history;
pub mod output;
pub mod services;
pub mod table;
pub mod time;
pub mod troubles;

pub use health::{Health, Overview};
