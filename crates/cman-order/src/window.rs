//! Flow control: how much a sender may have in flight. R-55o.

use crate::{
    records::Cursor,
    store::{Store, memory_cost},
    stream_limits::{
        PRESSURE_DIVISOR, SENDER_ACTIVE_FOR, SENDER_COUNT_PERIOD, WINDOW_BYTES, WINDOW_UNITS_MIN,
    },
};
use cman_types::Instant;

/// The own units beyond the flow limit, and this node's share of the window.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Window {
    me: u16,
    /// The own units up to this position are no longer in flight.
    cursor: Cursor,
    /// How many own units are in flight.
    units: u64,
    /// The memory that they take.
    bytes: usize,
    /// When the last new unit of each member came; `None` if none did.
    sent: Vec<Option<Instant>>,
    /// How many members sent lately, and when they were counted.
    active: usize,
    counted: Instant,
}

impl Window {
    pub(crate) fn new(now: Instant, me: u16, members: usize) -> Self {
        Self {
            me,
            cursor: Cursor::default(),
            units: 0,
            bytes: 0,
            sent: vec![None; members],
            active: 0,
            counted: now,
        }
    }

    /// The window has processed the sequence up to this number. Units beyond it must not be freed.
    pub(crate) const fn passed(&self) -> u64 {
        self.cursor.at()
    }

    /// Records that a new unit of `sender` was received or sent.
    pub(crate) fn on_unit(&mut self, now: Instant, sender: u16) {
        let Some(sent) = self.sent.get_mut(usize::from(sender)) else { return };
        if !sent.is_some_and(|sent| now - sent < SENDER_ACTIVE_FOR) {
            self.active += 1;
        }
        *sent = Some(now);
    }

    /// Adds an own unit that is sent.
    pub(crate) fn add(&mut self, size: usize) {
        self.units += 1;
        self.bytes += memory_cost(size);
    }

    /// Removes the own units up to `flow`, which all members that keep up hold.
    pub(crate) fn advance(&mut self, store: &Store, flow: u64) {
        while let Some(next) = store.records().next_up_to(&mut self.cursor, flow) {
            let count = u64::from(next.run.count);
            if next.run.sender == self.me {
                let units = next.run.from..next.run.from + count;
                self.units = self.units.saturating_sub(count);
                self.bytes -= units.map(|unit| store.memory_cost_of(self.me, unit)).sum::<usize>();
            }
            self.cursor.pass(count);
        }
    }

    /// Whether another unit may be sent. If it begins a message, a quarter of the message must fit
    /// the window, so that few messages are split by the end of a view. R-42m.
    pub(crate) fn has_room(&mut self, now: Instant, begins: Option<usize>) -> bool {
        if self.units < WINDOW_UNITS_MIN {
            return true;
        }
        let share = self.share(now);
        let need = begins.map_or(0, |size| size / 4).min(share / 2);
        self.bytes + need < share
    }

    /// Whether so much is not stable that a sender may soon wait for acknowledgements. R-54o.
    pub(crate) fn is_under_pressure(&mut self, now: Instant, store: &Store) -> bool {
        store.bytes() >= self.share(now) / PRESSURE_DIVISOR
    }

    fn share(&mut self, now: Instant) -> usize {
        self.count_active(now);
        WINDOW_BYTES / self.active.max(1)
    }

    fn count_active(&mut self, now: Instant) {
        if now - self.counted < SENDER_COUNT_PERIOD {
            return;
        }
        self.counted = now;
        self.active =
            self.sent.iter().flatten().filter(|sent| now - **sent < SENDER_ACTIVE_FOR).count();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use cman_wire::frame::{OrderRecord, Run};
    use core::time::Duration;

    /// Fills the window of member 0; how many units of 1000 bytes went in.
    fn fill(window: &mut Window, store: &mut Store, now: Instant) -> u64 {
        let payload = Bytes::from(vec![0; 1000]);
        let from = store.units(0).unwrap().contiguous();
        let mut sent = from;
        while window.has_room(now, None) {
            sent += 1;
            store.insert(0, sent, &payload);
            window.on_unit(now, 0);
            window.add(1000);
        }
        sent - from
    }

    #[test]
    fn flow_opens_what_sending_closed() {
        let (mut window, mut store) = (Window::new(Instant::ZERO, 0, 3), Store::new(3));
        let full = fill(&mut window, &mut store, Instant::ZERO);
        assert_eq!(full, (WINDOW_BYTES / memory_cost(1000) + 1) as u64);
        store.order(OrderRecord {
            first: 1,
            run: Run { sender: 0, from: 1, count: u32::try_from(full).unwrap() },
        });
        window.advance(&store, 100);
        assert_eq!(fill(&mut window, &mut store, Instant::ZERO), 100);
        window.advance(&store, u64::MAX);
        assert_eq!(window.passed(), full);
    }

    #[test]
    fn who_sent_lately_shares() {
        let (mut window, mut store) = (Window::new(Instant::ZERO, 0, 3), Store::new(3));
        window.on_unit(Instant::ZERO, 1);
        let half = fill(&mut window, &mut store, Instant::ZERO);
        assert_eq!(half, (WINDOW_BYTES / 2 / memory_cost(1000) + 1) as u64);
        let later = Instant::ZERO + Duration::from_secs(1);
        assert_eq!(fill(&mut window, &mut store, later) / 100, half / 100);
    }

    /// Two units always go, however many share; a large message does not begin without room.
    #[test]
    fn never_less_than_two_units_and_no_message_begins_in_a_corner() {
        let (mut window, mut store) = (Window::new(Instant::ZERO, 0, 4096), Store::new(4096));
        (0..4096).for_each(|sender| window.on_unit(Instant::ZERO, sender));
        assert_eq!(fill(&mut window, &mut store, Instant::ZERO), 2);
        let mut window = Window::new(Instant::ZERO, 0, 1);
        (0..3000).for_each(|_| window.add(1000));
        assert!(window.has_room(Instant::ZERO, None));
        assert!(window.has_room(Instant::ZERO, Some(1 << 20)));
        assert!(!window.has_room(Instant::ZERO, Some(8 << 20)));
    }
}
