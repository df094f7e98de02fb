//! Handles frames of other members. Responses to requests are queued; everything else is sent by
//! the next flush.

use super::{Phase, Stream};
use crate::{
    records::{Added, last_unit},
    stream_limits::UNITS_AHEAD_MAX,
    units::Inserted,
};
use cman_types::{Instant, ViewId};
use cman_wire::frame::{Ack, Data, OrderRecord, RepairRequest, Sequence};

impl Stream {
    /// Handles a unit that came from member `from`: its sender, or a member that repairs. Units are
    /// also accepted while the view ends.
    pub fn on_data(&mut self, now: Instant, from: u16, data: &Data) {
        let sender = data.sender;
        let of_member = usize::from(sender) < self.setup.members;
        let invented = sender == self.setup.me && data.unit > self.sent;
        if !self.is_of_peer(data.view, from) || !of_member || invented {
            self.stats.refused += 1;
            return;
        }
        match self.store.insert(sender, data.unit, &data.payload) {
            Inserted::New => self.on_new_unit(now, from, data),
            Inserted::Duplicate => self.stats.duplicate_units += 1,
            Inserted::TooFarAhead => self.note_unit_exists(now, sender, data.unit),
        }
    }

    fn on_new_unit(&mut self, now: Instant, from: u16, data: &Data) {
        let sender = data.sender;
        if self.phase != Phase::Open {
            self.unit_requests.fill(sender, data.unit, from);
            return;
        }
        let missed_at = now + self.waits.reorder();
        self.unit_requests.on_unit(missed_at, sender, data.unit, from, &self.store);
        self.window.on_unit(now, sender);
        self.ack_schedule.on_unit(data.payload.len());
        if let Some(sequencer) = &mut self.sequencer {
            sequencer.on_unit(sender);
        } else {
            let last_ordered = self.store.records().last_ordered(sender);
            self.unordered_units.on_unit(now, sender, last_ordered, self.waits.forward(now));
        }
    }

    /// Records that the units of `sender` up to this one exist.
    fn note_unit_exists(&mut self, now: Instant, sender: u16, unit: u64) {
        let Some(units) = self.store.units(sender).filter(|_| self.phase == Phase::Open) else {
            return;
        };
        if unit > units.contiguous().saturating_add(UNITS_AHEAD_MAX) {
            self.stats.refused += 1;
        } else if sender != self.setup.me {
            let missed_at = now + self.waits.mentioned_unit(sender);
            self.unit_requests.note_existing(missed_at, sender, unit, &self.store);
        }
    }

    /// Handles order records that came from member `from`: the coordinator, or a member that
    /// repairs.
    pub fn on_sequence(&mut self, now: Instant, from: u16, order: &Sequence) {
        if !self.is_of_peer(order.view, from) {
            self.stats.refused += 1;
            return;
        }
        // The coordinator creates the records itself. A frozen stream accepts none.
        if self.sequencer.is_some() || self.phase != Phase::Open {
            return;
        }
        let Some(end) = self.take_runs(now, from, order) else {
            self.stats.refused += 1;
            return;
        };
        self.store.note_end(end);
        if from == self.setup.coordinator && order.runs.is_empty() && order.stable < end {
            self.tail_relay.on_announcement(end);
            self.ack_schedule.on_reminder(end);
        }
        // Neither value can exceed the end of the sequence.
        self.announced_stable = self.announced_stable.max(order.stable.min(end));
        self.flow_limit = self.flow_limit.max(order.flow_limit.min(end));
    }

    /// Adds the runs of a frame. Returns the last sequence number that it announces; `None` if it
    /// is invalid. The valid runs in front of an invalid one are kept. R-167.
    fn take_runs(&mut self, now: Instant, from: u16, order: &Sequence) -> Option<u64> {
        let mut end = order.first.checked_sub(1)?;
        for &run in &order.runs {
            if run.sender == self.setup.me && last_unit(run) > self.sent {
                return None;
            }
            match self.store.order(OrderRecord { first: end + 1, run }) {
                Added::New => self.record_requests.on_records(from),
                Added::Nothing => {}
                Added::Rejected => return None,
            }
            self.note_unit_exists(now, run.sender, last_unit(run));
            // The store rejects a run whose numbers overflow.
            end += u64::from(run.count);
        }
        Some(end)
    }

    /// Handles a repair request; also while the view ends.
    pub fn on_repair_request(&mut self, now: Instant, from: u16, request: &RepairRequest) {
        if !self.is_of_peer(request.view, from) {
            self.stats.refused += 1;
            return;
        }
        self.waits.on_loss(now);
        self.note_own_losses(now, from, request);
        self.repair_responses.on_request(now, from);
        if let Some(range) = request.records.filter(|_| self.phase == Phase::Open) {
            let runs_max = self.setup.runs_max();
            for (first, runs) in self.repair_responses.records(from, range, runs_max, &self.store) {
                self.frames.push_back((Some(from), self.sequence_frame(first, runs)));
            }
        }
        for &(sender, _, last) in &request.units {
            // Only one of the two may reach the sender. R-131.
            self.note_unit_exists(now, sender, last);
        }
        for &(sender, first, last) in &request.units {
            // `held_in` walks only over stored units, so an absurd range costs nothing.
            let Some(units) = self.store.units(sender) else { continue };
            for (unit, payload) in units.held_in(first, last) {
                if !self.repair_responses.may_send_unit(from) {
                    return;
                }
                self.stats.repaired_units += 1;
                let data = self.data_frame(sender, unit, payload.clone());
                if self.repair_responses.is_widely_requested(now, sender, unit) {
                    self.stats.repaired_for_all += 1;
                    self.frames.push_back((None, data.clone()));
                }
                // Multicast may not reach the requester.
                self.frames.push_back((Some(from), data));
            }
        }
    }

    /// Tells the congestion controller if a member has lost part of a full window. R-263.
    fn note_own_losses(&mut self, now: Instant, from: u16, request: &RepairRequest) {
        let own = request.units.iter().find(|(sender, ..)| *sender == self.setup.me);
        if let Some(&(_, unit, _)) = own
            && self.window.is_in_round()
        {
            self.waits.measure_busy(now, from);
            if let Some(queueing) = self.waits.queueing(now, from) {
                self.window.on_loss(now, unit, queueing);
            }
        }
    }

    /// Handles an acknowledgement, at the coordinator. R-54o.
    pub fn on_ack(&mut self, now: Instant, from: u16, ack: &Ack) {
        if !self.is_of_peer(ack.view, from) {
            self.stats.refused += 1;
            return;
        }
        if self.phase != Phase::Open {
            return;
        }
        let Some(sequencer) = &mut self.sequencer else { return };
        sequencer.on_ack(now, from, ack.held, self.store.records().end());
        self.waits.measure(now, from);
        if self.store.contiguous(from) < ack.sent {
            self.note_unit_exists(now, from, ack.sent);
        }
    }

    /// Handles the reply to a probe of [`Self::poll_probe`], and ignores those to others. R-171.
    pub fn on_probe_reply(&mut self, now: Instant, from: u16, number: u64) {
        self.waits.on_probe_reply(now, from, number);
    }

    /// Whether a frame is of this view, and came from another member.
    fn is_of_peer(&self, view: ViewId, from: u16) -> bool {
        view == self.setup.view && from != self.setup.me && usize::from(from) < self.setup.members
    }
}
