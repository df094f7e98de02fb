//! The ordered messages of one view at one member: combines the other modules.
//!
//! | module | what |
//! |---|---|
//! | this one | state and getters |
//! | [`receive`] | handles frames of other members |
//! | [`flush`] | sends, orders, delivers and requests |
//! | [`close`] | ends the view |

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

/// A frame to send: to the member with this index, or to all other members.
pub type Outgoing = (Option<u16>, Frame);

/// The phase of the view.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Phase {
    /// The view works.
    Open,
    /// Nothing is sent, ordered or delivered. R-22.
    Frozen,
    /// The stream requests the units of the plan from members that were in this view. R-26.
    Recovering(Peers),
}

/// The crate's documentation shows how to drive a stream.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Stream {
    setup: Setup,
    phase: Phase,
    peers: Peers,
    prng: Prng,
    waits: Waits,

    queue: Queue,
    fragmenter: Fragmenter,
    window: Window,
    bottleneck: Bottleneck,
    /// The number of the last own unit.
    sent: u64,
    /// When a partly filled unit began to wait for the order record of the previous one.
    packing: Option<Instant>,
    /// Resends the first own unit without an order record; its number is `resend_number`.
    resend: Backoff,
    resend_number: u64,

    store: Store,
    /// How far *held* may advance in the present flush. R-265.
    held_max: u64,
    deliverer: Deliverer,
    stable: u64,
    flow_limit: u64,
    /// The stable sequence number that the coordinator announced.
    announced_stable: u64,
    /// Only the coordinator has one.
    sequencer: Option<Sequencer>,
    ack_schedule: AckSchedule,

    unit_requests: UnitRequests,
    record_requests: RecordRequests,
    unordered_units: UnorderedUnits,
    tail_relay: TailRelay,
    repair_responses: RepairResponses,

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
            packing: None,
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

    /// Queues a message of this node. The next flush sends it.
    ///
    /// # Errors
    /// See [`Queue::push`].
    pub fn send(&mut self, message: Message) -> Result<(), SendError> {
        self.queue.push(message)
    }

    /// Queues a message without a limit. An `urgent` one goes in front of all messages except a
    /// partly sent one. R-40m.
    pub fn send_always(&mut self, message: Message, urgent: bool) {
        if urgent {
            self.queue.insert(usize::from(self.fragmenter.is_mid_message()), message);
        } else {
            self.queue.push_always(message);
        }
    }

    /// See [`Queue::has_room`].
    pub fn has_room(&mut self, previous: Option<QueuePosition>) -> bool {
        self.queue.has_room(previous)
    }

    /// See [`Queue::reopened`].
    pub fn reopened(&mut self) -> bool {
        self.queue.reopened()
    }

    /// The send queue.
    #[must_use]
    pub fn queue(&self) -> &Queue {
        &self.queue
    }

    /// The next frame to send after a flush.
    pub fn poll_frame(&mut self) -> Option<Outgoing> {
        self.frames.pop_front()
    }

    /// The next member to which a `DataProbe` has to be sent, and its number. R-171.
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

    /// At the coordinator: the members to remove because they lag behind, the slowest first. R-56o.
    #[must_use]
    pub fn lagging(&self, now: Instant) -> Vec<u16> {
        let sequencer = self.sequencer.as_ref().filter(|_| self.phase == Phase::Open);
        sequencer.map(|sequencer| sequencer.lagging(now, &self.store)).unwrap_or_default()
    }

    /// The member that has been slowing this node's messages down for a while. R-267.
    #[must_use]
    pub fn bottleneck(&self, now: Instant) -> Option<u16> {
        self.bottleneck.member(now)
    }

    /// The highest sequence number delivered here.
    #[must_use]
    pub const fn delivered(&self) -> u64 {
        self.deliverer.delivered()
    }

    /// Whether the delivery waits until all members hold a safe message. R-170.
    #[must_use]
    pub const fn waits_for_stability(&self) -> bool {
        self.deliverer.blocked_at().is_some()
    }

    /// Whether this node has held units without a sequence number for a token: either the
    /// coordinator does not receive them, or this node does not receive the coordinator. R-129.
    #[must_use]
    pub fn is_ordering_stalled(&self, now: Instant) -> bool {
        let since = self.resend.since().into_iter().chain(self.unordered_units.since()).min();
        self.phase == Phase::Open && since.is_some_and(|since| now - since >= self.setup.token)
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

    fn sequence_frame(&self, first: u64, runs: Vec<Run>) -> Frame {
        let (stable, flow_limit) = (self.stable, self.flow_limit);
        Frame::Sequence(Sequence { view: self.setup.view, first, runs, stable, flow_limit })
    }
}

#[cfg(test)]
pub(crate) mod tests;
