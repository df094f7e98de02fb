//! The protocol engine: failure detection, views, admission. It does no I/O and has no clock and no
//! threads: callers pass the time, and random numbers come from a seed.
//!
//! | module | contents |
//! |---|---|
//! | [`config`] | what an engine needs before it starts |
//! | [`event`] | frames to send, and events |
//! | `state` | the state of the engine, with the logic that needs no other part of it |
//! | [`engine`] | [`engine::Engine`]: the state as a whole, read access, shared functions |
//! | `vote_state` | how votes are counted, and what is stored about it |
//! | `wire_versions` | nodes of different releases: which version a view and a datagram have |
//! | `detector` | heartbeats, relays, the lease |
//! | `admission` | hellos, probes, join requests, rejections |
//! | `view_change` | propose, flush, recover, install |
//! | `messages` | the ordered stream of the view |
//! | `lagging` | members that hold up messages are evicted, or the coordinator blames itself |
//! | `leaving` | members leave, or are killed by an administrator |
//! | `vote_changes` | votes that change while the cluster runs |
//! | `quorum_device` | the vote of the quorum device |
//! | `last_man_standing` | votes of nodes that stay away |
//! | `reconfiguration` | how a configuration reaches all nodes, and comes into force |
//! | `requests` | what this node asks of the coordinator: one list, repeated until it is settled |
//! | [`input`] | the inputs: calls the handlers above, and sets the next timeout |
//! | [`report`] | the state of the peers, for tools |
//!
//! Each module uses only those above it in this table, except that handlers call each other through
//! the engine.
//!
//! Invariants: members that install the same view id have the same member list (INV-VIEWS). A node
//! is in exactly one phase, and never returns from frozen or candidate into the old view.
#![forbid(unsafe_code)]

mod admission;
pub mod config;
mod detector;
pub mod engine;
pub mod event;
pub mod input;
mod lagging;
mod last_man_standing;
mod leaving;
mod messages;
mod quorum_device;
mod reconfiguration;
pub mod report;
mod requests;
mod state;
#[cfg(test)]
mod test_engine;
mod view_change;
mod vote_changes;
mod vote_state;
mod wire_versions;

pub use config::Config;
pub use engine::Engine;
pub use event::{Event, To, Via};
pub use report::PeerReport;
pub use state::{device_vote::DeviceScope, silence_wait::ViewDemand};
