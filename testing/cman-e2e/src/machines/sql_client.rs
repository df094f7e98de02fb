//! A client that inserts rows into PostgreSQL all the time, and records which were acknowledged.
//! This shows how long a failover interrupts the database, and whether it loses rows.
//!
//! It speaks PostgreSQL's wire protocol itself. `psql` would take longer to start than to insert a
//! row, and its shortest timeout for a connection is 2 s.

use crate::lab::Lab;
use anyhow::{Context, Result, bail, ensure};
use std::{
    collections::BTreeSet,
    io::{BufReader, ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// The default pause between two rows.
const INTERVAL: Duration = Duration::from_millis(40);
/// TCP retransmits a lost SYN only after a second, which would add to the measured outage. So the
/// client gives up early, and tries again.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(50);
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long a [`SqlSession`] waits for its connection, and for each answer.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The statement that creates the client's table.
pub const CREATE_TABLE: &str = "CREATE TABLE numbers (number bigint PRIMARY KEY)";

/// The body of the startup message: version 3.0 of the protocol, and the user.
const STARTUP: &[u8] = b"\0\x03\0\0user\0postgres\0\0";
/// The end of the answer if the row was inserted, and no transaction is open.
const COMMITTED: &[u8] = b"INSERT 0 1\0Z\0\0\0\x05I";

#[derive(Clone, Copy, Debug)]
struct Row {
    number: u64,
    sent: Instant,
    acknowledged: Instant,
}

/// A client that ends when this is dropped. The server must trust it, and have its table.
#[derive(Debug)]
pub struct SqlClient {
    servers: Vec<SocketAddr>,
    rows: Arc<Mutex<Vec<Row>>>,
}

impl SqlClient {
    /// Starts a thread that inserts rows from the network of a test machine.
    pub fn start(lab: &Lab, machine: usize, server: SocketAddr) -> Result<Self> {
        Self::start_with_interval(lab, machine, server, INTERVAL)
    }

    /// Like [`Self::start`], but goes on to the next of these servers after each failure.
    pub fn start_with_any(lab: &Lab, machine: usize, servers: Vec<SocketAddr>) -> Result<Self> {
        Self::spawn(lab, machine, servers, INTERVAL)
    }

    /// Like [`Self::start`], with this pause between two rows.
    pub fn start_with_interval(
        lab: &Lab,
        machine: usize,
        server: SocketAddr,
        interval: Duration,
    ) -> Result<Self> {
        Self::spawn(lab, machine, vec![server], interval)
    }

    fn spawn(
        lab: &Lab,
        machine: usize,
        servers: Vec<SocketAddr>,
        interval: Duration,
    ) -> Result<Self> {
        let rows = Arc::default();
        let weak = Arc::downgrade(&rows);
        let mut next_servers = servers.clone();
        let write = move || {
            for number in 1.. {
                let Some(rows) = weak.upgrade() else { break };
                let sent = Instant::now();
                match insert(next_servers[0], number) {
                    Ok(acknowledged) => lock(&rows).push(Row { number, sent, acknowledged }),
                    Err(_) => next_servers.rotate_left(1),
                }
                thread::sleep(interval);
            }
        };
        lab.within(machine, || Ok(thread::spawn(write)))?;
        Ok(Self { servers, rows })
    }

    /// The addresses that the client tries.
    #[must_use]
    pub fn servers(&self) -> &[SocketAddr] {
        &self.servers
    }

    /// Whether a row that was sent after this moment is acknowledged.
    #[must_use]
    pub fn has_written_since(&self, moment: Instant) -> bool {
        lock(&self.rows).last().is_some_and(|row| row.sent > moment)
    }

    /// Returns the periods between two acknowledgements that ended after `moment`.
    #[must_use]
    pub fn gaps_since(&self, moment: Instant) -> Vec<Range<Instant>> {
        let rows = lock(&self.rows);
        let times = rows.iter().map(|row| row.acknowledged);
        let gaps = times.clone().zip(times.skip(1)).map(|(start, end)| start..end);
        gaps.filter(|gap| gap.end > moment).collect()
    }

    /// Returns the length of the longest of [`Self::gaps_since`].
    #[must_use]
    pub fn longest_gap_since(&self, moment: Instant) -> Option<Duration> {
        self.gaps_since(moment).into_iter().map(|gap| gap.end - gap.start).max()
    }

    /// Checks that the table has every acknowledged row, and returns their number. `run` must run a
    /// query and return its output.
    pub fn check_rows(&self, run: impl FnOnce(&str) -> Result<String>) -> Result<usize> {
        let acknowledged: Vec<_> = lock(&self.rows).iter().map(|row| row.number).collect();
        let stored = run("SELECT number FROM numbers")?;
        let stored = stored.lines().map(str::parse).collect::<Result<BTreeSet<u64>, _>>()?;
        let lost: Vec<_> = acknowledged.iter().filter(|row| !stored.contains(row)).collect();
        ensure!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
        Ok(acknowledged.len())
    }
}

/// A connection that stays open, as that of an application does. A restart of the server ends it.
#[derive(Debug)]
pub struct SqlSession(BufReader<TcpStream>);

impl SqlSession {
    /// Connects from the network of a machine.
    pub fn open(lab: &Lab, machine: usize, server: SocketAddr) -> Result<Self> {
        lab.within(machine, || Self::connect(server, SESSION_TIMEOUT, SESSION_TIMEOUT))
    }

    /// Connects from the network of this thread.
    pub fn connect(
        server: SocketAddr,
        connect_timeout: Duration,
        answer_timeout: Duration,
    ) -> Result<Self> {
        let stream = TcpStream::connect_timeout(&server, connect_timeout)?;
        stream.set_read_timeout(Some(answer_timeout))?;
        let mut session = Self(BufReader::new(stream));
        session.exchange(&message(b"", STARTUP)?)?;
        Ok(session)
    }

    /// Runs a query, to check that the session still works.
    pub fn check(&mut self) -> Result<()> {
        self.query("SELECT 1").map(drop)
    }

    /// Runs a statement whose result has at most one column, and returns its rows. When this
    /// returns, the statement has been committed. A warning counts as a failure.
    pub fn query(&mut self, statement: &str) -> Result<Vec<String>> {
        self.exchange(&message(b"Q", format!("{statement}\0").as_bytes())?)
    }

    /// Sends a request, and reads messages until the server is ready for the next one.
    fn exchange(&mut self, request: &[u8]) -> Result<Vec<String>> {
        // A row begins with the number of its columns, and the length of the first one.
        const ROW_HEADER_BYTES: usize = 6;

        self.0.get_mut().write_all(request)?;
        let mut rows = Vec::new();
        loop {
            let mut header = [0; 5];
            self.0.read_exact(&mut header).context("the server does not answer")?;
            let [kind, length @ ..] = header;
            let mut body =
                vec![0; usize::try_from(u32::from_be_bytes(length))?.saturating_sub(length.len())];
            self.0.read_exact(&mut body)?;

            match kind {
                b'Z' => return Ok(rows),
                b'D' => {
                    rows.push(String::from_utf8(body.split_off(ROW_HEADER_BYTES.min(body.len())))?)
                }
                b'E' => bail!(
                    "the server reports: {}",
                    String::from_utf8_lossy(&body).replace('\0', " ")
                ),
                // PostgreSQL only warns if it has stopped waiting for the standby during a commit.
                b'N' if body.split(|byte| *byte == 0).any(|field| field == b"VWARNING") => {
                    bail!("the server warns: {}", String::from_utf8_lossy(&body).replace('\0', " "))
                }
                _ => {}
            }
        }
    }
}

fn lock(rows: &Mutex<Vec<Row>>) -> MutexGuard<'_, Vec<Row>> {
    rows.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Connects, inserts one row, and disconnects. Returns the time of the acknowledgement.
fn insert(server: SocketAddr, number: u64) -> Result<Instant> {
    let query = format!("INSERT INTO numbers VALUES ({number})\0");
    // The messages Startup, Query and Terminate are sent in one go.
    let session = [message(b"", STARTUP)?, message(b"Q", query.as_bytes())?, message(b"X", b"")?];
    let mut stream = TcpStream::connect_timeout(&server, CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.write_all(&session.concat())?;
    await_acknowledgement(stream).context("the row is not acknowledged")
}

/// Reads until the connection ends, and returns when the acknowledgement arrived. If the server
/// dies right after it, the read only ends with a timeout, and that wait belongs to the outage.
fn await_acknowledgement(mut stream: impl Read) -> Option<Instant> {
    let mut answer = Vec::new();
    let mut buffer = [0; 1024];
    let mut acknowledged = None;
    loop {
        match stream.read(&mut buffer) {
            Ok(length @ 1..) => answer.extend_from_slice(&buffer[..length]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            _ => return acknowledged,
        }
        if answer.windows(COMMITTED.len()).any(|part| part == COMMITTED) {
            acknowledged.get_or_insert_with(Instant::now);
        }
    }
}

/// Frames a message. `kind` is its type byte, which the startup message does not have.
fn message(kind: &[u8], body: &[u8]) -> Result<Vec<u8>> {
    let length = u32::try_from(size_of::<u32>() + body.len())?;
    Ok([kind, &length.to_be_bytes(), body].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    /// A connection whose server has died. It notes when the wait for it began.
    struct Silent(Option<Instant>);

    impl Read for Silent {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            self.0 = Some(Instant::now());
            thread::sleep(Duration::from_millis(1));
            Err(ErrorKind::TimedOut.into())
        }
    }

    #[test]
    fn the_silence_after_an_acknowledgement_does_not_postpone_it() {
        let (first, second) = COMMITTED.split_at(5);
        let mut silent = Silent(None);
        assert_eq!(await_acknowledgement(first.chain(&mut silent)), None);

        let acknowledged = await_acknowledgement(first.chain(second).chain(&mut silent));
        assert!(acknowledged.unwrap() <= silent.0.unwrap());
    }
}
