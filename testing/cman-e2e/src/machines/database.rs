//! PostgreSQL as its guide sets it up on n1 to n3, with a client on n4. It is judged by rows,
//! mounts and processes, so any cluster manager may run it.

use super::{
    Machines,
    overlaps::Reader,
    shared_disk::SharedDisk,
    sql_client::{CREATE_TABLE, SqlClient},
};
use crate::{
    lab::Lab,
    page::{self, Place},
};
use anyhow::{Context, Result, bail};
use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// The machines that may run the database.
pub const SERVERS: [usize; 3] = [1, 2, 3];
const CLIENT: usize = 4;

/// The mount and the process of a machine that runs the database.
pub const TRACES: [&str; 2] = ["/srv/db", "postgres"];

const GUIDE: &str = "docs/manual/postgresql.md";
const ADDRESS: &str = "10.77.0.50";

/// The limit of each wait, on a busy machine.
pub const WAIT_MAX: Duration = Duration::from_secs(120);

/// Gives the disk the name that the guide uses, and lets the client in without a password. The
/// first boot of a container enables the units for backups, which an installation does not.
const PREPARE: &str = "set -e
echo L /dev/disk/by-id/virtio-db - - - - /dev/shared >/etc/tmpfiles.d/db.conf
systemd-tmpfiles --create db.conf
echo 'host all all 10.77.0.4/32 trust' >>/etc/postgresql/17/main/pg_hba.conf
systemctl mask pg_receivewal@17-main pg_basebackup@.timer pg_compresswal@.timer pg_dump@.timer
chmod +x /usr/sbin/fence_mock";

/// The machines, their disk and the client.
#[derive(Debug)]
pub struct Database {
    client: SqlClient,
    /// All four machines.
    pub machines: Machines,
    _disk: SharedDisk,
}

impl Database {
    /// Boots the machines, and follows the guide until the data are on the disk. The servers have
    /// the fence agent `fence_mock`, and run no cluster manager.
    ///
    /// # Errors
    /// Fails when a machine does not boot, or a command fails.
    pub fn prepare(base: &Path) -> Result<Self> {
        let machines = Machines::new(Lab::new(CLIENT)?, base);
        machines.share_directory()?;
        machines.boot(&machines.all())?;
        machines.run_on(&machines.all(), "systemctl mask --no-reload --now corosync")?;
        let disk = SharedDisk::attach(&machines)?;
        for server in SERVERS {
            fs::write(machines.path(server, "usr/sbin/fence_mock")?, include_str!("fence_mock"))?;
        }
        machines.run_on(&SERVERS, PREPARE)?;
        let client = SqlClient::start(&machines.lab, CLIENT, format!("{ADDRESS}:5432").parse()?)?;
        let database = Self { client, machines, _disk: disk };
        database.follow("1.")?;
        database.follow("2.")?;
        Ok(database)
    }

    /// Forms a cluster of cman with the default times, and adds the service as the guide says.
    ///
    /// # Errors
    /// Fails when a command fails.
    pub fn start_cman(&self, package: &Path) -> Result<()> {
        let machines = &self.machines;
        machines.install(&SERVERS, package)?;
        let invitations = machines.run(1, "cman init alpha n1 n2 n3")?;
        let lines = invitations.lines().filter(|line| line.contains("cman join"));
        (2..).zip(lines).try_for_each(|(server, line)| machines.run(server, line).map(drop))?;
        machines.repeat(1, "test $(cman_tool nodes | grep -c ' M ') = 3", WAIT_MAX)?;
        for server in SERVERS {
            machines.run(1, &format!("cman fence add n{server} fence_mock plug=n{server}"))?;
        }
        self.follow("3.")
    }

    /// Runs the section of the guide whose title begins so, and confirms its questions.
    ///
    /// # Errors
    /// Fails without such a section, or when a command fails.
    pub fn follow(&self, title: &str) -> Result<()> {
        let section = page::read(GUIDE)?.into_iter().find(|it| it.title.starts_with(title));
        let section = section.with_context(|| format!("{GUIDE} has no section {title}"))?;
        let places = match section.place {
            Place::Every => SERVERS.to_vec(),
            Place::One(server) => vec![server],
        };
        let script = format!("cman() {{ command cman --yes \"$@\"; }}\n{}", section.typed(""));
        self.machines.run_on(&places, &script).map(drop)
    }

    /// Makes the table of the client, and waits for its first row.
    ///
    /// # Errors
    /// Fails when the database does not run.
    pub fn begin_writing(&self) -> Result<()> {
        self.query(CREATE_TABLE)?;
        self.wait_for_row()
    }

    fn query(&self, query: &str) -> Result<String> {
        self.machines.run(CLIENT, &format!("psql -h {ADDRESS} -U postgres -qAtc '{query}'"))
    }

    fn wait_for_row(&self) -> Result<()> {
        let now = Instant::now();
        self.machines.wait("the client writes", WAIT_MAX, || Ok(self.client.has_written_since(now)))
    }

    /// The machine that runs the database.
    ///
    /// # Errors
    /// Fails unless one machine has all [`TRACES`], and the others have none.
    pub fn holder(&self) -> Result<usize> {
        let found = SERVERS.into_iter().flat_map(|server| {
            let traces = Reader::new(&self.machines, server).traces();
            TRACES.into_iter().filter(move |it| traces.contains(*it)).map(move |it| (server, it))
        });
        match found.collect::<Vec<_>>()[..] {
            [(mounts, _), (runs, _)] if mounts == runs => Ok(runs),
            ref others => bail!("expected {TRACES:?} on one machine, found {others:?}"),
        }
    }

    /// Returns for how long the client cannot write because of an event. The database must have
    /// ended when `event` returns.
    ///
    /// # Errors
    /// Fails when the database does not return, runs twice, or lacks an acknowledged row.
    pub fn outage(&self, event: impl FnOnce() -> Result<()>) -> Result<Duration> {
        self.wait_for_row()?;
        let start = Instant::now();
        event()?;
        self.wait_for_row()?;
        let outage = self.client.longest_gap_since(start).context("the client wrote nothing")?;
        self.holder()?;
        self.check_rows().map(|_| outage)
    }

    /// Returns the number of acknowledged rows.
    ///
    /// # Errors
    /// Fails when the table lacks one of them.
    pub fn check_rows(&self) -> Result<usize> {
        self.client.check_rows(|query| self.query(query))
    }

    /// Kills all processes of the database.
    ///
    /// # Errors
    /// Fails when this machine has none.
    pub fn crash(&self, server: usize) -> Result<()> {
        self.machines.run(server, "pkill -KILL -x postgres").map(drop)
    }

    /// Ends a machine without a last packet. From then on its fencing succeeds.
    ///
    /// # Errors
    /// Fails when the machine is off.
    pub fn cut_power(&self, server: usize) -> Result<()> {
        // The network namespace outlives the machine, and would answer for its addresses.
        self.machines.lab.plug(server, false)?;
        self.machines.cut_power(server)?;
        self.machines.lab.ip(server, &["address", "flush", "to", ADDRESS])?;
        Ok(fs::write(self.off_mark(server), "")?)
    }

    /// Boots a machine after [`cut_power`](Self::cut_power).
    ///
    /// # Errors
    /// Fails when it was not off, or does not boot.
    pub fn restore_power(&self, server: usize) -> Result<()> {
        fs::remove_file(self.off_mark(server))?;
        self.machines.lab.plug(server, true)?;
        self.machines.boot(&[server])
    }

    fn off_mark(&self, server: usize) -> PathBuf {
        self.machines.shared().join(format!("n{server}.off"))
    }

    /// The journals of the servers that run, in the order of time.
    #[must_use]
    pub fn journals(&self) -> String {
        let script = "journalctl --quiet --output short-iso-precise";
        let journals = SERVERS.map(|server| self.machines.run(server, script).unwrap_or_default());
        let mut lines: Vec<_> = journals.iter().flat_map(|journal| journal.lines()).collect();
        lines.sort_unstable();
        lines.join("\n")
    }
}
