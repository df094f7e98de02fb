//! The encoding of messages in a *unit*, which is the payload of one data frame.
//!
//! A unit is a list of fragments, each of which is a whole message or a part of one. A fragment
//! consists of:
//!
//! 1. A byte of flags: [`FIRST`], [`LAST`] and [`SAFE`].
//! 2. Its length, in at most four bytes. Each byte has seven bits of it, the lowest first, and the
//!    top bit is set in all bytes but the last.
//! 3. That many bytes of the message.

use cman_wire::{Field, field::Varint};
use core::ops::Range;

/// The fragment begins its message.
const FIRST: u8 = 1;
/// The fragment ends its message.
const LAST: u8 = 2;
/// The message may be delivered only when all members have received it.
const SAFE: u8 = 4;

/// The size of the longest header, which consists of the flags and the length.
pub(crate) const HEAD_MAX: usize = 1 + LENGTH_BYTES_MAX;
const LENGTH_BYTES_MAX: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct FragmentFlags {
    pub(crate) first: bool,
    pub(crate) last: bool,
    pub(crate) safe: bool,
}

/// The size of the header of a fragment with `size` bytes of content.
pub(crate) const fn head_size(size: usize) -> usize {
    // One byte for the flags, and one for every seven bits of the length.
    match size {
        0..0x80 => 2,
        0x80..0x4000 => 3,
        0x4000..0x20_0000 => 4,
        _ => HEAD_MAX,
    }
}

/// Appends a fragment. Four bytes always suffice for its length, because a unit fits a datagram.
pub(crate) fn write(flags: FragmentFlags, bytes: &[u8], out: &mut Vec<u8>) {
    let bit = |is_set, bit| if is_set { bit } else { 0 };
    out.push(bit(flags.first, FIRST) | bit(flags.last, LAST) | bit(flags.safe, SAFE));
    Varint(bytes.len() as u64).write(out);
    out.extend_from_slice(bytes);
}

/// Returns the flags of each fragment, and where its content is in `payload`.
///
/// A malformed fragment ends the iteration. That keeps the members in agreement, because they all
/// have the same payload, and so all stop at the same fragment.
pub(crate) fn fragments(payload: &[u8]) -> impl Iterator<Item = (FragmentFlags, Range<usize>)> {
    let mut offset = 0;
    core::iter::from_fn(move || {
        let (&bits, rest) = payload.get(offset..)?.split_first()?;
        let (size, length_bytes) = read_length(rest)?;
        let start = offset + 1 + length_bytes;
        let end = start.checked_add(size)?;
        let has_unknown_flags = bits & !(FIRST | LAST | SAFE) != 0;
        if has_unknown_flags || end > payload.len() {
            return None;
        }

        offset = end;
        let has = |flag| bits & flag != 0;
        Some((FragmentFlags { first: has(FIRST), last: has(LAST), safe: has(SAFE) }, start..end))
    })
}

/// Whether the last fragment of a safe message is in this payload.
pub(crate) fn completes_safe(payload: &[u8]) -> bool {
    fragments(payload).any(|(flags, _)| flags.safe && flags.last)
}

/// Reads a length, and returns it together with the number of bytes that encode it.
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
        fragments(&payload).map(|(flags, range)| (flags, range.len())).collect()
    }

    /// The sizes are those at which the length needs another byte.
    #[test]
    fn fragments_round_trip_with_all_flags_and_header_sizes() {
        for size in [0, 1, 127, 128, 16_383, 16_384, (1 << 21) - 1, 1 << 21] {
            for bits in 0..=(FIRST | LAST | SAFE) {
                let flags = FragmentFlags {
                    first: bits & FIRST != 0,
                    last: bits & LAST != 0,
                    safe: bits & SAFE != 0,
                };
                let mut payload = Vec::new();
                write(flags, &vec![9; size], &mut payload);
                assert_eq!(payload.len(), size + head_size(size));
                write(WHOLE, b"next", &mut payload);
                assert_eq!(read(payload), [(flags, size), (WHOLE, 4)]);
            }
        }
    }

    /// The fragments before the malformed one are still read.
    #[test]
    fn a_malformed_fragment_ends_the_unit() {
        let mut good = Vec::new();
        write(WHOLE, b"good", &mut good);
        let malformed: [&[u8]; 6] = [
            // The length is missing.
            &[FIRST | LAST],
            // The flag is unknown.
            &[8, 0],
            // The content is shorter than its length.
            &[FIRST | LAST, 5, 1, 2],
            // The length has five bytes.
            &[FIRST | LAST, 0xff, 0xff, 0xff, 0xff, 0],
            // The length is cut off.
            &[FIRST | LAST, 0x80],
            &[FIRST | LAST, 0xff],
        ];
        for bad in malformed {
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
