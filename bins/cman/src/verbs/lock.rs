//! The subcommands of `cman lock`. The cluster offers named locks, each of which one node holds at
//! a time. This file defines the arguments, and calls the implementations in [`crate::locks`].

use super::cli::Global;
use crate::locks::{ctdb, list, parse_name};
use clap::Subcommand;
use cman_client::locks::LockName;
use cman_tool_support::Failure;

#[derive(Subcommand, Debug)]
pub(super) enum LockVerb {
    /// Show who holds each lock, and who is waiting for it
    List,
    /// Act as the cluster mutex helper; called by Samba's CTDB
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
            Self::Ctdb { name } => ctdb::run(&global.common, &name),
        }
    }
}
