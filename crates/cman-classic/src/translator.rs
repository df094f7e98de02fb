//! Translates between the daemon, which uses [`cman_ipc`], and a program that contains the original
//! `libcman` (the *old library*), which has a protocol of its own. This is a state machine without
//! I/O.
//!
//! The owner of the two connections passes on what arrives and executes the results of
//! [`LegacyTranslator::poll`]. Commands are answered in order; commands without a reply are passed
//! on at once (CL-03).

use crate::{
    command::{self, Answer, Command, Query, Situation},
    errno::Errno,
    frame::{self, Decoder, LegacyMessage, ProtocolError, VERSION},
};
use cman_ipc::{ClassicRequest, Message, Reply, Request};
use cman_types::NodeId;
use core::time::Duration;
use std::collections::VecDeque;

/// How many bytes a client may send behind a command that is still queued. The old library always
/// waits for its reply, so more than this is a protocol error.
const PIPELINED_BYTES_MAX: usize = 64 << 10;

/// The socket that the client uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SocketKind {
    /// For changes to the cluster.
    Admin,
    /// For queries, messages and events.
    Client,
}

/// An action for the owner of the connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Send this request to the daemon.
    Request(Request),
    /// Send this request to the daemon after a pause. It repeats a request that the daemon refused.
    RequestAfter(Request, Duration),
    /// Send these bytes to the client.
    ToClient(Vec<u8>),
}

/// The state of one client.
#[derive(Debug)]
pub struct LegacyTranslator {
    socket: SocketKind,
    /// The local node.
    own: NodeId,
    decoder: Decoder,
    /// The message that the client sent before the reply to its last command.
    next: Option<LegacyMessage>,
    /// The port that the client has bound.
    port: Option<u8>,
    waiting: Option<PendingCommand>,
    outputs: VecDeque<Output>,
}

/// A command whose reply is still missing.
#[derive(Debug)]
struct PendingCommand {
    command: u32,
    /// `query.call` is the request whose reply is awaited. A follow-up request takes its place.
    query: Query,
    /// The reply to the first request, while that to the second one is missing.
    first_reply: Option<Reply>,
}

impl LegacyTranslator {
    /// Creates the state for a client of this socket, at the daemon of node `own`.
    #[must_use]
    pub fn new(socket: SocketKind, own: NodeId) -> Self {
        Self {
            socket,
            own,
            decoder: Decoder::default(),
            next: None,
            port: None,
            waiting: None,
            outputs: VecDeque::new(),
        }
    }

    /// Adds bytes from the client.
    pub fn receive_from_client(&mut self, bytes: &[u8]) {
        self.decoder.feed(bytes);
    }

    /// Adds a message from the daemon.
    pub fn receive_from_daemon(&mut self, message: Message) {
        match message {
            Message::Notice(notice) => {
                self.outputs.extend(frame::notice(&notice).map(Output::ToClient));
            }
            Message::Reply(reply) => self.handle_reply(reply),
            // Events of groups, and others that were not requested.
            _ => {}
        }
    }

    /// Returns the next action, or `None` until more data arrives. `quorate` is the present quorum
    /// state of this node.
    ///
    /// # Errors
    /// Fails when the client does not follow the protocol. Its connection is then unusable.
    pub fn poll(&mut self, quorate: bool) -> Result<Option<Output>, ProtocolError> {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return Ok(Some(output));
            }
            let Some(legacy_message) = self.next_message()? else { return Ok(None) };
            let command = legacy_message.command;
            if let Err(errno) = self.handle_command(legacy_message, quorate) {
                self.answer(command, Err(errno));
            }
        }
    }

    /// Returns the next command that can be processed now.
    fn next_message(&mut self) -> Result<Option<LegacyMessage>, ProtocolError> {
        let legacy_message = match self.next.take() {
            Some(legacy_message) => Some(legacy_message),
            None => self.decoder.next()?,
        };
        match legacy_message {
            Some(legacy_message)
                if self.waiting.is_some() && command::is_answered(legacy_message.command) =>
            {
                if self.decoder.len() > PIPELINED_BYTES_MAX {
                    return Err(ProtocolError::Ahead);
                }
                self.next = Some(legacy_message);
                Ok(None)
            }
            legacy_message => Ok(legacy_message),
        }
    }

    fn handle_command(
        &mut self,
        legacy_message: LegacyMessage,
        quorate: bool,
    ) -> Result<(), Errno> {
        let LegacyMessage { command, version, body } = legacy_message;
        if version != VERSION {
            return Err(Errno::INVAL);
        }
        if command::needs_admin(command) && self.socket != SocketKind::Admin {
            return Err(Errno::PERM);
        }
        if command::needs_client(command) && self.socket != SocketKind::Client {
            return Err(Errno::INVAL);
        }

        let situation = Situation { own: self.own, quorate, port: self.port };
        match command::read(command, &body.ok_or(Errno::INVAL)?, situation)? {
            Command::Status(status) => self.answer(command, Ok((status, Vec::new()))),
            Command::OneWay(call) => self.outputs.push_back(Output::Request(call.request)),
            Command::Query(query) => {
                self.request(PendingCommand { command, query, first_reply: None })
            }
        }
        Ok(())
    }

    fn request(&mut self, pending: PendingCommand) {
        self.outputs.push_back(Output::Request(pending.query.call.request.clone()));
        self.waiting = Some(pending);
    }

    fn handle_reply(&mut self, reply: Reply) {
        // Without a pending command, a reply only says why the daemon is disconnecting the client.
        // The old library has no message for that.
        let Some(mut waiting) = self.waiting.take() else { return };
        let PendingCommand { command, query, first_reply } = &mut waiting;
        let kind = query.call.kind;

        // Some requests are repeated for as long as the daemon is overloaded (CL-09).
        if let Reply::Error(error) = &reply
            && let Some(pause) = kind.retry_pause(error.code)
        {
            self.outputs.push_back(Output::RequestAfter(query.call.request.clone(), pause));
            self.waiting = Some(waiting);
            return;
        }

        let answer = match (first_reply.take(), reply, query.follow_up.take()) {
            // The reply to the follow-up request completes the command.
            (Some(first), second, _) => (query.answer)(first, Some(second)),
            (None, Reply::Error(error), _) => {
                kind.returned(kind.errno(error.code)).map(|status| (status, Vec::new()))
            }
            (None, first, None) => (query.answer)(first, None),
            (None, first, Some(follow_up)) => {
                query.call = follow_up;
                *first_reply = Some(first);
                return self.request(waiting);
            }
        };

        if let Request::Classic(ClassicRequest::PortBind { port }) = query.call.request
            && answer.is_ok()
        {
            self.port = Some(port);
        }
        self.answer(*command, answer);
    }

    fn answer(&mut self, command: u32, answer: Answer) {
        if command::is_answered(command) {
            let (status, data) = answer.unwrap_or_else(|errno| (-errno.number(), Vec::new()));
            self.outputs.push_back(Output::ToClient(frame::reply(command, status, &data)));
        }
    }
}
