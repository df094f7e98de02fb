//! The numbers of the commands that the original `libcman` (the *old library*) sends to the daemon.
//!
//! `docs/spec/classic.md` lists the arguments and the answer of each (CL-05). In these names, a
//! *view* is a list of members, and the *device* is the quorum device.

pub(crate) const START_EVENTS: u32 = 0x1;
pub(crate) const STOP_EVENTS: u32 = 0x2;
pub(crate) const IS_QUORATE: u32 = 0x5;
pub(crate) const IS_LISTENING: u32 = 0x6;
pub(crate) const GET_NODES: u32 = 0x7;
pub(crate) const GET_VERSION: u32 = 0x9;
pub(crate) const IS_ACTIVE: u32 = 0xb;
pub(crate) const GET_CLIENT_COUNT: u32 = 0xd;
pub(crate) const GET_NODE_COUNT: u32 = 0xe;
pub(crate) const GET_NODE: u32 = 0x90;
pub(crate) const GET_CLUSTER: u32 = 0x91;
pub(crate) const GET_EXTRA_INFO: u32 = 0x92;
pub(crate) const BARRIER: u32 = 0xa0;
pub(crate) const REPLY_TO_SHUTDOWN: u32 = 0xbc;
pub(crate) const GET_FENCE_INFO: u32 = 0xbe;
pub(crate) const GET_NODE_ADDRESSES: u32 = 0xbf;
pub(crate) const START_VIEWS: u32 = 0xc0;
pub(crate) const STOP_VIEWS: u32 = 0xc1;
pub(crate) const GET_DEVICE: u32 = 0xc4;
pub(crate) const GET_NODE_EXTRA: u32 = 0xc5;
pub(crate) const DATA: u32 = 0x100;
pub(crate) const BIND: u32 = 0x101;

// These commands change the cluster. They have bit 31 set, and need the admin socket.
pub(crate) const SET_EXPECTED_VOTES: u32 = 0x8000_0004;
pub(crate) const SET_VOTES: u32 = 0x8000_0008;
pub(crate) const SET_VERSION: u32 = 0x8000_000a;
pub(crate) const KILL_NODE: u32 = 0x8000_000c;
pub(crate) const LEAVE_CLUSTER: u32 = 0x8000_00b4;
pub(crate) const REGISTER_DEVICE: u32 = 0x8000_00b5;
pub(crate) const UNREGISTER_DEVICE: u32 = 0x8000_00b6;
pub(crate) const POLL_DEVICE: u32 = 0x8000_00b7;
pub(crate) const UPDATE_DEVICE: u32 = 0x8000_00b8;
pub(crate) const SHUT_DOWN: u32 = 0x8000_00bb;
pub(crate) const NODE_FENCED: u32 = 0x8000_00bd;
pub(crate) const SET_DIRTY: u32 = 0x8000_00c2;
pub(crate) const SET_DEBUG: u32 = 0x8000_00c3;
