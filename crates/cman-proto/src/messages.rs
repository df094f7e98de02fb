//! The messages of the view: the engine passes frames to the ordered stream, and takes from it what
//! must be sent and delivered.

use cman_order::{Delivery, Message, Queue, SendError, Setup, Stream};
use cman_types::{Instant, MemberId, NodeSet, ViewId};
use cman_wire::{
    Frame,
    frame::{Holdings, MembershipReason, Plan, ViewEnd},
};
use core::time::Duration;
use std::collections::BTreeSet;
use tracing::debug;

use crate::{
    engine::Engine,
    event::{Deliver, Event, To},
    state::{ballots::MembershipChanges, messages::StreamState},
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

    /// Sends a message even if the queue is full: for the services, such as the snapshot of a state
    /// transfer (R-40m). An `urgent` message goes before all others in the queue.
    pub fn send_unbounded(&mut self, now: Instant, message: Message, urgent: bool) {
        self.begin_input(now);
        match &mut self.messages.stream {
            StreamState::Waiting(queue) => queue.push_always(message),
            StreamState::Open(stream) => stream.send_always(message, urgent),
        }
        self.messages.has_input = true;
        self.end_input(now);
    }

    /// Whether the queue accepts one more message. If not, [`Event::QueueReady`] reports when it
    /// does.
    pub fn accepts_message(&mut self) -> bool {
        match &mut self.messages.stream {
            StreamState::Waiting(queue) => queue.has_room(),
            StreamState::Open(stream) => stream.has_room(),
        }
    }

    /// The snapshots of these members did not arrive in time for the state transfer: the
    /// coordinator evicts them (G-24).
    pub fn evict_unsynced(&mut self, now: Instant, nodes: &NodeSet) {
        // After a stall, frames of these members may still be unread. The services repeat
        // their request.
        if !self.coordinates() || self.detection.stall.suspicion_paused(now) {
            return;
        }
        // The snapshot of a member may be here, behind a safe message that waits for another one.
        // Then that other member is evicted (R-56o).
        if self.messages.stream_mut().is_some_and(|stream| stream.waits_for_stability()) {
            return debug!("does not evict {nodes:?}: their state may wait behind a safe message");
        }
        debug!("the state of the services of {nodes:?} did not arrive in time");
        let members = self.view.iter().flat_map(|view| view.ids());
        let evicted = members.filter(|id| nodes.contains(id.node)).collect();
        self.evict_or_give_up(now, &evicted);
        self.end_input(now);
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

    fn index_in(&self, view: ViewId, member: &MemberId) -> Option<u16> {
        let ours = self.view.as_ref().filter(|ours| ours.id == view)?;
        u16::try_from(ours.index_of(member)?).ok()
    }

    /// A batch of inputs is over: the stream forms units, sequence numbers and acknowledgements.
    pub(crate) fn tick_stream(&mut self, now: Instant) {
        let has_input = core::mem::replace(&mut self.messages.has_input, false);
        if let Some(stream) = self.messages.stream_mut()
            && (has_input || stream.due() <= now)
        {
            stream.flush(now);
        }
    }

    /// Evicts members that are so far behind that the others cannot keep messages for them (R-56o).
    pub(crate) fn evict_lagging(&mut self, now: Instant) {
        let StreamState::Open(stream) = &self.messages.stream else { return };
        let lagging = stream.lagging(now).into_iter();
        let lagging = lagging.filter_map(|index| self.id_at(index));
        let evicted = lagging.chain(self.unordered_members(now)).collect();
        self.evict_or_give_up(now, &evicted);
    }

    /// Whether messages that this node holds get no sequence numbers. R-129. An own stall does not
    /// count.
    pub(crate) fn is_ordering_stalled(&self, now: Instant) -> bool {
        let StreamState::Open(stream) = &self.messages.stream else { return false };
        !self.detection.stall.suspicion_paused(now) && stream.is_ordering_stalled(now)
    }

    /// The members that report that messages get no sequence numbers, if one has reported it for a
    /// token. Those messages do not reach this coordinator. R-129.
    fn unordered_members(&self, now: Instant) -> Vec<MemberId> {
        let members = self.hub().into_iter().flat_map(|hub| &hub.members);
        let reporting: Vec<_> =
            members.filter_map(|(&id, member)| Some((id, member.unordered_since?))).collect();
        let over = reporting.iter().any(|(_, since)| now.since(*since) >= self.cfg.timing.token);
        reporting.into_iter().filter(|_| over).map(|(id, _)| id).collect()
    }

    /// Whether the cluster loses less without this node than without these members: they have more
    /// votes than the others, or only they are needed for quorum.
    fn outweigh_this_node(&self, evicted: &BTreeSet<MemberId>) -> bool {
        let without = |is_gone: &dyn Fn(&MemberId) -> bool| -> NodeSet {
            let members = self.view.iter().flat_map(|view| view.ids());
            members.filter(|id| !is_gone(id)).map(|id| id.node).collect()
        };
        let (staying, others) =
            (without(&|id| evicted.contains(id)), without(&|id| *id == self.me()));
        let (rules, count) = (&self.votes.rules, &self.votes.count);
        let suffice = |nodes| count.is_majority(nodes, count.device);
        rules.sum(evicted.iter().map(|id| id.node)) > rules.sum(staying.iter())
            || !suffice(&staying) && suffice(&others)
    }

    /// Evicts members, unless they outweigh this node. Then the fault may be here, and it gives up
    /// the view.
    fn evict_or_give_up(&mut self, now: Instant, evicted: &BTreeSet<MemberId>) {
        if evicted.is_empty() {
            return;
        }
        debug!("messages are held up by {evicted:?}");
        if self.outweigh_this_node(evicted) {
            self.give_up_without_data_path(now, evicted);
            return;
        }
        let mut changes = MembershipChanges::default();
        for id in evicted {
            changes.add(id.node, MembershipReason::Lagging, self.me().node, Duration::ZERO);
        }
        self.propose_without(now, evicted, changes);
    }

    fn id_at(&self, index: u16) -> Option<MemberId> {
        self.view.as_ref()?.members.get(usize::from(index)).map(|member| member.id)
    }

    /// Sends and delivers what the stream has ready. R-63r.
    pub(crate) fn drain_stream(&mut self) {
        while let Some((to, frame)) = self.messages.stream_mut().and_then(Stream::poll_frame) {
            match to.map(|index| self.id_at(index)) {
                None => self.multicast_stream_frame(frame),
                Some(Some(id)) if matches!(frame, Frame::Data(_)) => {
                    self.push(To::Member(id), frame)
                }
                Some(Some(id)) => self.send(id, frame),
                Some(None) => {}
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

    /// Sends a frame to all members. Sequence numbers also go to members that multicast does not
    /// reach, because all wait for them. Such members request missing data themselves.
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

    /// Number of units of the plan that this node lacks.
    pub(crate) fn missing(&self) -> u32 {
        match &self.messages.stream {
            StreamState::Waiting(_) => 0,
            StreamState::Open(stream) => u32::try_from(stream.missing()).unwrap_or(u32::MAX),
        }
    }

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

    /// Ends the stream by the plan: delivers the rest of its sequence, with the transitional event
    /// in between. Messages that were not sent wait for the next view. R-160.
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
