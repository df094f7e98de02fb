//! Connects the engine to the *stream* of `cman-order`, which delivers the messages of one view to
//! all members in the same order.
//!
//! The stream knows members only by their index in the view. This module translates between indexes
//! and members, passes frames in, and turns the stream's output into events.
//!
//! Each view has a stream of its own. A view change *freezes* the old stream. The members then
//! fetch the messages that they lack according to the proposer's *plan*, deliver them, and *close*
//! the stream. Messages that were not sent yet wait in a queue, with which the next stream is
//! *opened*.

use cman_order::{Delivery, Message, Queue, QueuePosition, SendError, Setup, Stream};
use cman_types::{Instant, MemberId, NodeId, NodeSet, ViewId};
use cman_wire::{
    Frame,
    frame::{DataProbe, Holdings, Plan, ViewEnd},
};

use crate::{
    engine::Engine,
    event::{Deliver, Event, To},
    state::messages::StreamState,
};

impl Engine {
    /// Sends a message to all members of the view, this node included, in the agreed order. R-40m.
    ///
    /// # Errors
    /// [`SendError::Full`]: [`Event::QueueReady`] reports when the queue accepts messages again.
    pub fn send_message(&mut self, now: Instant, message: Message) -> Result<(), SendError> {
        self.begin_input(now);
        let accepted = match &mut self.messages.stream {
            StreamState::Waiting(queue) => queue.push(message),
            StreamState::Open(stream) => stream.send(message),
        };
        self.messages.has_input = true;
        self.end_input(now);
        accepted
    }

    /// Sends a message even if the queue is full. This is for cman's own messages, such as the
    /// transfer of replicated state (R-40m). An `urgent` message goes before all others in the
    /// queue.
    pub fn send_unbounded(&mut self, now: Instant, message: Message, urgent: bool) {
        self.begin_input(now);
        match &mut self.messages.stream {
            StreamState::Waiting(queue) => queue.push_always(message),
            StreamState::Open(stream) => stream.send_always(message, urgent),
        }
        self.messages.has_input = true;
        self.end_input(now);
    }

    /// Whether the queue accepts one more message; see [`Queue::has_room`]. If not,
    /// [`Event::QueueReady`] reports when it does.
    pub fn accepts_message(&mut self, previous: Option<QueuePosition>) -> bool {
        match &mut self.messages.stream {
            StreamState::Waiting(queue) => queue.has_room(previous),
            StreamState::Open(stream) => stream.has_room(previous),
        }
    }

    /// The position of the last message in the queue.
    #[must_use]
    pub fn queue_end(&self) -> QueuePosition {
        match &self.messages.stream {
            StreamState::Waiting(queue) => queue.end(),
            StreamState::Open(stream) => stream.queue().end(),
        }
    }

    /// The member that has been slowing this node's messages down for a while. R-267.
    #[must_use]
    pub fn bottleneck(&self, now: Instant) -> Option<NodeId> {
        let StreamState::Open(stream) = &self.messages.stream else { return None };
        Some(self.id_at(stream.bottleneck(now)?)?.node)
    }

    /// Counters of the stream, if there is one.
    #[must_use]
    pub fn stream_stats(&self) -> Option<cman_order::Stats> {
        match &self.messages.stream {
            StreamState::Waiting(_) => None,
            StreamState::Open(stream) => Some(stream.stats()),
        }
    }

    /// Passes a frame to the stream, unless it belongs to another view.
    pub(crate) fn on_stream_frame(&mut self, now: Instant, from: MemberId, frame: &Frame) {
        let view = match frame {
            Frame::Data(data) => data.view,
            Frame::Sequence(sequence) => sequence.view,
            Frame::RepairRequest(request) => request.view,
            Frame::Ack(ack) => ack.view,
            _ => return,
        };
        let Some(index) = self.index_in(view, &from) else { return };
        let Some(stream) = self.messages.stream_mut() else { return };
        match frame {
            Frame::Data(data) => stream.on_data(now, index, data),
            Frame::Sequence(sequence) => stream.on_sequence(now, index, sequence),
            Frame::RepairRequest(request) => stream.on_repair_request(now, index, request),
            Frame::Ack(ack) => stream.on_ack(now, index, ack),
            _ => {}
        }
        self.messages.has_input = true;
    }

    /// The stream sends short probes to measure the round-trip time. This passes it the answer to
    /// one. An answer that waited in the socket while this node did not run would distort that
    ///
    pub(crate) fn on_short_probe_reply(&mut self, now: Instant, from: MemberId, nonce: u64) {
        if self.detection.stall.in_backlog() {
            return;
        }
        let index = self.view.as_ref().and_then(|view| self.index_in(view.id, &from));
        if let Some((index, stream)) = index.zip(self.messages.stream_mut()) {
            stream.on_probe_reply(now, index, nonce);
        }
    }

    fn index_in(&self, view: ViewId, member: &MemberId) -> Option<u16> {
        let ours = self.view.as_ref().filter(|ours| ours.id == view)?;
        u16::try_from(ours.index_of(member)?).ok()
    }

    /// Lets the stream act on its inputs and timers. This happens once per batch of inputs, so that
    /// small messages and acknowledgements can share frames.
    pub(crate) fn tick_stream(&mut self, now: Instant) {
        let has_input = core::mem::replace(&mut self.messages.has_input, false);
        if let Some(stream) = self.messages.stream_mut()
            && (has_input || stream.due() <= now)
        {
            stream.flush(now);
        }
    }

    /// Whether messages that this node holds get no sequence numbers. Just after this node
    /// was kept from running, the answer is no, because the delay may be its own.
    pub(crate) fn is_ordering_stalled(&self, now: Instant) -> bool {
        let StreamState::Open(stream) = &self.messages.stream else { return false };
        !self.detection.stall.suspicion_paused(now) && stream.is_ordering_stalled(now)
    }

    pub(crate) fn id_at(&self, index: u16) -> Option<MemberId> {
        self.view.as_ref()?.members.get(usize::from(index)).map(|member| member.id)
    }

    /// Sends and delivers what the stream has ready. R-63r.
    pub(crate) fn drain_stream(&mut self) {
        while let Some((to, frame)) = self.messages.stream_mut().and_then(Stream::poll_frame) {
            let Some(index) = to else {
                self.multicast_stream_frame(frame);
                continue;
            };
            let Some(id) = self.id_at(index) else { continue };
            if matches!(frame, Frame::Data(_)) {
                // `send` would also pass the frame through other members, if the direct path is
                // broken. Data is not relayed like that: a member that misses it can request it
                // from any other.
                self.push(To::Member(id), frame);
            } else {
                self.send(id, frame);
            }
        }
        while let Some((index, nonce)) = self.messages.stream_mut().and_then(Stream::poll_probe) {
            if let Some(id) = self.id_at(index) {
                let padding = 0;
                self.push(To::Member(id), Frame::DataProbe(DataProbe::new(nonce, padding)));
            }
        }
        while let Some(delivery) = self.messages.stream_mut().and_then(Stream::poll_delivery) {
            self.emit_delivery(delivery);
        }

        let reopened = match &mut self.messages.stream {
            StreamState::Waiting(queue) => queue.reopened(),
            StreamState::Open(stream) => stream.reopened(),
        };
        if reopened {
            self.emit(Event::QueueReady);
        }
    }

    /// Sends a frame to all members. A `Sequence` frame, which gives the order of the messages,
    /// also goes to each member that multicast does not reach, because no member can deliver
    /// without it. From that frame, such a member learns which data it has to request.
    fn multicast_stream_frame(&mut self, frame: Frame) {
        if matches!(frame, Frame::Sequence(_)) {
            for id in self.detection.relay_routes.targets() {
                self.send_relayed(id, &frame);
            }
            for id in self.members_without_multicast() {
                self.push(To::Member(id), frame.clone());
            }
        }
        self.push(To::All, frame);
    }

    fn emit_delivery(&mut self, delivery: Delivery) {
        let (Some(view), Some(sender)) = (&self.view, self.id_at(delivery.sender)) else { return };
        let Delivery { number, safe, payload, .. } = delivery;
        self.emit(Event::Deliver(Deliver { view: view.id, sender, number, safe, payload }));
    }

    // --- the end of a view ------------------------------------------------------------------

    /// The view has ended: the stream sends, orders and delivers nothing in it any more.
    pub(crate) fn freeze_stream(&mut self) {
        // Messages that are ready belong to the time before the freeze.
        self.drain_stream();
        if let Some(stream) = self.messages.stream_mut() {
            stream.freeze();
        }
    }

    /// This node's index in its last view, and the messages of that view that it holds. R-168.
    pub(crate) fn holdings(&self) -> (u16, Holdings) {
        let StreamState::Open(stream) = &self.messages.stream else {
            return (0, Holdings::default());
        };
        let index = self.view.as_ref().and_then(|view| self.index_in(view.id, &self.me()));
        (index.unwrap_or(0), stream.holdings())
    }

    /// Begins to fetch the messages of the plan that this node lacks. R-169.
    pub(crate) fn recover_stream(&mut self, now: Instant, plan: &Plan) {
        let Some(lineage) = self.own_lineage(plan) else { return };
        let members = self.indices_of(&lineage.members);
        if let Some(stream) = self.messages.stream_mut() {
            stream.recover(now, &members, &lineage.sequence);
        }
    }

    /// How many data frames of the plan this node still lacks.
    pub(crate) fn missing(&self) -> u32 {
        match &self.messages.stream {
            StreamState::Waiting(_) => 0,
            StreamState::Open(stream) => u32::try_from(stream.missing()).unwrap_or(u32::MAX),
        }
    }

    /// The plan has a *lineage* for each view from which members come. Returns the one that says
    /// how this node's last view ends.
    fn own_lineage<'a>(&self, plan: &'a Plan) -> Option<&'a ViewEnd> {
        let origin = self.view.as_ref()?.id;
        plan.lineages.iter().find(|lineage| lineage.origin == Some(origin))
    }

    fn indices_of(&self, nodes: &NodeSet) -> Vec<u16> {
        let members = self.view.iter().flat_map(|view| &view.members).enumerate();
        members
            .filter(|(_, member)| nodes.contains(member.id.node))
            .filter_map(|(index, _)| u16::try_from(index).ok())
            .collect()
    }

    /// Delivers the last messages of the view, in the order of the plan. An
    /// [`Event::Transitional`] separates them from those that may have reached only the members
    /// that continue with this node.
    pub(crate) fn close_stream(&mut self, plan: &Plan) {
        self.drain_stream();
        let empty = StreamState::Waiting(Queue::default());
        let stream = match core::mem::replace(&mut self.messages.stream, empty) {
            StreamState::Open(stream) => stream,
            waiting @ StreamState::Waiting(_) => {
                self.messages.stream = waiting;
                return;
            }
        };

        // If the plan says nothing about this node's last view, it lists no messages, and no other
        // member continues from that view.
        let (sequence, stable, members) = match self.own_lineage(plan) {
            Some(lineage) => {
                let members = lineage.members.iter().collect();
                (lineage.sequence.as_slice(), lineage.stable, members)
            }
            None => (&[][..], 0, vec![self.me().node]),
        };

        let closed = stream.close(sequence, stable);
        for delivery in closed.before {
            self.emit_delivery(delivery);
        }
        self.emit(Event::Transitional(members));
        for delivery in closed.after {
            self.emit_delivery(delivery);
        }
        self.messages.stream = StreamState::Waiting(closed.queue);
    }

    /// Opens the stream of the view that was just installed.
    pub(crate) fn open_stream(&mut self, now: Instant) {
        let Some(view) = &self.view else { return };
        let index = |id: &MemberId| view.index_of(id).and_then(|at| u16::try_from(at).ok());
        let (Some(me), Some(coordinator)) = (index(&self.me()), index(&view.id.coordinator)) else {
            return;
        };
        let setup = Setup {
            view: view.id,
            members: view.members.len(),
            me,
            coordinator,
            room: self.cfg.payload_max,
            heartbeat_interval: self.cfg.timing.heartbeat_interval,
            token: self.cfg.timing.token,
            lag_timeout: self.cfg.timing.lag_timeout(),
            seed: self.prng.next_u64(),
        };
        let empty = StreamState::Waiting(Queue::default());
        self.messages.has_input = true;
        self.messages.stream = match core::mem::replace(&mut self.messages.stream, empty) {
            StreamState::Waiting(queue) => {
                StreamState::Open(Box::new(Stream::open(now, setup, queue)))
            }
            open @ StreamState::Open(_) => open,
        };
    }
}
