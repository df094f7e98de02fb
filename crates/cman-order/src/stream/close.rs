//! Ends the message stream of a view, so that all members that move to the next view together have
//! delivered the same messages.
//!
//! Suppose that n3 dies, and that its last message has reached n1 but not n2. Messages travel in
//! *units*, one per data frame, and the view ends in four steps:
//!
//! 1. n1 and n2 [freeze](Stream::freeze) their streams.
//! 2. Each reports its [holdings](Stream::holdings), which are the units and sequence numbers that
//!    it has. The proposer of the next view combines them into a *plan*: the list of the units that
//!    are still to be delivered.
//! 3. Each [recovers](Stream::recover) what it lacks of the plan. Here, n2 fetches n3's unit from
//!    n1.
//! 4. Each [closes](Stream::close) its stream, and delivers the plan.
//!
//! During these last deliveries, clients get a *transitional event*. It marks the point from which
//! the usual guarantees hold only among the members that stay together. Members in another
//! partition may deliver the later messages in another order, or not at all.

use super::{Phase, Stream};
use crate::{
    delivery::Delivery,
    fragment,
    peers::Peers,
    queue::Queue,
    records::{UNNUMBERED, last_unit, skip_units},
    stream_limits::RECOVERY_WAIT,
};
use cman_types::Instant;
use cman_wire::frame::{Holdings, OrderRecord};
use std::collections::VecDeque;

/// What remains of a stream when it has been closed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Closed {
    /// Messages to deliver before the transitional event.
    pub before: Vec<Delivery>,
    /// Messages to deliver after the transitional event.
    pub after: Vec<Delivery>,
    /// The send queue for the next view (R-40m). A message that was only partly sent is still in
    /// it, and is sent again from its beginning (R-42m).
    pub queue: Queue,
}

impl Stream {
    /// Stops sending, ordering and delivering. The stream still serves requests for units, because
    /// other members may need them for the plan.
    pub fn freeze(&mut self) {
        if self.phase == Phase::Open {
            self.phase = Phase::Frozen;
            self.due = Instant::FAR;
        }
    }

    /// What this member reports to the proposer of the next view.
    #[must_use]
    pub fn holdings(&self) -> Holdings {
        self.store.holdings(self.delivered(), self.stable)
    }

    /// Starts to fetch the missing units of `plan`. The following flushes request
    /// them from `lineage`, which are the members of this view that move to the next one together.
    ///
    /// If the view change fails and is tried again, this may be called again with another plan.
    pub fn recover(&mut self, now: Instant, lineage: &[u16], plan: &[OrderRecord]) {
        let is_member = |index: &u16| usize::from(*index) < self.setup.members;
        let mut members: Vec<_> = lineage.iter().copied().filter(is_member).collect();
        members.sort_unstable();
        self.phase = Phase::Recovering(Peers::new(members, self.setup.me));

        // The goal for each sender is the last of its units in the plan.
        let mut goals = vec![0; self.setup.members];
        for OrderRecord { run, .. } in plan {
            if let Some(goal) = goals.get_mut(usize::from(run.sender)) {
                *goal = last_unit(*run).max(*goal);
            }
        }
        self.unit_requests.set_goals(now, &goals, RECOVERY_WAIT, &self.store);
        self.due = now;
    }

    /// How many units of the plan are still missing. The proposer watches this number to tell
    /// whether the recovery makes progress.
    #[must_use]
    pub fn missing(&self) -> u64 {
        match self.phase {
            Phase::Recovering(_) => self.unit_requests.missing(),
            Phase::Open | Phase::Frozen => 0,
        }
    }

    /// Closes the stream, and returns the remaining deliveries. `stable` comes with
    /// the plan, and is the sequence number up to which all members of the view are known to have
    /// everything.
    ///
    /// Deliveries that the caller has not polled yet come first. Frames that it has not polled are
    /// dropped.
    #[must_use]
    pub fn close(mut self, plan: &[OrderRecord], stable: u64) -> Closed {
        let mut end = FinalDeliveries {
            before: core::mem::take(&mut self.deliveries),
            after: VecDeque::new(),
            is_after_transition: false,
            next_number: self.delivered() + 1,
            stable: self.stable.max(stable),
        };
        for ordered in plan {
            self.deliver_run(*ordered, &mut end);
        }
        Closed { before: end.before.into(), after: end.after.into(), queue: self.queue }
    }

    /// Delivers one entry of the plan, which is a run of consecutive units of one sender.
    fn deliver_run(&mut self, ordered: OrderRecord, end: &mut FinalDeliveries) {
        let sender = ordered.run.sender;
        let has_numbers = ordered.first != UNNUMBERED;

        // The plan starts where the slowest member has stopped, so this member may have delivered
        // some of these units already.
        let next_unit = self.deliverer.last_unit(sender) + 1;
        let already_delivered = next_unit.saturating_sub(ordered.run.from);
        let Some(rest) = skip_units(ordered, already_delivered) else { return };

        for unit in rest.run.from..=last_unit(rest.run) {
            // The units of a sender are never delivered with a gap, so a missing unit ends the run.
            if unit != self.deliverer.last_unit(sender) + 1 {
                return;
            }
            let Some(payload) = self.store.get(sender, unit) else { return };

            let offset = unit - rest.run.from;
            let number = if has_numbers { rest.first.saturating_add(offset) } else { UNNUMBERED };
            let out = end.list_for(number, fragment::completes_safe(payload));
            self.deliverer.deliver_unit(sender, unit, number, payload, out);
        }
    }
}

/// Divides the last deliveries of a view into those before and after the transitional event.
struct FinalDeliveries {
    before: VecDeque<Delivery>,
    after: VecDeque<Delivery>,
    is_after_transition: bool,
    /// The sequence number that continues the sequence without a gap.
    next_number: u64,
    stable: u64,
}

impl FinalDeliveries {
    /// Returns the list for the next unit. The transitional event comes before the first unit for
    /// which one of the usual guarantees may not hold.
    fn list_for(&mut self, number: u64, completes_safe: bool) -> &mut VecDeque<Delivery> {
        // The plan skips a sequence number here, or the unit has none. Another partition may have
        // what is missing, and so deliver in another order.
        let is_order_uncertain = number != self.next_number;
        // A message that is marked as safe promises that all members of the view have it.
        let is_safety_uncertain = completes_safe && number > self.stable;
        self.is_after_transition |= is_order_uncertain || is_safety_uncertain;
        self.next_number += 1;

        if self.is_after_transition { &mut self.after } else { &mut self.before }
    }
}
