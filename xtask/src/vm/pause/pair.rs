//! The fixture of the suite `--pause`: two virtual machines, or *guests*, with PostgreSQL on a
//! shared disk, and a third one that acts as their hypervisor.
//!
//! The guests are set up with the commands that the manual's guide for PostgreSQL prints. The
//! *holder* is the guest on which the database runs.

use crate::vm::{
    cluster::{Cluster, PAIR},
    database::{self, CLIENT, DATABASE_DISK, Database, query},
};
use anyhow::Result;
use cman_e2e::page::Section;

/// The guest that acts as the hypervisor. The guide has two hypervisors, `host1` and `host2`, and
/// both names lead to this guest.
pub(super) const HYPERVISOR: usize = 3;

/// Whether the database runs, and has a standby that could take over.
const IS_READY: &str = r#"cman wait --fenced --timeout 5 && cman witness status &&
    cman service list | grep '^db  *running' &&
    cman service list --json | grep '"standby":."n'"#;

/// Prints the state and the log of a guest, after a scenario has failed.
const DIAGNOSTICS: &str = "set +e; cman status
    journalctl --no-pager --boot | grep -v qemu-ga | tail -n 80; true";

#[derive(Debug)]
pub(in crate::vm) struct HostedPair<'a, 'b> {
    pub(super) cluster: &'a mut Cluster<'b>,
    /// The guide's blocks of commands, which the set-up runs in order. The blocks that install
    /// packages are split off beforehand, and are not among them.
    pub(super) steps: Vec<Section>,
    database: Database,
}

impl<'a, 'b> HostedPair<'a, 'b> {
    pub(super) fn new(cluster: &'a mut Cluster<'b>, steps: Vec<Section>) -> Self {
        Self { cluster, steps, database: Database::default() }
    }

    /// Boots the guests that are off, and starts a new client with an empty table.
    pub(super) fn prepare(&mut self) -> Result<()> {
        self.database.stop_client();
        self.cluster.boot_missing()?;
        self.wait_until_ready()?;

        let holder = self.holder()?;
        self.database.start_client(self.cluster, holder, CLIENT)
    }

    /// Waits until both guests know that the database could fail over.
    pub(super) fn wait_until_ready(&mut self) -> Result<()> {
        self.cluster.wait_for(&PAIR, IS_READY)
    }

    /// Waits until cman reports that the database runs on this guest.
    pub(super) fn wait_for_database(&mut self, guest: usize) -> Result<()> {
        self.cluster.wait_for(&[guest], &format!("cman service list | grep 'running  *n{guest}'"))
    }

    /// The guest that runs the database. Fails unless both guests are on, and the other one neither
    /// has the disk mounted nor runs the server.
    pub(super) fn holder(&mut self) -> Result<usize> {
        database::holder(self.cluster)
    }

    /// Waits until a row that is sent from now on is acknowledged.
    pub(super) fn wait_for_row(&mut self) -> Result<()> {
        self.database.wait_for_row(self.cluster)
    }

    /// Returns the number of acknowledged rows. Fails unless this script prints each of them.
    pub(super) fn check_rows_in(&mut self, guest: usize, script: &str) -> Result<usize> {
        self.database.check_rows(|_| self.cluster.run_on(guest, script))
    }

    /// Returns the number of acknowledged rows. Fails if the database lacks one of them.
    pub(super) fn check_rows(&mut self, holder: usize) -> Result<usize> {
        self.database.check_rows(|text| query(self.cluster, holder, text))
    }

    /// Stops the client and the database.
    pub(super) fn stop_database(&mut self, holder: usize) -> Result<()> {
        self.database.stop_client();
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

    /// Gives the guests their watchdogs, which the guide leaves out for virtual machines.
    pub(super) fn load_watchdog_driver(&mut self) -> Result<()> {
        let load = "modprobe i6300esb; echo i6300esb >/etc/modules-load.d/watchdog.conf; sync";
        self.cluster.run(&PAIR, load).map(drop)
    }

    /// Prints the state of the two guests.
    pub(super) fn print_state(&mut self) {
        self.cluster.print_state(&PAIR, DIAGNOSTICS);
    }
}
