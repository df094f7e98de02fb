//! Sends the notifications of the *classic* interface, which is that of `libcman`.
//!
//! The thread that serves clients sends them in the order of the events of the *node* (the state
//! machine of the cluster protocol), so they stay in order with other messages on the same
//! connection. If a client sends a request after a notification, the reply already shows the
//! change. That is because the node updates its state and its lease (the time until which it has
//! quorum) before it reports an event.

use super::subscribers::{Subscribers, Topic};
use cman_ipc::{Message, Notice, notice::ViewNotice};
use cman_node::{Event, ViewEvent};

/// Sends the notifications for an event of the node.
pub(crate) fn on_event(subscribers: &Subscribers, event: &Event, lease_is_valid: bool) {
    // A view is an agreed list of members. One that only changes votes or switches the
    // configuration has the same members as the previous one, so it is left out.
    if let Event::View(view) = event
        && view.vote_change.is_none()
        && !view.is_switch()
    {
        subscribers.publish(Topic::Views, &Message::Notice(view_notice(view)));
    }
    // Votes change only with a view, with quorum, or with the state of the quorum device.
    if matches!(event, Event::View(_) | Event::Quorum { .. } | Event::Device { .. }) {
        notify_state(subscribers, lease_is_valid);
    }
}

/// Notifies clients that quorum may have changed. The notice carries the state of the lease, which
/// is what a request would return now. The node's last quorum event would not do: when a view
/// changes quorum, the view is reported first, so that quorum event is still the old one.
pub(crate) fn notify_state(subscribers: &Subscribers, lease_is_valid: bool) {
    subscribers.publish(Topic::State, &Message::Notice(Notice::State { quorate: lease_is_valid }));
}

/// The node ids are in ascending order.
fn view_notice(event: &ViewEvent) -> Notice {
    let mut left = event.left.clone();
    let mut joined = event.joined.clone();
    left.sort_unstable();
    joined.sort_unstable();
    Notice::View(ViewNotice { members: event.view.nodes().collect(), left, joined })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::{client, received, view_of_one};

    fn quorum(quorate: bool) -> Event {
        Event::Quorum { quorate, votes: 2, expected: 3, needed: 2, text: String::new() }
    }

    fn state(quorate: bool) -> Message {
        Message::Notice(Notice::State { quorate })
    }

    /// What a subscriber of these topics receives. Each event comes with whether the lease is
    /// valid.
    fn notified(topics: &[Topic], events: &[(Event, bool)]) -> Vec<Message> {
        let subscribers = Subscribers::default();
        let client = client("a");
        for topic in topics {
            subscribers.set(*topic, &client, true);
        }

        for (event, lease_is_valid) in events {
            on_event(&subscribers, event, *lease_is_valid);
        }
        received(&client)
    }

    #[test]
    fn each_view_and_change_of_quorum_is_notified() {
        let device = Event::Device { alive: true, text: String::new() };
        let events =
            [(view_of_one(1), false), (quorum(true), true), (device, true), (quorum(false), false)];
        assert_eq!(notified(&[Topic::State], &events), [false, true, true, false].map(state));
        assert_eq!(notified(&[], &events), []);
    }

    /// The view is reported before the change of quorum, and the lease is published before both.
    #[test]
    fn notified_quorum_matches_the_lease() {
        let events = [(view_of_one(1), true), (quorum(true), true), (view_of_one(2), false)];
        assert_eq!(notified(&[Topic::State], &events), [true, true, false].map(state));
    }

    #[test]
    fn view_is_notified_before_the_state() {
        let one = cman_types::NodeId::new(1).unwrap();
        let view = ViewNotice { members: vec![one], left: vec![], joined: vec![] };
        let notified = notified(&[Topic::State, Topic::Views], &[(view_of_one(1), false)]);
        assert_eq!(notified, [Message::Notice(Notice::View(view)), state(false)]);
    }
}
