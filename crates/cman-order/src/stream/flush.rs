//! The flush, in which a stream does all the work that follows from its input and its timers.
//!
//! The caller first passes in everything that has arrived, and then flushes once. Under load, one
//! frame therefore answers many inputs, while an idle cluster adds no delay.
//!
//! Messages travel in *units*, one per data frame. The coordinator, which is the member that has a
//! `sequencer`, gives each unit a sequence number by sending an *order record*. A member *holds*
//! the sequence as far as it has all units and records, and the sequence is *stable* as far as all
//! members hold it. A *safe* message is delivered only when it is stable. The *flow limit* is like
//! the stable position, but ignores members that are stuck; senders may run a limited amount, their
//! *window*, ahead of it.
//!
//! `self.waits` measures the round trips to other members, and derives from them how long to wait
//! for a frame before it counts as lost.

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

/// When an acknowledgement has been repeated this often without effect, the member also asks
/// another member for order records (R-54o).
const TRIES_BEFORE_OTHERS: u32 = 2;

impl Stream {
    /// Produces frames and deliveries. Call it after all pending input has been passed in, and no
    /// later than [`Self::due`].
    pub fn flush(&mut self, now: Instant) {
        match self.phase {
            Phase::Open => {
                self.notice_stall(now);
                self.send_and_order(now);
                let released_safe_message = self.deliver();
                if self.sequencer.is_some() {
                    self.announce_progress(now, released_safe_message);
                } else {
                    self.acknowledge_if_due(now);
                    self.relay_end_of_sequence();
                }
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
        let delivered = self.deliverer.delivered();
        let held = self.store.held();
        debug_assert!(self.stable <= delivered, "stable messages are delivered at once");
        debug_assert!(delivered <= held, "only held messages are delivered");
        debug_assert!(held <= self.store.records().end(), "held messages have a record");
        debug_assert!(
            self.stable <= self.flow_limit,
            "the flow limit includes all stable messages"
        );
    }

    fn next_due(&self, now: Instant) -> Instant {
        match &self.phase {
            Phase::Frozen => Instant::FAR,
            Phase::Recovering(_) => self.unit_requests.due(),
            // This flush has worked off only a slice of the backlog.
            Phase::Open if self.store.held() >= self.held_max => now,
            Phase::Open => self.earliest_timer(now),
        }
    }

    fn earliest_timer(&self, now: Instant) -> Instant {
        let role_due = match &self.sequencer {
            Some(sequencer) => sequencer.due(),
            None => {
                let sending_due = self.ack_schedule.due().min(self.resend.due());
                sending_due.min(self.record_requests.due()).min(self.unordered_units.due())
            }
        };
        let packing_due = self.packing_since.map_or(Instant::FAR, |since| since + PACKING_WAIT);
        role_due.min(packing_due).min(self.window.due(now)).min(self.unit_requests.due())
    }

    /// A flush that comes much too late means that this process was not running, and could not read
    /// acknowledgements. A coordinator must not count that time against the members.
    fn notice_stall(&mut self, now: Instant) {
        let late_by = now - self.due;
        if late_by > self.setup.heartbeat_interval
            && let Some(sequencer) = &mut self.sequencer
        {
            sequencer.excuse_stall(now, late_by);
        }
    }

    fn send_and_order(&mut self, now: Instant) {
        // A long backlog is delivered in slices, so that heartbeats are served in between.
        // The coordinator never has a backlog, because units only get their numbers as it receives
        // them.
        if self.sequencer.is_none() {
            self.held_max = self.store.held() + FLUSH_UNITS_MAX;
        }

        // At the coordinator, ordering its own units can open the window for more of them.
        loop {
            self.advance(now);
            let sent_units = self.send_units(now);
            self.order(now);
            if sent_units == 0 {
                break;
            }
        }
        self.advance(now);

        if self.queue.is_empty() {
            self.window.on_queue_empty();
        }
        self.queue.set_bulk_limit(self.window.size(now));
    }

    /// Updates the held and stable positions and the flow limit, and moves the window accordingly.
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
            // Nothing is stable that this member does not hold, whatever has been announced.
            self.stable = self.stable.max(self.announced_stable.min(self.store.held()));
            self.flow_limit = self.flow_limit.max(self.stable);
        }

        self.advance_window(now);
    }

    fn advance_window(&mut self, now: Instant) {
        let mut positions = Positions { stable: self.stable, flow_limit: self.flow_limit };
        // If a safe message waits for a stuck member, nothing after it can be delivered. Sending
        // more would only pile up a backlog for the end of the view.
        if let Some(blocked_at) = self.deliverer.blocked_at()
            && blocked_at > self.stable
        {
            positions.flow_limit = positions.flow_limit.min(blocked_at);
        }

        // A round of congestion control ends when a full window has become stable. The network is
        // busy then, so this is a good time to measure another round trip, and to look for a member
        // whose datagrams queue up in the network.
        let has_round_ended = self.window.advance(now, &self.store, positions);
        if has_round_ended {
            self.waits.measure_next(now);
            self.bottleneck.observe(now, &self.waits);
        }
    }

    /// Sends at most [`BURST_UNITS`] units, and returns how many it has sent.
    fn send_units(&mut self, now: Instant) -> usize {
        for count in 0..BURST_UNITS {
            if self.queue.is_empty() || !self.may_send_unit(now) {
                return count;
            }
            let Some(payload) = self.fragmenter.next_unit(&mut self.queue) else { return count };
            self.packing_since = None;
            self.send_unit(now, payload);
        }
        BURST_UNITS
    }

    fn may_send_unit(&mut self, now: Instant) -> bool {
        if self.store.is_full() || !self.window.has_room(now) {
            // Stop the packing timer, which would fire in vain until there is room again.
            self.packing_since = None;
            return false;
        }

        // While an earlier unit awaits its order record, more messages may come that can share the
        // next unit. So a partly filled unit waits for a moment.
        let are_all_ordered = self.store.records().last_ordered(self.setup.me) >= self.sent;
        let is_waiting_useless = are_all_ordered
            || self.fragmenter.is_mid_message()
            || self.fragmenter.is_full(&self.queue);
        if is_waiting_useless {
            return true;
        }
        let packing_since = *self.packing_since.get_or_insert(now);
        now - packing_since >= PACKING_WAIT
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

        // An acknowledgement that is due soon can share the unit's multicast datagram (R-54o).
        // After a recent loss it is sent separately, because only unicast can be relayed around a
        // bad path.
        if self.ack_schedule.may_piggyback(now) && !self.waits.is_lossy(now) {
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

    /// At the coordinator, gives the new units their sequence numbers, and sends the records
    /// (R-50o).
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

    /// Delivers what can be delivered, and frees what is no longer needed. Returns whether a safe
    /// message that was blocking delivery has been released.
    fn deliver(&mut self) -> bool {
        let was_blocked_at = self.deliverer.blocked_at();
        let deliveries_before = self.deliveries.len();
        self.deliverer.deliver(&self.store, self.stable, &mut self.deliveries);
        self.stats.delivered_messages += (self.deliveries.len() - deliveries_before) as u64;

        // A unit must stay until it is delivered here, the window has accounted for it, and no
        // other member can still ask for it (R-53o).
        let passed = self.deliverer.delivered().min(self.window.passed());
        self.store.free(self.stable.min(passed));
        was_blocked_at.is_some_and(|number| number <= self.stable)
    }

    /// At the coordinator, reports the stable position and the flow limit if that is due.
    /// It is urgent when a safe message has just become stable, because the others wait to deliver
    /// it.
    fn announce_progress(&mut self, now: Instant, is_urgent: bool) {
        let Some(sequencer) = &mut self.sequencer else { return };
        let end = self.store.records().end();
        if sequencer.should_announce(now, is_urgent) {
            sequencer.mark_announced(now);
            sequencer.add_reminders(end);
            self.multicast(self.sequence_frame(end + 1, Vec::new()));
        }

        // Members that multicast may not reach get the same report by unicast.
        let reminders = self.sequencer.as_mut().map(Sequencer::take_reminders).unwrap_or_default();
        for member in reminders {
            let report = self.sequence_frame(end + 1, Vec::new());
            self.frames.push_back((Some(member), report));
        }
    }

    /// Tells the coordinator how far this member holds the sequence, if that is due (R-54o).
    fn acknowledge_if_due(&mut self, now: Instant) {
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
    }

    fn acknowledge(&mut self, now: Instant) {
        self.ack_schedule.sent(now, self.store.held());
        self.send_ack(now);

        // An acknowledgement is repeated until it is reported as stable. If that takes long, the
        // path to or from the coordinator may be down, and another member may have newer records.
        if self.ack_schedule.repeated() >= TRIES_BEFORE_OTHERS
            && let Some(peer) = self.peers.any(&mut self.prng)
        {
            let next = self.store.records().end() + 1;
            self.request_records(now, peer, (next, u64::MAX));
        }
    }

    /// If the coordinator keeps repeating where the sequence ends, some member probably does not
    /// hear it. A few of the others then pass the report on.
    fn relay_end_of_sequence(&mut self) {
        if self.tail_relay.should_relay(self.store.held(), self.setup.members)
            && self.peers.is_helper(&mut self.prng)
        {
            let next = self.store.records().end() + 1;
            self.multicast(self.sequence_frame(next, Vec::new()));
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

    /// Resends this member's first unit that stays without an order record (R-52o). Either the unit
    /// or its record was lost.
    fn resend_unordered(&mut self, now: Instant) {
        let first_unordered = self.store.records().last_ordered(self.setup.me) + 1;
        if self.sequencer.is_some() || first_unordered > self.sent {
            self.resend.stop();
            return;
        }

        // The backoff starts over for each unit.
        if self.resend_number != first_unordered {
            self.resend_number = first_unordered;
            self.resend.stop();
        }

        self.resend.start(now, || self.waits.order(now));
        if self.resend.is_due(now) {
            self.waits.on_loss(now);
            self.stats.resent_units += 1;
            // The first attempt goes to the coordinator. Later ones go to all members, which can
            // forward the unit if the path to the coordinator is down.
            let recipient =
                if self.resend.tries() > 1 { None } else { Some(self.setup.coordinator) };
            self.resend_unit(self.setup.me, first_unordered, recipient);
            // The acknowledgement tells the coordinator how many units this member has sent.
            self.send_ack(now);
        }
    }

    /// Sends a stored unit again. Without a `recipient`, it goes to all members.
    fn resend_unit(&mut self, sender: u16, unit: u64, recipient: Option<u16>) {
        let Some(payload) = self.store.get(sender, unit).cloned() else { return };
        let frame = self.data_frame(sender, unit, payload);
        self.frames.push_back((recipient, frame));
    }

    /// Asks other members for the units and records that were lost on the way here (R-51o).
    fn request_missing(&mut self, now: Instant) {
        self.request_units(now);
        if self.sequencer.is_some() {
            return;
        }

        let Self { record_requests, store, peers, prng, waits, .. } = self;
        if let Some((peer, range)) = record_requests.wanted(now, store, peers, prng, waits) {
            self.request_records(now, peer, range);
        }

        self.forward_unordered(now);
    }

    fn request_records(&mut self, now: Instant, peer: u16, range: (u64, u64)) {
        self.stats.requested_records += 1;
        let request =
            RepairRequest { view: self.setup.view, units: Vec::new(), records: Some(range) };
        self.request(now, peer, request);
    }

    fn request(&mut self, now: Instant, peer: u16, request: RepairRequest) {
        self.waits.on_loss(now);
        self.waits.measure(now, peer);
        // Under load, units may only seem lost because they wait in a network queue that has grown
        // since the last measurement. So measure the round trips again.
        if let Some(&(sender, ..)) = request.units.first()
            && self.window.is_under_pressure(&self.store)
        {
            self.waits.measure_busy(now, peer);
            self.waits.measure_busy(now, sender);
        }
        self.frames.push_back((Some(peer), Frame::RepairRequest(request)));
    }

    fn request_units(&mut self, now: Instant) {
        let peers = match &self.phase {
            Phase::Recovering(survivors) => survivors,
            _ => &self.peers,
        };
        if peers.is_empty() {
            return;
        }

        let wanted =
            self.unit_requests.wanted(now, peers, &mut self.prng, &self.store, &self.waits);
        for (peer, ranges) in wanted {
            for units in ranges.chunks(REQUEST_RANGES_MAX) {
                let count = units.iter().map(|(_, first, last)| last - first + 1);
                self.stats.requested_units += count.sum::<u64>();
                let request =
                    RepairRequest { view: self.setup.view, units: units.to_vec(), records: None };
                self.request(now, peer, request);
            }
        }
    }

    /// If the units of another member stay without records, that member may be unable to reach the
    /// coordinator. This forwards the last of them, and the coordinator then requests the earlier
    /// ones. Only a few random members do so, in order not to flood it.
    fn forward_unordered(&mut self, now: Instant) {
        if self.store.has_all_ordered() {
            self.unordered_units.clear();
            return;
        }

        let overdue = self.unordered_units.overdue(now, &self.store, self.waits.forward(now));
        for (sender, unit) in overdue {
            if self.peers.is_helper(&mut self.prng) {
                self.stats.forwarded_units += 1;
                self.resend_unit(sender, unit, Some(self.setup.coordinator));
            }
        }
    }
}
