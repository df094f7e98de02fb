//! The two things for which the supervisor of `libsam` needs the cluster's daemon.
//!
//! It can watch quorum, so that the program runs only while the node has it. And it can publish the
//! program's state in the daemon's key map, where other programs monitor it.

use super::Policy;
use crate::{
    connection::{Connection, Received},
    error::{Error, Result},
    key_requests::{TEXT, UINT64},
};
use cman_client::ipc::{CorosyncEvent, CorosyncRequest, Message, Request};
use rustix::time::{ClockId, clock_gettime};
use std::{
    os::fd::{AsFd, BorrowedFd},
    time::Duration,
};

/// Whether this node has quorum.
#[derive(Debug)]
pub(super) struct Quorum {
    /// `None` when the daemon has ended.
    connection: Option<Connection>,
    is_quorate: bool,
}

impl Quorum {
    /// Connects to the daemon.
    pub(super) fn watch() -> Result<Self> {
        let connection = Connection::open("libsam")?;
        let request = CorosyncRequest::TrackQuorum {
            nodes: false,
            votes: false,
            current: true,
            changes: true,
        };
        connection.execute(Request::Corosync(request))?;
        Ok(Self { connection: Some(connection), is_quorate: false })
    }

    /// Receives changes. Returns whether there were any.
    pub(super) fn update(&mut self) -> bool {
        let mut is_new = false;
        while let Some(connection) = &self.connection {
            match connection.receive() {
                Ok(Received::Message(Message::Corosync(CorosyncEvent::Quorum {
                    quorate, ..
                }))) => {
                    self.is_quorate = quorate;
                    is_new = true;
                }
                Ok(Received::Message(_)) => {}
                Ok(Received::Nothing | Received::ClosedByProgram) => break,
                Err(_) => {
                    self.connection = None;
                    self.is_quorate = false;
                    is_new = true;
                }
            }
        }
        is_new
    }

    /// Whether this node has quorum. Fails when the daemon has ended.
    pub(super) fn is_quorate(&self) -> Result<bool> {
        if self.connection.is_some() { Ok(self.is_quorate) } else { Err(Error::LIBRARY) }
    }

    /// The descriptor that is readable when quorum has changed.
    pub(super) fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.connection.as_ref().map(AsFd::as_fd)
    }
}

/// The keys below `resources.process.PID.` that describe the supervised program.
#[derive(Debug)]
pub(super) struct Keys {
    connection: Connection,
    prefix: String,
}

impl Keys {
    /// Connects to the daemon, and writes how the program is supervised.
    pub(super) fn create(policy: Policy) -> Result<Self> {
        let connection = Connection::open("libsam")?;
        let prefix = format!("resources.process.{}.", std::process::id());
        let keys = Self { connection, prefix };
        let recovery = if policy.restarts { "restart" } else { "quit" };
        keys.write("recovery", TEXT, recovery.as_bytes())?;
        let interval_ms = policy.interval.unwrap_or_default().as_millis();
        let interval_ms = u64::try_from(interval_ms).unwrap_or(u64::MAX);
        keys.write("poll_period", UINT64, &interval_ms.to_ne_bytes())?;
        Ok(keys)
    }

    /// Writes the state of the program.
    pub(super) fn write_state(&self, state: &str) -> Result<()> {
        self.write("state", TEXT, state.as_bytes())
    }

    /// Writes the time of the last heartbeat of the program: now.
    pub(super) fn write_time(&self) -> Result<()> {
        let now = clock_gettime(ClockId::Monotonic);
        let now = Duration::try_from(now).unwrap_or_default().as_nanos();
        let now = u64::try_from(now).unwrap_or(u64::MAX);
        self.write("last_updated", UINT64, &now.to_ne_bytes())
    }

    /// Deletes all keys of the program.
    pub(super) fn delete(&self) -> Result<()> {
        while let Some(entry) = self.connection.next_key(self.prefix.clone(), String::new())? {
            self.connection.delete_key(entry.key)?;
        }
        Ok(())
    }

    fn write(&self, name: &str, kind: u8, bytes: &[u8]) -> Result<()> {
        self.connection.set_key(format!("{}{name}", self.prefix), kind, bytes)
    }
}
