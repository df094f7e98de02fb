//! Delivers messages in the order that the coordinator has decided.
//!
//! Messages travel in *units*, one per data frame. Each sender numbers its own units, and the
//! coordinator's *order records* give every unit a sequence number in the total order. Delivery
//! follows the sequence numbers for as long as both the records and the units are here.
//!
//! A sender can mark a message as *safe*. Such a message is delivered only when it is *stable*,
//! which means that all members have received it. Everything after it has to wait too (P4, R-170).

use crate::{
    fragment,
    queue::Message,
    reassembly::Reassembly,
    records::{Cursor, last_unit},
    store::Store,
};
use bytes::Bytes;
use cman_wire::frame::OrderRecord;
use std::collections::VecDeque;

/// A delivered message.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Delivery {
    /// The sender's index in the view's member list.
    pub sender: u16,
    /// The sequence number of the unit in which the message ended. Several messages may share it.
    /// It is 0 if the unit had no sequence number when its view ended.
    pub number: u64,
    /// Whether the sender has marked the message as safe.
    pub safe: bool,
    pub payload: Bytes,
}

/// How far this node has delivered.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Deliverer {
    /// The last delivered position in the total order.
    cursor: Cursor,
    /// The last delivered unit of each sender.
    units: Vec<u64>,
    reassembly: Reassembly,
    /// The sequence number of a safe message that is not stable yet. It blocks everything after it.
    blocked_at: Option<u64>,
}

impl Deliverer {
    pub(crate) fn new(members: usize) -> Self {
        Self {
            cursor: Cursor::default(),
            units: vec![0; members],
            reassembly: Reassembly::new(members),
            blocked_at: None,
        }
    }

    /// The highest sequence number delivered.
    pub(crate) const fn delivered(&self) -> u64 {
        self.cursor.at()
    }

    /// The sequence number of the safe message that blocks the delivery.
    pub(crate) const fn blocked_at(&self) -> Option<u64> {
        self.blocked_at
    }

    /// The last delivered unit of a sender.
    pub(crate) fn last_unit(&self, sender: u16) -> u64 {
        self.units.get(usize::from(sender)).copied().unwrap_or(0)
    }

    /// Appends to `out` all messages that can be delivered now. `stable` is the last sequence
    /// number that all members are known to have.
    pub(crate) fn deliver(&mut self, store: &Store, stable: u64, out: &mut VecDeque<Delivery>) {
        if self.blocked_at.is_some_and(|number| number > stable) {
            return;
        }
        self.blocked_at = None;

        let records = store.records();
        // Up to this sequence number, all records and units are here.
        let held = store.held();
        while let Some(OrderRecord { first, run }) = records.next_up_to(&mut self.cursor, held) {
            for (number, unit) in (first..).zip(run.from..last_unit(run) + 1) {
                let Some(payload) = store.get(run.sender, unit) else { return };
                if number > stable && fragment::completes_safe(payload) {
                    self.blocked_at = Some(number);
                    return;
                }
                self.cursor.pass(1);
                self.deliver_unit(run.sender, unit, number, payload, out);
            }
        }
    }

    /// Delivers the messages that end in the sender's next `unit`, whose sequence number is
    /// `number`.
    pub(crate) fn deliver_unit(
        &mut self,
        sender: u16,
        unit: u64,
        number: u64,
        payload: &Bytes,
        out: &mut VecDeque<Delivery>,
    ) {
        if let Some(last) = self.units.get_mut(usize::from(sender)) {
            debug_assert_eq!(unit, *last + 1, "units of a sender are delivered in order");
            *last = unit;
        }
        self.reassembly.take(sender, payload, |Message { payload, safe }| {
            out.push_back(Delivery { sender, number, safe, payload });
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fragment::FragmentFlags;
    use cman_wire::frame::Run;

    fn unit(text: &[u8], safe: bool) -> Bytes {
        let mut out = Vec::new();
        fragment::write(FragmentFlags { first: true, last: true, safe }, text, &mut out);
        out.into()
    }

    /// Of the messages a, b and c, only b is safe (P4, R-170).
    #[test]
    fn a_safe_message_blocks_delivery_until_it_is_stable() {
        let mut store = Store::new(1);
        for (number, (text, safe)) in (1..).zip([(b"a", false), (b"b", true), (b"c", false)]) {
            let sender = 0;
            store.insert(sender, number, &unit(text, safe));
        }
        store.order(OrderRecord { first: 1, run: Run { sender: 0, from: 1, count: 3 } });
        let no_limit = u64::MAX;
        store.advance(no_limit);

        let mut deliverer = Deliverer::new(1);
        // Returns the newly delivered messages, and the sequence number that blocks the rest.
        let mut deliver = |stable| {
            let mut out = VecDeque::new();
            deliverer.deliver(&store, stable, &mut out);
            let texts = out.into_iter().map(|delivery| delivery.payload).collect::<Vec<_>>();
            (texts, deliverer.blocked_at())
        };

        assert_eq!(deliver(0), (vec![Bytes::from_static(b"a")], Some(2)));
        assert_eq!(deliver(1), (vec![], Some(2)));
        assert_eq!(deliver(2), (vec![Bytes::from_static(b"b"), Bytes::from_static(b"c")], None));
    }
}
