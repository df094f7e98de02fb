//! A thread that writes the state file in the background, so that a slow disk never delays a change
//! of the cluster's membership.

use crate::{lock::Lock, state_file::StoredState};
use std::{
    io,
    sync::{
        Arc,
        mpsc::{Receiver, sync_channel},
    },
    thread::{self, Builder, Thread},
    time::{Duration, Instant},
};

/// The pause before a failed write is repeated.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// The thread needs only a few small buffers.
const STACK_BYTES: usize = 128 << 10;

/// Writes states in the background. Only the newest state matters: a state that is replaced while
/// it waits is never written.
#[derive(Debug)]
pub struct DiskThread<T = StoredState> {
    slot: Arc<Lock<Slot<T>>>,
    thread: Thread,
    /// The thread sends here when nothing is left to write.
    ended: Receiver<()>,
}

#[derive(Debug, Default)]
struct Slot<T> {
    /// The next state to write.
    next: Option<T>,
    stop: bool,
}

impl<T: Clone + Default + Send + 'static> DiskThread<T> {
    /// Starts the thread. It calls `store` to write a state (see [`crate::state_file::store`]), and
    /// then `report` with the written state or with the error. It repeats a failed attempt every
    /// five seconds, unless there is a newer state or the thread must end.
    ///
    /// # Errors
    /// Fails when no thread can be started.
    pub fn spawn<E>(
        mut store: impl FnMut(&T) -> Result<(), E> + Send + 'static,
        mut report: impl FnMut(Result<T, E>) + Send + 'static,
    ) -> io::Result<Self> {
        let slot = Arc::<Lock<Slot<T>>>::default();
        let shared = Arc::clone(&slot);
        let (end, ended) = sync_channel(1);

        let run = move || {
            let mut failed = None;
            while let Some(state) = next_state(&shared, failed.take()) {
                let result = store(&state);
                failed = result.is_err().then(|| state.clone());
                report(result.map(|()| state));
            }
            let _nobody_waits = end.send(());
        };

        let thread = Builder::new().name("cman-disk".into()).stack_size(STACK_BYTES).spawn(run)?;
        Ok(Self { slot, thread: thread.thread().clone(), ended })
    }

    /// Queues `state` for writing. Never waits for the disk.
    pub fn submit(&self, state: T) {
        self.slot.lock().next = Some(state);
        self.thread.unpark();
    }

    /// Ends the thread, and waits at most `limit` for its attempt to write the last state.
    /// Returns false if the disk did not answer in time; the thread then continues alone.
    #[must_use]
    pub fn finish(self, limit: Duration) -> bool {
        self.slot.lock().stop = true;
        self.thread.unpark();
        self.ended.recv_timeout(limit).is_ok()
    }
}

/// Waits for a state to write. `failed` is the state of the last write, if that has failed. It is
/// returned again after a pause, unless a newer one arrives. Returns `None` when nothing is left
/// and the thread must end.
fn next_state<T>(slot: &Lock<Slot<T>>, failed: Option<T>) -> Option<T> {
    let failed_at = Instant::now();
    loop {
        let mut slot = slot.lock();
        if slot.next.is_some() || slot.stop {
            return slot.next.take();
        }
        drop(slot);

        match RETRY_AFTER.checked_sub(failed_at.elapsed()) {
            _ if failed.is_none() => thread::park(),
            Some(left) => thread::park_timeout(left),
            None => return failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state_file::{StateError, load, store};
    use cman_types::{Epoch, Incarnation};
    use std::sync::mpsc::channel;

    fn state(epoch: u64) -> StoredState {
        let incarnation = Incarnation(1);
        StoredState { epoch_ceiling: Epoch(epoch), incarnation, ..StoredState::default() }
    }

    #[test]
    fn the_newest_state_is_on_disk_when_it_finished() {
        let dir = tempfile::tempdir().unwrap();
        let (sender, reports) = channel();
        let place = dir.path().to_owned();
        let report = move |result: Result<_, StateError>| drop(sender.send(result));
        let disk = DiskThread::spawn(move |state| store(&place, state), report).unwrap();

        for epoch in 1..=50 {
            disk.submit(state(epoch));
        }

        assert!(disk.finish(Duration::from_secs(20)));
        assert_eq!(load(dir.path()).unwrap(), Some(state(50)));
        let last = reports.iter().last().unwrap();
        assert_eq!(last.unwrap(), state(50));
    }

    #[test]
    fn failure_is_reported_and_does_not_block() {
        let (sender, reports) = channel();
        let report = move |result: Result<_, String>| drop(sender.send(result));
        let disk = DiskThread::spawn(|_| Err("no".to_owned()), report).unwrap();
        disk.submit(state(1));
        // A newer state ends the pause after the failure of the older one.
        thread::sleep(Duration::from_millis(20));
        disk.submit(state(2));
        assert!(reports.recv_timeout(Duration::from_secs(20)).unwrap().is_err());
        assert!(disk.finish(Duration::from_secs(20)), "nothing is left over");
    }
}
