//! Messages and events of one member, from its connection to the end of that.

use crate::cluster::now_ns;
use anyhow::{Context, Result};
use cman_client::{
    groups::{Process, Reason},
    ipc::{GroupConfig, GroupMessage, event::ViewEvent},
};
use cman_types::{Epoch, Incarnation, NodeId};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Bytes at the front of each message: the number of the session, the position of the message in
/// it, and the time of sending.
pub const HEAD_BYTES: usize = 24;
/// A long message repeats a block of this length. To compute each byte would take a second on a
/// busy machine, in which the member receives nothing. The length is a prime, so that no two
/// fragments of a message are alike.
const BLOCK_BYTES: usize = 1021;

/// A member's memory.
#[derive(Clone, Debug)]
pub struct Session {
    /// Its number, unique in a test.
    pub number: u64,
    /// Its name in the group.
    pub me: Process,
    /// The [`fingerprint`]s of all its messages, in the order of sending.
    pub sent: Vec<u64>,
    /// Number of messages that the daemon rejected.
    pub refused: usize,
    /// Its events.
    pub seen: Vec<Entry>,
    /// Why its connection ended; `None` if it lasted to the end of the test.
    pub ended: Option<String>,
}

/// Something that was seen.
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

/// A message that was seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Received {
    /// The sender that the daemon names.
    pub from: Process,
    /// The incarnation of the sender's node.
    pub incarnation: Incarnation,
    /// Its number at the sender's node.
    pub number: u64,
    /// The session of the sender, from the message itself.
    pub session: u64,
    /// Its position among the messages of that session, from 0.
    pub place: usize,
    /// When it was sent, in nanoseconds of [`now_ns`].
    pub sent_at: u64,
    /// The whole message.
    pub fingerprint: u64,
}

impl Session {
    /// Starts a session.
    #[must_use]
    pub const fn new(number: u64, me: Process) -> Self {
        Self { number, me, sent: Vec::new(), refused: 0, seen: Vec::new(), ended: None }
    }

    /// Creates the next message of this session, `len` bytes long and [`HEAD_BYTES`] at least.
    pub fn next_message(&mut self, len: usize) -> Vec<u8> {
        let place = u64::try_from(self.sent.len()).unwrap_or(u64::MAX);
        let mut message: Vec<u8> =
            [self.number, place, now_ns()].into_iter().flat_map(u64::to_le_bytes).collect();
        let missing = len.saturating_sub(HEAD_BYTES);
        let bytes = (self.number..).flat_map(|word| word.wrapping_mul(0x9e37_79b9).to_le_bytes());
        let block: Vec<u8> = bytes.take(missing.min(BLOCK_BYTES)).collect();
        message.append(&mut block.repeat(missing.div_ceil(BLOCK_BYTES)));
        message.truncate(HEAD_BYTES + missing);
        self.sent.push(fingerprint(&message));
        message
    }

    /// Remembers something.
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
    /// From a view event of the daemon.
    #[must_use]
    pub fn view(event: ViewEvent) -> Self {
        let ViewEvent { epoch, coordinator, members, transitional, .. } = event;
        Self::View(View { id: (epoch, coordinator), members, transitional })
    }

    /// A change of the group.
    #[must_use]
    pub fn change(config: GroupConfig) -> Self {
        let GroupConfig { members, left, joined, .. } = config;
        Self::Change { members, left, joined }
    }

    /// A message.
    ///
    /// # Errors
    /// When none of our members can have sent it.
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

/// A number for some bytes.
#[must_use]
pub fn fingerprint(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}
