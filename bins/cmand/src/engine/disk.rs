//! Writes the persistent state of the cluster protocol on a thread of its own, so that a slow disk
//! cannot delay the protocol. The *engine thread*, which runs the protocol, is told when a write is
//! complete.
//!
//! There are two files. The *state* has the votes and the counters that must survive a restart. The
//! *memory* has what this node knows about fencing, such as which machines may still be writing to
//! shared storage.

use crate::{
    engine::{EngineCommand, EngineHandle},
    state_dir::{StateDir, StateDirError, StateWriter},
};
use bytes::Bytes;
use cman_io::{disk_thread::DiskThread, state_file::StoredState};
use std::io;

/// The newest contents of both files, each with the number of the request to write it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Stored {
    pub(crate) memory: Option<(u64, Bytes)>,
    pub(crate) state: Option<(u64, StoredState)>,
}

impl Stored {
    /// Gives the state a new number, so that it is written and confirmed even if it is unchanged.
    pub(crate) fn set_state(&mut self, state: StoredState) {
        let number = self.state.as_ref().map_or(0, |(last, _)| last + 1);
        self.state = Some((number, state));
    }
}

struct Disk {
    writer: StateWriter,
    engine: EngineHandle,
    cluster: u64,
    written: Stored,
}

impl Disk {
    /// Writes the files that have changed.
    ///
    /// The memory is written first. New votes in the state may create a new majority, and that
    /// majority must know everything about fencing that the old one knew (FR-19).
    fn write(&mut self, wanted: &Stored) -> Result<(), StateDirError> {
        let memory_error = self.write_memory(wanted)?;
        if let Some((_, state)) = &wanted.state
            && wanted.state != self.written.state
        {
            self.writer.store(state)?;
            self.written.state.clone_from(&wanted.state);
            self.engine.send_blocking(EngineCommand::StateStored(state.vote_state.version));
        }
        memory_error.map_or(Ok(()), Err)
    }

    /// Writes the memory if it has changed. If that fails, the old file is deleted, because an
    /// outdated memory is worse than none (FR-18).
    ///
    /// Returns `Ok(Some(error))` if the write failed but the deletion worked. The protocol can go
    /// on then, so the engine thread gets its confirmation and the caller still writes the state.
    /// Returns `Err` if both failed.
    fn write_memory(&mut self, wanted: &Stored) -> Result<Option<StateDirError>, StateDirError> {
        let Some((number, memory)) = &wanted.memory else { return Ok(None) };
        if wanted.memory == self.written.memory {
            return Ok(None);
        }

        let write_error = self.writer.remember(self.cluster, memory).err();
        match write_error {
            None => self.written.memory.clone_from(&wanted.memory),
            Some(_) => self.writer.forget()?,
        }
        self.engine.send_blocking(EngineCommand::Remembered(*number));
        Ok(write_error)
    }
}

/// Starts the thread. `cluster` is the hash of the cluster's name.
pub(crate) fn start(
    state_dir: &StateDir,
    cluster: u64,
    engine: EngineHandle,
) -> io::Result<DiskThread<Stored>> {
    let mut disk = Disk { writer: state_dir.writer(), engine, cluster, written: Stored::default() };
    let status = state_dir.status();
    let report = move |result: Result<Stored, StateDirError>| {
        let problem = result.err().map(|error| error.to_string());
        // Log only when a problem begins or ends, and not at every attempt.
        let has_begun_or_ended = status.set(problem.clone());
        if has_begun_or_ended {
            match problem {
                None => tracing::info!("the state directory can be written again"),
                Some(problem) => {
                    tracing::warn!("{problem}; continuing without stored state, and trying again");
                }
            }
        }
    };
    DiskThread::spawn(move |wanted| disk.write(wanted), report)
}
