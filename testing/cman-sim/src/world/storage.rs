//! Simulates the writes of nodes to their disks, which may be slow, fail or hang.
//!
//! A node stores two things: its *state* ([`Store`]), with its epochs and votes, and its *memory*,
//! which is what it knows about fencing. The disk keeps a write that it has refused, and repeats it
//! when its mode changes, as the daemon would. `index` is always the index of a host.

use cman_node::Store;
use core::time::Duration;

use super::{ScheduledEvent, World};
use crate::{
    clock::nanos,
    disk::{DiskMode, USUAL_LATENCY},
};

/// The result of a write. Boxed in the queue: writes are rare, and events are moved often.
#[derive(Debug)]
pub(super) struct DiskReply {
    pub(super) host: usize,
    /// The value of `Host::starts` when the write began. A restart cancels the write.
    starts: u32,
    /// Orders the writes of a disk, so that a slow write does not replace a later one.
    number: u64,
    store: Store,
    ok: bool,
}

impl World {
    /// Changes how the disk of a host behaves, and repeats the writes that it has refused.
    pub fn set_disk_mode(&mut self, index: usize, mode: DiskMode) {
        // A write that a read-only disk has refused is repeated only if the daemon still runs. In
        // the other modes, the write is repeated in any case.
        let host = &mut self.hosts[index];
        let is_repeated = host.is_alive() || host.disk.mode() != DiskMode::ReadOnly;
        if let Some(store) = host.disk.set_mode(mode)
            && is_repeated
        {
            self.write(index, store);
        }
        self.write_memory(index);
    }

    /// Begins to write the memory of a node, if it has an unwritten one.
    pub(super) fn write_memory(&mut self, index: usize) {
        let disk = &self.hosts[index].disk;
        let latency =
            if let DiskMode::Works(latency) = disk.mode() { latency } else { USUAL_LATENCY };
        if disk.unwritten_memory.is_some() {
            self.queue.push(self.now + nanos(latency), ScheduledEvent::MemoryWritten(index));
        }
    }

    pub(super) fn handle_memory_written(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some(running) = &mut host.running else { return };
        // The node learns the number of the finished write when it next runs.
        running.remembered = host.disk.write_memory().or(running.remembered);
        if !self.is_stalled(index) {
            self.wake(index);
        }
    }

    /// The node of a host writes its state to disk.
    pub(super) fn write(&mut self, index: usize, store: Store) {
        let host = &mut self.hosts[index];
        let (latency, ok) = match host.disk.mode() {
            DiskMode::Works(latency) => {
                if latency > USUAL_LATENCY {
                    // A slow write is also kept for repeating, so that it finishes as soon as the
                    // disk is fast again.
                    host.disk.refuse(store.clone());
                }
                (latency, true)
            }
            DiskMode::Fails | DiskMode::ReadOnly => {
                host.disk.refuse(store.clone());
                (Duration::from_millis(1), false)
            }
            DiskMode::Hangs => return host.disk.refuse(store),
        };

        let at = self.now + nanos(latency);
        let number = host.disk.begin_write();
        let written = DiskReply { host: index, starts: host.starts, number, store, ok };
        self.queue.push(at, ScheduledEvent::Written(Box::new(written)));
    }

    pub(super) fn handle_disk_reply(&mut self, written: &DiskReply) {
        let DiskReply { host: index, starts, number, ref store, ok } = *written;
        let host = &mut self.hosts[index];
        if host.starts != starts || !host.disk.end_write(number) {
            return;
        }
        if ok {
            host.disk.write(store.clone());
        }

        let stalled = self.is_stalled(index);
        if let Some(running) = &mut self.hosts[index].running {
            running.stored.push((store.clone(), ok));
            if !stalled {
                self.wake(index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{cluster::Cluster, world::Options};
    use cman_types::{Epoch, VoteState};

    #[test]
    fn a_slow_write_does_not_replace_a_later_one() {
        let store = |epoch| Store {
            epoch_ceiling: Epoch(epoch),
            vote_state: VoteState::default(),
            abstains: false,
        };
        let mut world = World::new(Cluster::plain(2), Options::quiet(1));

        // The first write would take 5 s. The second one overtakes it.
        world.set_disk_mode(0, DiskMode::Works(Duration::from_secs(5)));
        world.write(0, store(16));
        world.set_disk_mode(0, DiskMode::Works(USUAL_LATENCY));
        world.write(0, store(32));
        world.run_for(Duration::from_secs(6)).unwrap();

        assert_eq!(world.hosts[0].disk.content().unwrap().epoch_ceiling, Some(Epoch(32)));
    }
}
