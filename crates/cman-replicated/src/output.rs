//! The types through which the replicated state talks to its caller, which does all I/O.
//!
//! The caller passes in each new view as a [`ViewInfo`], and identifies its clients by [`Session`].
//! It gets back a queue of [`Output`]s: messages to multicast, events for clients, and a few
//! requests to the rest of the daemon.
//!
//! Several outputs belong to the *sync* at the beginning of a view, in which members that come from
//! different views exchange *snapshots* of their state.

use crate::{
    client::ClientEvent,
    groups::GroupEvent,
    locks::{JobNews, LockConflict, Return},
    message::Message,
};
use bytes::Bytes;
use cman_types::{NodeId, NodeSet, View, ViewId};
use cman_wire::{field::Item, record};
use std::{collections::VecDeque, sync::Arc};

/// A connection of a client of this node. The caller assigns the numbers and never reuses one while
/// the daemon runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Session(pub u64);

record!(Session(u64));

impl Session {
    /// The session under which the daemon itself acts as a client. It owns port 0 of its node
    /// (PT-17). No real client has this number.
    pub const DAEMON: Self = Self(0);
}

impl Item<'_> for Session {
    const LIST: &'static str = "sessions";
    const COUNT_MAX: usize = usize::MAX;
}

/// A view that was installed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ViewInfo<'a> {
    /// The id and the members of the view.
    pub view: &'a View,
    /// The members that come from the same previous view as this node. They have delivered the same
    /// messages in that view.
    pub transitional: &'a [NodeId],
    /// The nodes that have left the cluster cleanly, or are not configured any more.
    pub departed: &'a [NodeId],
}

/// Something that the caller has to do. Outputs must be handled in the order in which they come.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Output {
    /// Send an event to a client. Ignore it if the session has ended.
    Client { session: Session, event: ClientEvent },
    /// Send an event to all clients of this node that are members of a group. This is one output
    /// for all of them, as there may be thousands.
    Group { listeners: Arc<[Session]>, event: GroupEvent },
    /// Send a message to all members, including this node, for delivery in the agreed order.
    ///
    /// The message must be accepted even if the send queue is full. To limit clients, check for
    /// space *before* passing their messages to [`crate::ReplicatedState::on_client`].
    Multicast {
        payload: Bytes,
        /// Whether to deliver it only after all members have received it.
        safe: bool,
        /// Whether to send it before all waiting messages; used for snapshots.
        urgent: bool,
    },
    /// The value that a member publishes about itself has changed (AN-01).
    Announced {
        node: NodeId,
        /// Its value; empty if it has none any more.
        value: Bytes,
    },
    /// Remove these members from the view, because their snapshots did not arrive in time. Only the
    /// *coordinator*, the node that proposed the view, gets this output.
    Evict { nodes: NodeSet },
    /// Call off the eviction of a member, because its snapshot has arrived after all.
    Spare { node: NodeId },
    /// Try again the messages of clients that were held back because a receiving program was
    /// reading too slowly.
    Resumed,
    /// Tell the operator that a lock had two holders (LK-11).
    LockConflict(LockConflict),
    /// Record what has happened to a run of a job (LK-21).
    Job(JobNews),
    /// This node has rejoined members that have fenced it, or granted locks, while it was away
    /// (LK-18).
    Returned(Box<Return>),
    /// Write the state of fencing to disk, so that it survives a reboot. When that is done, call
    /// [`crate::ReplicatedState::on_remembered`] (FR-18).
    Remember {
        /// Identifies the write. Each write has a higher number than the last.
        number: u64,
        /// The bytes to store, which replace those of the previous write.
        memory: Bytes,
    },
    /// All members of the view have the same state now, and the outputs so far have reported all
    /// changes that came with the view.
    Synced { view: ViewId },
}

/// The outputs that the caller has not polled yet. All parts of the state share this queue, so that
/// clients receive their events in the order in which the messages were delivered (G-02).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Outbox(pub(crate) VecDeque<Output>);

impl Outbox {
    pub(crate) fn push(&mut self, output: Output) {
        self.0.push_back(output);
    }

    pub(crate) fn multicast(&mut self, message: &Message<'_>) {
        let safe = false;
        self.multicast_as(message, safe);
    }

    /// Sends a message. If it is `safe`, it is delivered only after all members have received it.
    pub(crate) fn multicast_as(&mut self, message: &Message<'_>, safe: bool) {
        // All other messages wait for the end of the sync, so a snapshot must pass them (G-21).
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
