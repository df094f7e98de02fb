//! The guests, the bucket of their witness, and the client.
//!
//! What counts is what the client, the kernels and the lists of processes show. cman is only asked
//! whether it is ready for the next fault, and what it tells the operator.

use super::guide::Guide;
use crate::vm::cluster::{COMMAND_MAX, Cluster, GUESTS, PAIR};
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{
    lab::Lab,
    machines::sql_client::{CREATE_TABLE, SqlClient},
    page::FAKE_MAIL,
    witness::{Kind, Process, relay::Relay, servers},
};
use std::{
    fs,
    time::{Duration, Instant},
};

/// The node of the lab that has no guest. The bucket and the client are there.
pub(in crate::vm) const OUTSIDE: usize = GUESTS + 1;

const DATABASE: &str = "10.77.0.50:5432";
/// PostgreSQL starts a process for each row. A faster client would leave an emulated processor no
/// time for anything else.
const ROW_INTERVAL: Duration = Duration::from_millis(700);
const REPLICATION_PORT: u16 = 7788;

/// Prints the parts of the database that a guest has.
const PARTS: &str = "grep -qs ro:Primary /proc/drbd && echo primary
    grep -q ' /srv/db ' /proc/mounts && echo mount
    pidof -q postgres && echo server; true";
const ALL_PARTS: &str = "primary\nmount\nserver\n";
/// Prints how often a guest has become primary since its boot, however briefly.
const COUNT_PROMOTIONS: &str = "dmesg | grep -c 'role( Secondary -> Primary )' || true";
const IS_IN_SYNC: &str = "grep -qs 'cs:Connected .* ds:UpToDate/UpToDate' /proc/drbd";
pub(super) const IS_ALONE: &str = "grep -qs 'ro:Primary/.* ds:UpToDate/Outdated' /proc/drbd";

/// What explains a failure.
const STATE: &str = "set +e; cat /proc/drbd; cman status
    journalctl --no-pager --boot | grep -v qemu-ga | tail -n 80; true";

/// A keeper that may start the database does so within a few seconds.
const WATCH: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(in crate::vm) struct Site<'a, 'b> {
    pub(super) cluster: &'a mut Cluster<'b>,
    pub(super) guide: Guide,
    client: Option<SqlClient>,
    _bucket: (Relay, Process),
}

impl<'a, 'b> Site<'a, 'b> {
    /// Starts the server of the bucket.
    pub(super) fn new(cluster: &'a mut Cluster<'b>, guide: Guide) -> Result<Self> {
        // The lab has given this node the hardware addresses of the other nodes, but their guests
        // have addresses of their own.
        cluster.lab.ip(OUTSIDE, &["neighbour", "flush", "dev", "eth0", "nud", "all"])?;
        let (server, _) = servers::start(&cluster.lab, OUTSIDE, Kind::Minio)?;
        let relay = Relay::start(&cluster.lab, OUTSIDE)?;
        Ok(Self { cluster, guide, client: None, _bucket: (relay, server) })
    }

    /// Gives bare guests what the guide expects of its reader, and lets the client in. Their logs
    /// survive a reset from now on.
    pub(super) fn furnish(&mut self, guests: &[usize]) -> Result<()> {
        let keys = fs::read_to_string(self.cluster.lab.directory().join("keys.txt"))?;
        let outside = Lab::address(OUTSIDE);
        let script = format!(
            "echo {outside} nas >>/etc/hosts
            echo '{keys}' >keys.txt
            sed -i '1i host all all {outside}/32 trust' /etc/postgresql/*/main/pg_hba.conf
            mkdir /var/log/journal; journalctl --flush
            {FAKE_MAIL}"
        );
        self.cluster.run(guests, &script).map(drop)
    }

    /// Runs the commands below a heading of the guide.
    pub(super) fn follow(&mut self, heading: &str) -> Result<()> {
        self.guide.blocks(heading)?.iter().try_for_each(|block| self.cluster.follow(block))
    }

    /// Repairs what an earlier scenario has left, and starts a new client with the database on n1.
    pub(super) fn prepare(&mut self) -> Result<()> {
        self.client = None;
        self.recover()?;
        self.move_to(1)?;
        self.start_client()
    }

    /// Ends all faults of the network, boots the guests that are off, and waits until either of the
    /// two could take over.
    pub(super) fn recover(&mut self) -> Result<()> {
        self.cluster.lab.heal()?;
        self.mend_replication()?;
        self.cluster.boot_missing()?;
        PAIR.into_iter().try_for_each(|guest| self.wait_for(guest, IS_IN_SYNC))?;
        PAIR.into_iter().try_for_each(|guest| self.wait_for(guest, "cman check"))
    }

    /// Repeats a command on a guest until it succeeds.
    pub(super) fn wait_for(&mut self, guest: usize, command: &str) -> Result<()> {
        self.cluster.wait_for(&[guest], command)
    }

    /// Waits until a guest is primary, and DRBD lets it write without its peer.
    pub(super) fn wait_until_alone(&mut self, guest: usize) -> Result<()> {
        self.cluster.run_on(guest, &format!("until {IS_ALONE}; do sleep 0.3; done")).map(drop)
    }

    pub(super) fn is_on(&self, guest: usize) -> bool {
        self.cluster.power.process(guest).is_some()
    }

    pub(super) fn move_to(&mut self, guest: usize) -> Result<()> {
        self.cluster.run_on(guest, &format!("cman --yes service move db n{guest}"))?;
        self.expect_primary(guest)
    }

    /// Drops the packets of DRBD, and no others.
    pub(super) fn cut_replication(&self) -> Result<()> {
        let port = REPLICATION_PORT;
        self.cluster.set_filter(1, &format!("tcp dport {port} drop; tcp sport {port} drop;"))
    }

    pub(super) fn mend_replication(&self) -> Result<()> {
        self.cluster.set_filter(1, "")
    }

    /// The guest that runs the database. No other one may have any part of it.
    pub(super) fn primary(&mut self) -> Result<usize> {
        let guests: Vec<_> = PAIR.into_iter().filter(|guest| self.is_on(*guest)).collect();
        let mut found: Vec<_> = guests.iter().zip(self.cluster.run(&guests, PARTS)?).collect();
        found.retain(|(_, parts)| !parts.is_empty());
        match &found[..] {
            [(guest, parts)] if parts == ALL_PARTS => Ok(**guest),
            _ => bail!("expected the database on one guest, found {found:?}"),
        }
    }

    pub(super) fn expect_primary(&mut self, guest: usize) -> Result<()> {
        let primary = self.primary()?;
        ensure!(primary == guest, "the database is on n{primary} instead of n{guest}");
        Ok(())
    }

    /// How often a guest has become primary since its boot.
    pub(super) fn promotions(&mut self, guest: usize) -> Result<u32> {
        Ok(self.cluster.run_on(guest, COUNT_PROMOTIONS)?.trim().parse()?)
    }

    /// Fails if the only guest that is on starts any part of the database in the near future.
    pub(super) fn expect_no_start(&mut self, guest: usize, promotions: u32) -> Result<()> {
        // Without these two, nothing would start anyway.
        self.wait_for(guest, "systemctl is-active cman-services && grep cs: /proc/drbd")?;
        self.cluster.pass(WATCH)?;
        ensure!(self.promotions(guest)? == promotions, "n{guest} has become primary");
        let parts = self.cluster.run_on(guest, PARTS)?;
        ensure!(parts.is_empty(), "n{guest} has started parts of the database: {parts:?}");
        Ok(())
    }

    /// Prints what an operator sees, and returns it.
    pub(super) fn show_status(&mut self, guest: usize, situation: &str) -> Result<String> {
        let status = self.cluster.run_on(guest, "cman status || true")?;
        println!("  `cman status` on n{guest}, {situation}:");
        status.lines().for_each(|line| println!("    {line}"));
        Ok(status)
    }

    /// The same, but the status must contain these words.
    pub(super) fn expect_status(
        &mut self,
        guest: usize,
        situation: &str,
        words: &str,
    ) -> Result<()> {
        let status = self.show_status(guest, situation)?;
        let unwrapped = status.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(unwrapped.contains(words), "{situation}, the status lacks \"{words}\"");
        Ok(())
    }

    pub(super) fn query(&mut self, text: &str) -> Result<String> {
        let primary = self.primary()?;
        // Debian's `psql` is a Perl script, which takes seconds to start here.
        let psql = "runuser -u postgres -- /usr/lib/postgresql/*/bin/psql";
        self.cluster.run_on(primary, &format!("cd / && {psql} -qAtc '{text}'"))
    }

    /// Replaces the client and its table by new ones, and waits for the first row.
    pub(super) fn start_client(&mut self) -> Result<()> {
        self.client = None;
        self.query(&format!("DROP TABLE IF EXISTS numbers; {CREATE_TABLE}"))?;
        let (lab, server) = (&self.cluster.lab, DATABASE.parse()?);
        self.client = Some(SqlClient::start_with_interval(lab, OUTSIDE, server, ROW_INTERVAL)?);
        self.wait_for_row()
    }

    /// Waits until a row that is sent from now on is acknowledged.
    pub(super) fn wait_for_row(&mut self) -> Result<()> {
        let (now, client) = (Instant::now(), self.client.as_ref().context("there is no client")?);
        self.cluster.wait("the client writes", COMMAND_MAX, |_| Ok(client.has_written_since(now)))
    }

    /// Waits for a row, and returns the client's longest pause since this moment.
    pub(super) fn pause_since(&mut self, moment: Instant) -> Result<Duration> {
        self.wait_for_row()?;
        let pause = self.client.as_ref().and_then(|client| client.longest_gap_since(moment));
        pause.context("the client wrote nothing")
    }

    /// Returns the number of acknowledged rows. Fails if the database lacks one of them.
    pub(super) fn check_rows(&mut self) -> Result<usize> {
        self.wait_for_row()?;
        let client = self.client.take().context("there is no client")?;
        let rows = client.check_rows(|text| self.query(text));
        self.client = Some(client);
        rows
    }

    /// Prints the state of the two guests.
    pub(super) fn print_state(&mut self) {
        self.cluster.print_state(&PAIR, STATE);
    }
}
