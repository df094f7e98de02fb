//! How other threads report to the main thread.

use crate::check::Outcome;
use cman_client::LockSession;
use cman_io::waker::Waker;
use cman_keeper_core::{Input, Peers, Reading, inquiry::Line};
use cman_types::lock::LockName;
use std::{
    collections::BTreeMap,
    io,
    sync::mpsc::{Receiver, Sender, channel},
};

#[derive(Debug)]
pub(crate) enum Message {
    Connected(Box<LockSession>),
    /// Two threads send this, so an older version may arrive after a newer one.
    Configured(Reading),
    /// Nodes have joined its view.
    Merged,
    /// The daemon has ended because the cluster no longer has this node.
    Removed,
    /// What the units of a slot report after this number of its orders.
    Units {
        slot: u64,
        orders: u64,
        input: Input,
    },
    Peers(BTreeMap<LockName, Peers>),
    /// What an operator requests for a service.
    Requested {
        service: String,
        input: Input,
        reply: Sender<Vec<Line>>,
    },
    /// The check with this number has ended.
    Checked {
        number: u64,
        outcome: Outcome,
    },
    /// The keeper is to end.
    Signalled,
}

/// Each thread sends a few messages for each event, so the queue needs no limit of its own.
#[derive(Clone, Debug)]
pub(crate) struct Outbox {
    sender: Sender<Message>,
    pub(crate) waker: Waker,
}

impl Outbox {
    pub(crate) fn new() -> io::Result<(Self, Receiver<Message>)> {
        let (sender, receiver) = channel();
        Ok((Self { sender, waker: Waker::new()? }, receiver))
    }

    pub(crate) fn send(&self, message: Message) {
        let _has_ended = self.sender.send(message);
        self.waker.wake();
    }
}
