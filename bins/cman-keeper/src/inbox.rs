//! How other threads report to the main thread.

use crate::{
    check::Outcome,
    drbd::{Call, Caller},
    shortage::Shortage,
};
use cman_client::LockSession;
use cman_io::{lock::Lock, waker::Waker};
use cman_service::{
    Input, KeeperConfig, Peers,
    drbd::{DrbdInput, PartnerView},
    inquiry::Line,
    keeper::{DiskState, Notices},
};
use cman_types::lock::LockName;
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::{Arc, mpsc::Sender},
};

#[derive(Debug)]
pub(crate) enum Message {
    Connected(Box<LockSession>),
    /// Two threads send this, so an older version may arrive after a newer one.
    Configured(KeeperConfig),
    /// Nodes have joined this node's part of the cluster.
    Merged,
    /// The daemon has ended because the cluster no longer has this node.
    Removed,
    /// The other members no longer rely on this machine's watchdog.
    PromiseWithdrawn,
    /// A report about the units of a slot, made after `orders` of its orders were carried out.
    Units {
        slot: u64,
        orders: u64,
        input: Input,
    },
    /// What the other nodes report about each service, and about its copy if it uses DRBD.
    Peers {
        peers: BTreeMap<LockName, Peers>,
        partners: BTreeMap<String, PartnerView>,
    },
    /// The table shows other notices than before.
    Notices(Notices),
    /// A result for the DRBD resource of this slot.
    Drbd {
        slot: u64,
        input: DrbdInput,
    },
    /// A process asks what DRBD may do.
    DrbdCall {
        call: Call,
        caller: Caller,
    },
    /// What an operator requests for a service.
    Requested {
        service: String,
        input: Input,
        reply: Sender<Vec<Line>>,
    },
    /// The check with this number has ended.
    Checked {
        number: u64,
        outcome: Result<Outcome, Shortage>,
    },
    /// The probe of a disk of this slot has ended.
    DiskProbed {
        slot: u64,
        directory: String,
        result: Result<Result<DiskState, String>, Shortage>,
    },
    /// The reading of a log that has this number has ended.
    LogRead {
        number: u64,
        log: String,
    },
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
