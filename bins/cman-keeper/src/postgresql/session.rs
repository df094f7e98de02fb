//! A connection to the local server, through a `psql` that keeps running.
//!
//! A connection that stays open costs next to nothing, and still works when clients have used up
//! all others. Statements go through its standard input, so no secret is an argument of a process.

use super::{Result, instance::Instance, owner::cause_in, server::Postmaster};
use std::{
    io::{self, BufRead, BufReader, Write},
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::{Child, Stdio},
    time::Duration,
};

/// `psql` prints this after each answer.
const END: &str = "-- end of the answer --";

/// These override whatever the operator has set for the role or the database.
const OPTIONS: &str = "-c search_path=pg_catalog -c client_min_messages=error \
    -c statement_timeout=0 -c idle_session_timeout=0 -c default_transaction_read_only=off \
    -c log_statement=none -c log_min_duration_statement=-1 -c log_duration=off \
    -c log_min_duration_sample=-1 -c log_transaction_sample_rate=0 \
    -c log_min_error_statement=panic -c pg_stat_statements.track=none";

#[derive(Debug)]
pub(super) struct Session {
    psql: Child,
    stream: BufReader<UnixStream>,
}

impl Session {
    /// A failure to connect shows at the first query.
    pub(super) fn open(instance: &Instance, server: &Postmaster) -> Result<Self> {
        let start = || {
            let (ours, theirs) = UnixStream::pair()?;
            let stream = || theirs.try_clone().map(OwnedFd::from).map(Stdio::from);
            let psql = instance
                .tool("psql")
                .args(["--no-psqlrc", "--no-password", "--quiet", "--no-align", "--tuples-only"])
                .args(["--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse", "--dbname=postgres"])
                .args(["--host", &server.socket_directory, "--port", &server.port])
                .env("PGOPTIONS", OPTIONS)
                .env("PGAPPNAME", "cman")
                .env("PGCLIENTENCODING", "UTF8")
                .stdin(stream()?)
                .stdout(stream()?)
                .stderr(stream()?)
                .spawn()?;
            io::Result::Ok(Self { psql, stream: BufReader::new(ours) })
        };
        start().map_err(|error| format!("cannot run psql: {error}"))
    }

    /// Runs statements, each of which ends with a semicolon, and returns what they print. After an
    /// error, the session is of no further use.
    pub(super) fn query(&mut self, sql: &str, timeout: Duration) -> Result<String> {
        let mut answer = String::new();
        match self.exchange(sql, timeout, &mut answer) {
            Ok(()) => Ok(answer),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(format!("PostgreSQL has not answered within {} s", timeout.as_secs()))
            }
            Err(error) if answer.is_empty() => Err(format!("psql has ended: {error}")),
            Err(_) => Err(format!("PostgreSQL says: {}", cause_in(&answer))),
        }
    }

    fn exchange(&mut self, sql: &str, timeout: Duration, answer: &mut String) -> io::Result<()> {
        let socket = self.stream.get_mut();
        socket.set_read_timeout(Some(timeout))?;
        // If `psql` has ended, its last words are more useful than the error of this write.
        let _has_ended = socket.write_all(format!("{sql}\n\\echo {END}\n").as_bytes());

        loop {
            let mut line = Vec::new();
            if self.stream.read_until(b'\n', &mut line)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            if line.trim_ascii_end() == END.as_bytes() {
                answer.truncate(answer.trim_end().len());
                return Ok(());
            }
            answer.push_str(&String::from_utf8_lossy(&line));
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _has_ended = self.psql.kill();
        let _status = self.psql.wait();
    }
}
