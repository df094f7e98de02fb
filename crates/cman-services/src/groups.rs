//! Closed process groups: processes join and leave; all members of a group receive all messages and
//! membership changes in the same order.
//!
//! | module | what |
//! |---|---|
//! | `request` | requests, events and errors of clients |
//! | `operation` | operations and snapshots, and their encoding |
//! | `group` | one group: its members, and which of them are clients of this node |
//! | `state_machine` | handles operations, views and syncs |
//! | `client` | handles requests of clients |

mod client;
mod group;
mod operation;
mod request;
mod state_machine;

pub use cman_ipc::{GroupConfig, GroupEvent, GroupMessage};
pub(crate) use operation::{Membership, Operation};
pub use request::{GroupError, GroupRequest};
pub(crate) use state_machine::Groups;
