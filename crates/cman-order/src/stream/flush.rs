//! Does what follows from the input: sends, orders, delivers and requests.

use super::{Phase, Stream};
use crate::{
    ack_schedule::Demand,
    sequencer::Sequencer,
    stream_limits::{BURST_UNITS, FLUSH_UNITS_MAX, PACKING_WAIT, REQUEST_RANGES_MAX},
    window::Positions,
};
use bytes::Bytes;
use cman_types::Instant;
use cman_wire::frame::{Ack, Frame, RepairRequest};

/// Acknowledgements repeated without effect before other members are asked. R-54o.
const TRIES_BEFORE_OTHERS: u32 = 2;

impl Stream {
    /// Call this after all pending input was handled; it makes frames and deliveries. Many
    /// inputs for one flush lead to few frames. R-161.
    pub fn flush(&mut self, now: Instant) {
        match self.phase {
            Phase::Open => {
                self.notice_stall(now);
                self.send_and_order(now);
                let was_urgent = self.deliver();
                self.report_progress(now, was_urgent);
                self.resend_unordered(now);
                self.request_missing(now);
                self.check_invariants();
            }
            Phase::Recovering(_) => self.request_units(now),
            Phase::Frozen => {}
        }
        self.due = self.next_due(now);
    }

    fn check_invariants(&self) {
        let (delivered, held) = (self.deliverer.delivered(), self.store.held());
        debug_assert!(self.stable <= delivered, "stable messages are delivered at once");
        debug_assert!(delivered <= held, "only held messages are delivered");
        debug_assert!(held <= self.store.records().end(), "held messages have a record");
        debug_assert!(
            self.stable <= self.flow_limit,
            "the flow limit includes all stable messages"
        );
    }

    fn next_due(&self, now: Instant) -> Instant {
        let packing = self.packing.map_or(Instant::FAR, |since| since + PACKING_WAIT);
        match &self.phase {
            Phase::Frozen => Instant::FAR,
            Phase::Recovering(_) => self.unit_requests.due(),
            Phase::Open if self.store.held() >= self.held_max => now,
            Phase::Open => match &self.sequencer {
                Some(sequencer) => sequencer.due(),
                None => {
                    let own = self.ack_schedule.due().min(self.resend.due());
                    own.min(self.record_requests.due()).min(self.unordered_units.due())
                }
            }
            .min(packing)
            .min(self.window.due(now))
            .min(self.unit_requests.due()),
        }
    }

    /// Detects that this node was stalled: it must not blame others for what it did not receive.
    ///
    fn notice_stall(&mut self, now: Instant) {
        let late = now - self.due;
        if let Some(sequencer) =
            self.sequencer.as_mut().filter(|_| late > self.setup.heartbeat_interval)
        {
            sequencer.excuse_stall(now, late);
        }
    }

    fn send_and_order(&mut self, now: Instant) {
        // The coordinator never has a backlog, because no sender can leave it behind.
        if self.sequencer.is_none() {
            self.held_max = self.store.held() + FLUSH_UNITS_MAX;
        }
        loop {
            self.advance(now);
            let count = self.send_units(now);
            self.order(now);
            if count == 0 {
                break;
            }
        }
        self.advance(now);
        if self.queue.is_empty() {
            self.window.on_queue_empty();
        }
        self.queue.set_bulk_limit(self.window.size(now));
    }

    /// Updates how far this node and the other members hold everything.
    fn advance(&mut self, now: Instant) {
        self.store.advance(self.held_max);
        if let Some(sequencer) = &mut self.sequencer {
            if self.window.is_under_pressure(&self.store) {
                sequencer.on_pressure();
            }
            sequencer.advance(now, &self.store, &self.waits);
            self.stable = sequencer.stable();
            self.flow_limit = sequencer.flow_limit();
        } else {
            // What this node lacks cannot be stable.
            self.stable = self.stable.max(self.announced_stable.min(self.store.held()));
            self.flow_limit = self.flow_limit.max(self.stable);
        }
        self.advance_window(now);
    }

    fn advance_window(&mut self, now: Instant) {
        let mut positions = Positions { stable: self.stable, flow_limit: self.flow_limit };
        // Nothing is delivered behind a safe message that waits for a stuck member. To send on
        // would only pile up a backlog for the end of the view.
        if let Some(safe) = self.deliverer.blocked_at().filter(|safe| *safe > self.stable) {
            positions.flow_limit = positions.flow_limit.min(safe);
        }
        if self.window.advance(now, &self.store, positions) {
            self.waits.measure_next(now);
            self.bottleneck.observe(now, &self.waits);
        }
    }

    /// Sends units, at most [`BURST_UNITS`] before their order records. Returns how many.
    fn send_units(&mut self, now: Instant) -> usize {
        for count in 0..BURST_UNITS {
            if self.queue.is_empty() || !self.may_send_unit(now) {
                return count;
            }
            let Some(payload) = self.fragmenter.next_unit(&mut self.queue) else { return count };
            self.packing = None;
            self.send_unit(now, payload);
        }
        BURST_UNITS
    }

    fn may_send_unit(&mut self, now: Instant) -> bool {
        if self.store.is_full() || !self.window.has_room(now) {
            // The packing timer would fire in vain until the window opens.
            self.packing = None;
            return false;
        }
        let ordered = self.store.records().last_ordered(self.setup.me) >= self.sent;
        if ordered || self.fragmenter.is_mid_message() || self.fragmenter.is_full(&self.queue) {
            return true;
        }
        // While the last unit is in flight, more messages may come that share the next one.
        now - *self.packing.get_or_insert(now) >= PACKING_WAIT
    }

    fn send_unit(&mut self, now: Instant, payload: Bytes) {
        let me = self.setup.me;
        self.sent += 1;
        self.stats.sent_units += 1;
        self.store.insert(me, self.sent, &payload);
        self.window.on_unit(now, me);
        self.window.add(now, self.sent, payload.len());
        self.ack_schedule.on_unit(payload.len());
        if let Some(sequencer) = &mut self.sequencer {
            sequencer.on_unit(me);
        }
        self.multicast(self.data_frame(me, self.sent, payload));
        // A multicast takes no relay, so it is not enough on a path that loses frames. R-54o.
        if self.ack_schedule.may_ride(now) && !self.waits.is_lossy(now) {
            self.ack_schedule.sent(now, self.store.held());
            let ack = self.ack_frame(now);
            self.multicast(ack);
        }
    }

    fn multicast(&mut self, frame: Frame) {
        if !self.peers.is_empty() {
            self.frames.push_back((None, frame));
        }
    }

    /// At the coordinator: orders the received units and sends their records. R-50o.
    fn order(&mut self, now: Instant) {
        let Some(sequencer) = &mut self.sequencer else { return };
        let Some((mut first, runs)) = sequencer.order(now, &mut self.store, &self.waits) else {
            return;
        };
        sequencer.mark_announced(now);
        for runs in runs.chunks(self.setup.runs_max()) {
            self.multicast(self.sequence_frame(first, runs.to_vec()));
            first += runs.iter().map(|run| u64::from(run.count)).sum::<u64>();
        }
    }

    /// Delivers messages. Returns whether this included a safe message that had been waiting.
    fn deliver(&mut self) -> bool {
        let waited = self.deliverer.blocked_at();
        let waiting = self.deliveries.len();
        self.deliverer.deliver(&self.store, self.stable, &mut self.deliveries);
        self.stats.delivered_messages += (self.deliveries.len() - waiting) as u64;
        let passed = self.deliverer.delivered().min(self.window.passed());
        self.store.free(self.stable.min(passed));
        waited.is_some_and(|number| number <= self.stable)
    }

    /// The coordinator announces the progress of all members; a member acknowledges what it holds.
    /// R-54o.
    fn report_progress(&mut self, now: Instant, was_urgent: bool) {
        let next = self.store.records().end() + 1;
        let Some(sequencer) = &mut self.sequencer else {
            let demand = Demand {
                held: self.store.held(),
                stable: self.stable,
                safe: self.deliverer.blocked_at(),
                is_window_pressed: self.window.is_under_pressure(&self.store),
            };
            self.ack_schedule.update(now, demand, &self.waits);
            if self.ack_schedule.due() <= now {
                self.acknowledge(now);
                self.ack_schedule.update(now, demand, &self.waits);
            }
            if self.tail_relay.should_relay(self.store.held(), self.setup.members)
                && self.peers.is_helper(&mut self.prng)
            {
                self.multicast(self.sequence_frame(next, Vec::new()));
            }
            return;
        };
        if sequencer.should_announce(now, was_urgent) {
            sequencer.mark_announced(now);
            sequencer.add_reminders(next - 1);
            self.multicast(self.sequence_frame(next, Vec::new()));
        }
        let reminders = self.sequencer.as_mut().map(Sequencer::take_reminders).unwrap_or_default();
        for member in reminders {
            let order = self.sequence_frame(next, Vec::new());
            self.frames.push_back((Some(member), order));
        }
    }

    fn acknowledge(&mut self, now: Instant) {
        self.ack_schedule.sent(now, self.store.held());
        self.send_ack(now);
        // Repeated acknowledgements have three causes: this node does not receive the coordinator,
        // the coordinator does not receive this node, or it waits for another member. In the first
        // two cases other members may hold more records.
        if self.ack_schedule.repeated() >= TRIES_BEFORE_OTHERS
            && let Some(peer) = self.peers.any(&mut self.prng)
        {
            let next = self.store.records().end() + 1;
            self.request_records(now, peer, (next, u64::MAX));
        }
    }

    fn send_ack(&mut self, now: Instant) {
        let ack = self.ack_frame(now);
        self.frames.push_back((Some(self.setup.coordinator), ack));
    }

    fn ack_frame(&mut self, now: Instant) -> Frame {
        self.waits.measure(now, self.setup.coordinator);
        Frame::Ack(Ack { view: self.setup.view, held: self.store.held(), sent: self.sent })
    }

    /// Resends the first own unit without an order record: either the coordinator did not receive
    /// the unit, or this node did not receive the record. R-52o.
    fn resend_unordered(&mut self, now: Instant) {
        let ordered = self.store.records().last_ordered(self.setup.me);
        if self.sequencer.is_some() || ordered >= self.sent {
            self.resend.stop();
            return;
        }
        if self.resend_number != ordered + 1 {
            self.resend_number = ordered + 1;
            self.resend.stop();
        }
        self.resend.start(now, || self.waits.order(now));
        if self.resend.is_due(now) {
            self.waits.on_loss(now);
            self.stats.resent_units += 1;
            // From the second time on the unit goes to all members, which can forward it if the
            // path to the coordinator is down.
            let to_all = self.resend.tries() > 1;
            self.resend_unit(self.setup.me, ordered + 1, to_all);
            self.send_ack(now);
        }
    }

    fn resend_unit(&mut self, sender: u16, unit: u64, to_all: bool) {
        let Some(payload) = self.store.get(sender, unit).cloned() else { return };
        let frame = self.data_frame(sender, unit, payload);
        self.frames.push_back(((!to_all).then_some(self.setup.coordinator), frame));
    }

    /// Requests missing units and records. R-51o.
    fn request_missing(&mut self, now: Instant) {
        self.request_units(now);
        if self.sequencer.is_some() {
            return;
        }
        let Self { record_requests, store, peers, prng, waits, .. } = self;
        if let Some((of, range)) = record_requests.wanted(now, store, peers, prng, waits) {
            self.request_records(now, of, range);
        }
        self.forward_unordered(now);
    }

    fn request_records(&mut self, now: Instant, of: u16, range: (u64, u64)) {
        self.stats.requested_records += 1;
        let request =
            RepairRequest { view: self.setup.view, units: Vec::new(), records: Some(range) };
        self.request(now, of, request);
    }

    fn request(&mut self, now: Instant, of: u16, request: RepairRequest) {
        self.waits.on_loss(now);
        self.waits.measure(now, of);
        // Units may seem lost because they wait in a queue that has grown since the last probe.
        if let Some(&(sender, ..)) = request.units.first()
            && self.window.is_under_pressure(&self.store)
        {
            self.waits.measure_busy(now, of);
            self.waits.measure_busy(now, sender);
        }
        self.frames.push_back((Some(of), Frame::RepairRequest(request)));
    }

    fn request_units(&mut self, now: Instant) {
        let peers = match &self.phase {
            Phase::Recovering(lineage) => lineage,
            _ => &self.peers,
        };
        if peers.is_empty() {
            return;
        }
        let wanted =
            self.unit_requests.wanted(now, peers, &mut self.prng, &self.store, &self.waits);
        for (of, ranges) in wanted {
            for units in ranges.chunks(REQUEST_RANGES_MAX) {
                let count = units.iter().map(|(_, first, last)| last - first + 1);
                self.stats.requested_units += count.sum::<u64>();
                let request =
                    RepairRequest { view: self.setup.view, units: units.to_vec(), records: None };
                self.request(now, of, request);
            }
        }
    }

    /// Forwards to the coordinator the last unit of each sender whose units stay unordered. The
    /// coordinator then requests the earlier ones. Only some members do this, so that it is not
    /// flooded. R-166.
    fn forward_unordered(&mut self, now: Instant) {
        if self.store.has_all_ordered() {
            return self.unordered_units.clear();
        }
        for (sender, unit) in
            self.unordered_units.overdue(now, &self.store, self.waits.forward(now))
        {
            if self.peers.is_helper(&mut self.prng) {
                self.stats.forwarded_units += 1;
                self.resend_unit(sender, unit, false);
            }
        }
    }
}
