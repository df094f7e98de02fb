//! Reassembles messages from units.

use crate::{
    fragment::fragments,
    queue::Message,
    stream_limits::{MESSAGE_BYTES_MAX, ROOM_BYTES_MIN},
};
use bytes::Bytes;

/// Most fragments of a message: a correct sender fills units of the least size.
const FRAGMENTS_MAX: usize = 2 * MESSAGE_BYTES_MAX / ROOM_BYTES_MIN;

/// The incomplete message of each sender, if any. It is lost when the view ends, and its sender
/// sends it again. R-42m.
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

    /// Takes the units of a sender one after another and calls `done` with each completed message.
    /// A message within one unit is not copied; a split one is copied once.
    pub(crate) fn take(&mut self, sender: u16, unit: &Bytes, mut done: impl FnMut(Message)) {
        let Some(partial) = self.partial.get_mut(usize::from(sender)) else { return };
        for (kind, range) in fragments(unit) {
            let bytes = unit.slice(range);
            if kind.first {
                *partial = None;
                if kind.last {
                    done(Message { payload: bytes, safe: kind.safe });
                    continue;
                }
                *partial = Some(Partial::default());
            }
            // The first fragment is missing, or the message is too long: no correct member sends
            // that.
            let Some(begun) = partial else { continue };
            if !begun.add(bytes) {
                *partial = None;
            } else if kind.last {
                done(Message { payload: begun.fragments.concat().into(), safe: kind.safe });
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

    fn unit(fragments: &[(bool, bool, &[u8])]) -> Bytes {
        let mut out = Vec::new();
        for &(first, last, bytes) in fragments {
            fragment::write(FragmentFlags { first, last, safe: false }, bytes, &mut out);
        }
        out.into()
    }

    fn taken(units: &[(u16, Bytes)]) -> Vec<Bytes> {
        let mut reassembly = Reassembly::new(2);
        let mut got = Vec::new();
        for (sender, unit) in units {
            reassembly.take(*sender, unit, |whole| got.push(whole.payload));
        }
        got
    }

    #[test]
    fn senders_do_not_mix() {
        let got = taken(&[
            (0, unit(&[(true, false, b"a")])),
            (1, unit(&[(true, false, b"x")])),
            (0, unit(&[(false, true, b"b")])),
            (1, unit(&[(false, true, b"y")])),
        ]);
        assert_eq!(got, ["ab", "xy"]);
    }

    /// a fragment that goes on without a beginning is skipped.
    #[test]
    fn what_makes_no_sense_is_dropped() {
        let got = taken(&[
            (7, unit(&[(true, true, b"nobody")])),
            (0, unit(&[(false, true, b"no beginning")])),
            (0, unit(&[(true, false, b"no end"), (true, true, b"good")])),
            (0, unit(&[(false, true, b"nor this")])),
        ]);
        assert_eq!(got, ["good"]);
    }

    #[test]
    fn nobody_makes_it_grow_without_bound() {
        let mib = vec![0; 1 << 20];
        let mut units = vec![(0, unit(&[(true, false, &mib)]))];
        units.extend((0..16).map(|_| (0, unit(&[(false, false, &mib)]))));
        units.push((0, unit(&[(false, true, b"end"), (true, true, b"next")])));
        assert_eq!(taken(&units), ["next"]);
    }
}
