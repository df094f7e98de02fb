//! The simulated nodes, and the event loop that runs them.
//!
//! A *stream* orders the messages of one view at one node, and does its work when it is *flushed*.
//! A node does for its stream what the daemon does: it passes in messages and frames, flushes the
//! stream, and carries out the results. The network addresses a node by its `id`, which is its
//! index in `World::nodes`. A stream addresses it by its position in the member list of the view.

use crate::{
    World,
    check::{Accepted, When},
    net::Flight,
};
use bytes::Bytes;
use cman_order::{Delivery, Message, SendError, Stream};
use cman_types::Instant;
use cman_wire::frame::{DataProbe, Frame};
use core::time::Duration;

pub(crate) struct Node {
    /// `None` if the node has crashed, or is between two views.
    pub(crate) stream: Option<Stream>,
    /// The index of its view in `World::views`, and its position among that view's members.
    pub(crate) view: usize,
    pub(crate) me: usize,
    /// All messages that it has accepted from its client, and how many of them it has delivered.
    pub(crate) accepted: Vec<Accepted>,
    pub(crate) own_delivered: usize,
    /// When it flushes next because a frame or a message has arrived.
    pub(crate) wake: Instant,
    /// Until this time it does not flush, like a process that is not scheduled.
    pub(crate) paused_until: Instant,
    /// Whether its client has found the queue full, and has not been told of free space yet.
    pub(crate) was_refused: bool,
}

impl Node {
    pub(crate) fn new() -> Self {
        Self {
            stream: None,
            view: 0,
            me: 0,
            accepted: Vec::new(),
            own_delivered: 0,
            wake: Instant::FAR,
            paused_until: Instant::ZERO,
            was_refused: false,
        }
    }

    /// When the node flushes next.
    pub(crate) fn due(&self) -> Instant {
        let due = self.stream.as_ref().map_or(Instant::FAR, Stream::due);
        due.min(self.wake).max(self.paused_until)
    }
}

impl World {
    /// Lets the client of a node send a message with random content.
    pub(crate) fn send_message(&mut self, id: usize, size: usize, safe: bool) {
        let filler = self.random.next().to_le_bytes();
        let payload: Vec<u8> = filler.into_iter().cycle().take(size).collect();
        let payload = Bytes::from(payload);

        let node = &mut self.nodes[id];
        let Some(stream) = &mut node.stream else { return };
        let message = Message { payload: payload.clone(), safe };
        let delivered = self.views[node.view].logs[node.me].items.len();
        match stream.send(message) {
            Ok(()) => {
                node.accepted.push(Accepted { payload, safe, view: node.view, causes: delivered });
                node.wake = node.wake.min(self.now);
            }
            Err(SendError::Full) => node.was_refused = true,
            Err(refused) => panic!("{refused}"),
        }
    }

    /// Passes a frame to the stream of its recipient, unless it belongs to another view.
    pub(crate) fn receive(&mut self, flight: Flight) {
        let Flight { from, to, frame } = flight;
        let frame_view = match &frame {
            Frame::Data(data) => data.view,
            Frame::Sequence(order) => order.view,
            Frame::RepairRequest(request) => request.view,
            Frame::Ack(ack) => ack.view,
            Frame::DataProbe(probe) => return self.receive_probe(from, to, *probe),
            other => panic!("no frame of a stream: {other:?}"),
        };

        let now = self.now;
        let node = &mut self.nodes[to];
        let view = &self.views[node.view];
        let Some(stream) = &mut node.stream else { return };
        if view.id != frame_view {
            return;
        }

        let from = u16::try_from(view.index_of(from)).unwrap();
        match &frame {
            Frame::Data(data) => stream.on_data(now, from, data),
            Frame::Sequence(order) => stream.on_sequence(now, from, order),
            Frame::RepairRequest(request) => stream.on_repair_request(now, from, request),
            Frame::Ack(ack) => stream.on_ack(now, from, ack),
            _ => {}
        }

        // The flush follows a little later, so that it sometimes covers several frames.
        let flush_delay = self.random.up_to(crate::US * 50);
        node.wake = node.wake.min(now + flush_delay);
    }

    /// Streams measure round trips with probes. This answers a probe, or passes on a reply.
    fn receive_probe(&mut self, from: usize, to: usize, probe: DataProbe) {
        let node = &mut self.nodes[to];
        let Some(stream) = &mut node.stream else { return };
        let view = &self.views[node.view];
        if !probe.is_reply {
            self.send(to, from, Frame::DataProbe(DataProbe { is_reply: true, ..probe }));
        } else if view.members.contains(&from) {
            let member = u16::try_from(view.index_of(from)).unwrap();
            stream.on_probe_reply(self.now, member, probe.nonce);
        }
    }

    /// Flushes a node's stream, sends its frames, and checks its deliveries.
    pub(crate) fn flush(&mut self, id: usize) {
        let now = self.now;
        let node = &mut self.nodes[id];
        node.wake = Instant::FAR;
        let Some(stream) = &mut node.stream else { return };

        stream.flush(now);
        // A backlog takes several flushes at the same instant, but not endlessly many.
        for _ in 0..1000 {
            if stream.due() > now {
                break;
            }
            stream.flush(now);
        }
        assert!(stream.due() > now, "a flush left work at {now:?}: {:?}", stream.stats());
        self.held_max = self.held_max.max(stream.stats().held_bytes);

        while let Some((to, frame)) = self.nodes[id].stream.as_mut().and_then(Stream::poll_frame) {
            let members = self.views[self.nodes[id].view].members.clone();
            match to {
                Some(to) => self.send(id, members[usize::from(to)], frame),
                // A frame without a recipient goes to all other members.
                None => {
                    for to in members.into_iter().filter(|to| *to != id) {
                        self.send(id, to, frame.clone());
                    }
                }
            }
        }

        while let Some((to, nonce)) = self.nodes[id].stream.as_mut().and_then(Stream::poll_probe) {
            let to = self.views[self.nodes[id].view].members[usize::from(to)];
            self.send(id, to, Frame::DataProbe(DataProbe::new(nonce, 0)));
        }

        while let Some(delivery) = self.nodes[id].stream.as_mut().and_then(Stream::poll_delivery) {
            self.deliver(id, &delivery, When::Open);
        }

        let node = &mut self.nodes[id];
        if node.stream.as_mut().is_some_and(Stream::reopened) {
            node.was_refused = false;
        }
    }

    fn send(&mut self, from: usize, to: usize, frame: Frame) {
        assert_ne!(from, to, "no node sends to itself");
        self.net.send(self.now, &mut self.random, Flight { from, to, frame });
    }

    /// Records and checks a delivery at a node.
    pub(crate) fn deliver(&mut self, id: usize, delivery: &Delivery, when: When) {
        let Node { view, me, .. } = self.nodes[id];
        let sender = self.views[view].members[usize::from(delivery.sender)];
        let accepted = &self.nodes[sender].accepted;
        self.views[view].deliver(view, me, delivery, when, accepted);
        if sender == id {
            self.nodes[id].own_delivered += 1;
        }
    }

    /// Runs the cluster for a random time of at most `longest`.
    pub(crate) fn run_for_up_to(&mut self, longest: Duration) {
        let end = self.now + self.random.up_to(longest);
        self.run_until(end, |_| false);
    }

    /// Runs the cluster until `done` is true, or until the time is `end`. Returns whether `done` is
    /// true.
    pub(crate) fn run_until(&mut self, end: Instant, done: impl Fn(&Self) -> bool) -> bool {
        while !done(self) {
            let due = self.nodes.iter().map(Node::due).min().unwrap_or(Instant::FAR);
            let next = due.min(self.net.due());
            if next > end {
                self.now = end.max(self.now).min(Instant::FAR);
                return done(self);
            }

            self.now = self.now.max(next);
            while let Some(flight) = self.net.arrived(self.now) {
                self.receive(flight);
            }
            for id in 0..self.nodes.len() {
                if self.nodes[id].due() <= self.now {
                    self.flush(id);
                }
            }
        }
        true
    }
}
