//! A *session* records what a test client has sent to a process group, and what it has received,
//! during one connection to its daemon.
//!
//! Each message says who sent it and when, so that the sessions of all members can be compared
//! afterwards. Besides messages, a member receives changes of the group, and *views*: the lists of
//! nodes that the cluster has agreed on.

use crate::cluster::now_ns;
use anyhow::{Context, Result};
use cman_client::{
    groups::{Process, Reason},
    ipc::{GroupConfig, GroupMessage, event::ViewEvent},
};
use cman_types::{Epoch, Incarnation, NodeId};
use std::hash::{DefaultHasher, Hash, Hasher};

/// The size of a message's header. It has three `u64`: the number of the session, the position of
/// the message in it, and the time of sending.
pub const HEAD_BYTES: usize = 24;
/// The body of a long message repeats a block of this length. Computing each byte would take a
/// second on a busy machine, during which the member would receive nothing. The length is a prime,
/// so that the fragments into which the daemon splits a message differ.
const BLOCK_BYTES: usize = 1021;

/// The record of one connection.
#[derive(Clone, Debug)]
pub struct Session {
    /// Its number, unique in a test.
    pub number: u64,
    /// The member's identity in the group.
    pub me: Process,
    /// The [`fingerprint`]s of all its messages, in the order of sending.
    pub sent: Vec<u64>,
    /// Number of messages that the daemon rejected.
    pub refused: usize,
    /// The events that it has received, oldest first.
    pub seen: Vec<Entry>,
    /// Why its connection ended; `None` if it lasted to the end of the test.
    pub ended: Option<String>,
}

/// An event with the time of its arrival.
#[derive(Clone, Debug)]
pub struct Entry {
    /// When, in nanoseconds of [`now_ns`].
    pub at: u64,
    /// The event.
    pub seen: Seen,
}

/// An event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Seen {
    /// The node is in this view now.
    View(View),
    /// The group has changed.
    Change {
        /// All members now.
        members: Vec<Process>,
        /// Processes that left, with their reasons.
        left: Vec<(Process, Reason)>,
        /// Processes that joined, with their reasons.
        joined: Vec<(Process, Reason)>,
    },
    /// A message.
    Message(Received),
}

/// A view.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct View {
    /// Its number and coordinator, unique for each view.
    pub id: (Epoch, NodeId),
    /// Its members.
    pub members: Vec<NodeId>,
    /// Members with the same previous view.
    pub transitional: Vec<NodeId>,
}

/// A message that was received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Received {
    /// The sender that the daemon names.
    pub from: Process,
    /// Identifies the run of the daemon on the sender's node.
    pub incarnation: Incarnation,
    /// Its number at the sender's node.
    pub number: u64,
    /// The session of the sender, from the message itself.
    pub session: u64,
    /// Its position among the messages of that session, from 0.
    pub place: usize,
    /// When it was sent, in nanoseconds of [`now_ns`].
    pub sent_at: u64,
    /// The [`fingerprint`] of the message.
    pub fingerprint: u64,
}

impl Session {
    /// Starts a session.
    #[must_use]
    pub const fn new(number: u64, me: Process) -> Self {
        Self { number, me, sent: Vec::new(), refused: 0, seen: Vec::new(), ended: None }
    }

    /// Creates the next message, and records it as sent. It has `len` bytes, but at least
    /// [`HEAD_BYTES`].
    pub fn next_message(&mut self, len: usize) -> Vec<u8> {
        let place = u64::try_from(self.sent.len()).unwrap_or(u64::MAX);
        let mut message: Vec<u8> =
            [self.number, place, now_ns()].into_iter().flat_map(u64::to_le_bytes).collect();

        // The body is pseudo-random, and differs between sessions.
        let body_len = len.saturating_sub(HEAD_BYTES);
        let bytes = (self.number..).flat_map(|word| word.wrapping_mul(0x9e37_79b9).to_le_bytes());
        let block: Vec<u8> = bytes.take(body_len.min(BLOCK_BYTES)).collect();
        message.append(&mut block.repeat(body_len.div_ceil(BLOCK_BYTES)));
        message.truncate(HEAD_BYTES + body_len);

        self.sent.push(fingerprint(&message));
        message
    }

    /// Records an event with the current time.
    pub fn record(&mut self, seen: Seen) {
        self.seen.push(Entry { at: now_ns(), seen });
    }

    /// The received messages, with the time of reception.
    pub fn received(&self) -> impl Iterator<Item = (u64, &Received)> {
        self.seen.iter().filter_map(|entry| match &entry.seen {
            Seen::Message(received) => Some((entry.at, received)),
            _ => None,
        })
    }

    /// The processes that left the group while this one watched, with the reason.
    pub fn left(&self) -> impl Iterator<Item = (Process, Reason)> {
        self.seen.iter().flat_map(|entry| match &entry.seen {
            Seen::Change { left, .. } => left.clone(),
            _ => Vec::new(),
        })
    }

    /// The processes that joined the group while this one watched, with the reason.
    pub fn joined(&self) -> impl Iterator<Item = (Process, Reason)> {
        self.seen.iter().flat_map(|entry| match &entry.seen {
            Seen::Change { joined, .. } => joined.clone(),
            _ => Vec::new(),
        })
    }
}

impl Seen {
    /// Converts a view that the daemon has reported.
    #[must_use]
    pub fn view(event: ViewEvent) -> Self {
        let ViewEvent { epoch, coordinator, members, transitional, .. } = event;
        Self::View(View { id: (epoch, coordinator), members, transitional })
    }

    /// Converts a change of the group.
    #[must_use]
    pub fn change(config: GroupConfig) -> Self {
        let GroupConfig { members, left, joined, .. } = config;
        Self::Change { members, left, joined }
    }

    /// Converts a message. Fails if it does not start with a valid header.
    pub fn message(message: &GroupMessage) -> Result<Self> {
        let mut words =
            message.payload.as_chunks::<8>().0.iter().map(|word| u64::from_le_bytes(*word));
        let mut word = || words.next().context("a message that is too short for its head");
        Ok(Self::Message(Received {
            from: message.sender,
            incarnation: message.incarnation,
            number: message.number,
            session: word()?,
            place: usize::try_from(word()?)?,
            sent_at: word()?,
            fingerprint: fingerprint(&message.payload),
        }))
    }
}

/// Returns a hash of the bytes.
#[must_use]
pub fn fingerprint(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}
