//! Packs queued messages into *units*, each of which is the payload of one datagram.
//!
//! Small messages share a unit, and a large message is split into fragments that fill several.

use crate::{
    fragment::{self, FragmentFlags, HEAD_MAX},
    queue::Queue,
};
use bytes::Bytes;

/// A large message begins in a partly filled unit only if at least this many bytes are free there.
const REST_MIN: usize = 64;

/// Takes units from the front of a queue.
///
/// Only the first message of the queue can be partly sent. It stays in the queue until its last
/// fragment has been sent, so that all of it can be sent again if the *view*, the list of members,
/// changes before that (R-42m).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Fragmenter {
    /// How many bytes fit into a unit. It is at least 64.
    room: usize,
    /// Bytes of the queue's first message that were sent in earlier units.
    sent: usize,
}

impl Fragmenter {
    pub(crate) fn new(room: usize) -> Self {
        Self { room, sent: 0 }
    }

    /// Whether the queued messages fill three quarters of a unit, so that it is not worth waiting
    /// for more.
    pub(crate) fn is_full(&self, queue: &Queue) -> bool {
        self.waiting(queue) >= self.room * 3 / 4
    }

    /// An upper bound for the encoded size of everything that is still to be sent.
    fn waiting(&self, queue: &Queue) -> usize {
        queue.payload_bytes() - self.sent + queue.len() * HEAD_MAX
    }

    /// Whether the first message of the queue is partly sent.
    pub(crate) const fn is_mid_message(&self) -> bool {
        self.sent > 0
    }

    /// Fills the next unit. Returns `None` if the queue is empty.
    pub(crate) fn next_unit(&mut self, queue: &mut Queue) -> Option<Bytes> {
        if queue.is_empty() {
            return None;
        }

        let mut unit = Vec::with_capacity(self.waiting(queue).min(self.room));
        while let Some(message) = queue.front() {
            let rest = message.payload.get(self.sent..).unwrap_or_default();
            let space = self.room - unit.len();
            let encoded_size = rest.len() + fragment::head_size(rest.len());
            let fits = encoded_size <= space;

            // A message that fits a unit of its own is not split. That saves reassembly, and less
            // has to be sent again if the view ends.
            let is_large = self.is_mid_message() || encoded_size > self.room;
            let may_split_here = is_large && space >= REST_MIN.min(self.room);
            if !fits && !may_split_here {
                break;
            }

            let size = if fits { rest.len() } else { space - HEAD_MAX };
            let flags =
                FragmentFlags { first: !self.is_mid_message(), last: fits, safe: message.safe };
            fragment::write(flags, rest.get(..size).unwrap_or_default(), &mut unit);
            if fits {
                queue.pop();
                self.sent = 0;
            } else {
                self.sent += size;
                break;
            }
        }
        Some(Bytes::from(unit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{queue::Message, reassembly::Reassembly};

    /// The messages differ in their content and in their flag, so that a mix-up shows.
    fn messages_of(sizes: &[usize]) -> impl Iterator<Item = Message> {
        sizes.iter().zip(1..).map(|(&size, fill)| Message {
            payload: Bytes::from(vec![fill; size]),
            safe: size % 2 == 1,
        })
    }

    fn queue_of(sizes: &[usize]) -> Queue {
        let mut queue = Queue::new();
        for message in messages_of(sizes) {
            assert_eq!(queue.push(message), Ok(()));
        }
        queue
    }

    fn units_of(room: usize, sizes: &[usize]) -> Vec<Bytes> {
        let mut fragmenter = Fragmenter::new(room);
        let mut queue = queue_of(sizes);
        core::iter::from_fn(|| fragmenter.next_unit(&mut queue)).collect()
    }

    /// Each message takes 66 bytes with its header, so 19 of them fit into a unit.
    #[test]
    fn small_messages_share_a_unit() {
        let units = units_of(1300, &[64; 40]);
        assert_eq!(units.iter().map(Bytes::len).collect::<Vec<_>>(), [19 * 66, 19 * 66, 2 * 66]);
    }

    /// The second message does not begin in the 300 bytes that the first one leaves.
    #[test]
    fn a_message_that_fits_a_unit_is_not_split() {
        assert_eq!(units_of(1300, &[1000, 1000]).len(), 2);
    }

    /// The receiver reassembles only one message at a time, so this also shows that the fragments
    /// of two messages never mix (R-42m).
    #[test]
    fn messages_of_any_size_are_reassembled_in_order() {
        for room in [64, 67, 200, 1300, 9000] {
            for sizes in [&[0, 0, 1][..], &[5000, 0, 64, 131, 128, 20_000], &[1 << 20, 3, 1 << 18]]
            {
                let mut reassembly = Reassembly::new(1);
                let mut got = Vec::new();
                for unit in units_of(room, sizes) {
                    assert!(unit.len() <= room && !unit.is_empty());
                    reassembly.take(0, &unit, |message| got.push(message));
                }
                assert!(got.into_iter().eq(messages_of(sizes)), "room {room}, sizes {sizes:?}");
            }
        }
    }

    #[test]
    fn a_unit_is_full_at_three_quarters() {
        let fragmenter = Fragmenter::new(1000);
        assert!(!fragmenter.is_full(&queue_of(&[600])));
        assert!(fragmenter.is_full(&queue_of(&[300, 450])));
    }
}
