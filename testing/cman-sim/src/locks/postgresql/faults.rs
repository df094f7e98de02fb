//! The faults of the simulated PostgreSQL on one machine, and their repair.

use core::time::Duration;

use super::{
    Database,
    instance::{Phase, Troubles},
};
use crate::{locks::Chance, world::World};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DatabaseFault {
    /// All processes of the server are killed.
    Crash,
    /// One process is killed, and the server recovers by itself.
    BackendCrash,
    /// An administrator runs `systemctl restart`.
    Restart,
    /// An administrator calls `pg_wal_replay_pause()`.
    PausedReplay,
    /// The server has written more than `wal_keep_size`, and drops what no standby is reading.
    RecycledWal,
    /// The client's next commit has this many bytes.
    BulkLoad(u64),
    Hang(Duration),
    StalledCheckpointer(Duration),
    StalledFlush(Duration),
    FailingStarts(Duration),
    FailingStores(Duration),
}

impl Database {
    pub(crate) fn inject(
        &mut self,
        fault: DatabaseFault,
        host: usize,
        world: &mut World,
        chance: &mut Chance,
    ) {
        world.log(host, || format!("has a fault of PostgreSQL: {fault:?}"));
        let now = world.hosts[host].clock.local(world.now);
        let instance = &mut self.instances[host];
        let troubles = &mut instance.troubles;
        match fault {
            DatabaseFault::Crash => instance.server = None,
            DatabaseFault::BackendCrash => instance.lose_backend(now, chance),
            DatabaseFault::Restart => {
                instance.server = None;
                instance.start(now, chance);
            }
            DatabaseFault::PausedReplay => {
                if let Some(server) = &mut instance.server {
                    server.is_replay_paused = server.is_standby && server.phase == Phase::Ready;
                }
            }
            DatabaseFault::RecycledWal => {
                if let Some((server, data)) = instance.server.as_ref().zip(instance.data.as_mut()) {
                    let read_at = server.downstream.map(|standby| standby.progress.flushed);
                    data.checkpoint = server.replayed;
                    data.oldest = data.oldest.max(data.checkpoint.min(read_at.unwrap_or(u64::MAX)));
                }
            }
            DatabaseFault::BulkLoad(bytes) => self.bulk_bytes = bytes,
            DatabaseFault::Hang(span) => troubles.hangs_until = now + span,
            DatabaseFault::StalledCheckpointer(span) => {
                troubles.stalls_checkpointer_until = now + span;
            }
            DatabaseFault::StalledFlush(span) => troubles.stalls_flush_until = now + span,
            DatabaseFault::FailingStarts(span) => troubles.cannot_start_until = now + span,
            DatabaseFault::FailingStores(span) => troubles.cannot_store_until = now + span,
        }
    }

    /// Ends all faults that last. A server that is down stays down, because cman has to start it.
    pub(crate) fn repair(&mut self) {
        self.is_cut = false;
        self.bulk_bytes = 0;
        for instance in &mut self.instances {
            instance.troubles = Troubles::default();
            if let Some(server) = &mut instance.server {
                server.is_replay_paused = false;
            }
        }
    }
}
