//! The commands of the old library (CL-05): the requests that each one becomes, and its answer.

use crate::{
    c_struct::StructReader,
    calls::{self, ClassicCall},
    cluster,
    constants::{AGENT_ROOM, NODENAME_MAX},
    errno::Errno,
    frame::DATA,
    nodes::{self, Nodes},
};
use cman_ipc::{Reply, Request, StatusReply};
use cman_types::NodeId;
use core::fmt;

/// Set in commands that only the admin socket accepts.
const ADMIN: u32 = 0x8000_0000;

/// The status and the data for the client.
pub(crate) type Answer = Result<(i32, Vec<u8>), Errno>;

/// What the meaning of a command depends on.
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

/// CL-04: returns whether only the admin socket accepts this command.
pub(crate) const fn needs_admin(command: u32) -> bool {
    command & ADMIN != 0
}

/// Returns whether only the client socket accepts this command: clients of the admin socket receive
/// no events.
pub(crate) const fn needs_client(command: u32) -> bool {
    matches!(command, 0x1 | 0x2 | 0xc0 | 0xc1 | DATA | 0x101)
}

/// Returns whether the command has a reply. The library would take an error in reply to a message
/// for a message.
pub(crate) const fn is_answered(command: u32) -> bool {
    !matches!(command, DATA | 0xbc)
}

/// Decodes the command with this number.
///
/// # Errors
/// CL-06: fails when the command is unknown, incomplete or invalid.
pub(crate) fn read(command: u32, body: &[u8], situation: Situation) -> Result<Command, Errno> {
    let body = StructReader(body);
    Ok(match command {
        DATA => {
            let port = u8::try_from(body.unsigned(4)?).map_err(|_| Errno::INVAL)?;
            Command::OneWay(calls::send_data(body.rest(8)?, port, body.int(0)?, situation.port)?)
        }
        0xbc => Command::OneWay(calls::reply_to_shutdown(body.int(0)? != 0)),
        // CL-10: the lease decides.
        0x5 => Command::Status(situation.quorate.into()),
        // The daemon is active.
        0xb => Command::Status(1),
        0x7 | 0xe | 0x90 | 0xbf | 0xc5 => about_nodes(command, body, situation.own)?,
        0x9 => query(ClassicCall::query(Request::Version), None, |reply, _| match reply {
            Reply::Version(version) => Ok((0, cluster::version(&version))),
            _ => Err(Errno::IO),
        }),
        0xd => from_status(|status| (cluster::counted(status.active_subsystems), Vec::new())),
        0x91 => from_status(|status| (0, cluster::cluster(status))),
        0x92 => from_status(|status| (0, cluster::extra_info(status, usize::MAX))),
        0xbe => {
            let node = body.int(0)?;
            query(calls::fencing(node)?, None, move |reply, _| match reply {
                Reply::Fence(status) => Ok((0, nodes::write_fencing(node, &status))),
                _ => Err(Errno::IO),
            })
        }
        // The quorum device alone, as the libraries from late 2006 on request it.
        0xc4 => query(ClassicCall::device(), None, |reply, _| match reply {
            Reply::Device(device) => Ok((0, nodes::write_device(&device))),
            _ => Err(Errno::IO),
        }),
        0x101 => match (u8::try_from(body.int(0)?), situation.port) {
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
        0x7 => from_nodes(own, true, |nodes| {
            Ok((nodes.count(), nodes.all().flat_map(|node| node.write()).collect()))
        }),
        0xe => from_nodes(own, true, |nodes| Ok((nodes.count(), Vec::new()))),
        0x90 => {
            let (id, name) = (body.int(4)?, body.text(24, NODENAME_MAX)?.to_vec());
            from_nodes(own, nodes::is_device(id), move |nodes| {
                Ok((0, nodes.one(id, &name)?.write()))
            })
        }
        0xbf => {
            let id = body.int(0)?;
            from_nodes(own, false, move |all| Ok((0, nodes::write_addresses(&all.addresses(id)?))))
        }
        0xc5 => {
            let (id, status) = (body.int(0)?, ClassicCall::query(Request::Status));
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

fn from_status(answer: fn(&StatusReply) -> (i32, Vec<u8>)) -> Command {
    query(ClassicCall::query(Request::Status), None, move |reply, _| match reply {
        Reply::Status(status) => Ok(answer(&status)),
        _ => Err(Errno::IO),
    })
}

fn from_nodes(
    own: NodeId,
    with_device: bool,
    answer: impl Fn(&Nodes) -> Answer + Send + Sync + 'static,
) -> Command {
    let device = with_device.then(ClassicCall::device);
    query(ClassicCall::query(Request::Nodes), device, move |known, device| {
        let Reply::Nodes(known) = known else { return Err(Errno::IO) };
        answer(&Nodes::new(own, known, device.map_or(Ok(None), nodes::device)?)?)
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

/// Decodes a command that is one request.
fn action(command: u32, body: StructReader<'_>) -> Result<ClassicCall, Errno> {
    Ok(match command {
        0x1 => calls::notify(true),
        0x2 => calls::notify(false),
        0x6 => calls::is_listening(body.int(4)?, body.byte(0)?)?,
        0xa0 => barrier(body)?,
        0xc0 => calls::notify_views(true),
        0xc1 => calls::notify_views(false),
        0x8000_0004 => calls::set_expected_votes(body.int(0)?)?,
        0x8000_0008 => calls::set_votes(body.int(4)?, body.int(0)?)?,
        0x8000_000a => {
            let [major, minor, patch, config] = [0, 4, 8, 12].map(|at| body.unsigned(at));
            calls::set_version([major?, minor?, patch?, config?])?
        }
        0x8000_000c => calls::kill_node(body.int(0)?)?,
        0x8000_00b4 => calls::leave_cluster(body.int(0)?),
        0x8000_00b5 => calls::register_device(body.text(4, NODENAME_MAX + 1)?, body.int(0)?)?,
        0x8000_00b8 => calls::update_device(body.text(4, NODENAME_MAX + 1)?, body.int(0)?)?,
        0x8000_00b6 => calls::unregister_device(),
        0x8000_00b7 => calls::poll_device(body.int(0)? != 0),
        0x8000_00bb => calls::shut_down(body.int(0)?),
        0x8000_00bd => calls::node_fenced(body.int(0)?, body.long(8)?, body.text(16, AGENT_ROOM)?)?,
        0x8000_00c2 => calls::set_dirty(),
        0x8000_00c3 => calls::set_debug(body.int(0)?),
        _ => return Err(Errno::INVAL),
    })
}

/// All barrier commands have one number. The first byte of the structure selects the operation. The
/// original library leaves the fields uninitialised that a command does not use.
fn barrier(body: StructReader<'_>) -> Result<ClassicCall, Errno> {
    let name = body.text(1, 33)?;
    // The field has 64 bits, but only an `int` is stored in it.
    let argument = || body.int(ARGUMENT_AT);
    match body.byte(0)? {
        1 => calls::barrier_register(name, body.int(36)?, argument()?),
        2 => calls::barrier_change(name, body.int(36)?, argument()?),
        3 => calls::barrier_delete(name),
        4 => calls::barrier_wait(name),
        _ => Err(Errno::INVAL),
    }
}

/// The offset of the low half of a barrier's argument.
const ARGUMENT_AT: usize = if cfg!(target_endian = "big") { 44 } else { 40 };
