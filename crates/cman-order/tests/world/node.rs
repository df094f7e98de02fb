//! A node: its stream, its client, and when it runs.

use crate::{
    World,
    check::{Accepted, When},
    net::Flight,
};
use bytes::Bytes;
use cman_order::{Delivery, Message, SendError, Stream};
use cman_types::Instant;
use cman_wire::frame::{DataProbe, Frame};

pub(crate) struct Node {
    /// `None` when it crashed.
    pub(crate) stream: Option<Stream>,
    /// Its view, and its place there.
    pub(crate) view: usize,
    pub(crate) me: usize,
    pub(crate) accepted: Vec<Accepted>,
    pub(crate) own_delivered: usize,
    /// When it flushes next because a frame or message arrived.
    pub(crate) wake: Instant,
    pub(crate) paused_until: Instant,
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

    /// When it does something next.
    pub(crate) fn due(&self) -> Instant {
        let due = self.stream.as_ref().map_or(Instant::FAR, Stream::due);
        due.min(self.wake).max(self.paused_until)
    }
}

impl World {
    /// A client of a node sends.
    pub(crate) fn send_message(&mut self, at: usize, size: usize, safe: bool) {
        let filler = self.random.next().to_le_bytes();
        let payload: Vec<u8> = filler.into_iter().cycle().take(size).collect();
        let (payload, node) = (Bytes::from(payload), &mut self.nodes[at]);
        let Some(stream) = &mut node.stream else { return };
        let message = Message { payload: payload.clone(), safe };
        let delivered = self.views[node.view].logs[node.me].items.len();
        match stream.send(message) {
            Ok(()) => {
                let cause = (node.view, delivered);
                node.accepted.push(Accepted { payload, safe, cause });
                node.wake = node.wake.min(self.now);
            }
            Err(SendError::Full) => node.was_refused = true,
            Err(refused) => panic!("{refused}"),
        }
    }

    /// A frame arrives. R-07: only of the own view.
    pub(crate) fn receive(&mut self, flight: Flight) {
        let Flight { from, to, frame } = flight;
        let view = match &frame {
            Frame::Data(data) => data.view,
            Frame::Sequence(order) => order.view,
            Frame::RepairRequest(request) => request.view,
            Frame::Ack(ack) => ack.view,
            Frame::DataProbe(probe) => return self.receive_probe(from, to, *probe),
            other => panic!("no frame of a stream: {other:?}"),
        };
        let node = &mut self.nodes[to];
        let (now, mine) = (self.now, &self.views[node.view]);
        let Some(stream) = node.stream.as_mut().filter(|_| mine.id == view) else { return };
        let from = u16::try_from(mine.index_of(from)).unwrap();
        match &frame {
            Frame::Data(data) => stream.on_data(now, from, data),
            Frame::Sequence(order) => stream.on_sequence(now, from, order),
            Frame::RepairRequest(request) => stream.on_repair_request(now, from, request),
            Frame::Ack(ack) => stream.on_ack(now, from, ack),
            _ => {}
        }
        // Sometimes more is read before the flush.
        let batch = self.random.up_to(crate::US * 50);
        node.wake = node.wake.min(now + batch);
    }

    /// Answers a probe, or passes the reply to the stream. R-171.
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

    /// Flushes a node, and executes its outputs.
    pub(crate) fn flush(&mut self, at: usize) {
        let now = self.now;
        let node = &mut self.nodes[at];
        node.wake = Instant::FAR;
        let Some(stream) = &mut node.stream else { return };
        stream.flush(now);
        // A backlog takes several flushes, but even the longest must come to an end.
        for _ in 0..1000 {
            if stream.due() > now {
                break;
            }
            stream.flush(now);
        }
        assert!(stream.due() > now, "a flush left work at {now:?}: {:?}", stream.stats());
        self.held_max = self.held_max.max(stream.stats().held_bytes);
        while let Some((to, frame)) = self.nodes[at].stream.as_mut().and_then(Stream::poll_frame) {
            let members = self.views[self.nodes[at].view].members.clone();
            match to {
                Some(to) => self.send(at, members[usize::from(to)], frame),
                None => {
                    for to in members.into_iter().filter(|to| *to != at) {
                        self.send(at, to, frame.clone());
                    }
                }
            }
        }
        while let Some((to, nonce)) = self.nodes[at].stream.as_mut().and_then(Stream::poll_probe) {
            let to = self.views[self.nodes[at].view].members[usize::from(to)];
            self.send(at, to, Frame::DataProbe(DataProbe::new(nonce, 0)));
        }
        while let Some(delivery) = self.nodes[at].stream.as_mut().and_then(Stream::poll_delivery) {
            self.deliver(at, &delivery, When::Open);
        }
        let node = &mut self.nodes[at];
        if node.stream.as_mut().is_some_and(Stream::reopened) {
            node.was_refused = false;
        }
    }

    fn send(&mut self, from: usize, to: usize, frame: Frame) {
        assert_ne!(from, to, "no node sends to itself");
        self.net.send(self.now, &mut self.random, Flight { from, to, frame });
    }

    pub(crate) fn deliver(&mut self, at: usize, delivery: &Delivery, when: When) {
        let (number, me) = (self.nodes[at].view, self.nodes[at].me);
        let sender = self.views[number].members[usize::from(delivery.sender)];
        let accepted = &self.nodes[sender].accepted;
        self.views[number].deliver(number, me, delivery, when, accepted);
        if sender == at {
            self.nodes[at].own_delivered += 1;
        }
    }

    /// Lets things happen until `done`, or `end`; whether it was done.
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
            for at in 0..self.nodes.len() {
                if self.nodes[at].due() <= self.now {
                    self.flush(at);
                }
            }
        }
        true
    }
}
