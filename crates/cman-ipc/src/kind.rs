//! The *kinds* of messages: the numbers in the header of a frame that say which message it
//! contains.
//!
//! Most kinds are declared next to their message, and only re-exported here. A number is never
//! reused. Most replies have the number of their request, with the top bit set.

pub use crate::{
    classic::kinds::*,
    corosync::{event_kinds::*, request_kinds::*},
    event::kinds::*,
    group::kinds::*,
    locks::{event_kinds::*, request_kinds::*},
    notice::kinds::*,
    request::kinds::*,
};

/// The first message of a client.
pub const HELLO: u16 = 0x0001;
/// The first of the 4096 numbers that are reserved for events.
pub const EVENTS: u16 = 0x4000;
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
