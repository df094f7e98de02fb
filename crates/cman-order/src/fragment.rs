//! Fragments of messages in the payload of a unit.
//!
//! A payload is a list of fragments. A fragment is a byte of flags (1: first of its message, 2:
//! last, 4: safe delivery), its length (seven bits a byte, low ones first, the top bit set in all
//! but the last byte, at most four bytes), and that many bytes of the message.

use cman_wire::{Field, field::Varint};
use core::ops::Range;

const FIRST: u8 = 1;
const LAST: u8 = 2;
const SAFE: u8 = 4;

/// Most bytes in front of a fragment.
pub(crate) const HEAD_MAX: usize = 1 + LENGTH_BYTES_MAX;
const LENGTH_BYTES_MAX: usize = 4;

/// The flags of a fragment.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct FragmentFlags {
    pub(crate) first: bool,
    pub(crate) last: bool,
    pub(crate) safe: bool,
}

/// Bytes in front of a fragment of `size` bytes.
pub(crate) const fn head_size(size: usize) -> usize {
    match size {
        0..0x80 => 2,
        0x80..0x4000 => 3,
        0x4000..0x20_0000 => 4,
        _ => HEAD_MAX,
    }
}

/// Appends a fragment. `bytes` has less than 2^28 bytes, as no unit is that large.
pub(crate) fn write(kind: FragmentFlags, bytes: &[u8], out: &mut Vec<u8>) {
    let flag = |set, flag| if set { flag } else { 0 };
    out.push(flag(kind.first, FIRST) | flag(kind.last, LAST) | flag(kind.safe, SAFE));
    Varint(bytes.len() as u64).write(out);
    out.extend_from_slice(bytes);
}

/// The fragments of a payload: the flags of each, and where its bytes are. A malformed fragment
/// ends the iteration. All members hold the same payload, so they all end at the same one. R-163.
pub(crate) fn fragments(payload: &[u8]) -> impl Iterator<Item = (FragmentFlags, Range<usize>)> {
    let mut at = 0;
    core::iter::from_fn(move || {
        let (&flags, rest) = payload.get(at..)?.split_first()?;
        let (size, head) = read_length(rest)?;
        let from = at + 1 + head;
        let is_known = flags & !(FIRST | LAST | SAFE) == 0;
        at = from.checked_add(size).filter(|to| is_known && *to <= payload.len())?;
        let has = |flag| flags & flag != 0;
        Some((FragmentFlags { first: has(FIRST), last: has(LAST), safe: has(SAFE) }, from..at))
    })
}

/// Whether the last fragment of a safe message is in this payload.
pub(crate) fn completes_safe(payload: &[u8]) -> bool {
    fragments(payload).any(|(kind, _)| kind.safe && kind.last)
}

/// A length, and how many bytes encode it.
fn read_length(bytes: &[u8]) -> Option<(usize, usize)> {
    let mut length = 0;
    for (at, &byte) in bytes.iter().take(LENGTH_BYTES_MAX).enumerate() {
        length |= usize::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Some((length, at + 1));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: FragmentFlags = FragmentFlags { first: true, last: true, safe: false };

    fn read(payload: Vec<u8>) -> Vec<(FragmentFlags, usize)> {
        fragments(&payload).map(|(kind, range)| (kind, range.len())).collect()
    }

    ///
    #[test]
    fn what_is_written_is_read() {
        for size in [0, 1, 127, 128, 16_383, 16_384, (1 << 21) - 1, 1 << 21] {
            for flags in 0..8 {
                let kind = FragmentFlags {
                    first: flags & 1 != 0,
                    last: flags & 2 != 0,
                    safe: flags & 4 != 0,
                };
                let mut payload = Vec::new();
                write(kind, &vec![9; size], &mut payload);
                assert_eq!(payload.len(), size + head_size(size));
                write(WHOLE, b"next", &mut payload);
                assert_eq!(read(payload), [(kind, size), (WHOLE, 4)]);
            }
        }
    }

    /// what came before it is good.
    #[test]
    fn what_is_malformed_ends_the_unit() {
        let mut good = Vec::new();
        write(WHOLE, b"good", &mut good);
        let bad: [&[u8]; 6] =
            [&[3], &[8, 0], &[3, 5, 1, 2], &[3, 0x80], &[3, 0xff, 0xff, 0xff, 0xff, 0], &[3, 0xff]];
        for bad in bad {
            assert_eq!(read([&good, bad].concat()), [(WHOLE, 4)], "{bad:?}");
        }
    }

    #[test]
    fn only_the_end_of_a_safe_message_makes_a_unit_wait() {
        let mut payload = Vec::new();
        write(FragmentFlags { first: true, last: false, safe: true }, b"begins", &mut payload);
        assert!(!completes_safe(&payload));
        write(FragmentFlags { first: false, last: true, safe: true }, b"ends", &mut payload);
        assert!(completes_safe(&payload));
    }
}
