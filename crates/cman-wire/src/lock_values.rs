//! The byte layouts of the types that occur in messages about cluster-wide locks. Section 4 of
//! `docs/spec/locks.md` specifies them.
//!
//! `choice!` gives each variant of an enum a one-byte number. `record!` encodes the fields of a
//! struct in the order listed, and its closure validates a decoded value.

use crate::{choice, field::Item, record};
use cman_types::{
    lock::{LockKind, LockName, LockTerms, MoveTarget, NOTE_BYTES_MAX, REQUESTS_MAX},
    lock_message::DepartureNotice,
};

impl Item<'_> for LockName {
    const LIST: &'static str = "locks";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

choice!(LockKind { 0 = Address, 1 = Process, 2 = Unit, 3 = FencedUnit });
choice!(MoveTarget { 0 = Node(node), 1 = Elsewhere, 2 = HereIfBetter });
choice!(DepartureNotice { 0 = WantsToLeave, 1 = HasBegun, 2 = EndsQuorum, 3 = HasProtectedWork });
record!(
    LockTerms {
        name: LockName,
        kind: LockKind,
        rank: u32,
        is_try: bool,
        is_candidate: bool,
        is_occupied: bool,
        note: String,
    },
    |terms| terms.note.len() <= NOTE_BYTES_MAX
);
