//! One member's part in ordering the messages of one view.
//!
//! Members pack their messages into *units*, one per data frame, and send them to all. One member,
//! the *coordinator*, gives each unit a sequence number, and announces it in an *order record*.
//! Three positions in this sequence drive everything else:
//!
//! - A member *holds* the sequence up to a number if it has every unit and record up to there.
//! - The sequence is *stable* as far as all members hold it. Stable units can be freed.
//! - The *flow limit* is how far the members that keep up hold it. Senders may run a limited
//!   amount, their *window*, ahead of it, so a member that is stuck does not stop them.
//!
//! This file has the state and its accessors. [`receive`] handles the frames of other members,
//! [`flush`] does the work that follows from them, and [`close`] ends the view.

mod close;
mod flush;
mod receive;

pub use close::Closed;

use crate::{
    ack_schedule::AckSchedule,
    backoff::Backoff,
    bottleneck::Bottleneck,
    delivery::{Deliverer, Delivery},
    forwarding::UnorderedUnits,
    fragmenter::Fragmenter,
    peers::Peers,
    queue::{Message, Queue, QueuePosition, SendError},
    record_requests::RecordRequests,
    repair_responses::RepairResponses,
    sequencer::Sequencer,
    setup::Setup,
    stats::Stats,
    store::Store,
    stream_limits::ROOM_BYTES_MIN,
    tail_relay::TailRelay,
    unit_requests::UnitRequests,
    waits::Waits,
    window::Window,
};
use bytes::Bytes;
use cman_types::{Instant, Prng};
use cman_wire::frame::{Data, Frame, Run, Sequence};
use std::collections::VecDeque;

/// A frame to send, and the index of its recipient. `None` stands for all other members.
pub type Outgoing = (Option<u16>, Frame);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Phase {
    /// Normal operation.
    Open,
    /// A view change has begun. Nothing new is sent, ordered or delivered, so that what this member
    /// has reported to the proposer of the next view stays true.
    Frozen,
    /// The proposer has decided which units are still to be delivered in this view. The stream
    /// fetches the missing ones from these members, which move to the next view with it.
    Recovering(Peers),
}

/// The ordered messages of one view at one member. The crate's documentation shows how to drive it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Stream {
    setup: Setup,
    phase: Phase,
    peers: Peers,
    prng: Prng,
    waits: Waits,

    // Sending this member's own messages.
    queue: Queue,
    fragmenter: Fragmenter,
    window: Window,
    bottleneck: Bottleneck,
    /// The number of the last unit that this member has sent. Units are numbered from 1.
    sent: u64,
    /// Since when a partly filled unit has been held back in the hope of more messages.
    packing_since: Option<Instant>,
    /// The timer for resending this member's first unit that has no order record.
    resend: Backoff,
    /// The number of the unit for which `resend` runs.
    resend_number: u64,

    // Ordering and delivering the units of all members.
    store: Store,
    /// How far the held position may advance in the current flush. A long backlog is worked off in
    /// slices, so that the node can serve its heartbeats in between.
    held_max: u64,
    deliverer: Deliverer,
    stable: u64,
    flow_limit: u64,
    /// The stable position as the coordinator has announced it. `stable` follows it only as far as
    /// this member holds the sequence.
    announced_stable: u64,
    /// Only the coordinator has one.
    sequencer: Option<Sequencer>,
    ack_schedule: AckSchedule,

    // Repairing losses.
    unit_requests: UnitRequests,
    record_requests: RecordRequests,
    unordered_units: UnorderedUnits,
    tail_relay: TailRelay,
    repair_responses: RepairResponses,

    // The results, until the caller polls them.
    frames: VecDeque<Outgoing>,
    deliveries: VecDeque<Delivery>,
    due: Instant,
    stats: Stats,
}

impl Stream {
    /// Opens the stream of a view that was just installed. The messages of `queue` are sent first.
    #[must_use]
    pub fn open(now: Instant, setup: Setup, queue: Queue) -> Self {
        let setup = Setup { room: setup.room.max(ROOM_BYTES_MIN), ..setup };
        let Setup { me, members, coordinator, heartbeat_interval, .. } = setup;

        Self {
            setup,
            phase: Phase::Open,
            peers: Peers::new((0..).take(members), me),
            prng: Prng::new(setup.seed),
            waits: Waits::new(setup),
            queue,
            fragmenter: Fragmenter::new(setup.room),
            window: Window::new(now, &setup),
            bottleneck: Bottleneck::default(),
            sent: 0,
            packing_since: None,
            resend: Backoff::new(heartbeat_interval),
            resend_number: 0,
            store: Store::new(members),
            held_max: u64::MAX,
            deliverer: Deliverer::new(members),
            stable: 0,
            flow_limit: 0,
            announced_stable: 0,
            sequencer: (me == coordinator).then(|| Sequencer::new(now, &setup)),
            ack_schedule: AckSchedule::new(&setup),
            unit_requests: UnitRequests::new(members, heartbeat_interval),
            record_requests: RecordRequests::new(coordinator, heartbeat_interval),
            unordered_units: UnorderedUnits::new(heartbeat_interval),
            tail_relay: TailRelay::default(),
            repair_responses: RepairResponses::new(now, members),
            frames: VecDeque::new(),
            deliveries: VecDeque::new(),
            due: now,
            stats: Stats::default(),
        }
    }

    /// Queues a message of this node, which the next flush sends if the window allows it.
    ///
    /// # Errors
    /// Fails if the queue is full, or if the message is too long.
    pub fn send(&mut self, message: Message) -> Result<(), SendError> {
        self.queue.push(message)
    }

    /// Queues a message even if the queue is full. An `urgent` message overtakes all others, except
    /// one that is partly sent, because the fragments of two messages must not mix (R-40m).
    pub fn send_always(&mut self, message: Message, urgent: bool) {
        if urgent {
            let partly_sent_messages = usize::from(self.fragmenter.is_mid_message());
            self.queue.insert(partly_sent_messages, message);
        } else {
            self.queue.push_always(message);
        }
    }

    /// Whether the send queue takes another message of a client. See [`Queue::has_room`].
    pub fn has_room(&mut self, previous: Option<QueuePosition>) -> bool {
        self.queue.has_room(previous)
    }

    /// Whether the send queue has room again after a refusal. See [`Queue::reopened`].
    pub fn reopened(&mut self) -> bool {
        self.queue.reopened()
    }

    #[must_use]
    pub fn queue(&self) -> &Queue {
        &self.queue
    }

    /// The next frame to send after a flush.
    pub fn poll_frame(&mut self) -> Option<Outgoing> {
        self.frames.pop_front()
    }

    /// The next member whose round trip is to be measured, and the nonce for the `DataProbe` that
    /// the caller has to send to it.
    pub fn poll_probe(&mut self) -> Option<(u16, u64)> {
        self.waits.poll_probe()
    }

    /// The next message to deliver after a flush.
    pub fn poll_delivery(&mut self) -> Option<Delivery> {
        self.deliveries.pop_front()
    }

    /// When to call [`Self::flush`] at the latest, even without input; [`Instant::FAR`] when idle.
    #[must_use]
    pub const fn due(&self) -> Instant {
        self.due
    }

    /// Returns the members that should be evicted because they lag behind, the slowest first
    /// (R-56o). Only the coordinator of an open stream returns any.
    #[must_use]
    pub fn lagging(&self, now: Instant) -> Vec<u16> {
        match &self.sequencer {
            Some(sequencer) if self.phase == Phase::Open => sequencer.lagging(now, &self.store),
            _ => Vec::new(),
        }
    }

    /// The member that has been slowing this node's messages down for a while.
    #[must_use]
    pub fn bottleneck(&self, now: Instant) -> Option<u16> {
        self.bottleneck.member(now)
    }

    /// The highest sequence number delivered here.
    #[must_use]
    pub const fn delivered(&self) -> u64 {
        self.deliverer.delivered()
    }

    /// Whether delivery is blocked by a *safe* message, which must be stable first.
    #[must_use]
    pub const fn waits_for_stability(&self) -> bool {
        self.deliverer.blocked_at().is_some()
    }

    /// Whether this node has had units without a sequence number for a whole token timeout. Then
    /// either the units do not reach the coordinator, or its records do not reach this node
    ///
    #[must_use]
    pub fn is_ordering_stalled(&self, now: Instant) -> bool {
        let is_overdue = |since: Instant| now - since >= self.setup.token;
        let own_unit_is_overdue = self.resend.since().is_some_and(is_overdue);
        let other_unit_is_overdue = self.unordered_units.since().is_some_and(is_overdue);
        self.phase == Phase::Open && (own_unit_is_overdue || other_unit_is_overdue)
    }

    /// The highest sequence number known to be held by all members.
    #[must_use]
    pub const fn stable(&self) -> u64 {
        self.stable
    }

    /// Counters and current sizes.
    #[must_use]
    pub fn stats(&self) -> Stats {
        Stats { held_bytes: self.store.bytes(), queued_bytes: self.queue.bytes(), ..self.stats }
    }

    fn data_frame(&self, sender: u16, unit: u64, payload: Bytes) -> Frame {
        Frame::Data(Data { view: self.setup.view, sender, unit, payload })
    }

    /// Builds a frame with order records from the sequence number `first` on. A frame without
    /// `runs` only reports the positions, and that the sequence ends just before `first`.
    fn sequence_frame(&self, first: u64, runs: Vec<Run>) -> Frame {
        Frame::Sequence(Sequence {
            view: self.setup.view,
            first,
            runs,
            stable: self.stable,
            flow_limit: self.flow_limit,
        })
    }
}

#[cfg(test)]
pub(crate) mod tests;
