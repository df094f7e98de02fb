//! The table of which client has subscribed to which events.
//!
//! It serves all three client interfaces: cman's own, the *classic* one of `libcman`, and that of
//! corosync's libraries, which calls a membership a *ring*.

use crate::clients::queue::{ClientId, ClientQueue, encode_frame};
use cman_io::lock::Lock;
use cman_ipc::Message;
use std::{collections::BTreeMap, sync::Arc};

/// A kind of events that clients can subscribe to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Topic {
    /// Everything that happens to the cluster.
    Cluster,
    /// The end of the daemon.
    End,
    /// The question whether this node may leave.
    ShutdownVote,
    /// Classic interface: quorum or the configuration may have changed.
    State,
    /// Classic interface: each view (agreed list of members).
    Views,
    /// Corosync interface: each ring.
    Rings,
    /// Corosync interface: the members of each ring, without the nodes that only vote.
    Nodes,
    /// Corosync interface: changes of quorum, without the nodes that only vote.
    Quorum,
    /// Corosync interface: all members of each ring, and of each proposed ring that waits for the
    /// vote of a quorum device.
    Voters,
    /// Corosync interface: quorum with all members, and the expected votes.
    Votes,
}

type Clients = BTreeMap<ClientId, Arc<ClientQueue>>;

/// Clones share the same table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subscribers(Arc<Lock<BTreeMap<Topic, Clients>>>);

impl Subscribers {
    /// Begins or ends a subscription. A second one of the same client has no effect.
    pub(crate) fn set(&self, topic: Topic, client: &Arc<ClientQueue>, on: bool) {
        let mut topics = self.0.lock();
        let clients = topics.entry(topic).or_default();
        if on {
            clients.insert(client.id(), client.clone());
        } else {
            clients.remove(&client.id());
        }
    }

    /// Ends all subscriptions of a client.
    pub(crate) fn remove(&self, client: ClientId) {
        for clients in self.0.lock().values_mut() {
            clients.remove(&client);
        }
    }

    /// Sends an event to the subscribers of a topic. Those whose queue is full are disconnected.
    pub(crate) fn publish(&self, topic: Topic, event: &Message) {
        if let Some(frame) = encode_frame(event) {
            self.each(topic, |client| client.push(&frame));
        }
    }

    /// Some events of the cluster protocol were lost. Clients that must receive each one are
    /// disconnected, so that they connect again and request the current state.
    pub(crate) fn on_events_lost(&self) {
        use Topic::{Cluster, Nodes, Quorum, Rings, Views, Voters, Votes};
        for topic in [Cluster, Views, Rings, Nodes, Quorum, Voters, Votes] {
            self.each(topic, ClientQueue::disconnect_slow);
        }
    }

    /// Calls `action` for each subscriber of a topic.
    pub(super) fn each(&self, topic: Topic, mut action: impl FnMut(&ClientQueue)) {
        let topics = self.0.lock();
        for (_, client) in topics.get(&topic).into_iter().flatten() {
            action(client);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        clients::queue::ConnectionState,
        events::test_support::{client, received},
    };
    use cman_ipc::Notice;
    use cman_types::NodeId;

    fn event(bytes: usize) -> Message {
        let node = NodeId::new(1).unwrap();
        let payload = vec![7; bytes].into();
        Message::Notice(Notice::PortMessage { node, port: 1, payload })
    }

    #[test]
    fn only_the_slow_subscriber_is_disconnected() {
        let subscribers = Subscribers::default();
        let slow = client("a");
        let quick = client("b");
        for queue in [&slow, &quick, &quick] {
            subscribers.set(Topic::Cluster, queue, true);
        }

        let event = event(64 << 10);
        let mut published = 0;
        while slow.state() == ConnectionState::Open {
            subscribers.publish(Topic::Cluster, &event);
            published += 1;
            assert!(received(&quick) == [event.clone()], "once, also after two subscriptions");
        }

        assert!(published > 16, "a client may fall behind by at least 16 * 64 KiB = 1 MiB");
        assert!(matches!(received(&slow)[..], [Message::Reply(_)]), "only the reason");
    }

    #[test]
    fn events_arrive_for_the_topics_of_a_client_while_it_is_connected() {
        let subscribers = Subscribers::default();
        let client = client("a");
        let topics = [Topic::State, Topic::Views, Topic::Rings];
        let publish = || {
            for (size, topic) in (1..).zip(topics) {
                subscribers.publish(topic, &event(size));
            }
        };

        for topic in topics {
            subscribers.set(topic, &client, true);
        }
        subscribers.set(Topic::Views, &client, false);
        publish();
        assert_eq!(received(&client), [event(1), event(3)]);

        subscribers.remove(client.id());
        publish();
        assert_eq!(received(&client), []);
    }

    #[test]
    fn lost_events_disconnect_clients_that_need_each_one() {
        let subscribers = Subscribers::default();
        let needs_each_view = client("a");
        let needs_only_state = client("b");
        subscribers.set(Topic::Views, &needs_each_view, true);
        subscribers.set(Topic::State, &needs_only_state, true);

        subscribers.on_events_lost();
        assert_eq!(needs_each_view.state(), ConnectionState::Overflowed);
        assert_eq!(needs_only_state.state(), ConnectionState::Open);
    }
}
