//! `cman lock`.

use super::cli::Global;
use crate::locks::{ctdb, list, parse_name};
use clap::Subcommand;
use cman_cli::Failure;
use cman_client::locks::LockName;

#[derive(Subcommand, Debug)]
pub(super) enum LockVerb {
    /// Show the holders of all locks, and what the others wait for
    List,
    /// Be the cluster mutex helper of Samba's CTDB
    #[command(after_help = "In ctdb.conf:\n  cluster lock = !/usr/sbin/cman lock ctdb")]
    Ctdb {
        /// The name of the lock
        #[arg(default_value = "ctdb", value_parser = parse_name)]
        name: LockName,
    },
}

impl LockVerb {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::List => list::run(&global.common),
            Self::Ctdb { name } => ctdb::run(&global.common, || global.cluster(), &name),
        }
    }
}
