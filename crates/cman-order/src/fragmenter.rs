//! Packs messages into units: small messages share a unit, large ones are split over several.

use crate::{
    fragment::{self, FragmentFlags, HEAD_MAX},
    queue::Queue,
};
use bytes::Bytes;

/// The smallest fragment of a large message that is added to a partly filled unit, in bytes.
const REST_MIN: usize = 64;

/// Takes units from the front of a queue. Only the first message of the queue can be partly sent.
/// It stays in the queue until its last fragment is sent. R-42m.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Fragmenter {
    /// Payload bytes of a unit; at least 64.
    room: usize,
    /// Bytes of the queue's first message that were sent in earlier units.
    sent: usize,
}

impl Fragmenter {
    pub(crate) fn new(room: usize) -> Self {
        Self { room, sent: 0 }
    }

    /// Whether the queue fills three quarters of a unit, so that waiting for more messages would
    /// not pay.
    pub(crate) fn is_full(&self, queue: &Queue) -> bool {
        self.waiting(queue) >= self.room * 3 / 4
    }

    /// An upper limit for the bytes that the queue takes in units.
    fn waiting(&self, queue: &Queue) -> usize {
        queue.payload_bytes() - self.sent + queue.len() * HEAD_MAX
    }

    /// Whether the first message of the queue is partly sent.
    pub(crate) const fn is_mid_message(&self) -> bool {
        self.sent > 0
    }

    /// The payload of the next unit; `None` if the queue is empty. R-163.
    pub(crate) fn next_unit(&mut self, queue: &mut Queue) -> Option<Bytes> {
        queue.front()?;
        let mut unit = Vec::with_capacity(self.waiting(queue).min(self.room));
        while let Some(message) = queue.front() {
            let rest = message.payload.get(self.sent..).unwrap_or_default();
            let space = self.room - unit.len();
            let encoded_size = rest.len() + fragment::head_size(rest.len());
            let fits = encoded_size <= space;
            // A message that fits a unit of its own is not split: this saves reassembly, and less
            // must be sent again when the view ends.
            let split = self.is_mid_message() || encoded_size > self.room;
            if !fits && (!split || space < REST_MIN.min(self.room)) {
                break;
            }
            let size = if fits { rest.len() } else { space - HEAD_MAX };
            let kind =
                FragmentFlags { first: !self.is_mid_message(), last: fits, safe: message.safe };
            fragment::write(kind, rest.get(..size).unwrap_or_default(), &mut unit);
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

    fn queue_of(sizes: &[usize]) -> Queue {
        let mut queue = Queue::new();
        for (&size, fill) in sizes.iter().zip(1..) {
            let message = Message { payload: Bytes::from(vec![fill; size]), safe: size % 2 == 1 };
            assert_eq!(queue.push(message), Ok(()));
        }
        queue
    }

    fn units_of(room: usize, sizes: &[usize]) -> Vec<Bytes> {
        let (mut fragmenter, mut queue) = (Fragmenter::new(room), queue_of(sizes));
        core::iter::from_fn(|| fragmenter.next_unit(&mut queue)).collect()
    }

    ///
    #[test]
    fn small_messages_share_a_unit() {
        let units = units_of(1300, &[64; 40]);
        assert_eq!(units.iter().map(Bytes::len).collect::<Vec<_>>(), [19 * 66, 19 * 66, 2 * 66]);
    }

    ///
    #[test]
    fn what_fits_a_unit_is_not_torn() {
        assert_eq!(units_of(1300, &[1000, 1000]).len(), 2);
    }

    /// R-42m: at most one message is partial, and all arrive complete and in order.
    #[test]
    fn everything_comes_out_as_it_went_in() {
        for room in [64, 67, 200, 1300, 9000] {
            for sizes in [&[0, 0, 1][..], &[5000, 0, 64, 131, 128, 20_000], &[1 << 20, 3, 1 << 18]]
            {
                let mut reassembly = Reassembly::new(1);
                let mut got = Vec::new();
                for unit in units_of(room, sizes) {
                    assert!(unit.len() <= room && !unit.is_empty());
                    reassembly.take(0, &unit, |encoded_size| got.push(encoded_size));
                }
                let sent = sizes.iter().zip(1..).map(|(&size, fill)| Message {
                    payload: Bytes::from(vec![fill; size]),
                    safe: size % 2 == 1,
                });
                assert!(got.into_iter().eq(sent), "room {room}, sizes {sizes:?}");
            }
        }
    }

    ///
    #[test]
    fn a_unit_is_full_at_three_quarters() {
        let fragmenter = Fragmenter::new(1000);
        assert!(!fragmenter.is_full(&queue_of(&[600])));
        assert!(fragmenter.is_full(&queue_of(&[300, 450])));
    }
}
