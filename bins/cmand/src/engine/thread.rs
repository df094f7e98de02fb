//! The *engine thread*, which runs the cluster protocol at real-time priority. It waits for
//! datagrams, commands and the protocol's next deadline, and then runs the [`NodeDriver`].
//!
//! The disk, name resolution and clients have their own threads. The queues between the threads are
//! bounded, and this thread never blocks on them.
//!
//! The driver is behind a lock, which this thread releases while it sleeps. The thread that serves
//! the clients may then run the driver itself for a few requests, which saves a wake-up.

use crate::engine::{Outcome, driver::NodeDriver};
use cman_io::{
    clock,
    lock::Lock,
    sched::{self, SchedError},
    udp::EmptySockets,
    waker::Waker,
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
};
use std::{
    io,
    os::fd::OwnedFd,
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};
use tokio::sync::oneshot;

/// Enough for the large call frames of debug builds. The protocol keeps its state on the heap.
const STACK_BYTES: usize = 512 << 10;
/// The pause after `poll` has failed, so that the thread does not spin.
const POLL_RETRY_AFTER: Duration = Duration::from_millis(10);

/// The running thread.
#[derive(Debug)]
pub(crate) struct EngineThread {
    /// Whether the system granted real-time priority.
    pub(crate) realtime: bool,
    pub(crate) driver: Arc<SharedDriver>,
    pub(crate) outcome: oneshot::Receiver<Outcome>,
    pub(crate) thread: JoinHandle<()>,
}

/// The driver, or `None` once the thread has ended.
#[derive(Debug)]
pub(crate) struct SharedDriver(Lock<Option<NodeDriver>>);

impl EngineThread {
    /// Starts the thread. `check_priority` receives the result of the request for real-time
    /// priority, and returns whether the thread has it.
    pub(crate) fn spawn(
        driver: NodeDriver,
        use_realtime: bool,
        check_priority: impl FnOnce(Result<(), SchedError>) -> bool,
    ) -> io::Result<Self> {
        let (priority_sender, priority) = oneshot::channel();
        let (outcome_sender, outcome) = oneshot::channel();
        let waker = driver.waker.clone();
        let driver = Arc::new(SharedDriver(Some(driver).into()));
        let shared = driver.clone();

        let thread = thread::Builder::new()
            .name("cman-engine".into())
            .stack_size(STACK_BYTES)
            .spawn(move || {
                let wanted = if use_realtime { Ok(()) } else { Err(SchedError::NotWanted) };
                // The receiver is gone if the start failed elsewhere.
                let _gone =
                    priority_sender.send(wanted.and_then(|()| sched::make_thread_realtime()));
                let _gone = outcome_sender.send(shared.run(&waker));
            })?;

        // This does not block for long, because the thread reports its priority before anything
        // else.
        let realtime = priority.blocking_recv().is_ok_and(check_priority);
        Ok(Self { realtime, driver, outcome, thread })
    }
}

impl SharedDriver {
    fn run(&self, waker: &Waker) -> Outcome {
        // The descriptors that the last poll found empty. The driver need not read them.
        let mut empty = EmptySockets::default();
        let mut descriptors = Vec::new();
        loop {
            let mut held = self.0.lock();
            let Some(driver) = held.as_mut() else { return Outcome::Stopped };

            // A datagram may have arrived since the poll that found its socket empty. If a deadline
            // is due, that datagram must be read first, or its sender might be judged silent
            // . Polling again, without waiting, costs less than reading each socket.
            if driver.is_due(clock::now()) {
                let zero_timeout = Timespec::default();
                empty = wait(&descriptors, waker, Some(&zero_timeout));
            }

            // Our references keep the sockets open. Drop them, because the run may have to close a
            // socket and bind another one to the same port.
            descriptors.clear();
            if let Some(outcome) = driver.run_once(empty) {
                let driver = held.take();
                drop(held);
                if let Some(driver) = driver {
                    driver.finish(&outcome);
                }
                return outcome;
            }

            driver.prepare_wait(&mut descriptors);
            drop(held);
            empty = wait(&descriptors, waker, None);
        }
    }

    /// Handles the queued requests of clients on the calling thread, if that is possible without
    /// waiting. Returns false if the engine thread must do it.
    pub(super) fn try_dispatch(&self) -> bool {
        let Some(mut held) = self.0.try_lock() else { return false };
        let now = clock::now();
        let Some(driver) = held.as_mut().filter(|driver| driver.may_run_requests(now)) else {
            return false;
        };
        let deferred = driver.run_requests(now);
        drop(held);
        // This datagram was kept back until now, so that the engine thread need not wait for the
        // lock when the answer arrives.
        if let Some(deferred) = deferred {
            deferred.send();
        }
        true
    }
}

/// Waits until a descriptor is readable. Returns those that are not.
fn wait(descriptors: &[Arc<OwnedFd>], waker: &Waker, timeout: Option<&Timespec>) -> EmptySockets {
    let polled = descriptors.iter().map(|descriptor| PollFd::new(descriptor, PollFlags::IN));
    let mut polled: Vec<_> = polled.chain([PollFd::new(waker, PollFlags::IN)]).collect();
    match poll(&mut polled, timeout) {
        Ok(_) => EmptySockets::of(&polled),
        Err(error) => {
            // Apart from an interruption, the only possible error is a lack of memory.
            if error != Errno::INTR {
                thread::sleep(POLL_RETRY_AFTER);
            }
            EmptySockets::default()
        }
    }
}
