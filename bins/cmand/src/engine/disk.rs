//! Writes what the node stores, on the disk thread, and tells the node.

use crate::{
    engine::{EngineCommand, EngineHandle, stored::Stored},
    state_dir::{StateDir, StateDirError, StateWriter},
};
use cman_io::disk_thread::DiskThread;
use std::io;

struct Disk {
    writer: StateWriter,
    engine: EngineHandle,
    cluster: u64,
    written: Stored,
}

impl Disk {
    /// The memory comes first: a majority by new votes must know what the old one knew (FR-19).
    fn write(&mut self, wanted: &Stored) -> Result<(), StateDirError> {
        let memory = self.write_memory(wanted)?;
        if let Some((_, state)) = &wanted.state
            && wanted.state != self.written.state
        {
            self.writer.store(state)?;
            self.written.state.clone_from(&wanted.state);
            self.engine.send_blocking(EngineCommand::StateStored(state.vote_state.version));
        }
        memory.map_or(Ok(()), Err)
    }

    /// An outdated memory is worse than none (FR-18). Returns the error that made it delete one.
    fn write_memory(&mut self, wanted: &Stored) -> Result<Option<StateDirError>, StateDirError> {
        let new = wanted.memory.as_ref().filter(|_| wanted.memory != self.written.memory);
        let Some((number, memory)) = new else { return Ok(None) };
        let problem = self.writer.remember(self.cluster, memory).err();
        match problem {
            None => self.written.memory.clone_from(&wanted.memory),
            Some(_) => self.writer.forget()?,
        }
        self.engine.send_blocking(EngineCommand::Remembered(*number));
        Ok(problem)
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
        match (status.set(problem.clone()), problem) {
            (false, _) => {}
            (true, None) => tracing::info!("the state directory can be written again"),
            (true, Some(it)) => {
                tracing::warn!("{it}; continuing without stored state, and trying again");
            }
        }
    };
    DiskThread::spawn(move |wanted| disk.write(wanted), report)
}
