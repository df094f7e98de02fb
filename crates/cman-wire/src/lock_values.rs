//! The byte layouts of the types that occur in messages about cluster-wide locks. Section 5 of
//! `docs/spec/locks.md` specifies them.
//!
//! `choice!` gives each variant of an enum a one-byte number. `record!` encodes the fields of a
//! struct in the order listed, and its closure validates a decoded value.

use crate::{
    choice,
    error::WireError,
    field::{Field, Item},
    reader::Reader,
    record,
};
use cman_types::lock::{LockKind, LockName, LockTerms, MoveTarget, Payload, REQUESTS_MAX};

impl Field<'_> for Payload {
    const SIZE_MIN: usize = <&[u8]>::SIZE_MIN;

    fn write(&self, out: &mut Vec<u8>) {
        self.as_bytes().write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        <&[u8]>::read(input).map(|bytes| bytes.to_vec().into())
    }
}

impl Item<'_> for LockName {
    const LIST: &'static str = "locks";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

choice!(LockKind { 0 = Address, 1 = Process, 2 = Unit, 3 = FencedUnit });
choice!(MoveTarget { 0 = Node(node), 1 = Elsewhere, 2 = HereIfBetter });
record!(
    LockTerms {
        name: LockName,
        kind: LockKind,
        rank: u32,
        is_try: bool,
        is_candidate: bool,
        is_occupied: bool,
        note: String,
        payload: Payload,
    },
    LockTerms::is_within_limits
);
