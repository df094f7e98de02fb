//! The connection for groups, in steps that never block. The two kinds of `Groups` add the waiting.

use super::{GROUP_MESSAGE_MAX, GroupName, Incoming, Lost, Process};
use crate::{connection::Socket, daemon_socket::DaemonSocket, error::Error, wire::Wire};
use bytes::{Buf, BytesMut};
use cman_ipc::{
    Channel, Decoder, ErrorReply, GroupEvent, ListedGroup, Message, Reply, Request, Welcome,
    encode, group, kind,
};
use rustix::net::RecvFlags;
use std::{
    collections::{BTreeSet, VecDeque},
    path::Path,
    time::Duration,
};

/// Bytes to send that are buffered before they are written.
pub(super) const OUT_BYTES: usize = 64 << 10;
/// The size of the read buffer in bytes.
const READ_BYTES: usize = 128 << 10;
/// The limit in bytes for events that arrived during a request. Above it nothing more is read.
const BUFFERED_BYTES_MAX: usize = 64 << 20;
/// The size in bytes that a buffered event counts for, in addition to its payload.
const EVENT_OVERHEAD_BYTES: usize = 128;

/// The state of one connection.
#[derive(Debug)]
pub(super) struct GroupProtocol {
    pub(super) socket: DaemonSocket,
    pub(super) welcome: Welcome,
    read_buffer: Box<[u8]>,
    decoder: Decoder,
    /// Bytes to send.
    out: BytesMut,
    /// Events that arrived during a request.
    buffered: VecDeque<Incoming>,
    buffered_bytes: usize,
    /// The address of this process in groups.
    pub(super) me: Process,
    groups: BTreeSet<GroupName>,
    /// Requests without a reply, oldest first. The caller waits only for the last one.
    pending: VecDeque<PendingRequest>,
    /// Own messages that were neither refused nor received back.
    pub(super) unconfirmed: u64,
    /// An error that arrived last and that answers no current request: a late reply, or the reason
    /// why the daemon closes the connection.
    final_error: Option<ErrorReply>,
}

/// A request, as far as its reply changes the state.
#[derive(Debug)]
enum PendingRequest {
    /// A request to join; true if this process was not a member before.
    Join(GroupName, bool),
    /// A request for all groups, with the groups received so far.
    List(Vec<ListedGroup>),
    /// Any other request.
    Other,
}

impl GroupProtocol {
    /// Connects as the process `pid`. This blocks. It fails if the daemon has no groups.
    pub(super) fn open(
        run_dir: &Path,
        program: &str,
        pid: u32,
        patience: Duration,
    ) -> Result<Self, Error> {
        let socket = run_dir.join(Socket::Public.file());
        let (wire, welcome) = Wire::greet(&socket, program, Channel::Stream, patience)?;
        let me = Process { node: welcome.session.ok_or(Error::NoGroups)?.node, pid };
        Ok(Self {
            socket: wire.socket,
            welcome,
            read_buffer: vec![0; READ_BYTES].into(),
            decoder: Decoder::new(),
            out: BytesMut::new(),
            buffered: VecDeque::new(),
            buffered_bytes: 0,
            me,
            groups: BTreeSet::new(),
            pending: VecDeque::new(),
            unconfirmed: 0,
            final_error: None,
        })
    }

    /// The state that is lost when the connection ends.
    pub(super) fn lost(&self) -> Lost {
        Lost { groups: self.groups.iter().cloned().collect(), unconfirmed: self.unconfirmed }
    }

    /// Buffers a request. It is pending until [`Self::reply`] has returned its reply.
    pub(super) fn queue_request(&mut self, request: Request) -> Result<(), Error> {
        self.buffer_all()?;
        self.check_room()?;
        let pending = match &request {
            // Events of the group may arrive before the reply.
            Request::GroupJoin { group, .. } => {
                PendingRequest::Join(group.clone(), self.groups.insert(group.clone()))
            }
            Request::GroupList => PendingRequest::List(Vec::new()),
            _ => PendingRequest::Other,
        };
        self.pending.push_back(pending);
        self.out.extend_from_slice(&encode(&Message::Request(request))?);
        Ok(())
    }

    /// The request to join a group.
    pub(super) fn join(&self, group: &GroupName) -> Request {
        Request::GroupJoin { group: group.clone(), pid: self.me.pid }
    }

    /// Buffers a message to a group.
    pub(super) fn send(&mut self, to: &GroupName, payload: &[u8], safe: bool) -> Result<(), Error> {
        if !self.groups.contains(to) {
            return Err(Error::NotJoined { group: to.clone() });
        }
        if payload.len() > GROUP_MESSAGE_MAX {
            return Err(Error::MessageTooLong { len: payload.len() });
        }
        group::put_send_head(to, payload.len(), safe, &mut self.out);
        self.out.extend_from_slice(payload);
        self.unconfirmed += 1;
        Ok(())
    }

    /// The number of bytes that are not written yet.
    pub(super) fn unwritten(&self) -> usize {
        self.out.len()
    }

    /// Returns whether more than `len` bytes are not written yet. The caller must then read while
    /// it waits, because the daemon reads only after it could send its own messages.
    pub(super) fn must_write(&mut self, len: usize) -> Result<bool, Error> {
        if self.out.len() <= len {
            return Ok(false);
        }
        self.buffer_all()?;
        self.check_room().map(|()| true)
    }

    /// Writes as much as the socket takes. Returns whether it took anything.
    pub(super) fn write(&mut self) -> Result<bool, Error> {
        if self.out.is_empty() {
            return Ok(false);
        }
        match self.socket.write(&self.out) {
            Ok(len) => {
                self.out.advance(len);
                Ok(len > 0)
            }
            // The daemon's reason for closing may still be unread.
            Err(Error::Closed) => loop {
                self.buffer_all()?;
                if !self.read()? {
                    return Err(self.closed());
                }
            },
            Err(error) => Err(error),
        }
    }

    /// Reads once. Returns whether there was data.
    pub(super) fn read(&mut self) -> Result<bool, Error> {
        let len = match self.socket.read(&mut self.read_buffer, RecvFlags::empty()) {
            Err(Error::Closed) => return Err(self.closed()),
            len => len?,
        };
        self.decoder.feed(self.read_buffer.get(..len).unwrap_or_default());
        Ok(len > 0)
    }

    /// Fails if the program must take events before more may be read.
    const fn check_room(&self) -> Result<(), Error> {
        if self.buffered_bytes < BUFFERED_BYTES_MAX { Ok(()) } else { Err(Error::Unread) }
    }

    /// Returns the next event.
    pub(super) fn next(&mut self) -> Result<Option<Incoming>, Error> {
        if let Some(incoming) = self.buffered.pop_front() {
            self.buffered_bytes -= weight(&incoming);
            return Ok(Some(incoming));
        }
        while let Some(message) = self.decoder.next_message()? {
            if let Some(incoming) = self.handle(message)? {
                return Ok(Some(incoming));
            }
        }
        Ok(None)
    }

    /// Returns the reply to the latest request if all of it has arrived. Buffers the events before
    /// it.
    pub(super) fn reply(&mut self) -> Result<Option<Reply>, Error> {
        while let Some(message) = self.decoder.next_message()? {
            let Message::Reply(reply) = message else {
                self.buffer(message)?;
                continue;
            };
            self.final_error = None;
            let reply = self.complete_reply(reply);
            if self.pending.is_empty() {
                return reply.map(Some);
            }
        }
        self.check_room().map(|()| None)
    }

    /// Handles a reply that no caller waits for: its request was abandoned, or it is the daemon's
    /// reason to close the connection.
    fn handle_late_reply(&mut self, reply: Reply) -> Result<(), Error> {
        if !self.pending.is_empty() {
            if let Err(Error::Refused(error)) = self.complete_reply(reply) {
                self.final_error = Some(error);
            }
            return Ok(());
        }
        Err(if let Reply::Error(error) = reply { Error::Refused(error) } else { Error::Unexpected })
    }

    /// Applies a reply to the oldest pending request, which stays pending if more chunks follow.
    fn complete_reply(&mut self, reply: Reply) -> Result<Reply, Error> {
        match (reply, self.pending.pop_front()) {
            (Reply::Error(error), pending) => {
                if let Some(PendingRequest::Join(group, true)) = pending {
                    self.groups.remove(&group);
                }
                Err(Error::Refused(error))
            }
            (Reply::Done, Some(PendingRequest::Join(group, _))) => {
                // The end of an earlier membership may have arrived after the request.
                self.groups.insert(group);
                Ok(Reply::Done)
            }
            (Reply::GroupList(mut chunk), Some(PendingRequest::List(mut groups))) => {
                groups.append(&mut chunk.groups);
                if chunk.last {
                    chunk.groups = groups;
                } else {
                    self.pending.push_front(PendingRequest::List(groups));
                }
                Ok(Reply::GroupList(chunk))
            }
            (reply, _) => Ok(reply),
        }
    }

    /// Buffers all events that have arrived, so that more can be read.
    fn buffer_all(&mut self) -> Result<(), Error> {
        while let Some(message) = self.decoder.next_message()? {
            self.buffer(message)?;
        }
        Ok(())
    }

    fn buffer(&mut self, message: Message) -> Result<(), Error> {
        if let Some(incoming) = self.handle(message)? {
            self.buffered_bytes += weight(&incoming);
            self.buffered.push_back(incoming);
        }
        Ok(())
    }

    /// The error for the end of the connection.
    fn closed(&mut self) -> Error {
        self.final_error.take().map_or(Error::Closed, Error::Refused)
    }

    /// Returns the next event that arrived before the connection ended, and after the last one the
    /// reason for the end.
    pub(super) fn next_or(&mut self, end: Error) -> Result<Incoming, Error> {
        let Some(incoming) = self.next()? else { return Err(end) };
        if let Error::Refused(reason) = end {
            self.final_error = Some(reason);
        }
        Ok(incoming)
    }

    /// Handles a message that no caller waits for. Returns it if it is an event for the program.
    fn handle(&mut self, message: Message) -> Result<Option<Incoming>, Error> {
        self.final_error = None;
        match message {
            Message::Event(event) => Ok(Some(Incoming::Cluster(event))),
            Message::Group(event) => {
                self.track_membership(&event);
                Ok(Some(Incoming::Group(event)))
            }
            Message::Reply(reply) => self.handle_late_reply(reply).map(|()| None),
            // An event of a newer daemon that this release does not know.
            Message::Unknown { kind } if kind::is_event(kind) => Ok(None),
            _ => Err(Error::Unexpected),
        }
    }

    fn track_membership(&mut self, event: &GroupEvent) {
        match event {
            GroupEvent::Config(config) => {
                if config.left.iter().any(|(process, _)| *process == self.me) {
                    self.groups.remove(&config.group);
                }
            }
            GroupEvent::Message(message) => {
                let own = message.sender == self.me;
                self.unconfirmed = self.unconfirmed.saturating_sub(own.into());
            }
            GroupEvent::Refused(_) => self.unconfirmed = self.unconfirmed.saturating_sub(1),
        }
    }
}

/// Checks the reply to a request for the members of a group.
pub(super) fn expect_members(reply: Reply) -> Result<Vec<Process>, Error> {
    if let Reply::GroupMembers(members) = reply { Ok(members) } else { Err(Error::Unexpected) }
}

/// Checks the reply to a request for all groups.
pub(super) fn expect_group_list(reply: Reply) -> Result<Vec<ListedGroup>, Error> {
    if let Reply::GroupList(list) = reply { Ok(list.groups) } else { Err(Error::Unexpected) }
}

fn weight(incoming: &Incoming) -> usize {
    match incoming {
        Incoming::Group(GroupEvent::Message(message)) => {
            EVENT_OVERHEAD_BYTES + message.payload.len()
        }
        _ => EVENT_OVERHEAD_BYTES,
    }
}
