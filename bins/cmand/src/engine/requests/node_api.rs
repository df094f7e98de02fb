//! The functions of the node that clients use, and conversion of its events into messages.

use super::group_list;
use cman_ipc::{ErrorCode, ErrorReply, Message, Notice, Reply};
use cman_node::{Node, PortUnknown, Refused};
use cman_record::{Record, Recorder};
use cman_services::{
    BarrierError, ClientError, ClientEvent, ClientRequest, FenceError, GroupError, PortError,
    PortEvent, PortRequest, Session,
};
use cman_types::{GroupName, Instant, NodeId, Process};
use std::sync::{Mutex, PoisonError};

/// The part of a node that [`RequestDispatcher`](super::dispatcher::RequestDispatcher) uses.
pub(crate) trait NodeApi {
    /// Handles a request of a client.
    ///
    /// # Errors
    /// The request was refused and had no effect.
    fn handle_request(
        &mut self,
        now: Instant,
        id: Session,
        request: ClientRequest,
    ) -> Result<(), Refused>;

    /// The client has disconnected.
    fn close_session(&mut self, now: Instant, id: Session);

    /// All groups that have members.
    fn list_groups(&self) -> Reply;

    /// The members of a group, in ascending order.
    fn group_members(&self, group: &GroupName) -> Vec<Process>;

    /// Whether a port is bound on `node`, or on this node if it is `None`.
    fn is_port_bound(&self, node: Option<NodeId>, port: u8) -> Reply;
}

/// A node, with a recorder of its inputs.
#[derive(Debug)]
pub(crate) struct RecordingNode<'a> {
    pub(crate) node: &'a mut Node,
    pub(crate) recorder: &'a Mutex<Recorder>,
    /// Whether outputs of the node are recorded, too.
    pub(crate) record_outputs: bool,
    /// Whether a client may have bound or released a port.
    pub(crate) ports_changed: bool,
}

impl RecordingNode<'_> {
    /// Releases the recorder before the node handles the input, so that a panic in the node can
    /// save the recording.
    fn record(&self, now: Instant, record: &Record<'_>) {
        self.recorder.lock().unwrap_or_else(PoisonError::into_inner).record(now, record);
    }
}

impl NodeApi for RecordingNode<'_> {
    fn handle_request(
        &mut self,
        now: Instant,
        id: Session,
        request: ClientRequest,
    ) -> Result<(), Refused> {
        self.record(now, &Record::request(id, &request));
        self.ports_changed |= matches!(request, ClientRequest::Port(PortRequest::Bind { .. }));
        let answer = self.node.handle_client(now, id, request);
        if self.record_outputs {
            self.record(now, &Record::answer(&answer));
        }
        answer
    }

    fn close_session(&mut self, now: Instant, id: Session) {
        self.record(now, &Record::Close(id));
        self.ports_changed = true;
        self.node.close_session(now, id);
    }

    fn list_groups(&self) -> Reply {
        group_list::list_reply(self.node.groups())
    }

    fn group_members(&self, group: &GroupName) -> Vec<Process> {
        self.node.group_members(group).to_vec()
    }

    fn is_port_bound(&self, node: Option<NodeId>, port: u8) -> Reply {
        match self.node.is_bound(node, port) {
            Ok(is) => Reply::Is(is),
            Err(unknown) => Reply::Error(port_unknown(&unknown)),
        }
    }
}

/// An event of the node, converted for a client.
#[derive(Debug)]
pub(crate) enum ClientOutput {
    /// The deferred reply to a request.
    Answer(Reply),
    Event(Message),
}

/// Converts an event.
pub(crate) fn client_output(event: ClientEvent) -> ClientOutput {
    let result = match event {
        ClientEvent::Barrier(event) => event.result.map_err(ClientError::from),
        ClientEvent::Fence(event) => event.result.map_err(ClientError::from),
        ClientEvent::Port(event) => {
            return ClientOutput::Event(Message::Notice(port_notice(event)));
        }
    };
    let refusal = |error| Reply::Error(error_reply(&Refused::Client(error)));
    ClientOutput::Answer(result.map_or_else(refusal, |()| Reply::Done))
}

fn port_notice(event: PortEvent) -> Notice {
    match event {
        PortEvent::Opened { node } => Notice::PortOpened { node },
        PortEvent::Closed { node } => Notice::PortClosed { node },
        PortEvent::Message { node, port, payload } => Notice::PortMessage { node, port, payload },
    }
}

/// Converts a refusal into an error for the client.
pub(crate) fn error_reply(refused: &Refused) -> ErrorReply {
    let (code, advice) = match refused {
        Refused::Full => (ErrorCode::Busy, "try again"),
        Refused::NoNode(_) => (ErrorCode::NotFound, "see `cman_tool nodes`"),
        Refused::Client(ClientError::Barrier(error)) => barrier_error(error),
        Refused::Client(ClientError::Fence(error)) => match error {
            FenceError::AlreadyFenced | FenceError::NotLost => (ErrorCode::Exists, ""),
            FenceError::Running { .. } => (ErrorCode::Already, "wait until it is fenced"),
            _ => (ErrorCode::Invalid, ""),
        },
        // The texts of these errors contain the advice.
        Refused::Client(ClientError::Group(error)) => match error {
            GroupError::AlreadyJoined { .. } => (ErrorCode::Exists, ""),
            GroupError::NotJoined { .. } => (ErrorCode::NotJoined, ""),
            GroupError::StillLeaving { .. } => (ErrorCode::Busy, ""),
            GroupError::TooLong { .. } => (ErrorCode::Invalid, ""),
            _ => (ErrorCode::Refused, ""),
        },
        Refused::Client(ClientError::Port(error)) => match error {
            PortError::Zero => (ErrorCode::Invalid, "use a port of 1 to 255"),
            PortError::Taken { .. } => (ErrorCode::Exists, "use another port"),
            PortError::HasPort { .. } => {
                (ErrorCode::Exists, "use another connection for another port")
            }
            _ => (ErrorCode::Refused, ""),
        },
    };
    ErrorReply { code, text: refused.to_string(), advice: advice.to_owned() }
}

const fn barrier_error(error: &BarrierError) -> (ErrorCode, &'static str) {
    match error {
        BarrierError::AlreadyArrived { .. } => {
            (ErrorCode::Invalid, "delete it and register it again")
        }
        BarrierError::NodeLost { .. } => {
            (ErrorCode::NodeLost, "wait again if enough nodes are left")
        }
        BarrierError::NotFound { .. } => (ErrorCode::NotFound, "register it first"),
        BarrierError::OtherCount { .. } => {
            (ErrorCode::Invalid, "use the same number as the other nodes, or another name")
        }
        BarrierError::TimedOut { .. } => (ErrorCode::TimedOut, "wait again, or delete it"),
        _ => (ErrorCode::Refused, "delete barriers that are not needed any more"),
    }
}

fn port_unknown(unknown: &PortUnknown) -> ErrorReply {
    let (code, advice) = match unknown {
        PortUnknown::NoNode(_) => (ErrorCode::NotFound, "see `cman_tool nodes`"),
        PortUnknown::NotMember(_) => (ErrorCode::NotMember, "wait until it has joined"),
        PortUnknown::NotYet(_) => (ErrorCode::Busy, "try again"),
    };
    ErrorReply { code, text: unknown.to_string(), advice: advice.to_owned() }
}
