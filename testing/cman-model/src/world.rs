//! The cluster in the model of a view change: three real protocol engines, a network, and a clock
//! that they share.
//!
//! The frames of view changes and of messages are *explored*: they wait in `World::packets` until
//! the model lets them arrive or loses them. All other frames, such as heartbeats, arrive at once
//! while time passes, and are lost otherwise.

use bytes::Bytes;
use cman_proto::{Config, Engine, Event, To, Via, ViewDemand};
use cman_quorum::ClusterConfig;
use cman_types::{Incarnation, Instant, Member, MemberId, NodeId, Salt};
use cman_wire::Frame;
use core::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    num::NonZeroU32,
    time::Duration,
};
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use crate::{
    fault::Fault,
    history::{Observation, ViewPeriod, periods},
    packet::{NodeIndex, Packet, is_explored, view_of},
};

/// How many nodes there are.
pub const NODES: usize = 3;

/// The token timeout, after which a silent member counts as dead.
pub const TOKEN: Duration = Duration::from_secs(2);

/// How many timeouts an engine may have at one instant before that counts as an endless loop.
const ROUNDS_MAX: u32 = 64;

/// How frames arrive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Arrival {
    /// All arrive at once.
    Immediate,
    /// Explored frames wait, the others arrive at once.
    HoldExplored,
    /// Explored frames wait, the others are lost.
    LoseUnexplored,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Node {
    /// None before it starts, and when it is dead or has left.
    pub engine: Option<Arc<Engine>>,
    /// The observations of its clients.
    pub history: Arc<Vec<Observation>>,
}

/// Three engines, a network and a clock that all nodes share.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct World {
    /// The present time at all nodes.
    pub now: Instant,
    pub nodes: [Node; NODES],
    /// The explored frames that are in transit. Equal frames count as one.
    pub packets: BTreeSet<Packet>,
    /// Sent messages: sender and content.
    pub sent: Vec<(NodeIndex, u8)>,
    /// A corruption of frames, with which tests show that the model can detect a violation.
    pub fault: Fault,
    /// Packets that are about to arrive at once.
    queue: VecDeque<Packet>,
    /// If set, only this node receives *hellos*, with which nodes announce themselves.
    hello_receiver: Option<NodeIndex>,
}

/// The id of the node with this index.
#[must_use]
pub fn node_id(index: NodeIndex) -> NodeId {
    let number = u32::try_from(index).unwrap_or(0).saturating_add(1);
    NodeId::new(number).unwrap_or_else(|| unreachable!("above 0: {:?}", NonZeroU32::MIN))
}

/// The member id of the node with this index. Nodes never restart here, so each has only one. The
/// first node has the lowest incarnation number, and so becomes the coordinator.
#[must_use]
pub fn incarnation_of(index: NodeIndex) -> MemberId {
    let node = node_id(index);
    let mut salt = Salt::default();
    // The salt is normally random. Here it only has to differ between the nodes.
    salt.0[15] = u8::try_from(index).unwrap_or(0);
    MemberId { node, incarnation: Incarnation(u64::from(node.get())), salt }
}

fn address(index: NodeIndex) -> SocketAddr {
    let port = u16::try_from(index).unwrap_or(0).saturating_add(5000);
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

fn config(index: NodeIndex) -> Config {
    let me = Member { id: incarnation_of(index), address: address(index) };
    let cluster = ClusterConfig::plain(u32::try_from(NODES).unwrap_or(0), TOKEN);
    let seed = u64::from(node_id(index).get());
    Config::plain(me, cluster, seed)
}

fn deliver_frame(engine: &mut Engine, now: Instant, from: NodeIndex, via: Via, frame: Frame) {
    engine.handle_frame(now, incarnation_of(from), address(from), via, frame);
    engine.handle_drained(now);
}

/// Whether a frame changes nothing at its receiver and causes no reply.
fn is_ignored(engine: &Engine, now: Instant, packet: &Packet, frame: Frame) -> bool {
    let mut after = engine.clone();
    deliver_frame(&mut after, now, packet.from, Via::Unicast, frame);
    after == *engine
}

impl Default for World {
    fn default() -> Self {
        Self::new()
    }
}

impl World {
    /// No node has started.
    #[must_use]
    pub fn new() -> Self {
        Self {
            now: Instant::ZERO + TOKEN,
            nodes: Default::default(),
            packets: BTreeSet::new(),
            sent: Vec::new(),
            fault: Fault::None,
            queue: VecDeque::new(),
            hello_receiver: None,
        }
    }

    /// Starts a node. The frames that this causes arrive at once.
    pub fn start(&mut self, index: NodeIndex) {
        self.start_with(index, Arrival::Immediate);
    }

    /// Starts a node. If that causes a proposal, the proposal waits in transit. Only
    /// `hello_receiver` receives the first hello, so no other node relays it.
    pub fn start_unrelayed(&mut self, index: NodeIndex, hello_receiver: NodeIndex) {
        self.hello_receiver = Some(hello_receiver);
        self.start_with(index, Arrival::HoldExplored);
        self.hello_receiver = None;
    }

    fn start_with(&mut self, index: NodeIndex, arrival: Arrival) {
        let mut engine = Engine::new(self.now, config(index));
        // A node without a majority normally waits for its silent members. That takes
        // longer than the model explores, so the wait is switched off by claiming that a program
        // urgently needs the next view.
        engine.set_view_demand(ViewDemand { is_urgent: true, ..ViewDemand::default() });
        self.nodes[index].engine = Some(Arc::new(engine));
        self.run_node(index, arrival);
        self.arrive_all(arrival);
    }

    /// The engine of the node with this index, if it is running.
    #[must_use]
    pub fn engine(&self, index: NodeIndex) -> Option<&Engine> {
        self.nodes.get(index)?.engine.as_deref()
    }

    /// The indices of the running nodes.
    pub fn living(&self) -> impl Iterator<Item = NodeIndex> + '_ {
        (0..NODES).filter(|&index| self.engine(index).is_some())
    }

    /// A node crashes. Its frames are still in transit.
    pub fn crash(&mut self, index: NodeIndex) {
        self.nodes[index].engine = None;
        self.packets.retain(|packet| packet.to != index);
    }

    /// A client of a node sends a message, which stays in transit.
    pub fn send(&mut self, index: NodeIndex, content: u8) {
        self.sent.push((index, content));
        let message = cman_order::Message { payload: Bytes::from(vec![content]), safe: false };
        self.command(index, |engine, now| {
            let taken = engine.send_message(now, message);
            assert!(taken.is_ok(), "one message always has room");
        });
    }

    /// An administrator or client sends a request to a node. Frames that this causes wait in
    /// transit.
    pub fn command(&mut self, index: NodeIndex, what: impl FnOnce(&mut Engine, Instant)) {
        self.with_engine(index, what);
        self.run_node(index, Arrival::LoseUnexplored);
    }

    /// A frame arrives.
    pub fn deliver(&mut self, packet: &Packet) {
        self.packets.remove(packet);
        self.receive(packet, Arrival::LoseUnexplored);
        self.forget_ineffective();
    }

    /// Drops frames that can change nothing any more, so that states which differ only by them are
    /// equal. The receiver's engine is run to verify that they change nothing.
    fn forget_ineffective(&mut self) {
        let is_obsolete = |packet: &&Packet| {
            let Some(engine) = self.engine(packet.to) else { return false };
            let frame = packet.frame();
            let Some(frame_view) = view_of(&frame) else { return false };
            let Some(view) = engine.view() else { return false };
            frame_view.epoch < view.id.epoch && is_ignored(engine, self.now, packet, frame)
        };
        for packet in self.packets.iter().filter(is_obsolete).cloned().collect::<Vec<_>>() {
            self.packets.remove(&packet);
        }
    }

    /// Drops everything from the nodes' histories except their current views.
    pub fn reset_histories(&mut self) {
        for node in &mut self.nodes {
            let is_view =
                |observation: &&Observation| matches!(observation, Observation::View { .. });
            let last = node.history.iter().rev().find(is_view).cloned();
            node.history = Arc::new(last.into_iter().collect());
        }
    }

    /// Delivers the frames in transit that `is_selected` accepts.
    pub fn deliver_all(&mut self, is_selected: impl Fn(&Frame) -> bool) {
        let waiting = self.packets.iter().filter(|packet| is_selected(&packet.frame()));
        for packet in waiting.cloned().collect::<Vec<_>>() {
            self.deliver(&packet);
        }
    }

    /// Time passes until a node sends a new explored frame or a client observes something, for two
    /// token timeouts at most. Returns false if neither happens.
    pub fn pass(&mut self) -> bool {
        let end = self.now + TOKEN * 2;
        let before = self.packets.clone();
        let observation_count = self.observation_count();
        while self.step(Arrival::HoldExplored) && self.now <= end {
            if self.packets.iter().any(|packet| !before.contains(packet))
                || self.observation_count() != observation_count
            {
                return true;
            }
        }
        false
    }

    /// Runs without losses or delays until `holds` is true, for `limit` at most. Returns whether it
    /// is.
    pub fn run_until(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + limit;
        for packet in core::mem::take(&mut self.packets) {
            self.receive(&packet, Arrival::Immediate);
        }
        while !holds(self) {
            if self.now > end || !self.step(Arrival::Immediate) {
                return false;
            }
        }
        true
    }

    /// Runs without losses or delays up to the moment before a node proposes a view. Returns
    /// whether one does within `limit`.
    pub fn run_to_proposal(&mut self, limit: Duration) -> bool {
        let end = self.now + limit;
        while self.now <= end {
            // Try the next step on a copy, to see whether it would send a proposal.
            let mut ahead = self.clone();
            if !ahead.step(Arrival::HoldExplored) {
                return false;
            }
            let proposes = |packet: &Packet| matches!(packet.frame(), Frame::Propose(_));
            if ahead.packets.iter().any(proposes) {
                // No other timeout comes first, so the clock can jump to just before the proposal.
                self.now = self.now.max(ahead.now.before(Duration::from_nanos(1)));
                return true;
            }
            self.step(Arrival::Immediate);
        }
        false
    }

    /// Whether all running nodes work in one view without absent members.
    #[must_use]
    pub fn is_one_view(&self) -> bool {
        let living: Vec<NodeId> = self.living().map(node_id).collect();
        let mut views = self.living().filter_map(|index| self.engine(index)).map(|engine| {
            let view = engine.view().filter(|_| engine.is_working())?;
            Some((view.id, view.nodes().collect::<Vec<_>>()))
        });
        let Some(first) = views.next() else { return true };
        first.as_ref().is_some_and(|(_, nodes)| *nodes == living) && views.all(|view| view == first)
    }

    /// Whether all running nodes have delivered the messages that they sent.
    #[must_use]
    pub fn has_own_messages(&self) -> bool {
        let mut sent = self.sent.iter().filter(|(index, _)| self.engine(*index).is_some());
        sent.all(|&(index, content)| {
            let periods = periods(&self.nodes[index].history);
            periods
                .iter()
                .flat_map(ViewPeriod::delivered)
                .any(|message| message == (node_id(index), content))
        })
    }

    fn observation_count(&self) -> usize {
        self.nodes.iter().map(|node| node.history.len()).sum()
    }

    /// Advances the time to the next timeout of any node, and handles it. Returns false if there is
    /// none.
    fn step(&mut self, arrival: Arrival) -> bool {
        let due = |world: &Self, index| world.engine(index).map(Engine::poll_timeout);
        let Some(next) = (0..NODES).filter_map(|index| due(self, index)).min() else {
            return false;
        };
        if next == Instant::FAR {
            return false;
        }

        self.now = self.now.max(next);
        for index in 0..NODES {
            if due(self, index).is_some_and(|at| at <= self.now) {
                self.run_node(index, arrival);
            }
        }
        self.arrive_all(arrival);
        true
    }

    fn arrive_all(&mut self, arrival: Arrival) {
        while let Some(packet) = self.queue.pop_front() {
            self.receive(&packet, arrival);
        }
    }

    fn receive(&mut self, packet: &Packet, arrival: Arrival) {
        let via = if packet.multicast { Via::Multicast } else { Via::Unicast };
        let from = packet.from;
        let frame = packet.frame();

        // The daemon answers probes of its data port outside the engine, so the model does that
        // here.
        if let Frame::DataProbe(probe) = &frame
            && !probe.is_reply
        {
            let to = To::Member(incarnation_of(from));
            let replies = probe.replies().map(Frame::DataProbe);
            for reply in replies {
                self.route(packet.to, to, &reply, arrival);
            }
            return;
        }
        self.with_engine(packet.to, |engine, now| deliver_frame(engine, now, from, via, frame));
        self.run_node(packet.to, arrival);
    }

    fn with_engine(&mut self, index: NodeIndex, what: impl FnOnce(&mut Engine, Instant)) {
        if let Some(engine) = &mut self.nodes[index].engine {
            what(Arc::make_mut(engine), self.now);
        }
    }

    /// Processes the outputs of a node, and calls it as long as its timeout is due.
    fn run_node(&mut self, index: NodeIndex, arrival: Arrival) {
        for _ in 0..ROUNDS_MAX {
            self.drain(index, arrival);
            let Some(engine) = self.engine(index) else { return };
            if engine.has_ended() {
                self.crash(index);
                return;
            }
            if engine.poll_timeout() > self.now {
                return;
            }
            self.with_engine(index, Engine::handle_timeout);
        }
        panic!("node {} wants to be called at {:?} for ever", node_id(index), self.now);
    }

    /// Handles all events of an engine. Writes to its disk succeed at once.
    fn drain(&mut self, index: NodeIndex, arrival: Arrival) {
        loop {
            let Some(engine) = &mut self.nodes[index].engine else { return };
            let Some(output) = Arc::make_mut(engine).poll_event() else { return };
            match output {
                Event::Send { to, frame } => self.route(index, to, &frame, arrival),
                Event::Store { vote_state, .. } => {
                    self.with_engine(index, |engine, now| {
                        engine.handle_stored(now, vote_state.version);
                    });
                }
                event => {
                    if let Some(observation) = Observation::of(&event) {
                        Arc::make_mut(&mut self.nodes[index].history).push(observation);
                    }
                }
            }
        }
    }

    /// Sends a frame to each running node that it is addressed to, in the way that `arrival` says.
    fn route(&mut self, from: NodeIndex, to: To, frame: &Frame, arrival: Arrival) {
        for target in (0..NODES).filter(|&target| target != from) {
            let is_addressed = match to {
                To::All => true,
                To::Member(id) => id == incarnation_of(target),
                To::Peer(node) => node == node_id(target),
            };
            let is_hidden_hello = matches!(frame, Frame::Hello(_))
                && self.hello_receiver.is_some_and(|receiver| receiver != target);
            if !is_addressed || is_hidden_hello || self.engine(target).is_none() {
                continue;
            }

            let mut frame = frame.clone();
            self.fault.alter(from, target, &mut frame);
            let packet = Packet::new(from, target, to == To::All, &frame);
            match arrival {
                Arrival::LoseUnexplored | Arrival::HoldExplored if is_explored(&frame) => {
                    self.packets.insert(packet);
                }
                Arrival::LoseUnexplored => {}
                Arrival::HoldExplored | Arrival::Immediate => self.queue.push_back(packet),
            }
        }
    }
}
