//! Services whose PostgreSQL database has a synchronous standby on a second node.
//! `docs/spec/postgresql.md` has the rules.
//!
//! [`crate::copies`] explains how a node proves that its copy has missed no commit. A synchronous
//! primary cannot acknowledge a commit without its standby, so no fencing is needed. The keeper
//! lets it *go alone* only after seizing the copy lock of the partner, and *pairs* it again when
//! the standby has caught up.
//!
//! | module | content |
//! |---|---|
//! | `interface` | the tasks that the keeper carries out, and what it reads |
//! | `replica` | the state machine of one copy: which task comes next |
//! | `synchrony` | when a primary goes alone, pairs again, and confirms its partner |
//! | `replay` | whether a standby can replay all that it has confirmed |
//! | `repair` | when a standby is started, rewound or copied anew |
//! | `report` | what the other nodes and the operator are told about the copy |
//! | `alarms` | the alarms about the two copies |
//! | [`settings`] | the settings that cman makes, and those that it cannot accept |

mod alarms;
mod interface;
mod repair;
mod replay;
mod replica;
mod report;
pub mod settings;
mod synchrony;
#[cfg(test)]
mod tests;

pub use interface::{
    Follower, InstanceFacts, PostgresqlInput, Reading, Record, RecordState, Replication, Role, Task,
};
pub(crate) use replica::Replica;
