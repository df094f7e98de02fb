//! Implements `cpg_iteration_*`: a program gets a snapshot of the groups and their members, and
//! reads it entry by entry.

use super::layouts::{Description, Name};
use crate::{
    error::{Error, Result},
    guard::lock,
    handle_table::Table,
};
use cman_client::{Connection, Socket, environment, ipc::ListedGroup};
use cman_types::GroupName;
use std::{sync::Mutex, vec::IntoIter};

/// The iterations of the process.
pub(super) static ITERATIONS: Table<Iteration> = Table::new();

/// The entries of a snapshot that the program has not read yet.
#[derive(Debug)]
pub(super) struct Iteration {
    /// The handle that it belongs to.
    pub(super) owner: u64,
    rest: Mutex<IntoIter<Description>>,
}

/// `cpg_iteration_type_t`
#[derive(Debug)]
pub(super) enum Selection {
    /// Each group once.
    Names,
    /// The members of one group.
    OneGroup(GroupName),
    /// The members of all groups.
    All,
}

impl Iteration {
    /// Requests the list from the daemon.
    pub(super) fn new(owner: u64, selection: &Selection) -> Result<Self> {
        let program = environment::program_name();
        let groups = Connection::open(&environment::run_dir(), Socket::Users, &program)
            .map_err(|error| Error::of_connecting(&error))?
            .groups()
            .map_err(|error| Error::of_request(&error))?;
        let entries: Vec<_> = groups.iter().flat_map(|group| entries(group, selection)).collect();
        Ok(Self { owner, rest: Mutex::new(entries.into_iter()) })
    }

    pub(super) fn next(&self) -> Result<Description> {
        lock(&self.rest).next().ok_or(Error::NO_SECTIONS)
    }
}

fn entries(listed: &ListedGroup, selection: &Selection) -> Vec<Description> {
    let group = Name::new(&listed.group);
    match selection {
        Selection::Names => vec![Description { group, nodeid: 0, pid: 0 }],
        Selection::OneGroup(wanted) if *wanted != listed.group => Vec::new(),
        Selection::OneGroup(_) | Selection::All => {
            let members = listed.members.iter();
            let entry = |member: &cman_types::Process| Description {
                group,
                nodeid: member.node.get(),
                pid: member.pid,
            };
            members.map(entry).collect()
        }
    }
}
