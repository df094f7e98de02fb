//! The client of the trial, whose history is what the judge relies on.
//!
//! It keeps inserting numbered rows through the address of the service, and records each one that
//! the database has acknowledged. When its connection fails or an answer is late, it connects anew.
//!
//! With two copies, each of their machines also has a *direct* client. It connects to the machine's
//! own address, and writes whenever that server takes itself for the primary. So it tests what the
//! address of the service would hide: that a former primary acknowledges nothing.

use super::testbed::Settings;
use crate::machines::sql_client::SqlSession;
use anyhow::{Context, Result};
use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::sleep,
    time::{Duration, Instant},
};

const PORT: u16 = 5432;

/// The pause after a row is four times as long as the row has taken, within these bounds. So the
/// client does not overload a slow machine.
const PAUSE_MIN: Duration = Duration::from_millis(40);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Each client takes the numbers of its rows from a range of this size.
const NUMBERS_PER_CLIENT: u64 = 1_000_000_000;

/// The time limit of the judge's own queries.
const QUERY_MAX: Duration = Duration::from_secs(120);

/// Names the server at the other end of a connection, by its host and the time of its start.
const SERVER_NAME: &str = "SELECT rtrim(pg_read_file('/proc/sys/kernel/hostname'), E'\\n')
    || ' ' || pg_postmaster_start_time()";

/// A row that the database has acknowledged.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) number: u64,
    pub(super) sent: Instant,
    pub(super) acknowledged: Instant,
    /// The server that has acknowledged it. Each start of PostgreSQL is another server.
    pub(super) server: Arc<str>,
}

/// What a client's commits wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Commits {
    /// For all that the server is configured to wait for.
    Synchronous,
    /// Only for the disk of the primary. A failover then loses rows, which the judge must notice.
    Asynchronous,
}

#[derive(Debug)]
pub(super) struct Client {
    address: SocketAddr,
    /// The machine of a direct client.
    machine: Option<usize>,
    commits: Commits,
    /// The allowance shows how slow the machines are, so all timeouts are fractions of it.
    allowance: Duration,
    rows: Mutex<Vec<Row>>,
    is_stopped: AtomicBool,
}

impl Client {
    /// The client that uses the address of the service.
    pub(super) fn new(settings: &Settings, commits: Commits) -> Self {
        Self {
            address: (settings.address, PORT).into(),
            machine: None,
            commits,
            allowance: settings.allowance,
            rows: Mutex::default(),
            is_stopped: AtomicBool::new(false),
        }
    }

    /// The direct client of the machine that has this address.
    pub(super) fn direct(
        settings: &Settings,
        commits: Commits,
        machine: usize,
        address: Ipv4Addr,
    ) -> Self {
        Self {
            address: (address, PORT).into(),
            machine: Some(machine),
            ..Self::new(settings, commits)
        }
    }

    /// Opens a session that is independent of the one which writes the rows.
    pub(super) fn open_session(&self) -> Result<SqlSession> {
        SqlSession::connect(self.address, self.allowance, QUERY_MAX)
    }

    /// Writes rows until [`Self::stop`] is called. The table must exist.
    pub(super) fn write(&self) {
        let range = self.machine.unwrap_or_default() as u64;
        let mut numbers = range * NUMBERS_PER_CLIENT + 1..;
        while !self.is_stopped.load(Ordering::Relaxed) {
            let _has_failed = self.write_in_one_session(&mut numbers);
            sleep(self.pause_min());
        }
    }

    /// No outage is measured by a direct client, so it can spare the machines.
    const fn pause_min(&self) -> Duration {
        if self.machine.is_some() { PAUSE_MAX } else { PAUSE_MIN }
    }

    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// A number is used only once, because a row that was not acknowledged may still have been
    /// stored.
    fn write_in_one_session(&self, numbers: &mut impl Iterator<Item = u64>) -> Result<()> {
        // TCP repeats a lost request for a connection only after a second, which would add to an
        // outage. So the client gives up early, and tries again itself.
        let mut session =
            SqlSession::connect(self.address, self.allowance / 60, self.allowance / 2)?;
        let server: Arc<str> = session.query(SERVER_NAME)?.concat().into();
        if self.commits == Commits::Asynchronous {
            session.query("SET synchronous_commit = local")?;
        }
        // A promotion leaves the session open, and a demotion ends it.
        while self.machine.is_some() && session.query("SELECT pg_is_in_recovery()")? == ["t"] {
            if self.is_stopped.load(Ordering::Relaxed) {
                return Ok(());
            }
            sleep(PAUSE_MAX);
        }

        while !self.is_stopped.load(Ordering::Relaxed) {
            let number = numbers.next().context("no number is left")?;
            let sent = Instant::now();
            session.query(&format!("INSERT INTO numbers VALUES ({number})"))?;
            self.rows().push(Row {
                number,
                sent,
                acknowledged: Instant::now(),
                server: Arc::clone(&server),
            });
            sleep((4 * sent.elapsed()).clamp(self.pause_min(), PAUSE_MAX));
        }
        Ok(())
    }

    /// The acknowledged rows, oldest first.
    pub(super) fn rows(&self) -> MutexGuard<'_, Vec<Row>> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a row that was sent after this moment has been acknowledged.
    pub(super) fn has_written_since(&self, moment: Instant) -> bool {
        self.rows().last().is_some_and(|row| row.sent > moment)
    }

    /// The times without an acknowledgement that have ended after this moment. A gap of less than a
    /// twelfth of the allowance is only a slow row.
    pub(super) fn outages_since(&self, moment: Instant) -> Vec<Range<Instant>> {
        let rows = self.rows();
        let gaps = rows.windows(2).map(|pair| pair[0].acknowledged..pair[1].acknowledged);
        gaps.filter(|gap| gap.end > moment && gap.end - gap.start >= self.allowance / 12).collect()
    }

    /// The longest time between two acknowledgements that has ended after this moment.
    pub(super) fn longest_gap_since(&self, moment: Instant) -> Duration {
        let rows = self.rows();
        let recent = rows.windows(2).filter(|pair| pair[1].acknowledged > moment);
        recent.map(|pair| pair[1].acknowledged - pair[0].acknowledged).max().unwrap_or_default()
    }

    /// The time since the last acknowledgement.
    pub(super) fn present_gap(&self) -> Duration {
        self.rows().last().map(|row| row.acknowledged.elapsed()).unwrap_or_default()
    }

    /// Asks the database for the numbers of its rows.
    pub(super) fn stored_rows(&self) -> Result<BTreeSet<u64>> {
        let stored = self.open_session()?.query("SELECT number FROM numbers")?;
        Ok(stored.iter().map(|number| number.parse()).collect::<Result<_, _>>()?)
    }
}
