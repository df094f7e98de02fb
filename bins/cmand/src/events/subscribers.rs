//! Which client receives which events, for all interfaces.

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
    /// Classic interface: each view.
    Views,
    /// Corosync interface: each ring.
    Rings,
    /// Corosync interface: the members of each ring, without the nodes that only vote.
    Nodes,
    /// Corosync interface: quorum, without these nodes.
    Quorum,
    /// Corosync interface: all members of each ring, and of ballots that wait for a quorum device.
    Voters,
    /// Corosync interface: quorum with all members, and the expected votes.
    Votes,
}

type Clients = BTreeMap<ClientId, Arc<ClientQueue>>;

/// Clones are the same table.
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
        self.0.lock().values_mut().for_each(|clients| drop(clients.remove(&client)));
    }

    /// Sends an event to the subscribers of a topic. Those whose queue is full are disconnected.
    pub(crate) fn publish(&self, topic: Topic, event: &Message) {
        if let Some(frame) = encode_frame(event) {
            self.each(topic, |client| client.push(&frame));
        }
    }

    /// Some events of the node were lost. Clients that must receive each one are disconnected, so
    /// that they connect again and request the current state.
    pub(crate) fn on_events_lost(&self) {
        use Topic::{Cluster, Nodes, Quorum, Rings, Views, Voters, Votes};
        for topic in [Cluster, Views, Rings, Nodes, Quorum, Voters, Votes] {
            self.each(topic, ClientQueue::disconnect_slow);
        }
    }

    /// Calls `action` for each subscriber of a topic.
    pub(super) fn each(&self, topic: Topic, mut action: impl FnMut(&ClientQueue)) {
        let topics = self.0.lock();
        topics.get(&topic).into_iter().flatten().for_each(|(_, client)| action(client));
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
        let (node, payload) = (NodeId::new(1).unwrap(), vec![7; bytes].into());
        Message::Notice(Notice::PortMessage { node, port: 1, payload })
    }

    #[test]
    fn only_the_slow_subscriber_is_disconnected() {
        let (subscribers, slow, quick) = (Subscribers::default(), client("a"), client("b"));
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
        assert!(published > 16);
        assert!(matches!(received(&slow)[..], [Message::Reply(_)]), "only the reason");
    }

    #[test]
    fn events_arrive_for_the_topics_of_a_client_while_it_is_connected() {
        let (subscribers, client) = (Subscribers::default(), client("a"));
        let topics = [Topic::State, Topic::Views, Topic::Rings];
        let publish = || (1..).zip(topics).for_each(|(n, to)| subscribers.publish(to, &event(n)));
        topics.into_iter().for_each(|topic| subscribers.set(topic, &client, true));
        subscribers.set(Topic::Views, &client, false);
        publish();
        assert_eq!(received(&client), [event(1), event(3)]);
        subscribers.remove(client.id());
        publish();
        assert_eq!(received(&client), []);
    }

    #[test]
    fn lost_events_disconnect_clients_that_need_each_one() {
        let (subscribers, cut, goes_on) = (Subscribers::default(), client("a"), client("b"));
        subscribers.set(Topic::Views, &cut, true);
        subscribers.set(Topic::State, &goes_on, true);
        subscribers.on_events_lost();
        assert_eq!(cut.state(), ConnectionState::Overflowed);
        assert_eq!(goes_on.state(), ConnectionState::Open);
    }
}
