//! The decisions of the keeper of services, without I/O. `docs/spec/keeper.md` has the rules, and
//! the program `cman-services` carries them out.
//!
//! | module | content |
//! |---|---|
//! | `service` | the state machine of one service on one node: [`Service`] |
//! | `interface` | its [`Input`] and its [`Action`] |
//! | `plan` | what the configuration says about it |
//! | `agenda` | which services exist, which grants may begin, and the sweep: [`Agenda`] |
//! | [`units`] | which units belong to it, and what their states mean |
//! | [`steps`] | its mounts and agents, and the units that cman generates for them |
//! | [`inquiry`] | questions of commands to the keepers of all nodes |
#![forbid(unsafe_code)]

mod agenda;
pub mod inquiry;
mod interface;
mod plan;
mod service;
pub mod steps;
pub mod units;

pub use agenda::{Agenda, Reading};
pub use interface::{Action, Input, Peers};
pub use plan::{Plan, Work};
pub use service::Service;
