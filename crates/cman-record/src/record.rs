//! The kinds of records in a recording, and their encoding.
//!
//! A *recording* lets a developer replay what a node has done. Each input and output of the node
//! has a record in it. A datagram consists of an unencrypted *clear header* and its content.
//! Encrypting the content is called *sealing*, and decrypting it *opening*. A *lane* is one of the
//! node's two UDP ports, and a *link* one of its networks. A *session* is the connection of a local
//! program, a *client*.

use cman_node::{
    ClientEvent, ClientRequest, Command, Destination, Event, GroupEvent, GroupMessage, Lane,
    LinkSet, PortEvent, Process, Session, Setup,
};
use cman_types::{GroupName, Incarnation, Instant, NodeId, VoteVersion};
use cman_wire::{Field, HEADER_SIZE, choice, record};
use core::{fmt::Display, net::SocketAddr};
use std::borrow::Cow;

/// The parameters that a replay needs. Keys are not among them, so no recording contains a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordingHeader {
    /// The release that made the recording.
    pub release: String,
    /// Whether outputs are recorded as well.
    pub outputs: bool,
    /// The parameters of the node.
    pub setup: Setup,
}

record!(RecordingHeader { release: String, outputs: bool, setup: Setup });

/// What precedes a record.
pub(crate) struct Head {
    /// The time of the node's latest input.
    pub(crate) at: Instant,
    /// The length of the record.
    pub(crate) length: u32,
}

record!(Head { at: Instant, length: u32 });

/// The first byte of a [`Record::Check`], by which a reader finds the end of a chunk.
pub(crate) const CHECK: u8 = 3;

/// One record. Byte strings are borrowed from the recorded value, or from the recording.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record<'a> {
    /// The parameters of the node; always first.
    Setup(Box<RecordingHeader>),
    /// Records are missing here.
    Gap {
        /// The number of missing bytes.
        bytes: u64,
    },
    /// Ends a chunk, which is a group of records with a common checksum.
    Check {
        /// CRC-32 of all bytes since the last check.
        sum: u32,
    },
    /// The node ended cleanly.
    End,
    /// The node received a datagram.
    Datagram {
        /// The link on which it came.
        link: u8,
        lane: Lane,
        /// Whether it was sent to the group address.
        multicast: bool,
        /// The length of the whole datagram.
        size: u32,
        /// The address of its sender.
        source: SocketAddr,
        /// Its clear header, or the whole datagram if it is shorter.
        head: &'a [u8],
    },
    /// The decrypted content of the preceding [`Record::Datagram`], or `None` if it failed the
    /// authentication.
    Opened(Option<&'a [u8]>),
    /// The node was told that it has read all waiting datagrams.
    Drained,
    /// A timer of the node is due.
    Timeout,
    /// The node was told that this version of its votes is now on disk.
    Stored(VoteVersion),
    /// The node received a command.
    Command(Command),
    /// A client sent a request.
    Request { session: Session, request: Cow<'a, ClientRequest> },
    /// A client disconnected.
    Close(Session),
    /// The answer to the previous command or request: empty, or the reason of a refusal.
    Answer(String),
    /// The node sealed a datagram.
    Sealed {
        /// The datagram's clear header.
        clear: &'a [u8],
        /// Its content before sealing.
        plain: &'a [u8],
    },
    /// The node sent a datagram.
    Transmit {
        lane: Lane,
        to: Destination,
        /// The links on which it was sent.
        links: LinkSet,
        /// Its clear header.
        clear: &'a [u8],
    },
    /// Members of a group received a message.
    Message {
        listeners: Cow<'a, [Session]>,
        /// The process that sent it.
        sender: Process,
        /// The incarnation of the sender's node.
        incarnation: Incarnation,
        number: u64,
        group: Cow<'a, GroupName>,
        payload: &'a [u8],
    },
    /// A client received a message to its port.
    PortMessage {
        session: Session,
        /// The node that sent it.
        node: NodeId,
        /// The port that its sender has bound; 0 if none.
        port: u8,
        payload: &'a [u8],
    },
    /// Any other event, in its `Debug` form. A replay only has to compare it.
    Event(String),
    /// The daemon has taken all outputs of the node, and goes to sleep.
    Turn {
        /// When to call the node again.
        due: Option<Instant>,
        /// Until when the node has quorum; zero if it has none.
        lease: Instant,
    },
}

choice!(Record<'a> {
    1 = Setup(header),
    2 = Gap { bytes },
    3 = Check { sum },
    4 = End,
    5 = Datagram { link, lane, multicast, size, source, head },
    6 = Opened(plain),
    7 = Drained,
    8 = Timeout,
    9 = Stored(stored),
    10 = Command(command),
    11 = Request { session, request },
    12 = Close(session),
    13 = Answer(refusal),
    14 = Sealed { clear, plain },
    15 = Transmit { lane, to, links, clear },
    16 = Message { listeners, sender, incarnation, number, group, payload },
    17 = PortMessage { session, node, port, payload },
    18 = Event(text),
    19 = Turn { due, lease },
});

impl<'a> Record<'a> {
    /// A request of a client.
    #[must_use]
    pub const fn request(session: Session, request: &'a ClientRequest) -> Self {
        Self::Request { session, request: Cow::Borrowed(request) }
    }

    /// The result of a command or request.
    #[must_use]
    pub fn answer<E: Display>(answer: &Result<(), E>) -> Self {
        Self::Answer(answer.as_ref().err().map(E::to_string).unwrap_or_default())
    }

    /// An event of the node. Messages get records of their own, because the `Debug` form of their
    /// payloads would be several times as large.
    #[must_use]
    pub fn event(event: &'a Event) -> Self {
        match event {
            Event::Group { listeners, event: message } => {
                Self::group_message(listeners, message).unwrap_or_else(|| Self::other(event))
            }
            Event::Client {
                session,
                event: ClientEvent::Port(PortEvent::Message { node, port, payload }),
            } => Self::PortMessage { session: *session, node: *node, port: *port, payload },
            event => Self::other(event),
        }
    }

    fn other(event: &Event) -> Self {
        Self::Event(format!("{event:?}"))
    }

    fn group_message(listeners: &'a [Session], event: &'a GroupEvent) -> Option<Self> {
        let GroupEvent::Message(message) = event else { return None };
        let GroupMessage { group, sender, incarnation, number, payload } = message;
        Some(Self::Message {
            listeners: Cow::Borrowed(listeners),
            sender: *sender,
            incarnation: *incarnation,
            number: *number,
            group: Cow::Borrowed(group),
            payload,
        })
    }

    /// A datagram that the node sends.
    #[must_use]
    pub fn transmit(transmit: &'a cman_node::Transmit) -> Self {
        let cman_node::Transmit { to, lane, links, bytes } = transmit;
        Self::Transmit { lane: *lane, to: *to, links: *links, clear: clear_header_of(bytes) }
    }

    /// Whether it is an output of the node, not an input. Outputs are recorded only on request.
    #[must_use]
    pub const fn is_output(&self) -> bool {
        matches!(
            self,
            Self::Answer(_)
                | Self::Sealed { .. }
                | Self::Transmit { .. }
                | Self::Message { .. }
                | Self::PortMessage { .. }
                | Self::Event(_)
                | Self::Turn { .. }
        )
    }

    /// Appends a head with the time and the length to `to`, followed by the encoded record.
    pub fn append(&self, now: Instant, to: &mut Vec<u8>) {
        let head_start = to.len();
        Head { at: now, length: 0 }.write(to);
        let record_start = to.len();
        self.write(to);

        // Now the length is known, and replaces the last four bytes of the head. A record has at
        // most one message, so it fits into 32 bits.
        let length = u32::try_from(to.len() - record_start).unwrap_or(u32::MAX);
        if let Some(place) = to.get_mut(head_start..record_start).and_then(<[u8]>::last_chunk_mut) {
            *place = length.to_be_bytes();
        }
    }

    /// Whether `bytes` is the encoding of this record, without a head.
    #[must_use]
    pub fn is_written_as(&self, bytes: &[u8]) -> bool {
        let mut written = Vec::with_capacity(bytes.len());
        self.write(&mut written);
        written == bytes
    }
}

/// The clear header of a datagram, or the whole datagram if it is shorter.
#[must_use]
pub fn clear_header_of(datagram: &[u8]) -> &[u8] {
    datagram.get(..HEADER_SIZE).unwrap_or(datagram)
}

#[cfg(test)]
pub(crate) mod tests;
