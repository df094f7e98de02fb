//! The two ways in which the cluster of a trial can keep its data, and what follows from each.

use super::observer::Trace;
use serde::Deserialize;

/// Where the database keeps its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Storage {
    /// On a disk that all machines see. Fencing keeps a second machine from writing to it.
    #[default]
    SharedDisk,
    /// On the first two machines, which each have a disk of their own. PostgreSQL runs on both and
    /// replicates between them, and nothing is fenced. A third machine only votes.
    Copies,
}

impl Storage {
    /// The page of the manual whose commands set the cluster up.
    pub(super) const fn guide(self) -> &'static str {
        match self {
            Self::SharedDisk => "docs/manual/postgresql.md",
            Self::Copies => "docs/manual/postgresql-pair.md",
        }
    }

    /// Where the file system of the database is mounted.
    pub(super) const fn mount_point(self) -> &'static str {
        match self {
            Self::SharedDisk => "/srv/db",
            Self::Copies => "/var/lib/postgresql",
        }
    }

    /// How many of a cluster's machines can run the database. They are the first ones.
    pub(super) const fn database_machines(self, machines: usize) -> usize {
        match self {
            Self::SharedDisk => machines,
            Self::Copies => 2,
        }
    }

    /// What exactly one machine of a healthy cluster has.
    pub(super) const fn exclusive_traces(self) -> &'static [Trace] {
        match self {
            Self::SharedDisk => &Trace::ALL,
            Self::Copies => &[Trace::Address, Trace::Job],
        }
    }

    /// What shows that a machine is the one that serves the clients.
    pub(super) const fn trace_of_holder(self) -> Trace {
        match self {
            Self::SharedDisk => Trace::Database,
            Self::Copies => Trace::Address,
        }
    }
}
