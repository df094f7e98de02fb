//! The inputs and outputs of the services.

use crate::{
    client::ClientEvent,
    groups::GroupEvent,
    locks::{LockConflict, Return},
    message::Message,
};
use bytes::Bytes;
use cman_types::{FeatureLevel, NodeId, NodeSet, View, ViewId};
use cman_wire::{field::Item, record};
use std::{collections::VecDeque, sync::Arc};

/// A connection of a client of this node. The caller assigns the numbers and never reuses one while
/// the daemon runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Session(pub u64);

record!(Session(u64));

impl Session {
    /// The daemon itself, which has port 0 of its node (PT-17). Clients have other numbers.
    pub const DAEMON: Self = Self(0);
}

impl Item<'_> for Session {
    const LIST: &'static str = "sessions";
    const COUNT_MAX: usize = usize::MAX;
}

/// A view that was installed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ViewInfo<'a> {
    /// The view.
    pub view: &'a View,
    /// The members with the same previous view as this node. They delivered the same messages
    /// before this one.
    pub transitional: &'a [NodeId],
    /// The nodes that left in order, or are not configured any more.
    pub departed: &'a [NodeId],
    /// The feature level of the view's configuration (G-26).
    pub level: FeatureLevel,
}

/// The actions for the caller, in this order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Output {
    /// Send an event to a client. Ignore it if the session has ended.
    Client {
        /// The client.
        session: Session,
        /// The event.
        event: ClientEvent,
    },
    /// Send an event to all clients of this node that are members of a group. This is one output
    /// for all of them, as there may be thousands.
    Group {
        /// The clients.
        listeners: Arc<[Session]>,
        /// The event.
        event: GroupEvent,
    },
    /// Send a message in the ordered stream. The stream must accept it. To limit clients, check for
    /// space *before* [`crate::ReplicatedState::on_client`], each call of which sends at most one
    /// message.
    Multicast {
        /// The message.
        payload: Bytes,
        /// Whether to deliver it only after all members hold it.
        safe: bool,
        /// Whether to send it before all waiting messages; used for snapshots.
        urgent: bool,
    },
    /// A member has another value (AN-01).
    Announced {
        /// The member.
        node: NodeId,
        /// Its value; empty if it has none any more.
        value: Bytes,
    },
    /// Remove these members from the view, because their snapshots did not arrive in time. Only the
    /// coordinator has this output.
    Evict {
        /// The members.
        nodes: NodeSet,
    },
    /// The snapshot of a member that was to be removed has arrived after all.
    Spare {
        /// The member.
        node: NodeId,
    },
    /// Messages that had to wait for a slow reader may be tried again.
    Resumed,
    /// Tell the operator that a lock had two holders (LK-11).
    LockConflict(LockConflict),
    /// This node has merged with members that fenced it or granted locks without it (LK-18).
    Returned(Box<Return>),
    /// Write this to disk, and call [`crate::ReplicatedState::on_remembered`] (FR-18).
    Remember {
        /// Grows with each write.
        number: u64,
        /// Replaces what was written before.
        memory: Bytes,
    },
    /// All changes that come with this view were reported.
    Synced {
        /// The view.
        view: ViewId,
    },
}

/// The outputs that the caller has not polled yet. All services write to the same one, so that
/// clients receive their events in the order of the stream (G-02).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Outbox(pub(crate) VecDeque<Output>);

impl Outbox {
    pub(crate) fn push(&mut self, output: Output) {
        self.0.push_back(output);
    }

    pub(crate) fn multicast(&mut self, message: &Message<'_>) {
        self.multicast_as(message, false);
    }

    /// Sends a message that may be `safe`. Snapshots go before everything that waits (G-21).
    pub(crate) fn multicast_as(&mut self, message: &Message<'_>, safe: bool) {
        let urgent = matches!(message, Message::Snapshots(..));
        self.push(Output::Multicast { payload: message.to_bytes(), safe, urgent });
    }

    /// Sends an event to a client, if there is one.
    pub(crate) fn notify(&mut self, session: Option<Session>, event: ClientEvent) {
        if let Some(session) = session {
            self.push(Output::Client { session, event });
        }
    }
}
