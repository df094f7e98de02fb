//! Ports: the bindings that nodes store, and the events of binders (PT-06 to PT-09, G-02, G-03).
//!
//! Each message to a port contains its sender and its number among those that the sender sent to
//! that port. So a binder detects missing and repeated messages.

use cman_node::{Node, PortEvent, Session};
use cman_types::{MemberId, NodeId, View, ViewId};
use std::collections::{BTreeMap, BTreeSet};

use super::histories::{EventLog, Histories, SyncState};
use crate::violation::{Check, Violation};

/// A message to a port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PortMessage {
    /// The client that sent it.
    pub session: Session,
    /// The port that it had bound.
    pub from: u8,
    /// Its number among the messages of this sender to the same port and receiver.
    pub number: u64,
    /// The receiving node; all nodes if `None`.
    pub to: Option<NodeId>,
}

impl PortMessage {
    /// As a payload of this length, or a little more.
    #[must_use]
    pub fn encode(&self, length: usize) -> Vec<u8> {
        let to = self.to.map_or(0, NodeId::get);
        let mut bytes = self.session.0.to_be_bytes().to_vec();
        bytes.push(self.from);
        bytes.extend(self.number.to_be_bytes());
        bytes.extend(to.to_be_bytes());
        bytes.resize(length.max(bytes.len()), self.from);
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (session, rest) = bytes.split_first_chunk()?;
        let ([from], rest) = rest.split_first_chunk()?;
        let (number, rest) = rest.split_first_chunk()?;
        let (to, _) = rest.split_first_chunk()?;
        Some(Self {
            session: Session(u64::from_be_bytes(*session)),
            from: *from,
            number: u64::from_be_bytes(*number),
            to: NodeId::new(u32::from_be_bytes(*to)),
        })
    }
}

/// All ports of a world, as reported to the binders.
#[derive(Debug, Default)]
pub struct Ports {
    incarnations: BTreeMap<MemberId, Binders>,
    histories: Histories<u8, PortEvent>,
    /// Events that binders received.
    pub events: u64,
}

/// The binders of one running node.
#[derive(Debug)]
struct Binders {
    standing: SyncState,
    binders: BTreeMap<Session, Binder>,
    /// Events in this view of binders that are gone.
    ended: Vec<(u8, EventLog<PortEvent>)>,
}

/// A client that has bound a port.
#[derive(Debug)]
struct Binder {
    port: u8,
    /// None until the first event.
    log: Option<EventLog<PortEvent>>,
    /// Nodes whose binding of the port was reported, and whether it exists.
    bound: BTreeMap<NodeId, bool>,
    /// The last message of each client, to this node and to all.
    numbers: BTreeMap<(NodeId, Session, Option<NodeId>), u64>,
}

impl Binder {
    /// PT-06, PT-07, PT-09.
    fn check_event(&mut self, me: NodeId, event: &PortEvent) -> Result<(), String> {
        if self.log.is_none() && *event != (PortEvent::Opened { node: me }) {
            return Err(format!("{event:?} comes before the own port is bound"));
        }
        let (node, opened) = match event {
            PortEvent::Opened { node } => (*node, true),
            PortEvent::Closed { node } => (*node, false),
            PortEvent::Message { node, port, payload } => {
                let message = PortMessage::decode(payload).ok_or("not a message that was sent")?;
                return self.check_message(me, *node, *port, &message);
            }
        };
        match self.bound.insert(node, opened) {
            Some(was) if was == opened => Err(format!("{event:?} once more")),
            _ => Ok(()),
        }
    }

    fn check_message(
        &mut self,
        me: NodeId,
        node: NodeId,
        port: u8,
        message: &PortMessage,
    ) -> Result<(), String> {
        if message.from != port || message.to.is_some_and(|to| to != me) {
            return Err(format!("from port {port} of node {node}: {message:?}"));
        }
        match self.numbers.insert((node, message.session, message.to), message.number) {
            Some(last) if last + 1 != message.number => {
                Err(format!("{message:?} of node {node} after letter {last}"))
            }
            _ => Ok(()),
        }
    }

    /// Messages to this node only are not compared with other nodes.
    fn keep_for_comparison(&mut self, event: PortEvent) {
        if let PortEvent::Message { payload, .. } = &event
            && PortMessage::decode(payload).is_none_or(|message| message.to.is_some())
        {
            return;
        }
        match &mut self.log {
            None => self.log = Some(EventLog::first(event)),
            Some(log) => log.events.push(event),
        }
    }

    /// G-10: bindings and numbers of nodes that did not come along are void.
    fn forget_absent(&mut self, along: &BTreeSet<NodeId>) {
        for (_, bound) in self.bound.iter_mut().filter(|(node, _)| !along.contains(node)) {
            *bound = false;
        }
        self.numbers.retain(|(node, ..), _| along.contains(node));
    }
}

impl Ports {
    fn binders(&mut self, me: MemberId) -> &mut Binders {
        self.incarnations.entry(me).or_insert_with(|| Binders {
            standing: SyncState::new(me),
            binders: BTreeMap::new(),
            ended: Vec::new(),
        })
    }

    /// A client of `me` may bind a port.
    pub fn bind(&mut self, me: MemberId, session: Session, port: u8) {
        let (bound, numbers) = (BTreeMap::new(), BTreeMap::new());
        let binder = Binder { port, log: None, bound, numbers };
        self.binders(me).binders.insert(session, binder);
    }

    /// A client of `me` receives an event.
    ///
    /// # Errors
    /// The event is wrong, or comes at the wrong time.
    pub fn event(&mut self, me: MemberId, session: Session, event: PortEvent) -> Check {
        self.events += 1;
        let fail = |what| Err(Violation::new("port events", &[me.node], what));
        let Some(binder) = self.binders(me).binders.get_mut(&session) else {
            return fail(format!("{session:?} receives {event:?}, and has no port"));
        };
        if let Err(what) = binder.check_event(me.node, &event) {
            return fail(format!("{session:?}, port {}: {what}", binder.port));
        }
        binder.keep_for_comparison(event);
        Ok(())
    }

    /// A client of `me` is gone.
    pub fn close(&mut self, me: MemberId, session: Session) {
        let binders = self.binders(me);
        if let Some(Binder { port, log: Some(log), .. }) = binders.binders.remove(&session) {
            binders.ended.push((port, log));
        }
    }

    /// Number of events that were compared with those of binders of the same port at other nodes.
    #[must_use]
    pub const fn compared(&self) -> u64 {
        self.histories.compared
    }

    /// `me` installs `view`, coming from `previous` together with the nodes `along`.
    ///
    /// # Errors
    /// Its binders received other events than those of nodes that come along.
    pub fn install(
        &mut self,
        me: MemberId,
        previous: Option<ViewId>,
        view: ViewId,
        along: &[NodeId],
    ) -> Check {
        let binders = self.binders(me);
        let step = binders.standing.install(previous, view);
        let along: BTreeSet<NodeId> = along.iter().copied().chain([me.node]).collect();
        let mut all = core::mem::take(&mut binders.ended);
        for binder in binders.binders.values_mut() {
            binder.forget_absent(&along);
            all.extend(binder.log.as_mut().map(|log| (binder.port, log.end_view())));
        }
        let Some(step) = step else { return Ok(()) };
        all.into_iter().try_for_each(|(port, log)| self.histories.check(&me, &step, &port, log))
    }

    /// Checks the bindings that the node stores after a step (G-03).
    ///
    /// # Errors
    /// It stores a binding of a node that is not in its view.
    pub fn check_node(&mut self, me: MemberId, view: Option<&View>, node: &Node) -> Check {
        if view.is_some() && !node.is_syncing() {
            self.binders(me).standing.synced();
        }
        let is_there = |of: NodeId| {
            of == me.node || view.is_some_and(|view| view.member_of_node(of).is_some())
        };
        match node.all_ports().find(|(of, _)| !is_there(*of)) {
            None => Ok(()),
            Some((of, ports)) => {
                let what = format!("has {ports:?} of node {of}, which is not in its view");
                Err(Violation::new("ports belong to members of the view", &[me.node], what))
            }
        }
    }

    /// Nodes at rest in one view store the same bindings, and have reported them to their binders
    /// (PT-09).
    ///
    /// # Errors
    /// They differ.
    pub fn check_idle<'a>(&self, nodes: impl Iterator<Item = (MemberId, &'a Node)>) -> Check {
        let mut first = None;
        for (me, node) in nodes {
            let fail = |what| Err(Violation::new("ports at rest", &[me.node], what));
            let known: Vec<_> = node.all_ports().collect();
            let binders =
                self.incarnations.get(&me).into_iter().flat_map(|running| running.binders.values());
            for binder in binders {
                let log = binder.bound.iter().filter(|(_, bound)| **bound).map(|(node, _)| *node);
                let mut log = log;
                let unbound = log.find(|of| {
                    known.iter().all(|(node, ports)| node != of || !ports.contains(binder.port))
                });
                if let Some(of) = unbound {
                    return fail(format!("port {} is not bound at node {of}", binder.port));
                }
            }
            match &first {
                None => first = Some((me, known)),
                Some((_, expected)) if *expected == known => {}
                Some((other, expected)) => {
                    return fail(format!("has {known:?}, {other:?} has {expected:?}"));
                }
            }
        }
        Ok(())
    }

    /// The node stopped.
    pub fn end(&mut self, me: &MemberId) {
        self.incarnations.remove(me);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::member;

    fn node(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn message(number: u64, to: Option<NodeId>) -> PortEvent {
        let message = PortMessage { session: Session(7), from: 12, number, to };
        PortEvent::Message { node: node(2), port: 12, payload: message.encode(40).into() }
    }

    fn opened(id: u32) -> PortEvent {
        PortEvent::Opened { node: node(id) }
    }

    /// Whether a binder at node 1 may receive this event after these.
    fn takes(events: &[PortEvent], event: PortEvent) -> bool {
        let (mut ports, me) = (Ports::default(), member(1));
        ports.bind(me, Session(1), 11);
        for event in events {
            ports.event(me, Session(1), event.clone()).unwrap();
        }
        ports.event(me, Session(1), event).is_ok()
    }

    #[test]
    fn what_makes_no_sense_is_found() {
        let closed = PortEvent::Closed { node: node(2) };
        assert!(!takes(&[], opened(2)), "the own port first");
        assert!(!takes(&[], message(1, None)), "the own port first");
        assert!(takes(&[opened(1)], opened(2)));
        assert!(!takes(&[opened(1), opened(2)], opened(2)), "twice");
        assert!(takes(&[opened(1), opened(2)], closed.clone()));
        assert!(!takes(&[opened(1), closed.clone()], closed), "twice");
        assert!(takes(&[opened(1), message(3, None)], message(4, None)));
        assert!(!takes(&[opened(1), message(3, None)], message(3, None)), "twice");
        assert!(!takes(&[opened(1), message(3, None)], message(5, None)), "one is missing");
        assert!(takes(&[opened(1), message(3, None)], message(9, Some(node(1)))));
        assert!(!takes(&[opened(1)], message(1, Some(node(3)))), "not for this node");
        let lie = PortEvent::Message { node: node(2), port: 13, payload: [0; 21][..].into() };
        assert!(!takes(&[opened(1)], lie), "from a port that is not bound");
    }

    #[test]
    fn event_without_port_found() {
        let (mut ports, me) = (Ports::default(), member(1));
        assert!(ports.event(me, Session(1), opened(1)).is_err());
        ports.bind(me, Session(1), 11);
        ports.event(me, Session(1), opened(1)).unwrap();
        ports.close(me, Session(1));
        assert!(ports.event(me, Session(1), opened(2)).is_err());
    }
}
