//! Connects the *node*, which is the state machine of the cluster protocol, to the outside world.
//!
//! The node does no I/O. In each *run*, the driver passes it the received datagrams, the time, the
//! commands of other threads and the requests of clients. It then sends the node's datagrams and
//! passes on its events. Each input is also recorded, so that it can be replayed.
//!
//! The node's *lease* is the time until which it may act on behalf of the cluster. The driver
//! publishes it in shared memory, where clients can check it even if the daemon hangs.
//!
//! Datagrams arrive on two *lanes*, which are separate ports. The control lane carries the
//! membership protocol and has priority. The data lane carries the messages of clients.

mod client_requests;
mod commands;
mod node_events;

use crate::engine::{
    EngineCommand, EngineControl, Outcome,
    command_queue::CommandReceiver,
    companion::Companion,
    disk::Stored,
    network::Network,
    requests::dispatcher::{ReadBudget, RequestDispatcher},
    transmit::{Deferred, Transmitter, io_lane},
};
use cman_io::{
    clock,
    disk_thread::DiskThread,
    lease_page::LeaseWriter,
    timer::Timer,
    udp::{self, EmptySockets, Pending},
    waker::Waker,
};
use cman_node::{FenceProgress, Lane, Node, VoteChangeError};
use cman_record::{Record, Recorder, record::clear_header_of};
use cman_types::{Incarnation, Instant, NodeId};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    os::fd::OwnedFd,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};
use tokio::sync::oneshot;

/// More datagrams than the buffer of a socket holds. So one read of the control lane takes
/// everything that was queued when the thread woke up, but even a flood cannot make it endless.
const CONTROL_BUDGET: usize = 16_384;
/// The most data datagrams that are read before control datagrams are read again.
const DATA_BUDGET: usize = 64;
/// How long the end of the thread waits for the disk to write the last state.
const DISK_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct NodeDriver {
    pub(crate) node: Node,
    pub(crate) network: Network,
    pub(crate) transmitter: Transmitter,
    pub(crate) lease: Arc<LeaseWriter>,
    /// The process that reports a crash of the daemon. `None` if it could not be started.
    pub(crate) companion: Option<Companion>,
    pub(crate) disk: DiskThread<Stored>,
    /// What the disk thread was given last.
    pub(crate) stored: Stored,
    pub(crate) recorder: Arc<Mutex<Recorder>>,
    /// Whether outputs of the node are recorded, too.
    pub(crate) record_outputs: bool,
    /// Identifies this run of the daemon.
    pub(crate) incarnation: Incarnation,
    /// Identifies this boot of the machine.
    pub(crate) boot_id: String,
    /// The hash of the cluster's name, for the state file.
    pub(crate) cluster: u64,
    /// All addresses of this machine. Multicasts reach a peer on this machine only by loopback.
    pub(crate) local_addresses: Vec<IpAddr>,
    pub(crate) waker: Waker,
    pub(crate) timer: Timer,
    pub(crate) commands: CommandReceiver<EngineCommand>,
    pub(crate) dispatcher: RequestDispatcher,
    pub(crate) control: Arc<EngineControl>,
    pub(crate) progress: DriverState,
}

/// What the driver keeps from one run to the next.
#[derive(Debug, Default)]
pub(crate) struct DriverState {
    /// The ports that were last reported as bound. These are not UDP ports, but numbers that
    /// clients bind in order to exchange messages with other nodes.
    ports: BTreeSet<u8>,
    /// The nodes that were last reported as having to be fenced.
    fencings: BTreeMap<NodeId, FenceProgress>,
    /// What [`Node::service_changes`] was at the last report.
    service_changes: u64,
    /// The same for [`Node::lock_changes`].
    lock_changes: u64,
    /// Clients that wait for a change of votes, by ticket.
    vote_changes: BTreeMap<u64, oneshot::Sender<Result<(), VoteChangeError>>>,
    /// The end of the pause in reading data.
    data_paused_until: Option<Instant>,
    /// Set when the node has produced its final event.
    outcome: Option<Outcome>,
}

impl NodeDriver {
    /// Does one run after a wake-up. `empty` has the descriptors that were not readable. Returns
    /// the outcome if the thread has to end.
    ///
    /// The node requires this order: queued datagrams are read before timers are evaluated, and the
    /// lease is published before anything is sent.
    pub(super) fn run_once(&mut self, empty: EmptySockets) -> Option<Outcome> {
        if self.progress.outcome.is_some() {
            return self.progress.outcome.take();
        }
        if !empty.contains(&self.waker) {
            self.waker.clear();
        }

        self.publish_lease();
        let data_datagrams = self.read_datagrams(empty);
        self.handle_commands();
        self.report_slow_readers();
        self.run_timers(clock::now());
        // If a new configuration has come into force, switch to its sockets.
        self.network.follow(self.node.config_id(), || self.node.has_all_members());

        self.publish_lease();
        self.queue_datagrams();
        self.end_run(data_datagrams);

        self.control.progress.fetch_add(1, Ordering::Relaxed);
        let is_stopped = self.control.stopping.load(Ordering::Relaxed);
        self.progress.outcome.take().or(is_stopped.then_some(Outcome::Stopped))
    }

    /// Whether another thread may call [`Self::run_requests`]. That thread reads no sockets. So it
    /// must not run the node while a deadline is due: the node would count a member as silent
    /// although its datagrams are waiting to be read.
    pub(super) fn may_run_requests(&self, now: Instant) -> bool {
        !self.is_due(now) && self.progress.outcome.is_none()
    }

    /// Does a short run on another thread, for the requests of clients only. Returns a datagram
    /// that the caller sends after it has unlocked the driver.
    ///
    /// The whole run uses the same `now`. So the only timer that can become due is the one that the
    /// requests have set themselves, to have their messages sent in one batch.
    pub(super) fn run_requests(&mut self, now: Instant) -> Option<Deferred> {
        self.dispatch_requests(now);
        self.run_timers(now);
        self.publish_lease();
        self.queue_datagrams();
        let deferred = self.transmitter.defer(&self.network);
        let data_datagrams = 0;
        self.end_run(data_datagrams);
        self.set_timer(now);
        if self.progress.outcome.is_some() {
            self.waker.wake();
        }
        deferred
    }

    /// Sets the timer, and adds it to `descriptors` together with the sockets to wait for.
    pub(super) fn prepare_wait(&mut self, descriptors: &mut Vec<Arc<OwnedFd>>) {
        let now = clock::now();
        self.progress.data_paused_until = match self.dispatcher.read_budget(now) {
            ReadBudget::Datagrams(_) => None,
            ReadBudget::PausedUntil(end) => Some(end),
        };
        let lanes: &[udp::Lane] = match self.progress.data_paused_until {
            None => &udp::Lane::ALL,
            Some(_) => &[udp::Lane::Control],
        };

        self.set_timer(now);
        descriptors.extend(lanes.iter().flat_map(|lane| self.network.descriptors(*lane)).cloned());
        descriptors.push(self.timer.descriptor().clone());
    }

    /// Ends the lease, and stores what is left.
    pub(super) fn finish(mut self, outcome: &Outcome) {
        self.lease.publish(None);
        self.queue_datagrams();
        self.transmitter.flush(&self.network);
        // After a forced stop, the other nodes do not know of the end, so the companion must send
        // them its *will*, which reports that. After any other end, the will is withdrawn.
        if let Some(companion) = self.companion
            && *outcome != Outcome::Stopped
        {
            companion.forget_will();
        }
        lock(&self.recorder).finish(clock::now());
        if !finish_disk_writes(self.commands, self.disk) {
            tracing::warn!("cannot write the last state to the state directory");
        }
    }

    fn set_timer(&mut self, now: Instant) {
        let deadlines = self.node.poll_timeout().into_iter().chain(self.dispatcher.readers_due());
        self.timer.set_at_latest(now, deadlines.chain(self.progress.data_paused_until).min());
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.node.poll_timeout().is_some_and(|deadline| deadline <= now)
    }

    fn run_timers(&mut self, now: Instant) {
        if self.is_due(now) {
            self.record(now, &Record::Timeout);
            self.node.handle_timeout(now);
        }
    }

    /// Passes on the outputs of a run. `data_datagrams` is how many it has read.
    fn end_run(&mut self, data_datagrams: usize) {
        self.transmitter.flush(&self.network);
        self.progress.outcome = self.drain_events();
        self.report_fencings();
        self.report_locks();
        self.dispatcher.after_read(data_datagrams);
        self.dispatcher.flush();
        // Record the end of the run, unless the node's final event has ended the recording.
        if self.progress.outcome.is_none() {
            self.record_output(|| Record::Turn {
                due: self.node.poll_timeout(),
                lease: self.node.lease_deadline(),
            });
        }
    }

    /// Updates the shared memory. Besides the lease, it has the *tenure*, which identifies this
    /// stretch of quorum, and the *promise*. That is the time at which all leases that this node
    /// has helped to renew will have expired. A restarted daemon is still bound by the promise.
    fn publish_lease(&self) {
        // The node returns `Instant::ZERO` if it has no lease.
        let deadline = Some(self.node.lease_deadline()).filter(|end| *end != Instant::ZERO);
        self.lease.publish_tenure(self.node.tenure());
        if self.lease.deadline() != deadline {
            self.lease.publish(deadline);
        }
        self.lease.publish_promise(self.node.promised_until());
    }

    /// Reads control datagrams, and some data datagrams between them. Returns the number of data
    /// datagrams.
    ///
    /// While the thread that serves the clients is behind, data stays in its socket, which slows
    /// down its senders. Otherwise this real-time thread would starve that thread of CPU time.
    fn read_datagrams(&mut self, mut empty: EmptySockets) -> usize {
        let mut left = match self.dispatcher.read_budget(clock::now()) {
            ReadBudget::Datagrams(budget) => budget,
            ReadBudget::PausedUntil(_) => 0,
        };
        let mut read = 0;
        loop {
            self.read_lane(Lane::Control, CONTROL_BUDGET, &mut empty);
            if left == 0 {
                break;
            }
            let (pending, datagrams) =
                self.read_lane(Lane::Data, left.min(DATA_BUDGET), &mut empty);
            read += datagrams;
            left = left.saturating_sub(DATA_BUDGET);
            if pending == Pending::Nothing {
                break;
            }
            // Control datagrams may have arrived meanwhile.
            empty = EmptySockets::default();
        }

        // Handle the requests of clients now, so that they share datagrams with the node's replies.
        let now = clock::now();
        self.dispatch_requests(now);
        // Tell the node that the reading is over.
        self.record(now, &Record::Drained);
        self.node.handle_drained(now);
        read
    }

    /// Returns whether datagrams are left, and how many were read.
    fn read_lane(
        &mut self,
        lane: Lane,
        budget: usize,
        empty: &mut EmptySockets,
    ) -> (Pending, usize) {
        let mut datagrams = 0;
        // Taken before reading, so that no datagram appears newer than it is.
        let now = clock::now();
        let Self { node, network, recorder, lease, .. } = self;
        let result = network.receive(io_lane(lane), budget, empty, |link, datagram| {
            let udp::Datagram { source, multicast, bytes } = datagram;
            datagrams += 1;
            let size = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            let datagram_record = Record::Datagram {
                link,
                lane,
                multicast,
                size,
                source,
                head: clear_header_of(bytes),
            };
            // The lock is released before the node handles the datagram, because the node's cipher
            // records what it decrypts.
            lock(recorder).record(now, &datagram_record);
            node.handle_datagram(now, link, source, multicast, bytes);
            // If the datagram has ended the lease, clients must see that at once.
            if node.lease_deadline() == Instant::ZERO && lease.deadline().is_some() {
                lease.publish(None);
            }
        });
        let pending = result.unwrap_or_else(|error| {
            self.transmitter.warn(now, "cannot receive datagrams", &error);
            Pending::Nothing
        });
        (pending, datagrams)
    }

    fn queue_datagrams(&mut self) {
        while let Some(transmit) = self.node.poll_transmit() {
            self.record_output(|| Record::transmit(&transmit));
            self.transmitter.send(&self.network, transmit);
        }
    }

    fn record(&self, now: Instant, record: &Record<'_>) {
        lock(&self.recorder).record(now, record);
    }

    /// Records an output of the node if outputs are recorded.
    fn record_output<'a>(&self, output: impl FnOnce() -> Record<'a>) {
        if self.record_outputs {
            lock(&self.recorder).record_on(&output());
        }
    }
}

/// The lock must be released before the node handles an input, so that a panic in the node can
/// save the recording.
fn lock(recorder: &Mutex<Recorder>) -> MutexGuard<'_, Recorder> {
    recorder.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until the last state is on disk. Returns false on timeout. The command queue is closed
/// first: waiting clients receive an error at once, and the disk thread, which reports each write
/// through this queue, cannot block on it.
fn finish_disk_writes(commands: CommandReceiver<EngineCommand>, disk: DiskThread<Stored>) -> bool {
    drop(commands);
    disk.finish(DISK_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{EngineHandle, command_queue};
    use cman_io::state_file::StoredState;
    use cman_types::Epoch;
    use std::{convert::Infallible, sync::mpsc::channel, thread};

    #[test]
    fn last_state_is_written_despite_a_full_command_queue() {
        let (commands, queue) = command_queue::bounded(1);
        let engine =
            EngineHandle { commands, waker: Waker::new().unwrap(), control: Arc::default() };
        let command = || EngineCommand::Status(oneshot::channel().0);
        engine.send_blocking(command());

        // The queue is full now. As in the daemon, the disk thread blocks on it after each write.
        let (wrote, written) = channel();
        let store = move |stored: &Stored| {
            wrote.send(stored.state.as_ref().unwrap().1.epoch_ceiling).unwrap();
            Ok::<_, Infallible>(())
        };
        let disk = DiskThread::spawn(store, move |_| engine.send_blocking(command())).unwrap();
        let state = |epoch| StoredState {
            epoch_ceiling: Epoch(epoch),
            incarnation: Incarnation(1),
            ..StoredState::default()
        };
        disk.submit(Stored { state: Some((1, state(1))), memory: None });
        assert_eq!(written.recv().unwrap(), Epoch(1));
        disk.submit(Stored { state: Some((2, state(2))), memory: None });

        // The second state is written although nobody empties the queue.
        let (end, ended) = channel();
        thread::spawn(move || end.send(finish_disk_writes(queue, disk)));
        assert_eq!(ended.recv_timeout(DISK_TIMEOUT * 2), Ok(true));
        assert_eq!(written.try_recv(), Ok(Epoch(2)));
    }
}
