//! Turns *units*, the payloads of data frames, back into messages.
//!
//! A unit contains fragments, each of which is a whole message or a part of one. A sender finishes
//! one message before it begins the next, so there is at most one incomplete message per sender.

use crate::{
    fragment::fragments,
    queue::Message,
    stream_limits::{MESSAGE_BYTES_MAX, ROOM_BYTES_MIN},
};
use bytes::Bytes;

/// The most fragments that a message may have, so that empty fragments cannot use up the memory. It
/// is twice what the longest message needs in the smallest units, which leaves room for headers.
const FRAGMENTS_MAX: usize = 2 * MESSAGE_BYTES_MAX / ROOM_BYTES_MIN;

/// The incomplete message of each member, if it has one. When the view ends, the receivers drop
/// such a message, and its sender sends all of it again (R-42m).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Reassembly {
    partial: Vec<Option<Partial>>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Partial {
    fragments: Vec<Bytes>,
    size: usize,
}

impl Reassembly {
    pub(crate) fn new(members: usize) -> Self {
        Self { partial: vec![None; members] }
    }

    /// Takes the next unit of `sender`, and calls `done` with each message that ends in it. A
    /// message within one unit is not copied, and a split one is copied once.
    pub(crate) fn take(&mut self, sender: u16, unit: &Bytes, mut done: impl FnMut(Message)) {
        let Some(partial) = self.partial.get_mut(usize::from(sender)) else { return };
        for (flags, range) in fragments(unit) {
            let bytes = unit.slice(range);
            if flags.first {
                *partial = None;
                if flags.last {
                    done(Message { payload: bytes, safe: flags.safe });
                    continue;
                }
                *partial = Some(Partial::default());
            }

            // A correct sender never continues a message that it has not begun, and never sends one
            // that is too long. Such fragments are dropped.
            let Some(begun) = partial else { continue };
            let is_within_limits = begun.add(bytes);
            if !is_within_limits {
                *partial = None;
            } else if flags.last {
                done(Message { payload: begun.fragments.concat().into(), safe: flags.safe });
                *partial = None;
            }
        }
    }
}

impl Partial {
    /// Adds a fragment. Returns false if the message is larger than allowed.
    fn add(&mut self, fragment: Bytes) -> bool {
        self.size += fragment.len();
        self.fragments.push(fragment);
        self.size <= MESSAGE_BYTES_MAX && self.fragments.len() <= FRAGMENTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fragment::{self, FragmentFlags};

    const WHOLE: FragmentFlags = FragmentFlags { first: true, last: true, safe: false };
    const BEGINNING: FragmentFlags = FragmentFlags { last: false, ..WHOLE };
    const MIDDLE: FragmentFlags = FragmentFlags { first: false, last: false, safe: false };
    const END: FragmentFlags = FragmentFlags { first: false, ..WHOLE };

    fn unit(fragments: &[(FragmentFlags, &[u8])]) -> Bytes {
        let mut out = Vec::new();
        for &(flags, bytes) in fragments {
            fragment::write(flags, bytes, &mut out);
        }
        out.into()
    }

    /// Returns the messages that result from these (sender, unit) pairs, in a view of two members.
    fn reassembled(units: &[(u16, Bytes)]) -> Vec<Bytes> {
        let mut reassembly = Reassembly::new(2);
        let mut got = Vec::new();
        for (sender, unit) in units {
            reassembly.take(*sender, unit, |message| got.push(message.payload));
        }
        got
    }

    #[test]
    fn the_fragments_of_two_senders_do_not_mix() {
        let got = reassembled(&[
            (0, unit(&[(BEGINNING, b"a")])),
            (1, unit(&[(BEGINNING, b"x")])),
            (0, unit(&[(END, b"b")])),
            (1, unit(&[(END, b"y")])),
        ]);
        assert_eq!(got, ["ab", "xy"]);
    }

    /// A good message among them is still delivered.
    #[test]
    fn incomplete_messages_and_unknown_senders_are_dropped() {
        let got = reassembled(&[
            (7, unit(&[(WHOLE, b"not a member")])),
            (0, unit(&[(END, b"no beginning")])),
            (0, unit(&[(BEGINNING, b"no end"), (WHOLE, b"good")])),
            (0, unit(&[(END, b"no beginning either")])),
        ]);
        assert_eq!(got, ["good"]);
    }

    #[test]
    fn a_message_of_more_than_16_mib_is_dropped() {
        let mib = vec![0; 1 << 20];
        let mut units = vec![(0, unit(&[(BEGINNING, &mib)]))];
        units.extend((0..16).map(|_| (0, unit(&[(MIDDLE, &mib)]))));
        units.push((0, unit(&[(END, b"end"), (WHOLE, b"next")])));
        assert_eq!(reassembled(&units), ["next"]);
    }
}
