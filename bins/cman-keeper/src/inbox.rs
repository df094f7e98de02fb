//! The queue through which background threads report to the main thread of the *keeper*, the
//! program that runs this node's services.
//!
//! The main thread keeps each service in a *slot*. Messages identify a service by the number of its
//! slot, which is never reused, so a late message cannot reach a newer service with the same name.

use crate::{
    check::Outcome,
    drbd::{Call, Caller},
    shortage::Shortage,
    table::TableView,
};
use cman_client::LockSession;
use cman_io::{lock::Lock, waker::Waker};
use cman_service::{Input, KeeperConfig, inquiry::Line, keeper::DiskState};
use std::{
    collections::VecDeque,
    io,
    sync::{Arc, mpsc::Sender},
};

/// The state of a disk, or a description of its failure.
type DiskResult = Result<DiskState, String>;

/// A report to the main thread. [`Shortage`] in place of a result means that the node lacked the
/// processes or file descriptors to get one.
#[derive(Debug)]
pub(crate) enum Message {
    /// The daemon has accepted a new session for lock requests.
    Connected(Box<LockSession>),
    /// The configuration has been read from the daemon.
    Configured(KeeperConfig),
    /// Nodes have joined this node's part of the cluster.
    Merged,
    /// The daemon has ended because the cluster no longer has this node.
    Removed,
    /// The other members no longer rely on this machine's watchdog.
    PromiseWithdrawn,
    /// A report about the systemd units of a slot. `orders` is how many of the slot's orders, such
    /// as starts and stops, had been carried out by then. It reveals an outdated report.
    Units { slot: u64, orders: u64, input: Input },
    /// What the table of locks shows has changed. `None` means that it cannot be read any more.
    Table(Option<TableView>),
    /// A command waits until the keeper acts on this version of the configuration, or a later one.
    VersionAwaited { version: u64, reply: Sender<Vec<Line>> },
    /// A result for the DRBD resource or the PostgreSQL instance of this slot.
    Copy { slot: u64, input: Input },
    /// A process is waiting for the keeper's permission to let DRBD go on without its peer, or to
    /// promote an outdated disk.
    DrbdCall { call: Call, caller: Caller },
    /// An operator has requested something for a service, such as a restart.
    Requested { service: String, input: Input, reply: Sender<Vec<Line>> },
    /// The check with this number has ended.
    Checked { number: u64, outcome: Result<Outcome, Shortage> },
    /// The test of a disk of this slot has ended.
    DiskProbed { slot: u64, directory: String, result: Result<DiskResult, Shortage> },
    /// The journal of a failed unit has been read. `number` identifies the request.
    LogRead { number: u64, log: String },
    /// A signal has asked the keeper to exit.
    Signalled,
}

/// The queue of messages for the main thread. It needs no limit, because each thread sends only a
/// few messages for each event.
///
/// This is not a channel, because the receiver of a channel spins until a sender has finished. With
/// its real-time priority, the main thread would keep that sender from running (KP-13).
#[derive(Clone, Debug)]
pub(crate) struct Outbox {
    queue: Arc<Lock<VecDeque<Message>>>,
    pub(crate) waker: Waker,
}

impl Outbox {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { queue: Arc::default(), waker: Waker::new()? })
    }

    pub(crate) fn send(&self, message: Message) {
        self.queue.lock().push_back(message);
        self.waker.wake();
    }

    /// The oldest message, for the main thread.
    pub(crate) fn take(&self) -> Option<Message> {
        self.queue.lock().pop_front()
    }
}
