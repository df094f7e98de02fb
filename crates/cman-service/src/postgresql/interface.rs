//! What the state machine of a PostgreSQL copy asks the keeper to do, and what it learns in return.
//!
//! A *position* is a place in the write-ahead log (WAL), in bytes from its beginning.

use cman_config::{Config, ServiceConfig};
use cman_types::NodeId;
use core::fmt;
use serde::{Deserialize, Serialize};

/// How the two servers of a service replicate.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Replication {
    /// Only a copy whose [`Record`] has this number may be used.
    pub generation: u64,
    pub password: String,
    pub partner_host: String,
    /// The names or addresses of both nodes, in the same order on each.
    pub hosts: Vec<String>,
}

impl Replication {
    pub(crate) fn of(service: &ServiceConfig, config: &Config, partner: NodeId) -> Self {
        let host = |node: &NodeId| Some(config.node(*node)?.host().to_owned());
        Self {
            generation: service.generation,
            password: service.replication_password.clone(),
            partner_host: host(&partner).unwrap_or_default(),
            hosts: service.nodes.iter().filter_map(host).collect(),
        }
    }
}

/// Leaves out the password.
impl fmt::Debug for Replication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "generation {} with {}", self.generation, self.partner_host)
    }
}

/// What a node has stored about its copy, outside of the data directory (PG-02).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record {
    pub generation: u64,
    pub state: RecordState,
}

impl Record {
    /// The generation of a copy whose data directory was replaced by an older one. No service has
    /// it.
    pub const RESTORED: u64 = 0;
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RecordState {
    /// Commits do not wait for the partner, so only this copy is sure to have them all.
    Alone,
    /// Commits wait for the partner again, but it may still lack earlier ones.
    Pairing,
    /// This node has acknowledged no commit that the partner lacks.
    Paired,
    /// The data directory is being rewritten, and must not be started.
    Copying,
}

impl RecordState {
    pub const ALL: [Self; 4] = [Self::Alone, Self::Pairing, Self::Paired, Self::Copying];

    /// Whether this is the *mark*, which shows that the copy has every commit.
    #[must_use]
    pub const fn is_mark(self) -> bool {
        matches!(self, Self::Alone | Self::Pairing)
    }
}

/// What the server is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Role {
    /// It is not running.
    #[default]
    Down,
    /// It is running, but has not accepted a connection yet, or is shutting down.
    Starting,
    /// It is running, but does not answer.
    Silent,
    Standby,
    Primary,
}

/// The partner, as far as it streams from this server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Follower {
    /// The position up to which it has this server's WAL on its disk.
    pub flushed: u64,
    pub replayed: u64,
}

/// The state of the copy and its server at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reading {
    /// `None` if there is no record, or if it is about another database.
    pub record: Option<Record>,
    pub role: Role,
    /// The end of this copy's WAL. A standby knows it only after replaying all that it has.
    pub position: Option<u64>,
    /// A number that grows while the server replays WAL; `None` before it has begun to.
    pub replayed: Option<u64>,
    /// Whether the WAL between `replayed` and `position` is only the beginning of one record, which
    /// cannot be replayed, and is no part of an acknowledged commit.
    pub ends_in_partial_record: bool,
    /// Whether the replay has stopped, because it has found no further WAL.
    pub awaits_wal: bool,
    /// Whether this server streams from the partner, and is able to follow it.
    pub is_streaming: bool,
    pub follower: Option<Follower>,
    /// Whether the checkpoints that follow [`Task::Promote`] and [`Task::BeginPairing`] had ended
    /// before `position` was read.
    pub has_checkpointed: bool,
    /// Whether the replay can go on only after a restart, as when the primary has raised
    /// `max_connections`.
    pub needs_restart: bool,
    /// Why synchronous replication cannot be relied on, or why the server does not answer.
    pub problem: Option<String>,
    pub warnings: Vec<String>,
}

/// One piece of work on the copy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Task {
    /// Does nothing before the reading.
    Read,
    /// Stores [`RecordState::Alone`] under the present generation, and installs cman's settings.
    Adopt,
    /// Has the server started as a standby, without waiting for that.
    Start,
    /// Stops the server. An orderly stop first sends all WAL to the partner.
    Stop { is_orderly: bool },
    /// Stores [`RecordState::Alone`], after which the server waits for no standby.
    GoAlone,
    /// Ends the transactions on a standby, because they can hold up its replay.
    EndQueries,
    /// Makes the standby a primary, and begins the checkpoints.
    Promote,
    /// Stores [`RecordState::Pairing`], after which commits wait, and begins the checkpoints.
    BeginPairing,
    /// Stores [`RecordState::Paired`].
    FinishPairing,
    /// Undoes the WAL that the partner does not have. It changes nothing unless it reaches the
    /// partner.
    Rewind,
    /// Replaces the data directory by a new copy of the partner's.
    Copy,
    /// Deletes the data directory that [`Self::Copy`] has replaced, unless that was foreign.
    DeleteReplaced,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PostgresqlInput {
    /// [`Task::Copy`] has copied this percentage.
    Progress(u8),
    /// The task has ended. The error of the reading says why the instance cannot be examined.
    Done { outcome: Result<(), String>, reading: Result<Reading, String> },
}

/// What a command compares between the two nodes before it makes them a pair.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InstanceFacts {
    pub architecture: String,
    pub port: u16,
    pub data_directory: String,
    /// The size of the data directory; `None` if there is none.
    pub data_bytes: Option<u64>,
    /// Whether anybody has created a table or a database there.
    pub has_user_data: bool,
    /// The free space beside it.
    pub free_bytes: u64,
    /// A hash of `pg_hba.conf`.
    pub access_rules: u64,
}
