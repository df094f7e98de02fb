//! The numbers in the protocol of the original `libcman`, from `docs/spec/classic.md`.
//!
//! The tests do not take them from the daemon's code, so that they notice if one changes there.

/// What a client can ask of the daemon.
pub(super) mod command {
    pub(crate) const START_EVENTS: u32 = 0x1;
    pub(crate) const STOP_EVENTS: u32 = 0x2;
    pub(crate) const UNASSIGNED: u32 = 0x3;
    pub(crate) const IS_QUORATE: u32 = 0x5;
    pub(crate) const IS_LISTENING: u32 = 0x6;
    pub(crate) const ALL_NODES: u32 = 0x7;
    pub(crate) const VERSION: u32 = 0x9;
    pub(crate) const IS_ACTIVE: u32 = 0xb;
    pub(crate) const CLIENT_COUNT: u32 = 0xd;
    pub(crate) const NODE_COUNT: u32 = 0xe;
    pub(crate) const ONE_NODE: u32 = 0x90;
    pub(crate) const CLUSTER: u32 = 0x91;
    pub(crate) const EXTRA_INFO: u32 = 0x92;
    pub(crate) const BARRIER: u32 = 0xa0;
    pub(crate) const SHUTDOWN_REPLY: u32 = 0xbc;
    pub(crate) const FENCE_INFO: u32 = 0xbe;
    pub(crate) const NODE_ADDRESSES: u32 = 0xbf;
    pub(crate) const START_VIEWS: u32 = 0xc0;
    pub(crate) const STOP_VIEWS: u32 = 0xc1;
    pub(crate) const SEND_DATA: u32 = 0x100;
    pub(crate) const BIND: u32 = 0x101;

    /// This bit is set in the commands that only administrators may send.
    pub(crate) const ADMIN_BIT: u32 = 0x8000_0000;
    pub(crate) const SET_EXPECTED_VOTES: u32 = 0x8000_0004;
    pub(crate) const SET_VOTES: u32 = 0x8000_0008;
    pub(crate) const SET_VERSION: u32 = 0x8000_000a;
    pub(crate) const KILL: u32 = 0x8000_000c;
    pub(crate) const LEAVE: u32 = 0x8000_00b4;
    pub(crate) const REGISTER_DEVICE: u32 = 0x8000_00b5;
    pub(crate) const UNREGISTER_DEVICE: u32 = 0x8000_00b6;
    pub(crate) const POLL_DEVICE: u32 = 0x8000_00b7;
    pub(crate) const SHUTDOWN: u32 = 0x8000_00bb;
    pub(crate) const NODE_FENCED: u32 = 0x8000_00bd;
    pub(crate) const SET_DIRTY: u32 = 0x8000_00c2;
    pub(crate) const SET_DEBUG_LOG: u32 = 0x8000_00c3;
}

/// What the daemon sends without a request.
pub(super) mod notification {
    pub(crate) const EVENT: u32 = 0x102;
    pub(crate) const VIEW: u32 = 0x103;
    pub(crate) const DATA: u32 = 0x4000_0100;
}

/// The kinds of event. The argument of an event about a port is the id of the node. That of a state
/// change is 1 with quorum, and 0 without.
pub(super) mod reason {
    pub(crate) const PORT_CLOSED: i32 = 0;
    pub(crate) const STATE_CHANGE: i32 = 1;
    pub(crate) const PORT_OPENED: i32 = 2;
    pub(crate) const TRY_SHUTDOWN: i32 = 3;
}

/// The status of a request that has failed, which is a negated error number.
pub(super) mod errno {
    pub(crate) const EPERM: i32 = -1;
    pub(crate) const ENOENT: i32 = -2;
    pub(crate) const EBUSY: i32 = -16;
    pub(crate) const EINVAL: i32 = -22;
    pub(crate) const EADDRINUSE: i32 = -98;
    pub(crate) const EALREADY: i32 = -114;
}
