//! Notifies clients of the corosync interface of rings (corosync's term for memberships) and of
//! quorum. [`RingChanges`] decides what is reported when, and this module decides who receives it.
//!
//! There are two kinds of clients:
//!
//! - Those that *track votes*, such as the program of a quorum device (a voter that is not a node),
//!   subscribe to the topics `Voters` and `Votes`. They see all members. They also learn of a ring
//!   while it is only proposed, so that the device can vote for it in time.
//! - The others, such as Pacemaker, subscribe to `Nodes` and `Quorum`. They do not see the nodes
//!   that only vote and run no services, because Pacemaker would wait for its programs to start
//!   there.
//!
//! cman's own term for a membership is *view*. Successive views with the same members are one ring.
//!
//! One thread sends these notifications and the events of process groups, so each client receives
//! them in the order in which they happened.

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
    /// The last proposed ring of which the clients that track votes were told.
    proposed: Option<Ring>,
    /// When [`RingWatchers::repeat_quorum`] last sent something.
    repeated_at: Instant,
    /// The nodes that only vote.
    only_voting: NodeSet,
}

impl RingWatchers {
    /// For a node that has no view yet.
    pub(crate) fn new(own_node: NodeId, subscribers: Subscribers) -> Self {
        let inner = Inner {
            subscribers,
            changes: RingChanges::new(own_node),
            proposed: None,
            repeated_at: Instant::ZERO,
            only_voting: NodeSet::default(),
        };
        Self(inner.into())
    }

    /// A configuration may change which nodes only vote. To clients that do not track votes, those
    /// nodes then appear to join or leave at once.
    pub(crate) fn on_configuration(&self, config: &Config) {
        let only_voting = config.nodes.iter().filter(|node| node.votes_only);
        let only_voting: NodeSet = only_voting.map(|node| node.id).collect();
        let mut inner = self.0.lock();
        let before = core::mem::replace(&mut inner.only_voting, only_voting.clone());
        if before == only_voting {
            return;
        }

        let (ring, quorate) = inner.changes.current();
        let members_only_in = |one: &NodeSet, other: &NodeSet| -> Vec<NodeId> {
            let members = ring.members.iter().copied();
            members.filter(|&node| one.contains(node) && !other.contains(node)).collect()
        };
        let joined = members_only_in(&before, &only_voting);
        let left = members_only_in(&only_voting, &before);
        inner.publish(
            Topic::Nodes,
            CorosyncEvent::Nodes { ring: inner.visible_ring(ring), joined, left },
        );
        inner.publish(
            Topic::Quorum,
            CorosyncEvent::Quorum { quorate, ring: inner.visible_ring(ring) },
        );
    }

    pub(crate) fn current_ring(&self) -> Ring {
        self.0.lock().changes.current().0.clone()
    }

    /// Sends the current quorum to a client, preceded by the members if `with_members` is set.
    pub(crate) fn send_current(
        &self,
        client: &ClientQueue,
        with_members: bool,
        tracks_votes: bool,
    ) {
        self.0.lock().send_current(client, with_members, tracks_votes);
    }

    /// Sends the current quorum to the program of the quorum device, at most once per `pause`.
    pub(crate) fn repeat_quorum(&self, program: &ClientQueue, now: Instant, pause: Duration) {
        let mut inner = self.0.lock();
        if now.since(inner.repeated_at) >= pause {
            inner.repeated_at = now;
            let with_members = false;
            let tracks_votes = true;
            inner.send_current(program, with_members, tracks_votes);
        }
    }

    /// Sends the notifications for an event of the node. `has_quorum` is the node's state now.
    pub(crate) fn on_event(&self, event: &Event, has_quorum: bool) {
        let mut inner = self.0.lock();
        let events = match event {
            Event::View(event) => {
                inner.retract_failed_proposal(event.ring);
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
        for event in events {
            inner.notify(event);
        }
    }

    /// The members of a view have finished exchanging their state, so its ring can be reported.
    pub(crate) fn on_synced(&self, view: ViewId) {
        let mut inner = self.0.lock();
        for event in inner.changes.on_synced(view) {
            inner.notify(event);
        }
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
    fn send_current(&self, client: &ClientQueue, with_members: bool, tracks_votes: bool) {
        let (ring, quorate) = self.changes.current();
        let ring = if tracks_votes { ring.clone() } else { self.visible_ring(ring) };
        if with_members {
            client.send(&Message::Corosync(members_of(ring.clone())));
        }
        client.send(&Message::Corosync(CorosyncEvent::Quorum { quorate, ring }));
    }

    /// A view of the ring `next` is being installed. If that continues the current ring, a proposal
    /// of another ring has failed. The clients that were told of the proposal are then sent the
    /// current ring again, because the quorum device would otherwise keep voting for the wrong one.
    fn retract_failed_proposal(&mut self, next: ViewId) {
        let ring = self.changes.current().0.clone();
        let ring_continues = self.changes.began_with(next);
        if ring_continues && self.proposed.take().is_some_and(|proposed| proposed != ring) {
            self.publish(Topic::Voters, members_of(ring));
        }
    }

    /// Sends an event to both kinds of clients, to each in the form that it may see.
    fn notify(&self, event: CorosyncEvent) {
        match &event {
            // The subscribers of `Rings` get the ring unfiltered.
            CorosyncEvent::Ring(_) => self.publish(Topic::Rings, event),
            CorosyncEvent::Nodes { ring, joined, left } => {
                let joined = self.visible_nodes(joined);
                let left = self.visible_nodes(left);
                self.publish(
                    Topic::Nodes,
                    CorosyncEvent::Nodes { ring: self.visible_ring(ring), joined, left },
                );
                // The clients that track votes may know this ring from its proposal already.
                if Some(ring) != self.proposed.as_ref() {
                    self.publish(Topic::Voters, event);
                }
            }
            &CorosyncEvent::Quorum { quorate, ref ring } => {
                self.publish(
                    Topic::Quorum,
                    CorosyncEvent::Quorum { quorate, ring: self.visible_ring(ring) },
                );
                self.publish(Topic::Votes, event);
            }
            // The expected votes have changed.
            _ => self.publish(Topic::Votes, event),
        }
    }

    fn publish(&self, topic: Topic, event: CorosyncEvent) {
        self.subscribers.publish(topic, &Message::Corosync(event));
    }

    /// The ring without the nodes that only vote.
    fn visible_ring(&self, ring: &Ring) -> Ring {
        Ring { members: self.visible_nodes(&ring.members), ..*ring }
    }

    fn visible_nodes(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        nodes.iter().copied().filter(|&node| !self.only_voting.contains(node)).collect()
    }
}

/// An event that only lists the members of a ring.
const fn members_of(ring: Ring) -> CorosyncEvent {
    CorosyncEvent::Nodes { ring, joined: Vec::new(), left: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{client, id, received, view};

    const HAS_QUORUM: bool = true;

    /// A cluster of three nodes. If `votes_only` is 1, n3 only votes.
    fn config(votes_only: u8) -> Config {
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\"><clusternodes>\
             <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\"/>\
             <clusternode name=\"n3\" nodeid=\"3\" votes_only=\"{votes_only}\"/>\
             </clusternodes></cluster>"
        );
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
    }

    /// The number of members in each event since the last call.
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
        rings.on_event(&view(5, &nodes, &[1]), HAS_QUORUM);
        rings.on_synced(first);

        // A view with a second node is proposed, but the next view continues the first ring.
        let ballot = ViewId { epoch: cman_types::Epoch(6), ..first };
        let joined = vec![id(1, 1).node, id(2, 1).node];
        rings.on_event(&Event::DeviceAsked { ballot, members: joined }, HAS_QUORUM);
        let Event::View(mut same) = view(7, &nodes, &[1]) else { panic!("no view") };
        same.ring = first;
        rings.on_event(&Event::View(same), HAS_QUORUM);

        // The device is told of the first ring, of the proposal, and of the first ring again.
        assert_eq!(members(&device), [1, 2, 1]);
        assert_eq!(rings.device_ballot(&rings.current_ring()), Some(first));
    }

    #[test]
    fn only_clients_that_track_votes_see_who_only_votes() {
        let subscribers = Subscribers::default();
        let rings = RingWatchers::new(id(1, 1).node, subscribers.clone());
        rings.on_configuration(&config(1));
        let pacemaker = client("pacemaker");
        let device = client("device");
        for (filtered, all) in [(Topic::Nodes, Topic::Voters), (Topic::Quorum, Topic::Votes)] {
            subscribers.set(filtered, &pacemaker, true);
            subscribers.set(all, &device, true);
        }

        let nodes = [1, 2, 3].map(|node| id(node, 1));
        rings.on_event(&view(5, &nodes, &[1]), HAS_QUORUM);
        rings.on_synced(ViewId { epoch: cman_types::Epoch(5), coordinator: nodes[0] });
        // Each client gets two events: the members and the quorum.
        assert_eq!((members(&pacemaker), members(&device)), (vec![2, 2], vec![3, 3]));

        // n3 becomes an ordinary node, which is news only to Pacemaker.
        rings.on_configuration(&config(0));
        assert_eq!((members(&pacemaker), members(&device)), (vec![3, 3], vec![]));

        // The same configuration again changes nothing.
        rings.on_configuration(&config(0));
        assert!(members(&pacemaker).is_empty());
    }
}
