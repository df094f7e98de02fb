//! The numbers of the message kinds. A number is never reused. Each kind has the name of its
//! message, beside which its fields stand.
//!
//! A reply to a request has the request's number with the top bit set.

/// The first message of a client.
pub const HELLO: u16 = 0x0001;
pub const STATUS: u16 = 0x0010;
pub const NODES: u16 = 0x0011;
pub const VERSION: u16 = 0x0012;
pub const SUBSCRIBE: u16 = 0x0013;
pub const LOGS: u16 = 0x0014;
pub const RECORDER: u16 = 0x0015;
pub const PAST_EVENTS: u16 = 0x0016;
pub const CONFIGURATION: u16 = 0x0017;
pub const NETWORK_PATHS: u16 = 0x0018;
pub const DAEMON_METRICS: u16 = 0x0019;
pub const MEMBER_EVENTS: u16 = 0x001a;
pub const LEAVE: u16 = 0x0020;
pub const KILL: u16 = 0x0021;
pub const GROUP_JOIN: u16 = 0x0030;
pub const GROUP_LEAVE: u16 = 0x0031;
pub const GROUP_SEND: u16 = 0x0032;
pub const GROUP_MEMBERS: u16 = 0x0033;
pub const GROUP_FLUSH: u16 = 0x0034;
pub const GROUP_LIST: u16 = 0x0035;
pub const BARRIER_REGISTER: u16 = 0x0040;
pub const BARRIER_CHANGE: u16 = 0x0041;
pub const BARRIER_WAIT: u16 = 0x0042;
pub const BARRIER_DELETE: u16 = 0x0043;
pub const DEVICE_REGISTER: u16 = 0x0044;
pub const DEVICE_UNREGISTER: u16 = 0x0045;
pub const DEVICE_POLL: u16 = 0x0046;
pub const DEVICE_GET: u16 = 0x0047;
pub const FENCE_GET: u16 = 0x0048;
pub const FENCE_SET: u16 = 0x0049;
pub const FENCE_START: u16 = 0x0058;
pub const FENCE_FAILED: u16 = 0x0059;
pub const FENCE_OPEN: u16 = 0x005a;
pub const FENCE_SETTLE: u16 = 0x005b;
pub const FENCE_GUARD: u16 = 0x005c;
pub const NOTIFY: u16 = 0x004a;
pub const NOTIFY_VIEWS: u16 = 0x004b;
pub const PORT_BIND: u16 = 0x004c;
pub const PORT_SEND: u16 = 0x004d;
pub const PORT_IS_BOUND: u16 = 0x004e;
pub const SET_DEBUG: u16 = 0x004f;
pub const SET_DIRTY: u16 = 0x0050;
pub const SET_EXPECTED_VOTES: u16 = 0x0051;
pub const SET_CONFIG_VERSION: u16 = 0x0052;
pub const SET_VOTES: u16 = 0x0053;
pub const SHUTDOWN: u16 = 0x0054;
pub const SHUTDOWN_REPLY: u16 = 0x0055;
pub const DEVICE_UPDATE: u16 = 0x0056;
pub const BARRIER_CHECK: u16 = 0x0057;

pub const CLOSE_SESSION: u16 = 0x0060;
pub const IS_QUORATE: u16 = 0x0061;
pub const WATCH_RINGS: u16 = 0x0062;
pub const TRACK_QUORUM: u16 = 0x0063;
pub const RING_GET: u16 = 0x0065;
pub const VOTE_ON_SHUTDOWN: u16 = 0x0064;
pub const KEY_GET: u16 = 0x0070;
pub const KEY_SET: u16 = 0x0071;
pub const KEY_DELETE: u16 = 0x0072;
pub const KEY_ADD: u16 = 0x0073;
pub const KEY_NEXT: u16 = 0x0074;
pub const KEY_TRACK: u16 = 0x0075;
pub const KEY_UNTRACK: u16 = 0x0076;
pub const KILL_BECAUSE: u16 = 0x0077;
pub const POLL_DEVICE: u16 = 0x0067;
pub const SHARE_MEMORY: u16 = 0x0066;

/// The first number of the events.
pub const EVENTS: u16 = 0x4000;
pub const EVENT_VIEW: u16 = EVENTS + 1;
pub const EVENT_QUORUM: u16 = EVENTS + 2;
pub const EVENT_CONFIG: u16 = EVENTS + 3;
pub const EVENT_LINK: u16 = EVENTS + 4;
pub const EVENT_NODE: u16 = EVENTS + 5;
pub const EVENT_SHUTDOWN: u16 = EVENTS + 6;
pub const EVENT_GROUP_CONFIG: u16 = EVENTS + 7;
pub const EVENT_GROUP_MESSAGE: u16 = EVENTS + 8;
pub const EVENT_GROUP_REFUSED: u16 = EVENTS + 9;
pub const EVENT_PORT: u16 = EVENTS + 10;
pub const EVENT_FENCING: u16 = EVENTS + 11;
pub const NOTICE_STATE: u16 = EVENTS + 0x20;
pub const NOTICE_TRY_SHUTDOWN: u16 = EVENTS + 0x21;
pub const NOTICE_CONFIG: u16 = EVENTS + 0x22;
pub const NOTICE_PORT_OPENED: u16 = EVENTS + 0x23;
pub const NOTICE_PORT_CLOSED: u16 = EVENTS + 0x24;
pub const NOTICE_PORT_MESSAGE: u16 = EVENTS + 0x25;
pub const NOTICE_VIEW: u16 = EVENTS + 0x26;
pub const RING: u16 = EVENTS + 0x40;
pub const RING_NODES: u16 = EVENTS + 0x41;
pub const RING_QUORUM: u16 = EVENTS + 0x42;
pub const EXPECTED_VOTES: u16 = EVENTS + 0x44;
pub const KEY_CHANGED: u16 = EVENTS + 0x43;

/// Set in the number of every reply.
pub const REPLY: u16 = 0x8000;
/// Reply: an error.
pub const ERROR: u16 = REPLY;
/// Reply: done.
pub const DONE: u16 = REPLY + 2;
/// Reply: yes or no.
pub const IS: u16 = REPLY + 3;

/// Returns whether messages of this kind, known or not, are events.
#[must_use]
pub const fn is_event(kind: u16) -> bool {
    kind & !0x0fff == EVENTS
}
