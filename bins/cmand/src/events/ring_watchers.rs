//! Clients of the corosync interface that are notified of rings and quorum.
//!
//! The client thread sends these notifications between the events of groups, so each client
//! receives them in the order of the node.

use super::{
    ring_changes::RingChanges,
    subscribers::{Subscribers, Topic},
};
use crate::clients::queue::ClientQueue;
use cman_config::Config;
use cman_io::lock::Lock;
use cman_ipc::{CorosyncEvent, Message, corosync::Ring};
use cman_node::Event;
use cman_types::{Instant, NodeId, NodeSet, ViewId};
use core::time::Duration;

#[derive(Debug)]
pub(crate) struct RingWatchers(Lock<Inner>);

#[derive(Debug)]
struct Inner {
    subscribers: Subscribers,
    changes: RingChanges,
    /// The ring that clients which track votes know from its ballot.
    proposed: Option<Ring>,
    /// When the program of the quorum device was last told quorum again.
    repeated_at: Instant,
    /// Nodes that only vote. Pacemaker would wait for them until its programs run there, too.
    only_voting: NodeSet,
}

impl RingWatchers {
    /// For a node that has no view yet.
    pub(crate) fn new(own_node: NodeId, subscribers: Subscribers) -> Self {
        let (changes, only_voting) = (RingChanges::new(own_node), NodeSet::default());
        Self(
            Inner { subscribers, changes, proposed: None, repeated_at: Instant::ZERO, only_voting }
                .into(),
        )
    }

    /// Clients that do not track votes do not see the nodes that only vote. They learn at once when
    /// that changes.
    pub(crate) fn on_configuration(&self, config: &Config) {
        let only_voting = config.nodes.iter().filter(|node| node.votes_only);
        let only_voting: NodeSet = only_voting.map(|node| node.id).collect();
        let mut inner = self.0.lock();
        let before = core::mem::replace(&mut inner.only_voting, only_voting.clone());
        if before == only_voting {
            return;
        }
        let (ring, quorate) = inner.changes.current();
        let in_one = |one: &NodeSet, other: &NodeSet| -> Vec<NodeId> {
            let members = ring.members.iter().copied();
            members.filter(|&node| one.contains(node) && !other.contains(node)).collect()
        };
        let (joined, left) = (in_one(&before, &only_voting), in_one(&only_voting, &before));
        inner.publish(Topic::Nodes, CorosyncEvent::Nodes { ring: inner.shown(ring), joined, left });
        inner.publish(Topic::Quorum, CorosyncEvent::Quorum { quorate, ring: inner.shown(ring) });
    }

    pub(crate) fn current_ring(&self) -> Ring {
        self.0.lock().changes.current().0.clone()
    }

    /// Sends the current quorum to a client, and with `nodes` the members before that. With `votes`
    /// the client sees the nodes that only vote.
    pub(crate) fn send_current(&self, client: &ClientQueue, nodes: bool, votes: bool) {
        self.0.lock().send_current(client, nodes, votes);
    }

    /// Sends the current quorum to the program of the quorum device, at most once per `pause`.
    pub(crate) fn repeat_quorum(&self, program: &ClientQueue, now: Instant, pause: Duration) {
        let mut inner = self.0.lock();
        if now.since(inner.repeated_at) >= pause {
            inner.repeated_at = now;
            inner.send_current(program, false, true);
        }
    }

    /// Sends the notifications for an event of the node, which has quorum now or not.
    pub(crate) fn on_event(&self, event: &Event, has_quorum: bool) {
        let mut inner = self.0.lock();
        let events = match event {
            Event::View(event) => {
                inner.recall_failed_ballot(event.ring);
                inner.changes.on_view(event, has_quorum)
            }
            // One of the clients that track votes may be the program of the quorum device.
            Event::DeviceAsked { ballot, members } => {
                let ring = inner.changes.on_device_asked(*ballot, members);
                inner.proposed = Some(ring.clone());
                return inner.publish(Topic::Voters, members_of(ring));
            }
            Event::Quorum { quorate, expected, .. } => inner.changes.on_quorum(*quorate, *expected),
            _ => return,
        };
        events.into_iter().for_each(|event| inner.notify(event));
    }

    /// The state transfer of a view has ended.
    pub(crate) fn on_synced(&self, view: ViewId) {
        let mut inner = self.0.lock();
        inner.changes.on_synced(view).into_iter().for_each(|event| inner.notify(event));
    }

    /// The view with which a ring begins, if the quorum device may vote for that ring now.
    pub(crate) fn device_ballot(&self, ring: &Ring) -> Option<ViewId> {
        self.0.lock().changes.device_ballot(ring)
    }

    /// Some events of the node were lost.
    pub(crate) fn on_events_lost(&self, quorate: bool) {
        self.0.lock().changes.on_events_lost(quorate);
    }
}

impl Inner {
    fn send_current(&self, client: &ClientQueue, nodes: bool, votes: bool) {
        let (ring, quorate) = self.changes.current();
        let ring = if votes { ring.clone() } else { self.shown(ring) };
        if nodes {
            client.send(&Message::Corosync(members_of(ring.clone())));
        }
        client.send(&Message::Corosync(CorosyncEvent::Quorum { quorate, ring }));
    }

    /// If the last ring goes on, clients that know the ring of a failed ballot learn it again: the
    /// quorum device could not vote otherwise.
    fn recall_failed_ballot(&mut self, next: ViewId) {
        let ring = self.changes.current().0.clone();
        let goes_on = self.changes.began_with(next);
        if goes_on && self.proposed.take().is_some_and(|proposed| proposed != ring) {
            self.publish(Topic::Voters, members_of(ring));
        }
    }

    /// Sends an event to all clients, to each as it has requested it.
    fn notify(&self, event: CorosyncEvent) {
        match &event {
            CorosyncEvent::Ring(_) => self.publish(Topic::Rings, event),
            CorosyncEvent::Nodes { ring, joined, left } => {
                let (joined, left) = (self.working(joined), self.working(left));
                self.publish(
                    Topic::Nodes,
                    CorosyncEvent::Nodes { ring: self.shown(ring), joined, left },
                );
                if Some(ring) != self.proposed.as_ref() {
                    self.publish(Topic::Voters, event);
                }
            }
            &CorosyncEvent::Quorum { quorate, ref ring } => {
                self.publish(
                    Topic::Quorum,
                    CorosyncEvent::Quorum { quorate, ring: self.shown(ring) },
                );
                self.publish(Topic::Votes, event);
            }
            _ => self.publish(Topic::Votes, event),
        }
    }

    fn publish(&self, topic: Topic, event: CorosyncEvent) {
        self.subscribers.publish(topic, &Message::Corosync(event));
    }

    /// The ring without the nodes that only vote.
    fn shown(&self, ring: &Ring) -> Ring {
        Ring { members: self.working(&ring.members), ..*ring }
    }

    fn working(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        nodes.iter().copied().filter(|&node| !self.only_voting.contains(node)).collect()
    }
}

const fn members_of(ring: Ring) -> CorosyncEvent {
    CorosyncEvent::Nodes { ring, joined: Vec::new(), left: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{client, id, received, view};

    /// A cluster of three nodes, the last of which only votes or does not.
    fn config(votes_only: u8) -> Config {
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\"><clusternodes>\
             <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\"/>\
             <clusternode name=\"n3\" nodeid=\"3\" votes_only=\"{votes_only}\"/>\
             </clusternodes></cluster>"
        );
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
    }

    /// The members in each event since the last call.
    fn members(queue: &ClientQueue) -> Vec<usize> {
        let count = |message| match message {
            Message::Corosync(CorosyncEvent::Nodes { ring, .. }) => ring.members.len(),
            Message::Corosync(CorosyncEvent::Quorum { ring, .. }) => ring.members.len(),
            other => panic!("{other:?}"),
        };
        received(queue).into_iter().map(count).collect()
    }

    #[test]
    fn the_device_returns_to_its_ring_after_a_failed_ballot() {
        let subscribers = Subscribers::default();
        let rings = RingWatchers::new(id(1, 1).node, subscribers.clone());
        let device = client("device");
        subscribers.set(Topic::Voters, &device, true);
        let nodes = [id(1, 1)];
        let first = ViewId { epoch: cman_types::Epoch(5), coordinator: nodes[0] };
        rings.on_event(&view(5, &nodes, &[1]), true);
        rings.on_synced(first);
        let ballot = ViewId { epoch: cman_types::Epoch(6), ..first };
        let joined = vec![id(1, 1).node, id(2, 1).node];
        rings.on_event(&Event::DeviceAsked { ballot, members: joined }, true);
        let Event::View(mut same) = view(7, &nodes, &[1]) else { panic!("no view") };
        same.ring = first;
        rings.on_event(&Event::View(same), true);
        assert_eq!(members(&device), [1, 2, 1]);
        assert_eq!(rings.device_ballot(&rings.current_ring()), Some(first));
    }

    #[test]
    fn only_clients_that_track_votes_see_who_only_votes() {
        let subscribers = Subscribers::default();
        let rings = RingWatchers::new(id(1, 1).node, subscribers.clone());
        rings.on_configuration(&config(1));
        let (pacemaker, device) = (client("pacemaker"), client("device"));
        for (shown, all) in [(Topic::Nodes, Topic::Voters), (Topic::Quorum, Topic::Votes)] {
            subscribers.set(shown, &pacemaker, true);
            subscribers.set(all, &device, true);
        }
        let nodes = [1, 2, 3].map(|node| id(node, 1));
        rings.on_event(&view(5, &nodes, &[1]), true);
        rings.on_synced(ViewId { epoch: cman_types::Epoch(5), coordinator: nodes[0] });
        assert_eq!((members(&pacemaker), members(&device)), (vec![2, 2], vec![3, 3]));
        rings.on_configuration(&config(0));
        assert_eq!((members(&pacemaker), members(&device)), (vec![3, 3], vec![]));
        rings.on_configuration(&config(0));
        assert!(members(&pacemaker).is_empty());
    }
}
