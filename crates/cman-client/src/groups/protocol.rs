//! The client's side of the protocol for process groups, without any waiting.
//!
//! The members of a group receive its messages and membership changes, together called *events*, in
//! the same order. Events share one socket with the replies to requests, so they are buffered while
//! a caller waits for a reply. Outgoing messages are buffered too, so that many are written at
//! once.
//!
//! A caller may *abandon* a request, because it times out or is cancelled. The reply still arrives
//! later, and has to be matched to that request rather than to the next one.
//!
//! The blocking `Groups` and the asynchronous `Groups` both drive this state, and add the waiting.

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

/// Outgoing messages are collected until they have this many bytes.
pub(super) const SEND_BUFFER_BYTES: usize = 64 << 10;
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
    send_buffer: BytesMut,
    /// Events that arrived during a request.
    buffered: VecDeque<Incoming>,
    buffered_bytes: usize,
    /// The address of this process in groups.
    pub(super) own_process: Process,
    /// The groups that this process is a member of, or has asked to join.
    groups: BTreeSet<GroupName>,
    /// The requests whose replies are still to come, oldest first. All but the last were abandoned.
    pending: VecDeque<PendingRequest>,
    /// Own messages that were neither refused nor received back.
    pub(super) unconfirmed: u64,
    /// Set if the last message was an error that no caller was waiting for. It may be the reply to
    /// an abandoned request. If the connection closes next, it was the daemon's reason for closing.
    last_error: Option<ErrorReply>,
}

/// What has to be remembered about a request in order to handle its reply.
#[derive(Debug)]
enum PendingRequest {
    /// A request to join. `is_new` says that this process was not in the group before.
    Join { group: GroupName, is_new: bool },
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
        timeout: Duration,
    ) -> Result<Self, Error> {
        let socket = run_dir.join(Socket::Public.file());
        let (wire, welcome) = Wire::greet(&socket, program, Channel::Stream, timeout)?;
        let own_process = Process { node: welcome.session.ok_or(Error::NoGroups)?.node, pid };
        Ok(Self {
            socket: wire.socket,
            welcome,
            read_buffer: vec![0; READ_BYTES].into(),
            decoder: Decoder::new(),
            send_buffer: BytesMut::new(),
            buffered: VecDeque::new(),
            buffered_bytes: 0,
            own_process,
            groups: BTreeSet::new(),
            pending: VecDeque::new(),
            unconfirmed: 0,
            last_error: None,
        })
    }

    /// The state that is lost when the connection ends.
    pub(super) fn lost(&self) -> Lost {
        Lost { groups: self.groups.iter().cloned().collect(), unconfirmed: self.unconfirmed }
    }

    /// Buffers a request. It is pending until [`Self::reply`] has returned its reply.
    pub(super) fn queue_request(&mut self, request: Request) -> Result<(), Error> {
        self.buffer_all()?;
        self.check_buffer_limit()?;
        let pending = match &request {
            // Events of the group may arrive before the reply, so it counts as joined from now on.
            Request::GroupJoin { group, .. } => {
                let is_new = self.groups.insert(group.clone());
                PendingRequest::Join { group: group.clone(), is_new }
            }
            Request::GroupList => PendingRequest::List(Vec::new()),
            _ => PendingRequest::Other,
        };
        self.pending.push_back(pending);
        self.send_buffer.extend_from_slice(&encode(&Message::Request(request))?);
        Ok(())
    }

    pub(super) fn join_request(&self, group: &GroupName) -> Request {
        Request::GroupJoin { group: group.clone(), pid: self.own_process.pid }
    }

    /// Buffers a message to a group.
    pub(super) fn send(&mut self, to: &GroupName, payload: &[u8], safe: bool) -> Result<(), Error> {
        if !self.groups.contains(to) {
            return Err(Error::NotJoined { group: to.clone() });
        }
        if payload.len() > GROUP_MESSAGE_MAX {
            return Err(Error::MessageTooLong { len: payload.len() });
        }
        group::put_send_head(to, payload.len(), safe, &mut self.send_buffer);
        self.send_buffer.extend_from_slice(payload);
        self.unconfirmed += 1;
        Ok(())
    }

    /// The number of bytes that are not written yet.
    pub(super) fn unwritten(&self) -> usize {
        self.send_buffer.len()
    }

    /// Returns whether more than `max_unwritten` bytes are still unwritten. If so, the caller has
    /// to keep reading while it waits to write, because the daemon reads only after it could send
    /// its own messages. So this also buffers the events that have arrived, and fails if there are
    /// too many.
    pub(super) fn prepare_to_write(&mut self, max_unwritten: usize) -> Result<bool, Error> {
        if self.send_buffer.len() <= max_unwritten {
            return Ok(false);
        }
        self.buffer_all()?;
        self.check_buffer_limit().map(|()| true)
    }

    /// Writes as much as the socket takes. Returns whether it took anything.
    pub(super) fn write(&mut self) -> Result<bool, Error> {
        if self.send_buffer.is_empty() {
            return Ok(false);
        }
        match self.socket.write(&self.send_buffer) {
            Ok(len) => {
                self.send_buffer.advance(len);
                Ok(len > 0)
            }
            // The daemon's reason for closing may still be unread.
            Err(Error::Closed) => loop {
                self.buffer_all()?;
                if !self.read()? {
                    return Err(self.close_reason());
                }
            },
            Err(error) => Err(error),
        }
    }

    /// Reads once. Returns whether there was data.
    pub(super) fn read(&mut self) -> Result<bool, Error> {
        let len = match self.socket.read(&mut self.read_buffer, RecvFlags::empty()) {
            Err(Error::Closed) => return Err(self.close_reason()),
            len => len?,
        };
        self.decoder.feed(self.read_buffer.get(..len).unwrap_or_default());
        Ok(len > 0)
    }

    /// Fails if the program must take events before more may be read.
    const fn check_buffer_limit(&self) -> Result<(), Error> {
        if self.buffered_bytes < BUFFERED_BYTES_MAX { Ok(()) } else { Err(Error::Unread) }
    }

    /// Returns the next event.
    pub(super) fn next_event(&mut self) -> Result<Option<Incoming>, Error> {
        if let Some(incoming) = self.buffered.pop_front() {
            self.buffered_bytes -= buffered_size(&incoming);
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
            self.last_error = None;
            let reply = self.complete_reply(reply);
            if self.pending.is_empty() {
                return reply.map(Some);
            }
        }
        self.check_buffer_limit().map(|()| None)
    }

    /// Handles a reply that no caller waits for: its request was abandoned, or it is the daemon's
    /// reason to close the connection.
    fn handle_late_reply(&mut self, reply: Reply) -> Result<(), Error> {
        if !self.pending.is_empty() {
            if let Err(Error::Refused(error)) = self.complete_reply(reply) {
                self.last_error = Some(error);
            }
            return Ok(());
        }
        Err(if let Reply::Error(error) = reply { Error::Refused(error) } else { Error::Unexpected })
    }

    /// Applies a reply to the oldest pending request, which stays pending if more chunks follow.
    fn complete_reply(&mut self, reply: Reply) -> Result<Reply, Error> {
        match (reply, self.pending.pop_front()) {
            (Reply::Error(error), pending) => {
                if let Some(PendingRequest::Join { group, is_new: true }) = pending {
                    self.groups.remove(&group);
                }
                Err(Error::Refused(error))
            }
            (Reply::Done, Some(PendingRequest::Join { group, .. })) => {
                // If the process left and rejoined at once, the event of the leave may have removed
                // the group again since this request was queued.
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
            self.buffered_bytes += buffered_size(&incoming);
            self.buffered.push_back(incoming);
        }
        Ok(())
    }

    /// The error for the end of the connection.
    fn close_reason(&mut self) -> Error {
        self.last_error.take().map_or(Error::Closed, Error::Refused)
    }

    /// For use after the connection has failed with `error`. Returns the next event that arrived
    /// before the failure, or the error if there is none left.
    pub(super) fn next_event_or(&mut self, error: Error) -> Result<Incoming, Error> {
        let Some(incoming) = self.next_event()? else { return Err(error) };
        // Keep the daemon's reason for the call that finds no more events.
        if let Error::Refused(reason) = error {
            self.last_error = Some(reason);
        }
        Ok(incoming)
    }

    /// Handles a message that no caller waits for. Returns it if it is an event for the program.
    fn handle(&mut self, message: Message) -> Result<Option<Incoming>, Error> {
        self.last_error = None;
        match message {
            Message::Event(event) => Ok(Some(Incoming::Cluster(event))),
            Message::Group(event) => {
                self.track_groups_and_unconfirmed(&event);
                Ok(Some(Incoming::Group(event)))
            }
            Message::Reply(reply) => self.handle_late_reply(reply).map(|()| None),
            // An event of a newer daemon that this release does not know.
            Message::Unknown { kind } if kind::is_event(kind) => Ok(None),
            _ => Err(Error::Unexpected),
        }
    }

    fn track_groups_and_unconfirmed(&mut self, event: &GroupEvent) {
        match event {
            GroupEvent::Config(config) => {
                if config.left.iter().any(|(process, _)| *process == self.own_process) {
                    self.groups.remove(&config.group);
                }
            }
            GroupEvent::Message(message) => {
                if message.sender == self.own_process {
                    self.unconfirmed = self.unconfirmed.saturating_sub(1);
                }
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

fn buffered_size(incoming: &Incoming) -> usize {
    match incoming {
        Incoming::Group(GroupEvent::Message(message)) => {
            EVENT_OVERHEAD_BYTES + message.payload.len()
        }
        _ => EVENT_OVERHEAD_BYTES,
    }
}
