//! The enum of all messages between a client and the daemon, and the dispatch to their encoders and
//! decoders.
//!
//! Each message has a *kind*, a number in the header of its frame, which selects the decoder.

use crate::{
    body::{INVALID, Messages},
    corosync::CorosyncEvent,
    event::EventMessage,
    group::{self, GroupEvent, NameCache},
    hello::{Hello, Welcome},
    kind,
    locks::KeeperEvent,
    notice::Notice,
    reply::Reply,
    request::Request,
};
use bytes::Bytes;

/// A message in either direction.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Message {
    /// Daemon to a client of the corosync interface: an event.
    Corosync(CorosyncEvent),
    /// Daemon to client: an event.
    Event(EventMessage),
    /// Daemon to client: an event of a group.
    Group(GroupEvent),
    /// Client to daemon: the first message.
    Hello(Hello),
    /// Daemon to a client that has requested a lock: an event.
    Keeper(KeeperEvent),
    /// Daemon to a client of the original `libcman` interface: an event.
    Notice(Notice),
    /// Daemon to client: a reply.
    Reply(Reply),
    /// Client to daemon: a request.
    Request(Request),
    /// A message of an unknown kind. It can only be received.
    Unknown {
        /// The number of its kind.
        kind: u16,
    },
    /// Daemon to client: the first message.
    Welcome(Welcome),
}

impl Message {
    /// The number of the kind on the socket.
    #[must_use]
    pub fn kind(&self) -> u16 {
        match self {
            Self::Corosync(event) => event.kind(),
            Self::Event(message) => message.kind(),
            Self::Group(event) => event.kind(),
            Self::Hello(_) => kind::HELLO,
            Self::Keeper(event) => event.kind(),
            Self::Notice(notice) => notice.kind(),
            Self::Reply(reply) => reply.kind(),
            Self::Request(request) => request.kind(),
            Self::Unknown { kind } => *kind,
            Self::Welcome(_) => kind::REPLY | kind::HELLO,
        }
    }

    /// Appends the body to `to`. For messages to groups it appends nothing, because [`group`]
    /// encodes them.
    pub(crate) fn write_body(&self, to: Vec<u8>) -> postcard::Result<Vec<u8>> {
        match self {
            Self::Corosync(event) => event.write(to),
            Self::Event(message) => message.write(to),
            Self::Group(event) => event.write(to),
            Self::Hello(hello) => hello.write_body(to),
            Self::Keeper(event) => event.write(to),
            Self::Notice(notice) => notice.write(to),
            Self::Reply(reply) => reply.write(to),
            Self::Request(request) => request.write(to),
            Self::Unknown { .. } => Ok(to),
            Self::Welcome(welcome) => welcome.write_body(to),
        }
    }

    /// Reads the body of a message of this kind.
    pub(crate) fn read_body(
        kind: u16,
        body: Bytes,
        names: &mut NameCache,
    ) -> postcard::Result<Self> {
        match kind {
            kind::EVENT_GROUP_MESSAGE => {
                let message = group::read_message(body, names).ok_or(INVALID)?;
                Ok(Self::Group(GroupEvent::Message(message)))
            }
            kind::GROUP_SEND => {
                let (group, payload, safe) = group::read_send(body, names).ok_or(INVALID)?;
                Ok(Self::Request(Request::GroupSend { group, payload, safe }))
            }
            // The greetings may have more fields at the end.
            kind::HELLO => Hello::read_body(&body).map(Self::Hello),
            _ if kind == kind::REPLY | kind::HELLO => Welcome::read_body(&body).map(Self::Welcome),
            kind => Self::read_declared(kind, &body),
        }
    }

    /// Reads a message that was declared with `messages!`. Each enum is tried in turn, and returns
    /// `None` unless the kind is one of its own. Bytes after the end of the message are an error.
    fn read_declared(kind: u16, mut body: &[u8]) -> postcard::Result<Self> {
        let rest = &mut body;
        let message = if let Some(request) = Request::read(kind, rest)? {
            Self::Request(request)
        } else if let Some(reply) = Reply::read(kind, rest)? {
            Self::Reply(reply)
        } else if let Some(message) = EventMessage::read(kind, rest)? {
            Self::Event(message)
        } else if let Some(event) = GroupEvent::read(kind, rest)? {
            Self::Group(event)
        } else if let Some(notice) = Notice::read(kind, rest)? {
            Self::Notice(notice)
        } else if let Some(event) = CorosyncEvent::read(kind, rest)? {
            Self::Corosync(event)
        } else if let Some(event) = KeeperEvent::read(kind, rest)? {
            Self::Keeper(event)
        } else {
            return Ok(Self::Unknown { kind });
        };

        match &message {
            _ if !rest.is_empty() => Err(INVALID),
            Self::Request(Request::Classic(request)) if !request.is_valid() => Err(INVALID),
            _ => Ok(message),
        }
    }
}
