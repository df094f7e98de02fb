//! Handles the frames that a stream receives from other members.
//!
//! A data frame carries a *unit* of messages. A sequence frame carries *order records*, by which
//! the coordinator gives units their sequence numbers; the records for consecutive units of one
//! sender form a *run*. Any member may pass on either kind to repair a loss, so the member that a
//! frame came `from` need not be the unit's `sender`.
//!
//! Only repair requests are answered here. Everything else is stored or noted, and the next flush
//! acts on it. No number in a frame is trusted: what is impossible is counted as refused.

use super::{Phase, Stream};
use crate::{
    records::{Added, last_unit},
    stream_limits::UNITS_AHEAD_MAX,
    units::Inserted,
};
use cman_types::{Instant, ViewId};
use cman_wire::frame::{Ack, Data, OrderRecord, RepairRequest, Sequence};

impl Stream {
    /// Handles a unit. Units are accepted even during a view change, because the last ones of the
    /// view may still have to be delivered.
    pub fn on_data(&mut self, now: Instant, from: u16, data: &Data) {
        let sender = data.sender;
        let is_sender_a_member = usize::from(sender) < self.setup.members;
        let was_never_sent = sender == self.setup.me && data.unit > self.sent;
        if !self.is_from_peer(data.view, from) || !is_sender_a_member || was_never_sent {
            self.stats.refused += 1;
            return;
        }

        match self.store.insert(sender, data.unit, &data.payload) {
            Inserted::New => self.on_new_unit(now, from, data),
            Inserted::Duplicate => self.stats.duplicate_units += 1,
            // There is no room for the unit now, so it has to be requested later.
            Inserted::Refused => self.note_unit_exists(now, sender, data.unit),
        }
    }

    fn on_new_unit(&mut self, now: Instant, from: u16, data: &Data) {
        let sender = data.sender;
        if self.phase != Phase::Open {
            // During a view change, the unit only counts towards those that are being fetched.
            self.unit_requests.fill(sender, data.unit, from);
            return;
        }

        // If this unit reveals a gap, the missing ones may only have been overtaken by it.
        let request_at = now + self.waits.reorder();
        self.unit_requests.on_unit(request_at, sender, data.unit, from, &self.store);
        self.window.on_unit(now, sender);
        self.ack_schedule.on_unit(data.payload.len());
        if let Some(sequencer) = &mut self.sequencer {
            sequencer.on_unit(sender);
        } else {
            let last_ordered = self.store.records().last_ordered(sender);
            self.unordered_units.on_unit(now, sender, last_ordered, self.waits.forward(now));
        }
    }

    /// Notes that `sender` has sent all units up to this one, so that the missing ones are
    /// requested.
    fn note_unit_exists(&mut self, now: Instant, sender: u16, unit: u64) {
        if self.phase != Phase::Open {
            return;
        }
        let Some(units) = self.store.units(sender) else { return };

        // No correct sender can be this far ahead of the units that have arrived without a gap.
        if unit > units.contiguous().saturating_add(UNITS_AHEAD_MAX) {
            self.stats.refused += 1;
        } else if sender != self.setup.me {
            let request_at = now + self.waits.mentioned_unit(sender);
            self.unit_requests.note_existing(request_at, sender, unit, &self.store);
        }
    }

    /// Handles order records, and the positions that come with them: how far all members have
    /// received the sequence (`stable`), and how far those that keep up have (`flow_limit`).
    pub fn on_sequence(&mut self, now: Instant, from: u16, order: &Sequence) {
        if !self.is_from_peer(order.view, from) {
            self.stats.refused += 1;
            return;
        }

        // The coordinator creates the records itself. During a view change, a member has already
        // reported which records it has, and accepts no more.
        if self.sequencer.is_some() || self.phase != Phase::Open {
            return;
        }

        let Some(end) = self.take_runs(now, from, order) else {
            self.stats.refused += 1;
            return;
        };
        self.store.note_end(end);

        // A frame without runs, in which the end is not stable, shows that the coordinator still
        // waits for acknowledgements. This member then acknowledges sooner, and may pass the frame
        // on to a member that the coordinator cannot reach.
        let is_reminder =
            from == self.setup.coordinator && order.runs.is_empty() && order.stable < end;
        if is_reminder {
            self.tail_relay.on_announcement(end);
            self.ack_schedule.on_reminder(end);
        }

        // Neither position can be beyond the end of the sequence.
        self.announced_stable = self.announced_stable.max(order.stable.min(end));
        self.flow_limit = self.flow_limit.max(order.flow_limit.min(end));
    }

    /// Stores the runs of a frame, and returns the last sequence number that the frame announces.
    /// Returns `None` at the first invalid run, but keeps the runs before it.
    fn take_runs(&mut self, now: Instant, from: u16, order: &Sequence) -> Option<u64> {
        let mut end = order.first.checked_sub(1)?;
        for &run in &order.runs {
            let was_never_sent = run.sender == self.setup.me && last_unit(run) > self.sent;
            if was_never_sent {
                return None;
            }
            match self.store.order(OrderRecord { first: end + 1, run }) {
                Added::New => self.record_requests.on_records(from),
                Added::Nothing => {}
                Added::Rejected => return None,
            }
            self.note_unit_exists(now, run.sender, last_unit(run));
            // This cannot overflow, because the store would have rejected the run.
            end += u64::from(run.count);
        }
        Some(end)
    }

    /// Answers a request for lost units or records. During a view change, only units are served
    ///
    pub fn on_repair_request(&mut self, now: Instant, from: u16, request: &RepairRequest) {
        if !self.is_from_peer(request.view, from) {
            self.stats.refused += 1;
            return;
        }

        self.waits.on_loss(now);
        self.note_own_losses(now, from, request);
        self.repair_responses.on_request(now, from);

        if self.phase == Phase::Open
            && let Some(range) = request.records
        {
            let runs_max = self.setup.runs_max();
            for (first, runs) in self.repair_responses.records(from, range, runs_max, &self.store) {
                self.frames.push_back((Some(from), self.sequence_frame(first, runs)));
            }
        }

        // Suppose that n1 cannot reach the sender n3, and asks n2, which lacks the units too. n2
        // then fetches them from n3, so that it can answer when n1 asks again.
        for &(sender, _, last) in &request.units {
            self.note_unit_exists(now, sender, last);
        }
        self.send_requested_units(now, from, request);
    }

    fn send_requested_units(&mut self, now: Instant, requester: u16, request: &RepairRequest) {
        for &(sender, first, last) in &request.units {
            let Some(units) = self.store.units(sender) else { continue };
            // `held_in` walks only over stored units, so an absurd range costs nothing.
            for (unit, payload) in units.held_in(first, last) {
                if !self.repair_responses.may_send_unit(requester) {
                    return;
                }

                self.stats.repaired_units += 1;
                let data = self.data_frame(sender, unit, payload.clone());
                if self.repair_responses.is_widely_requested(now, sender, unit) {
                    self.stats.repaired_for_all += 1;
                    self.frames.push_back((None, data.clone()));
                }
                // The requester always gets a copy of its own, because multicast may not reach it.
                self.frames.push_back((Some(requester), data));
            }
        }
    }

    /// If the request shows that units of this member were lost while it sent at full speed (in a
    /// *round* of congestion control), reports that to congestion control. The time that datagrams
    /// to the requester wait in the network shows whether a queue has overflowed there, or the loss
    /// was random.
    fn note_own_losses(&mut self, now: Instant, from: u16, request: &RepairRequest) {
        let own_range = request.units.iter().find(|(sender, ..)| *sender == self.setup.me);
        if let Some(&(_, unit, _)) = own_range
            && self.window.is_in_round()
        {
            self.waits.measure_busy(now, from);
            if let Some(queueing) = self.waits.queueing(now, from) {
                self.window.on_loss(now, unit, queueing);
            }
        }
    }

    /// Handles an acknowledgement, which only the coordinator uses (R-54o).
    pub fn on_ack(&mut self, now: Instant, from: u16, ack: &Ack) {
        if !self.is_from_peer(ack.view, from) {
            self.stats.refused += 1;
            return;
        }

        if self.phase != Phase::Open {
            return;
        }

        let Some(sequencer) = &mut self.sequencer else { return };
        sequencer.on_ack(now, from, ack.held, self.store.records().end());
        self.waits.measure(now, from);

        // If the member's last units were lost, nothing but its count of them shows that.
        if self.store.contiguous(from) < ack.sent {
            self.note_unit_exists(now, from, ack.sent);
        }
    }

    /// Handles the reply to a probe from [`Self::poll_probe`], and ignores replies to other probes
    ///
    pub fn on_probe_reply(&mut self, now: Instant, from: u16, nonce: u64) {
        self.waits.on_probe_reply(now, from, nonce);
    }

    /// Whether a frame belongs to this view, and has come from another of its members.
    fn is_from_peer(&self, view: ViewId, from: u16) -> bool {
        view == self.setup.view && from != self.setup.me && usize::from(from) < self.setup.members
    }
}
