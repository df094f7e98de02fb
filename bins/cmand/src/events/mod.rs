//! Publishes events to clients, and keeps the records of what has happened: the history of events,
//! the outages of services, and their overlaps (a service ran on two nodes at once).

mod convert;
pub(crate) mod history;
mod job_runs;
pub(crate) mod member_events;
pub(crate) mod membership_log;
pub(crate) mod notifications;
pub(crate) mod outages;
pub(crate) mod overlaps;
mod recent_events;
mod ring_changes;
pub(crate) mod ring_watchers;
pub(crate) mod shutdown_vote;
pub(crate) mod subscribers;
#[cfg(test)]
pub(crate) mod test_support;

use crate::clients::queue::ClientId;
use cman_io::{
    clock,
    lock::{Guard, Lock},
};
use cman_ipc::{Event, EventMessage, Message};
use cman_types::NodeId;
use history::History;
use membership_log::MembershipLog;
use ring_watchers::RingWatchers;
use shutdown_vote::ShutdownVote;
use subscribers::{Subscribers, Topic};

/// Publishes events and stores the latest ones.
#[derive(Debug)]
pub(crate) struct Events {
    pub(crate) subscribers: Subscribers,
    pub(crate) shutdown: ShutdownVote,
    pub(crate) rings: RingWatchers,
    pub(crate) history: History,
    membership_log: Lock<MembershipLog>,
    job_runs: Lock<job_runs::JobRuns>,
}

impl Events {
    pub(crate) fn new(own_node: NodeId, history: History) -> Self {
        let subscribers = Subscribers::default();
        Self {
            job_runs: job_runs::JobRuns::restore(own_node, &history).into(),
            shutdown: ShutdownVote::new(subscribers.clone()),
            rings: RingWatchers::new(own_node, subscribers.clone()),
            subscribers,
            history,
            membership_log: MembershipLog::new(own_node).into(),
        }
    }

    /// Sends an event to its subscribers and stores it.
    pub(crate) fn publish(&self, event: EventMessage) {
        let topic =
            if matches!(event.event, Event::Shutdown(_)) { Topic::End } else { Topic::Cluster };
        // Programs may bind ports often. Those events are not stored, so that they do not displace
        // more important ones from the history.
        if !matches!(event.event, Event::Port(_)) {
            self.history.add(&event);
        }
        self.subscribers.publish(topic, &Message::Event(event));
    }

    /// Publishes an event that happens now.
    pub(crate) fn publish_now(&self, event: Event) {
        let at = u64::try_from(clock::wall().as_nanos()).unwrap_or(u64::MAX);
        let message = EventMessage { at, monotonic_ns: clock::now().as_nanos(), event };
        // If this event is about a network link, the log remembers whether that is down.
        self.membership_log().record_link(&message);
        self.publish(message);
    }

    /// Ends the subscriptions of a client, and discards its answer in a vote on a shutdown.
    pub(crate) fn on_disconnect(&self, client: ClientId) {
        self.subscribers.remove(client);
        self.shutdown.on_disconnect(client);
    }

    /// Locks the log. The guard must not be held across an `await`.
    pub(crate) fn membership_log(&self) -> Guard<'_, MembershipLog> {
        self.membership_log.lock()
    }
}
