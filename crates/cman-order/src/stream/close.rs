//! Ends a view..

use super::{Phase, Stream};
use crate::{
    delivery::Delivery,
    fragment,
    peers::Peers,
    queue::Queue,
    records::{last_unit, skip_units},
    stream_limits::RECOVERY_WAIT,
};
use cman_types::Instant;
use cman_wire::frame::{Holdings, OrderRecord};
use std::collections::VecDeque;

/// The result of a closed stream.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Closed {
    /// Messages to deliver before the transitional event.
    pub before: Vec<Delivery>,
    /// Messages to deliver after the transitional event: safe messages that some members may lack
    /// and all that follows them, and all messages that members of other partitions may deliver in
    /// another order or not at all.
    pub after: Vec<Delivery>,
    /// The send queue for the next view, with a partly sent message as a whole. R-40m, R-42m.
    pub queue: Queue,
}

impl Stream {
    /// Stops sending, ordering and delivering. Repair requests of other members are still served.
    ///
    pub fn freeze(&mut self) {
        if self.phase == Phase::Open {
            self.phase = Phase::Frozen;
            self.due = Instant::FAR;
        }
    }

    /// The holdings for the reply to a proposal. R-23.
    #[must_use]
    pub fn holdings(&self) -> Holdings {
        self.store.holdings(self.delivered(), self.stable)
    }

    /// Requests the units of the plan from the members in `lineage`, with flushes as usual. Another
    /// ballot may bring another plan..
    pub fn recover(&mut self, now: Instant, lineage: &[u16], plan: &[OrderRecord]) {
        let members = lineage.iter().copied();
        let members = members.filter(|member| usize::from(*member) < self.setup.members);
        let mut members: Vec<_> = members.collect();
        members.sort_unstable();
        self.phase = Phase::Recovering(Peers::new(members, self.setup.me));
        let mut goals = vec![0; self.setup.members];
        for OrderRecord { run, .. } in plan {
            if let Some(goal) = goals.get_mut(usize::from(run.sender)) {
                *goal = last_unit(*run).max(*goal);
            }
        }
        self.unit_requests.set_goals(now, &goals, RECOVERY_WAIT, &self.store);
        self.due = now;
    }

    /// How many units of the plan are still missing. R-32.
    #[must_use]
    pub fn missing(&self) -> u64 {
        match self.phase {
            Phase::Recovering(_) => self.unit_requests.missing(),
            Phase::Open | Phase::Frozen => 0,
        }
    }

    /// Closes the view and delivers the rest of its sequence. R-27. Of the outputs that
    /// the caller has not polled yet, frames are dropped and deliveries come first. R-160.
    #[must_use]
    pub fn close(mut self, plan: &[OrderRecord], stable: u64) -> Closed {
        let mut end = End {
            before: core::mem::take(&mut self.deliveries),
            after: VecDeque::new(),
            parted: false,
            next: self.delivered() + 1,
            stable: self.stable.max(stable),
        };
        for ordered in plan {
            self.deliver_run(*ordered, &mut end);
        }
        Closed { before: end.before.into(), after: end.after.into(), queue: self.queue }
    }

    fn deliver_run(&mut self, ordered: OrderRecord, end: &mut End) {
        let sender = ordered.run.sender;
        let delivered = self.deliverer.last_unit(sender);
        // Skip units that were delivered already, even if the plan contains them.
        let known = (delivered + 1).saturating_sub(ordered.run.from);
        let Some(rest) = skip_units(ordered, known) else { return };
        for unit in rest.run.from..=last_unit(rest.run) {
            let number = if ordered.first == 0 {
                0
            } else {
                rest.first.saturating_add(unit - rest.run.from)
            };
            // Nothing is delivered after a gap in the units of a sender.
            let next = self.deliverer.last_unit(sender) + 1;
            let Some(payload) = self.store.get(sender, unit).filter(|_| unit == next) else {
                return;
            };
            let out = end.place(number, fragment::completes_safe(payload));
            self.deliverer.deliver_unit(sender, unit, number, payload, out);
        }
    }
}

/// Sorts the last deliveries of a view.
struct End {
    before: VecDeque<Delivery>,
    after: VecDeque<Delivery>,
    /// Whether the rest belongs after the transitional event.
    parted: bool,
    /// The next sequence number, while there is no gap.
    next: u64,
    stable: u64,
}

impl End {
    fn place(&mut self, number: u64, completes_safe: bool) -> &mut VecDeque<Delivery> {
        self.parted |= number != self.next || (completes_safe && number > self.stable);
        self.next += 1;
        if self.parted { &mut self.after } else { &mut self.before }
    }
}
