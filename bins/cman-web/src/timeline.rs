//! Derives the timeline of the status page from the events that the local daemon has recorded: when
//! nodes joined or left, and when quorum was gained or lost.

use cman_client::ipc::{Event, EventMessage};
use serde::Serialize;
use std::collections::BTreeSet;

const NANOS_PER_MILLI: u64 = 1_000_000;

/// A moment at which members or quorum changed.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Change {
    pub(crate) at_ms: u64,
    /// `None` while the daemon of this node did not run.
    quorate: Option<bool>,
    joined: Vec<u32>,
    left: Vec<u32>,
}

/// The changes, oldest first.
pub(crate) fn changes(events: &[EventMessage]) -> Vec<Change> {
    let mut quorate = None;
    let mut members = BTreeSet::new();
    let mut changes = Vec::new();
    for message in events {
        let (new_quorate, new_members) = match &message.event {
            Event::Quorum(event) => (Some(event.quorate), members.clone()),
            Event::View(event) => (quorate, event.members.iter().map(|node| node.get()).collect()),
            Event::Shutdown(_) => (None, BTreeSet::new()),
            _ => continue,
        };
        if (quorate, &members) != (new_quorate, &new_members) {
            changes.push(Change {
                at_ms: message.at / NANOS_PER_MILLI,
                quorate: new_quorate,
                joined: new_members.difference(&members).copied().collect(),
                left: members.difference(&new_members).copied().collect(),
            });
        }
        quorate = new_quorate;
        members = new_members;
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::ipc::event::{QuorumEvent, ShutdownEvent, ViewEvent};
    use cman_types::{Epoch, NodeId};

    fn view(members: &[u32]) -> Event {
        let members: Vec<_> = members.iter().filter_map(|id| NodeId::new(*id)).collect();
        Event::View(ViewEvent {
            epoch: Epoch(1),
            coordinator: members[0],
            members,
            joined: Vec::new(),
            left: Vec::new(),
            transitional: Vec::new(),
            reasons: Vec::new(),
            text: String::new(),
        })
    }

    fn quorum(quorate: bool) -> Event {
        let text = String::new();
        Event::Quorum(QuorumEvent { quorate, votes: 2, expected_votes: 3, needed: 2, text })
    }

    #[test]
    fn only_changes_count_and_a_stopped_daemon_knows_nothing() {
        let end = Event::Shutdown(ShutdownEvent { text: String::new() });
        let events = [view(&[1, 2]), quorum(true), view(&[1, 2]), view(&[1, 3]), end, view(&[1])];
        let events = (1..).zip(events).map(|(second, event)| EventMessage {
            at: second * 1_000_000_000,
            monotonic_ns: 0,
            event,
        });

        let change = |at_ms, quorate, joined: &[u32], left: &[u32]| Change {
            at_ms,
            quorate,
            joined: joined.into(),
            left: left.into(),
        };
        let expected = [
            change(1000, None, &[1, 2], &[]),
            change(2000, Some(true), &[], &[]),
            change(4000, Some(true), &[3], &[2]),
            change(5000, None, &[], &[1, 3]),
            change(6000, None, &[1], &[]),
        ];
        assert_eq!(changes(&events.collect::<Vec<_>>()), expected);
    }
}
