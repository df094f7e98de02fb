//! The fixture for PostgreSQL as a service that fails over between two guests.
//!
//! A client on the host keeps inserting numbered rows through the address of the service, and
//! records which of them were acknowledged. After a failure, the database must still have each of
//! those rows. The *holder* is the guest on which the service runs.

use super::cluster::{COMMAND_MAX, Cluster, PAIR};
use anyhow::{Context, Result, bail};
use cman_e2e::{
    machines::{
        database::is_major_upgrade,
        sql_client::{CREATE_TABLE, SqlClient},
    },
    page::{self, Section},
};
use std::time::{Duration, Instant};

/// The guide that puts PostgreSQL on a shared disk.
pub(super) const DATABASE_PAGE: &str = "docs/manual/postgresql.md";
/// The partition that this guide creates for the database.
pub(super) const DATABASE_DISK: &str = "/dev/disk/by-partlabel/db";
/// The address of the service, which moves with it.
const ADDRESS: &str = "10.77.0.50:5432";

/// With a shared disk, the client runs in the network namespace of the third guest.
pub(super) const CLIENT: usize = 3;
/// Lets a client in that namespace log in without a password.
pub(super) const TRUST_CLIENT: &str =
    "sed -i '1i host all all 10.77.0.103/32 trust' /etc/postgresql/*/main/pg_hba.conf";

/// Returns the blocks of [`DATABASE_PAGE`] that set the database up. The major upgrade needs a
/// second version of PostgreSQL, and is tested on containers.
pub(super) fn database_setup() -> Result<Vec<Section>> {
    let mut sections = page::read(DATABASE_PAGE)?;
    sections.retain(|section| !is_major_upgrade(section));
    Ok(sections)
}

/// Goes before `/psql` or another program of PostgreSQL. It bypasses Debian's wrappers, which are
/// Perl scripts and take seconds to start in a guest.
pub(super) const AS_POSTGRES: &str = "cd / && runuser -u postgres -- /usr/lib/postgresql/*/bin";

/// The client connects anew for each row, and PostgreSQL starts a process for each connection. A
/// faster client would leave an emulated processor little time for anything else.
const ROW_INTERVAL: Duration = Duration::from_millis(700);

/// Prints a line for each part of the service that is active on a guest.
const PARTS: &str = "mountpoint -q /srv/db && echo mount; pidof -q postgres && echo server; true";

/// The database as its client sees it. By default no client runs.
#[derive(Debug, Default)]
pub(super) struct Database {
    client: Option<SqlClient>,
}

impl Database {
    /// Starts a client at full speed, in the namespace [`CLIENT`]. Its table must exist.
    pub(super) fn with_fast_client(cluster: &Cluster<'_>) -> Result<Self> {
        Ok(Self { client: Some(SqlClient::start(&cluster.lab, CLIENT, ADDRESS.parse()?)?) })
    }

    /// Creates an empty table, starts a slow client in the network namespace with the number
    /// `namespace`, and waits for its first row. Any earlier client must have been stopped.
    pub(super) fn start_client(
        &mut self,
        cluster: &mut Cluster<'_>,
        holder: usize,
        namespace: usize,
    ) -> Result<()> {
        query(cluster, holder, &format!("DROP TABLE IF EXISTS numbers; {CREATE_TABLE}"))?;
        let client = SqlClient::start_with_interval(
            &cluster.lab,
            namespace,
            ADDRESS.parse()?,
            ROW_INTERVAL,
        )?;
        self.client = Some(client);
        self.wait_for_row(cluster)
    }

    pub(super) fn stop_client(&mut self) {
        self.client = None;
    }

    /// Waits until a row that is sent from now on is acknowledged.
    pub(super) fn wait_for_row(&self, cluster: &mut Cluster<'_>) -> Result<()> {
        let now = Instant::now();
        let client = self.client()?;
        cluster.wait("the client writes", COMMAND_MAX, |_| Ok(client.has_written_since(now)))
    }

    /// Waits for a row, and returns the longest time without an acknowledgement since `moment`.
    pub(super) fn pause_since(
        &self,
        cluster: &mut Cluster<'_>,
        moment: Instant,
    ) -> Result<Duration> {
        self.wait_for_row(cluster)?;
        self.client()?.longest_gap_since(moment).context("the client wrote nothing")
    }

    /// Fails if an acknowledged row is lost, and otherwise returns their number. `run_query` gets
    /// the SQL that lists the stored rows, and returns its output.
    pub(super) fn check_rows(
        &self,
        run_query: impl FnOnce(&str) -> Result<String>,
    ) -> Result<usize> {
        self.client()?.check_rows(run_query)
    }

    fn client(&self) -> Result<&SqlClient> {
        self.client.as_ref().context("there is no client")
    }
}

/// Runs SQL on the holder, and returns the output of `psql`.
pub(super) fn query(cluster: &mut Cluster<'_>, holder: usize, sql: &str) -> Result<String> {
    cluster.run_on(holder, &format!("{AS_POSTGRES}/psql -qAtc '{sql}'"))
}

/// Returns the guest that has mounted the shared disk and runs the server. Both guests must be on,
/// and the other one must do neither.
pub(super) fn holder(cluster: &mut Cluster<'_>) -> Result<usize> {
    let parts = cluster.run(&PAIR, PARTS)?;
    match parts.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["mount\nserver\n", ""] => Ok(1),
        ["", "mount\nserver\n"] => Ok(2),
        _ => bail!("expected the database on one guest, found {parts:?}"),
    }
}
