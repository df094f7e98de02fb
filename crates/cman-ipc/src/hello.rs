//! The handshake: a client sends [`Hello`], and the daemon answers with [`Welcome`].
//!
//! These two *greetings* negotiate the protocol version, so every release must be able to read
//! them. Their layout never changes, and new fields are only appended. A greeting from an older
//! release may therefore lack the last fields, and one from a newer release may have more.

use cman_types::NodeId;
use core::{fmt, ops::RangeInclusive};

/// The protocol versions of this crate.
pub const VERSIONS: RangeInclusive<u16> = 1..=1;

/// The client's first message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The lowest protocol version of the client.
    pub lowest: u16,
    /// The highest protocol version of the client.
    pub highest: u16,
    /// The name of the program, for the daemon's log.
    pub program: String,
    /// The purpose of this connection.
    pub channel: Channel,
}

/// The purpose of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Channel {
    /// Replies and events on one connection. Messages to groups have no reply; while the daemon
    /// cannot take more of them it stops reading.
    #[default]
    Stream,
    /// Requests and their replies only. Messages to groups have replies too, with
    /// [`ErrorCode::Busy`](crate::ErrorCode::Busy) while the daemon cannot take them. The daemon
    /// hands out a [`Ticket`], with which the client opens a second connection for events.
    Calls,
    /// As [`Calls`](Self::Calls), but with events on the same connection. The daemon continues to
    /// read requests of a client that does not read events, until it disconnects the client.
    CallsAndEvents,
    /// As [`Calls`](Self::Calls), but messages to groups have no replies. While the daemon cannot
    /// take more of them it stops reading.
    StreamedCalls,
    /// The events of the connection with this ticket. The connection is readable exactly when there
    /// is an event: a client that reads frame by frame has one wake-up for each event.
    Events(Ticket),
    /// A purpose that only newer clients know.
    Other(u8),
}

/// A secret that proves that two connections belong to one client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u128);

/// Keeps the secret out of logs.
impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ticket(..)")
    }
}

impl Hello {
    /// The greeting of a client with this crate.
    #[must_use]
    pub fn from_program(program: &str) -> Self {
        Self {
            lowest: *VERSIONS.start(),
            highest: *VERSIONS.end(),
            program: program.to_owned(),
            channel: Channel::Stream,
        }
    }

    /// Returns the highest version that both the client and this crate support.
    #[must_use]
    pub fn common_version(&self) -> Option<u16> {
        let highest = self.highest.min(*VERSIONS.end());
        (highest >= self.lowest && VERSIONS.contains(&highest)).then_some(highest)
    }

    pub(crate) fn write_body(&self, to: Vec<u8>) -> postcard::Result<Vec<u8>> {
        let Self { lowest, highest, program, channel } = self;
        let to = postcard::to_extend(&(lowest, highest, program), to)?;
        match channel {
            Channel::Stream => Ok(to),
            Channel::Calls => postcard::to_extend(&CALLS, to),
            Channel::CallsAndEvents => postcard::to_extend(&CALLS_AND_EVENTS, to),
            Channel::StreamedCalls => postcard::to_extend(&STREAMED_CALLS, to),
            Channel::Events(ticket) => postcard::to_extend(&(EVENTS, ticket.0), to),
            Channel::Other(number) => postcard::to_extend(number, to),
        }
    }

    pub(crate) fn read_body(body: &[u8]) -> postcard::Result<Self> {
        let ((lowest, highest, program), appended) = postcard::take_from_bytes(body)?;
        let channel = match appended.split_first() {
            None | Some((&STREAM, _)) => Channel::Stream,
            Some((&CALLS, _)) => Channel::Calls,
            Some((&CALLS_AND_EVENTS, _)) => Channel::CallsAndEvents,
            Some((&STREAMED_CALLS, _)) => Channel::StreamedCalls,
            Some((&EVENTS, ticket)) => Channel::Events(Ticket(postcard::from_bytes(ticket)?)),
            Some((number, _)) => Channel::Other(*number),
        };
        Ok(Self { lowest, highest, program, channel })
    }
}

/// The numbers of the channels.
const STREAM: u8 = 0;
const CALLS: u8 = 1;
const EVENTS: u8 = 2;
const CALLS_AND_EVENTS: u8 = 3;
const STREAMED_CALLS: u8 = 4;

/// The daemon's answer to [`Hello`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Welcome {
    /// The protocol version for all further messages.
    pub version: u16,
    /// The process id of the daemon.
    pub pid: u32,
    /// The release of the daemon, such as `1.2.3`.
    pub release: String,
    /// The data that clients of groups need. A daemon without groups does not send it.
    pub session: Option<Session>,
}

/// The identity of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Session {
    /// The node of the daemon. It identifies the client's processes in groups.
    pub node: NodeId,
    /// The ticket with which the client opens its connection for events. Only connections for
    /// [calls](Channel::Calls) get one.
    pub ticket: Option<Ticket>,
}

impl Welcome {
    pub(crate) fn write_body(&self, to: Vec<u8>) -> postcard::Result<Vec<u8>> {
        let Self { version, pid, release, session } = self;
        let to = postcard::to_extend(&(version, pid, release), to)?;
        match session {
            None => Ok(to),
            Some(Session { node, ticket }) => {
                postcard::to_extend(&(node.get(), ticket.map(|ticket| ticket.0)), to)
            }
        }
    }

    pub(crate) fn read_body(body: &[u8]) -> postcard::Result<Self> {
        let ((version, pid, release), appended) = postcard::take_from_bytes(body)?;
        let session = match appended {
            [] => None,
            appended => {
                let (node, ticket): (_, Option<u128>) = postcard::from_bytes(appended)?;
                let node = NodeId::new(node).ok_or(postcard::Error::SerdeDeCustom)?;
                Some(Session { node, ticket: ticket.map(Ticket) })
            }
        };
        Ok(Self { version, pid, release, session })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(lowest: u16, highest: u16) -> Hello {
        Hello { lowest, highest, program: String::new(), channel: Channel::Stream }
    }

    #[test]
    fn the_highest_common_version_is_taken() {
        assert_eq!(hello(1, 1).common_version(), Some(1));
        assert_eq!(hello(0, 9).common_version(), Some(1));
    }

    #[test]
    fn each_channel_is_understood() {
        let channels = [
            Channel::Stream,
            Channel::Calls,
            Channel::Events(Ticket(7)),
            Channel::CallsAndEvents,
            Channel::StreamedCalls,
            Channel::Other(99),
        ];
        for channel in channels {
            let hello = Hello { channel, ..hello(1, 1) };
            assert_eq!(Hello::read_body(&hello.write_body(Vec::new()).unwrap()).unwrap(), hello);
        }
    }

    #[test]
    fn disjoint_ranges_have_no_common_version() {
        assert_eq!(hello(2, 9).common_version(), None);
        assert_eq!(hello(0, 0).common_version(), None);
        assert_eq!(hello(5, 1).common_version(), None);
    }
}
