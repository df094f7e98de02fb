//! Tests the translator between the original `libcman` (the *old library*) and the daemon.
//!
//! The tests play both sides. They build the library's messages byte by byte, and supply the
//! daemon's replies. The numbers of the protocol are repeated here on purpose, so that a change of
//! the crate's own constants makes a test fail.

mod answers;
mod command_order;
mod commands;
mod garbage;

use crate::{LegacyTranslator, Output, SocketKind};
use cman_ipc::{ErrorCode, ErrorReply, Message, Reply, Request};
use cman_types::NodeId;

mod opcode {
    pub(super) const START_EVENTS: u32 = 0x1;
    pub(super) const STOP_EVENTS: u32 = 0x2;
    pub(super) const IS_QUORATE: u32 = 0x5;
    pub(super) const IS_LISTENING: u32 = 0x6;
    pub(super) const GET_NODES: u32 = 0x7;
    pub(super) const GET_VERSION: u32 = 0x9;
    pub(super) const IS_ACTIVE: u32 = 0xb;
    pub(super) const GET_CLIENT_COUNT: u32 = 0xd;
    pub(super) const GET_NODE_COUNT: u32 = 0xe;
    pub(super) const GET_NODE: u32 = 0x90;
    pub(super) const GET_CLUSTER: u32 = 0x91;
    pub(super) const GET_EXTRA_INFO: u32 = 0x92;
    pub(super) const BARRIER: u32 = 0xa0;
    pub(super) const REPLY_TO_SHUTDOWN: u32 = 0xbc;
    pub(super) const GET_FENCE_INFO: u32 = 0xbe;
    pub(super) const GET_NODE_ADDRESSES: u32 = 0xbf;
    pub(super) const START_VIEWS: u32 = 0xc0;
    pub(super) const STOP_VIEWS: u32 = 0xc1;
    pub(super) const GET_DEVICE: u32 = 0xc4;
    pub(super) const GET_NODE_EXTRA: u32 = 0xc5;
    pub(super) const DATA: u32 = 0x100;
    pub(super) const BIND: u32 = 0x101;

    pub(super) const SET_EXPECTED_VOTES: u32 = 0x8000_0004;
    pub(super) const SET_VOTES: u32 = 0x8000_0008;
    pub(super) const SET_VERSION: u32 = 0x8000_000a;
    pub(super) const KILL_NODE: u32 = 0x8000_000c;
    pub(super) const LEAVE_CLUSTER: u32 = 0x8000_00b4;
    pub(super) const REGISTER_DEVICE: u32 = 0x8000_00b5;
    pub(super) const UNREGISTER_DEVICE: u32 = 0x8000_00b6;
    pub(super) const POLL_DEVICE: u32 = 0x8000_00b7;
    pub(super) const UPDATE_DEVICE: u32 = 0x8000_00b8;
    pub(super) const SHUT_DOWN: u32 = 0x8000_00bb;
    pub(super) const NODE_FENCED: u32 = 0x8000_00bd;
    pub(super) const SET_DIRTY: u32 = 0x8000_00c2;
    pub(super) const SET_DEBUG: u32 = 0x8000_00c3;

    pub(super) const EVENT: u32 = 0x102;
    pub(super) const VIEW: u32 = 0x103;
}

const MAGIC: u32 = 0x434d_414e;
const PROTOCOL_VERSION: u32 = 0x1000_0003;
const HEADER_LEN: usize = 20;
/// Set in the command of a reply.
const REPLY: u32 = 0x4000_0000;

const EPERM: i32 = 1;
const ENOENT: i32 = 2;
const ESRCH: i32 = 3;
const EIO: i32 = 5;
const EBUSY: i32 = 16;
const EINVAL: i32 = 22;
const EADDRINUSE: i32 = 98;
const ETIMEDOUT: i32 = 110;

fn id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Several C integers.
fn ints(values: &[i32]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_ne_bytes()).collect()
}

/// A command in the format of the old library.
fn command(command: u32, body: &[u8]) -> Vec<u8> {
    let len = u32::try_from(HEADER_LEN + body.len()).unwrap();
    let header = [MAGIC, PROTOCOL_VERSION, len, command, 0];
    let header = header.into_iter().flat_map(u32::to_ne_bytes);
    header.chain(body.iter().copied()).collect()
}

/// A reply in the format of the old library.
fn answer(to: u32, status: i32, data: &[u8]) -> Output {
    let mut bytes = command(to | REPLY, &ints(&[status]));
    bytes.extend_from_slice(data);
    let len = u32::try_from(bytes.len()).unwrap();
    bytes[8..12].copy_from_slice(&len.to_ne_bytes());
    Output::ToClient(bytes)
}

fn refusal(code: ErrorCode) -> Message {
    Message::Reply(Reply::Error(ErrorReply { code, text: "No.".into(), advice: String::new() }))
}

/// A client of node 1.
struct Client(LegacyTranslator);

impl Client {
    fn new(socket: SocketKind) -> Self {
        Self(LegacyTranslator::new(socket, id(1)))
    }

    /// Polls on a node with quorum.
    fn outputs(&mut self) -> Vec<Output> {
        std::iter::from_fn(|| self.0.poll(true).unwrap()).collect()
    }

    /// Sends a command and returns the results.
    fn send(&mut self, number: u32, body: &[u8]) -> Vec<Output> {
        self.0.receive_from_client(&command(number, body));
        self.outputs()
    }

    /// Passes on a message of the daemon and returns the results.
    fn receive(&mut self, message: Message) -> Vec<Output> {
        self.0.receive_from_daemon(message);
        self.outputs()
    }

    /// Sends a command and returns the request to the daemon.
    fn request_of(&mut self, number: u32, body: &[u8]) -> Request {
        match self.send(number, body).as_slice() {
            [Output::Request(request)] => request.clone(),
            other => panic!("command {number:#x} became {other:?}"),
        }
    }
}
