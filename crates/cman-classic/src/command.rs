//! Decodes the commands of the original `libcman` (the *old library*), which old programs still
//! contain.
//!
//! A command consists of a number and a C structure. This file turns it into at most two requests
//! to the daemon, and a function that builds the library's answer from the daemon's replies. The
//! numbers that are passed to [`StructReader`] are the offsets of fields in the structure.
//! `docs/spec/classic.md` lists them (CL-05).

use crate::{
    c_struct::StructReader,
    calls::{self, ClassicCall},
    cluster,
    constants::{AGENT_ROOM, NODENAME_MAX},
    errno::Errno,
    nodes::{self, Nodes},
    opcode,
};
use cman_ipc::{Reply, Request, StatusReply};
use cman_types::NodeId;
use core::fmt;

/// Set in commands that only the admin socket accepts.
const ADMIN: u32 = 0x8000_0000;

/// Asks [`from_nodes`] to fetch the quorum device too, which programs see as one more node.
const WITH_DEVICE: bool = true;

/// The status and the data for the client.
pub(crate) type Answer = Result<(i32, Vec<u8>), Errno>;

/// The state that is needed to decode a command, besides its bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Situation {
    /// The local node.
    pub(crate) own: NodeId,
    pub(crate) quorate: bool,
    /// The port that the client has bound.
    pub(crate) port: Option<u8>,
}

/// A decoded command.
#[derive(Debug)]
pub(crate) enum Command {
    /// This status is the answer, without a request to the daemon.
    Status(i32),
    /// A command without a reply.
    OneWay(ClassicCall),
    Query(Query),
}

/// A command that is answered from the daemon's replies.
pub(crate) struct Query {
    pub(crate) call: ClassicCall,
    /// The request that follows if the first one succeeds.
    pub(crate) follow_up: Option<ClassicCall>,
    /// Creates the answer from the replies to both.
    pub(crate) answer: Box<dyn Fn(Reply, Option<Reply>) -> Answer + Send + Sync>,
}

impl fmt::Debug for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Query").field(&self.call).field(&self.follow_up).finish()
    }
}

/// Returns whether only the admin socket accepts this command (CL-04).
pub(crate) const fn needs_admin(command: u32) -> bool {
    command & ADMIN != 0
}

/// Returns whether only the client socket accepts this command: clients of the admin socket receive
/// no events.
pub(crate) const fn needs_client(command: u32) -> bool {
    matches!(
        command,
        opcode::START_EVENTS
            | opcode::STOP_EVENTS
            | opcode::START_VIEWS
            | opcode::STOP_VIEWS
            | opcode::DATA
            | opcode::BIND
    )
}

/// Returns whether the command has a reply. Even an error is not sent for the others: the library
/// would mistake a reply to `DATA` for an incoming message.
pub(crate) const fn is_answered(command: u32) -> bool {
    !matches!(command, opcode::DATA | opcode::REPLY_TO_SHUTDOWN)
}

/// Decodes the command with this number.
///
/// Fails if the command is unknown, incomplete or invalid (CL-06).
pub(crate) fn read(command: u32, body: &[u8], situation: Situation) -> Result<Command, Errno> {
    let body = StructReader(body);
    Ok(match command {
        opcode::DATA => {
            let port = u8::try_from(body.unsigned(4)?).map_err(|_| Errno::INVAL)?;
            let payload = body.rest(8)?;
            let node = body.int(0)?;
            Command::OneWay(calls::send_data(payload, port, node, situation.port)?)
        }
        opcode::REPLY_TO_SHUTDOWN => Command::OneWay(calls::reply_to_shutdown(body.int(0)? != 0)),
        // This needs no request, so the answer is true even while the daemon's protocol thread is
        // stalled (CL-10).
        opcode::IS_QUORATE => Command::Status(situation.quorate.into()),
        // A daemon that answers is active.
        opcode::IS_ACTIVE => Command::Status(1),
        opcode::GET_NODES
        | opcode::GET_NODE_COUNT
        | opcode::GET_NODE
        | opcode::GET_NODE_ADDRESSES
        | opcode::GET_NODE_EXTRA => about_nodes(command, body, situation.own)?,
        opcode::GET_VERSION => {
            query(ClassicCall::query(Request::Version), None, |reply, _| match reply {
                Reply::Version(version) => Ok((0, cluster::version(&version))),
                _ => Err(Errno::IO),
            })
        }
        opcode::GET_CLIENT_COUNT => {
            from_status(|status| (cluster::counted(status.active_subsystems), Vec::new()))
        }
        opcode::GET_CLUSTER => from_status(|status| (0, cluster::cluster(status))),
        opcode::GET_EXTRA_INFO => {
            from_status(|status| (0, cluster::extra_info(status, usize::MAX)))
        }
        opcode::GET_FENCE_INFO => {
            let node = body.int(0)?;
            query(calls::fencing(node)?, None, move |reply, _| match reply {
                Reply::Fence(status) => Ok((0, nodes::write_fencing(node, &status))),
                _ => Err(Errno::IO),
            })
        }
        // The quorum device alone, as the libraries from late 2006 on request it.
        opcode::GET_DEVICE => query(ClassicCall::device(), None, |reply, _| match reply {
            Reply::Device(device) => Ok((0, nodes::write_device(&device))),
            _ => Err(Errno::IO),
        }),
        opcode::BIND => match (u8::try_from(body.int(0)?), situation.port) {
            (Ok(port), None) => query(calls::bind(port)?, None, confirmation),
            // A program that stopped receiving may bind the same port again.
            (Ok(port), Some(bound)) if port == bound => Command::Status(0),
            _ => return Err(Errno::INVAL),
        },
        other => query(action(other, body)?, None, confirmation),
    })
}

/// Decodes a command that is answered from the list of nodes.
fn about_nodes(command: u32, body: StructReader<'_>, own: NodeId) -> Result<Command, Errno> {
    Ok(match command {
        opcode::GET_NODES => from_nodes(own, WITH_DEVICE, |nodes| {
            Ok((nodes.count(), nodes.all().flat_map(|node| node.write()).collect()))
        }),
        opcode::GET_NODE_COUNT => {
            from_nodes(own, WITH_DEVICE, |nodes| Ok((nodes.count(), Vec::new())))
        }
        opcode::GET_NODE => {
            let id = body.int(4)?;
            let name = body.text(24, NODENAME_MAX)?.to_vec();
            from_nodes(own, nodes::is_device(id), move |nodes| {
                Ok((0, nodes.one(id, &name)?.write()))
            })
        }
        opcode::GET_NODE_ADDRESSES => {
            let id = body.int(0)?;
            from_nodes(own, !WITH_DEVICE, move |all| {
                Ok((0, nodes::write_addresses(&all.addresses(id)?)))
            })
        }
        opcode::GET_NODE_EXTRA => {
            let id = body.int(0)?;
            let status = ClassicCall::query(Request::Status);
            query(ClassicCall::query(Request::Nodes), Some(status), move |known, status| {
                let (Reply::Nodes(known), Some(Reply::Status(status))) = (known, status) else {
                    return Err(Errno::IO);
                };
                Ok((0, Nodes::new(own, known, None)?.extra(id, status.quorum.expected_votes)?))
            })
        }
        _ => return Err(Errno::INVAL),
    })
}

fn query(
    call: ClassicCall,
    follow_up: Option<ClassicCall>,
    answer: impl Fn(Reply, Option<Reply>) -> Answer + Send + Sync + 'static,
) -> Command {
    Command::Query(Query { call, follow_up, answer: Box::new(answer) })
}

/// A command that is answered from the daemon's status.
fn from_status(answer: fn(&StatusReply) -> (i32, Vec<u8>)) -> Command {
    query(ClassicCall::query(Request::Status), None, move |reply, _| match reply {
        Reply::Status(status) => Ok(answer(&status)),
        _ => Err(Errno::IO),
    })
}

/// A command that is answered from the daemon's list of nodes.
fn from_nodes(
    own: NodeId,
    with_device: bool,
    answer: impl Fn(&Nodes) -> Answer + Send + Sync + 'static,
) -> Command {
    let device = with_device.then(ClassicCall::device);
    query(ClassicCall::query(Request::Nodes), device, move |known, device| {
        let Reply::Nodes(known) = known else { return Err(Errno::IO) };
        let device = match device {
            Some(reply) => nodes::device(reply)?,
            None => None,
        };
        answer(&Nodes::new(own, known, device)?)
    })
}

/// The answer to an action: its success, or yes or no.
fn confirmation(reply: Reply, _: Option<Reply>) -> Answer {
    match reply {
        Reply::Done => Ok((0, Vec::new())),
        Reply::Is(is) => Ok((is.into(), Vec::new())),
        _ => Err(Errno::IO),
    }
}

/// Decodes a command that becomes a single request, and is answered by [`confirmation`].
fn action(command: u32, body: StructReader<'_>) -> Result<ClassicCall, Errno> {
    Ok(match command {
        opcode::START_EVENTS => calls::notify(true),
        opcode::STOP_EVENTS => calls::notify(false),
        opcode::IS_LISTENING => calls::is_listening(body.int(4)?, body.byte(0)?)?,
        opcode::BARRIER => barrier(body)?,
        opcode::START_VIEWS => calls::notify_views(true),
        opcode::STOP_VIEWS => calls::notify_views(false),
        opcode::SET_EXPECTED_VOTES => calls::set_expected_votes(body.int(0)?)?,
        opcode::SET_VOTES => calls::set_votes(body.int(4)?, body.int(0)?)?,
        opcode::SET_VERSION => {
            let [major, minor, patch, config] = [0, 4, 8, 12].map(|at| body.unsigned(at));
            calls::set_version([major?, minor?, patch?, config?])?
        }
        opcode::KILL_NODE => calls::kill_node(body.int(0)?)?,
        opcode::LEAVE_CLUSTER => calls::leave_cluster(body.int(0)?),
        opcode::REGISTER_DEVICE => {
            calls::register_device(body.text(4, NODENAME_MAX + 1)?, body.int(0)?)?
        }
        opcode::UPDATE_DEVICE => {
            calls::update_device(body.text(4, NODENAME_MAX + 1)?, body.int(0)?)?
        }
        opcode::UNREGISTER_DEVICE => calls::unregister_device(),
        opcode::POLL_DEVICE => calls::poll_device(body.int(0)? != 0),
        opcode::SHUT_DOWN => calls::shut_down(body.int(0)?),
        opcode::NODE_FENCED => {
            calls::node_fenced(body.int(0)?, body.long(8)?, body.text(16, AGENT_ROOM)?)?
        }
        opcode::SET_DIRTY => calls::set_dirty(),
        opcode::SET_DEBUG => calls::set_debug(body.int(0)?),
        _ => return Err(Errno::INVAL),
    })
}

/// All barrier commands have one number. The first byte of the structure selects the operation. The
/// original library leaves the fields uninitialised that a command does not use.
fn barrier(body: StructReader<'_>) -> Result<ClassicCall, Errno> {
    const REGISTER: u8 = 1;
    const CHANGE: u8 = 2;
    const DELETE: u8 = 3;
    const WAIT: u8 = 4;
    const NAME_ROOM: usize = 33;

    let name = body.text(1, NAME_ROOM)?;
    let flags = || body.int(36);
    // The field has 64 bits, but only an `int` is stored in it.
    let argument = || body.int(ARGUMENT_AT);
    match body.byte(0)? {
        REGISTER => calls::barrier_register(name, flags()?, argument()?),
        CHANGE => calls::barrier_change(name, flags()?, argument()?),
        DELETE => calls::barrier_delete(name),
        WAIT => calls::barrier_wait(name),
        _ => Err(Errno::INVAL),
    }
}

/// The offset of the low half of a barrier's argument.
const ARGUMENT_AT: usize = if cfg!(target_endian = "big") { 44 } else { 40 };
