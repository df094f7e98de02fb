//! Checks numbered ports, through which clients on different nodes exchange messages (PT-06 to
//! PT-09, G-02, G-03).
//!
//! A *binder* is a client that has bound a port. It receives the messages to that port, and an
//! event whenever the same port is opened or closed on a node. Each event is checked at once
//! against the binder's earlier events. When a view ends, the events are also compared between the
//! nodes.
//!
//! The payload of each test message names its sender and has a serial number, so that the checker
//! can detect missing and repeated messages.

use cman_node::{Node, PortEvent, Session};
use cman_types::{MemberId, NodeId, View, ViewId};
use std::collections::{BTreeMap, BTreeSet};

use super::histories::{EventLog, Histories, SyncState};
use crate::violation::{Check, Violation};

/// The payload of a test message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PortMessage {
    /// The client that sent it.
    pub session: Session,
    /// The port that the sender had bound, or 0 if it had none.
    pub from: u8,
    /// Its number among the messages of this sender to the same port and receiver.
    pub number: u64,
    /// The receiving node; all nodes if `None`.
    pub to: Option<NodeId>,
}

impl PortMessage {
    /// Encodes the message, and pads it to `length` bytes if it is shorter.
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

/// The checker for all ports of a world.
#[derive(Debug, Default)]
pub struct Ports {
    incarnations: BTreeMap<MemberId, Binders>,
    histories: Histories<u8, PortEvent>,
    /// The number of events that binders have received.
    pub events: u64,
}

/// The binders of one running node.
#[derive(Debug)]
struct Binders {
    /// With which nodes this one shares its replicated state. Only their events are comparable.
    sync_state: SyncState,
    binders: BTreeMap<Session, Binder>,
    /// The ports and events of the binders that have disconnected during the current view.
    ended: Vec<(u8, EventLog<PortEvent>)>,
}

/// A client that has bound a port.
#[derive(Debug)]
struct Binder {
    port: u8,
    /// The events of the current view. This is `None` until the binder's first event.
    log: Option<EventLog<PortEvent>>,
    /// For each node that the binder has been told about, whether the port is open there.
    bound: BTreeMap<NodeId, bool>,
    /// The number of the last message, by sending node, sending client and [`PortMessage::to`].
    numbers: BTreeMap<(NodeId, Session, Option<NodeId>), u64>,
}

impl Binder {
    /// The first event must report that the port is open on the binder's own node. After that, the
    /// events for each node must alternate between opened and closed (PT-06, PT-07, PT-09).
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

    /// A message from `port` on `node` must really come from that port, must be meant for this
    /// node, and must directly follow the sender's previous message.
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

    /// Adds an event to the log. A message to a single node is left out, because the binders on the
    /// other nodes do not receive it.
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

    /// When nodes drop out of the view, their ports are closed without an event (G-10). So this
    /// forgets the ports and message numbers of all nodes but those in `transitional`, which go on
    /// to the next view together with this node.
    fn forget_absent(&mut self, transitional: &BTreeSet<NodeId>) {
        for (_, bound) in self.bound.iter_mut().filter(|(node, _)| !transitional.contains(node)) {
            *bound = false;
        }
        self.numbers.retain(|(node, ..), _| transitional.contains(node));
    }
}

impl Ports {
    fn binders(&mut self, me: MemberId) -> &mut Binders {
        self.incarnations.entry(me).or_insert_with(|| Binders {
            sync_state: SyncState::new(me),
            binders: BTreeMap::new(),
            ended: Vec::new(),
        })
    }

    /// Records that a client of the member `me` has bound a port.
    pub fn bind(&mut self, me: MemberId, session: Session, port: u8) {
        let binder = Binder { port, log: None, bound: BTreeMap::new(), numbers: BTreeMap::new() };
        self.binders(me).binders.insert(session, binder);
    }

    /// Checks an event that a client of `me` receives.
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

    /// Records that a client of `me` has disconnected.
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

    /// The member `me` goes from the view `previous` to `view`, together with the nodes in
    /// `transitional`. Checks that its binders received the same events in `previous` as theirs.
    pub fn install(
        &mut self,
        me: MemberId,
        previous: Option<ViewId>,
        view: ViewId,
        transitional: &[NodeId],
    ) -> Check {
        let binders = self.binders(me);
        let change = binders.sync_state.install(previous, view);
        let transitional: BTreeSet<NodeId> =
            transitional.iter().copied().chain([me.node]).collect();

        let mut logs = core::mem::take(&mut binders.ended);
        for binder in binders.binders.values_mut() {
            binder.forget_absent(&transitional);
            logs.extend(binder.log.as_mut().map(|log| (binder.port, log.end_view())));
        }

        // The first view of a node has no predecessor whose events could be compared.
        let Some(change) = change else { return Ok(()) };
        for (port, log) in logs {
            self.histories.check(&me, &change, &port, log)?;
        }
        Ok(())
    }

    /// Checks, after a node has handled an input, that it lists no port of a node outside its view
    /// (G-03).
    pub fn check_node(&mut self, me: MemberId, view: Option<&View>, node: &Node) -> Check {
        // After a view change, the members exchange their state. Note when that transfer has ended.
        if view.is_some() && !node.is_syncing() {
            self.binders(me).sync_state.mark_synced();
        }

        let is_present = |owner: NodeId| {
            owner == me.node || view.is_some_and(|view| view.member_of_node(owner).is_some())
        };
        match node.all_ports().find(|(owner, _)| !is_present(*owner)) {
            None => Ok(()),
            Some((owner, ports)) => {
                let what = format!("has {ports:?} of node {owner}, which is not in its view");
                Err(Violation::new("ports belong to members of the view", &[me.node], what))
            }
        }
    }

    /// Checks the members of one view when nothing is happening any more. They must list the same
    /// bindings, and no binder may still believe that a closed port is open (PT-09).
    pub fn check_idle<'a>(&self, nodes: impl Iterator<Item = (MemberId, &'a Node)>) -> Check {
        let mut first = None;
        for (me, node) in nodes {
            let fail = |what| Err(Violation::new("ports at rest", &[me.node], what));
            let bindings: Vec<_> = node.all_ports().collect();
            let binders =
                self.incarnations.get(&me).into_iter().flat_map(|running| running.binders.values());
            for binder in binders {
                let is_bound_at = |owner: NodeId| {
                    bindings
                        .iter()
                        .any(|(node, ports)| *node == owner && ports.contains(binder.port))
                };
                let stale =
                    binder.bound.iter().find(|&(&owner, &is_open)| is_open && !is_bound_at(owner));
                if let Some((owner, _)) = stale {
                    return fail(format!("port {} is not bound at node {owner}", binder.port));
                }
            }

            match &first {
                None => first = Some((me, bindings)),
                Some((_, expected)) if *expected == bindings => {}
                Some((other, expected)) => {
                    return fail(format!("has {bindings:?}, {other:?} has {expected:?}"));
                }
            }
        }
        Ok(())
    }

    /// Forgets the binders of a node that has stopped.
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

    /// A message from port 12 of node 2.
    fn message(number: u64, to: Option<NodeId>) -> PortEvent {
        let message = PortMessage { session: Session(7), from: 12, number, to };
        PortEvent::Message { node: node(2), port: 12, payload: message.encode(40).into() }
    }

    /// The port is opened on the node `id`.
    fn opened(id: u32) -> PortEvent {
        PortEvent::Opened { node: node(id) }
    }

    /// Whether a binder of port 11 at node 1 may receive `event` after the earlier `events`.
    fn accepts(events: &[PortEvent], event: PortEvent) -> bool {
        let mut ports = Ports::default();
        let me = member(1);

        ports.bind(me, Session(1), 11);
        for event in events {
            ports.event(me, Session(1), event.clone()).unwrap();
        }
        ports.event(me, Session(1), event).is_ok()
    }

    #[test]
    fn the_first_event_must_report_the_own_port() {
        assert!(!accepts(&[], opened(2)));
        assert!(!accepts(&[], message(1, None)));
    }

    #[test]
    fn opening_and_closing_must_alternate() {
        let closed = PortEvent::Closed { node: node(2) };

        assert!(accepts(&[opened(1)], opened(2)));
        assert!(!accepts(&[opened(1), opened(2)], opened(2)), "twice");
        assert!(accepts(&[opened(1), opened(2)], closed.clone()));
        assert!(!accepts(&[opened(1), closed.clone()], closed), "twice");
    }

    #[test]
    fn messages_to_the_same_receiver_must_be_numbered_without_a_gap() {
        assert!(accepts(&[opened(1), message(3, None)], message(4, None)));
        assert!(!accepts(&[opened(1), message(3, None)], message(3, None)), "twice");
        assert!(!accepts(&[opened(1), message(3, None)], message(5, None)), "one is missing");
        // Messages to one node are numbered separately from those to all nodes.
        assert!(accepts(&[opened(1), message(3, None)], message(9, Some(node(1)))));
    }

    #[test]
    fn a_message_must_have_the_right_receiver_and_source_port() {
        assert!(!accepts(&[opened(1)], message(1, Some(node(3)))), "not for this node");

        // The payload is all zeros and just long enough to decode, so it names port 0 as its
        // source.
        let wrong_port =
            PortEvent::Message { node: node(2), port: 13, payload: [0; 21][..].into() };
        assert!(!accepts(&[opened(1)], wrong_port), "the event names another port");
    }

    #[test]
    fn a_client_without_a_port_must_receive_no_event() {
        let mut ports = Ports::default();
        let me = member(1);
        assert!(ports.event(me, Session(1), opened(1)).is_err());
        ports.bind(me, Session(1), 11);
        ports.event(me, Session(1), opened(1)).unwrap();
        ports.close(me, Session(1));
        assert!(ports.event(me, Session(1), opened(2)).is_err());
    }
}
