//! The guests, their database and the client.

use crate::vm::{
    cluster::{COMMAND_MAX, Cluster, PAIR},
    shared_disk::{CLIENT, DATABASE, DATABASE_DISK, holder},
};
use anyhow::{Context, Result};
use cman_e2e::{
    machines::sql_client::{CREATE_TABLE, SqlClient},
    page::Section,
};
use std::time::{Duration, Instant};

/// The guest that the other two know as `host1` and `host2`.
pub(super) const HYPERVISOR: usize = 3;

/// Goes before the name of a program of PostgreSQL. Debian's wrappers for them are Perl scripts,
/// which take seconds to start here.
pub(super) const AS_POSTGRES: &str = "cd / && runuser -u postgres -- /usr/lib/postgresql/*/bin";

/// PostgreSQL starts a process for each row. A faster client would leave an emulated processor no
/// time for anything else.
const ROW_INTERVAL: Duration = Duration::from_millis(700);

/// Whether the database runs, and has a standby that could take over.
const IS_READY: &str = r#"cman wait --fenced --timeout 5 && cman witness status &&
    cman service list | grep '^db  *running' &&
    cman service list --json | grep '"standby":."n'"#;

/// What explains a failure.
const STATE: &str = "set +e; cman status
    journalctl --no-pager --boot | grep -v qemu-ga | tail -n 80; true";

/// The guest that is not this one.
pub(super) const fn partner_of(guest: usize) -> usize {
    if guest == 1 { 2 } else { 1 }
}

#[derive(Debug)]
pub(in crate::vm) struct Site<'a, 'b> {
    pub(super) cluster: &'a mut Cluster<'b>,
    /// The blocks of the guide that install no package.
    pub(super) steps: Vec<Section>,
    client: Option<SqlClient>,
}

impl<'a, 'b> Site<'a, 'b> {
    pub(super) const fn new(cluster: &'a mut Cluster<'b>, steps: Vec<Section>) -> Self {
        Self { cluster, steps, client: None }
    }

    /// Boots the guests that are off, and starts a new client with an empty table.
    pub(super) fn prepare(&mut self) -> Result<()> {
        self.client = None;
        self.cluster.boot_missing()?;
        self.wait_until_ready()?;

        let holder = self.holder()?;
        query(self.cluster, holder, &format!("DROP TABLE IF EXISTS numbers; {CREATE_TABLE}"))?;
        let lab = &self.cluster.lab;
        let client = SqlClient::start_with_interval(lab, CLIENT, DATABASE.parse()?, ROW_INTERVAL)?;
        self.client = Some(client);
        self.wait_for_row()
    }

    /// Waits until both guests know that the database could fail over.
    pub(super) fn wait_until_ready(&mut self) -> Result<()> {
        self.cluster.wait_for(&PAIR, IS_READY)
    }

    /// Waits until cman reports that the database runs on this guest.
    pub(super) fn wait_for_database(&mut self, guest: usize) -> Result<()> {
        self.cluster.wait_for(&[guest], &format!("cman service list | grep 'running  *n{guest}'"))
    }

    /// The guest that runs the database. Both must be on, and only one may have any part of it.
    pub(super) fn holder(&mut self) -> Result<usize> {
        holder(self.cluster)
    }

    pub(super) fn is_on(&self, guest: usize) -> bool {
        self.cluster.power.process(guest).is_some()
    }

    /// Waits until a row that is sent from now on is acknowledged.
    pub(super) fn wait_for_row(&mut self) -> Result<()> {
        let now = Instant::now();
        let client = self.client.as_ref().context("there is no client")?;
        self.cluster.wait("the client writes", COMMAND_MAX, |_| Ok(client.has_written_since(now)))
    }

    /// Returns the number of acknowledged rows. Fails unless this script prints each of them.
    pub(super) fn check_rows_in(&mut self, guest: usize, script: &str) -> Result<usize> {
        let client = self.client.as_ref().context("there is no client")?;
        client.check_rows(|_| self.cluster.run_on(guest, script))
    }

    /// Returns the number of acknowledged rows. Fails if the database lacks one of them.
    pub(super) fn check_rows(&mut self, holder: usize) -> Result<usize> {
        let client = self.client.as_ref().context("there is no client")?;
        client.check_rows(|text| query(self.cluster, holder, text))
    }

    /// Stops the client and the database.
    pub(super) fn stop_database(&mut self, holder: usize) -> Result<()> {
        self.client = None;
        self.cluster.run_on(holder, "cman --yes service stop db").map(drop)
    }

    /// Fails if `fsck` finds any damage. The database must be stopped.
    pub(super) fn check_file_system(&mut self, guest: usize) -> Result<()> {
        let check = format!("blockdev --flushbufs {DATABASE_DISK}; fsck.ext4 -fn {DATABASE_DISK}");
        self.cluster.run_on(guest, &check).map(drop)
    }

    /// Starts the database again. That may need several attempts after the disk was mounted by
    /// hand, because cman does not notice the unmount at once.
    pub(super) fn start_database(&mut self, guest: usize) -> Result<()> {
        self.cluster.wait_for(&[guest], "cman service start db")
    }

    /// Prints the state of the two guests.
    pub(super) fn print_state(&mut self) {
        self.cluster.print_state(&PAIR, STATE);
    }
}

fn query(cluster: &mut Cluster<'_>, holder: usize, text: &str) -> Result<String> {
    cluster.run_on(holder, &format!("{AS_POSTGRES}/psql -qAtc '{text}'"))
}
