//! The real-time thread that waits for datagrams, commands and the deadline of the node, and then
//! runs the [`NodeDriver`].
//!
//! Disk, name resolution and clients have their own threads. The queues between the threads are
//! bounded, and this thread never waits for them. While it waits, the client thread may run the
//! driver for a few requests of clients, which saves a wake-up.

use crate::engine::{Outcome, driver::NodeDriver, transmit::Deferred};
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

/// For call frames of debug builds. The node keeps its state on the heap.
const STACK_BYTES: usize = 512 << 10;

/// The running thread.
#[derive(Debug)]
pub(crate) struct EngineThread {
    /// Whether the system granted real-time priority.
    pub(crate) realtime: bool,
    pub(crate) driver: Arc<SharedDriver>,
    pub(crate) outcome: oneshot::Receiver<Outcome>,
    pub(crate) thread: JoinHandle<()>,
}

/// The driver, until the thread ends.
#[derive(Debug)]
pub(crate) struct SharedDriver(Lock<Option<NodeDriver>>);

impl EngineThread {
    /// Starts the thread. `note` receives the result of the request for real-time priority.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(crate) fn spawn(
        driver: NodeDriver,
        use_realtime: bool,
        note: impl FnOnce(Result<(), SchedError>) -> bool,
    ) -> io::Result<Self> {
        let (priority, got) = oneshot::channel();
        let (end, outcome) = oneshot::channel();
        let waker = driver.waker.clone();
        let driver = Arc::new(SharedDriver(Some(driver).into()));
        let shared = driver.clone();
        let thread = thread::Builder::new()
            .name("cman-engine".into())
            .stack_size(STACK_BYTES)
            .spawn(move || {
                let wanted = if use_realtime { Ok(()) } else { Err(SchedError::NotWanted) };
                // The receiver is gone if the start failed elsewhere.
                let _gone = priority.send(wanted.and_then(|()| sched::make_thread_realtime()));
                let _gone = end.send(shared.run(&waker));
            })?;
        // The thread sends this first.
        let realtime = got.blocking_recv().is_ok_and(note);
        Ok(Self { realtime, driver, outcome, thread })
    }
}

impl SharedDriver {
    fn run(&self, waker: &Waker) -> Outcome {
        let mut empty = EmptySockets::default();
        let mut descriptors = Vec::new();
        loop {
            let mut held = self.0.lock();
            let Some(driver) = held.as_mut() else { return Outcome::Stopped };
            // A socket may have received something since. That matters only if time has passed, and
            // then a deadline is due. One more poll costs less than reading each socket.
            if driver.is_due(clock::now()) {
                empty = wait(&descriptors, waker, Some(&Timespec::default()));
            }
            // The run may close sockets, and open others with their ports.
            descriptors.clear();
            if let Some(outcome) = driver.run_once(empty) {
                let driver = held.take();
                drop(held);
                driver.into_iter().for_each(|driver| driver.finish(&outcome));
                return outcome;
            }
            driver.prepare_wait(&mut descriptors);
            drop(held);
            empty = wait(&descriptors, waker, None);
        }
    }

    /// Passes the requests of the inbox to the node, without waiting. Returns false if the engine
    /// thread must do it.
    pub(super) fn try_dispatch(&self) -> bool {
        let Some(mut held) = self.0.try_lock() else { return false };
        let now = clock::now();
        let Some(driver) = held.as_mut().filter(|it| it.may_run_requests(now)) else {
            return false;
        };
        let deferred = driver.run_requests(now);
        drop(held);
        deferred.into_iter().for_each(Deferred::send);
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
            // The only other error is missing memory. Continue, but do not spin.
            if error != Errno::INTR {
                thread::sleep(Duration::from_millis(10));
            }
            EmptySockets::default()
        }
    }
}
