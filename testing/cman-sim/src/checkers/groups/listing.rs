//! Checks that the events that one client receives in a process group are consistent (G-04 to
//! G-06).
//!
//! A *process group* is a set of client processes on any nodes that exchange messages. The first
//! event must report the client's own join. Each later change of the members must say exactly who
//! has left and who has joined. Messages must come from members, and the messages of each sender
//! must be numbered without a gap.

use cman_node::{GroupEvent, Process};
use cman_replicated::{GroupConfig, GroupMessage};
use cman_types::group::Reason;
use std::collections::BTreeMap;

/// What a client knows about a group, from the events that it has received since it joined.
#[derive(Clone, Debug)]
pub(super) struct Listing {
    me: Process,
    members: Vec<Process>,
    /// The number of the last message of each member, if it is known.
    numbers: BTreeMap<Process, u64>,
}

impl Listing {
    /// Checks the first event that the process `me` receives in a group.
    pub(super) fn begin(me: Process, event: &GroupEvent) -> Result<Self, String> {
        let mut listing = Self { me, members: Vec::new(), numbers: BTreeMap::new() };
        let GroupEvent::Config(GroupConfig { members, joined, .. }) = event else {
            return Err(format!("{me:?} receives {event:?} before it is a member"));
        };
        if !joined.contains(&(me, Reason::Join)) || !members.contains(&me) {
            return Err(format!("the first event of {me:?} does not list it: {event:?}"));
        }

        listing.members.clone_from(members);
        listing.reset_numbers_of_joined(joined);
        Ok(listing)
    }

    /// Checks a later event. Returns `true` if it reports that this client has left the group.
    pub(super) fn event(&mut self, event: &GroupEvent) -> Result<bool, String> {
        match event {
            GroupEvent::Config(GroupConfig { members, left, joined, .. }) => {
                self.check_change(members, left, joined)?;
                Ok(left.iter().any(|(process, _)| *process == self.me))
            }
            GroupEvent::Message(GroupMessage { sender, number, .. }) => {
                self.check_message(*sender, *number)?;
                Ok(false)
            }
            GroupEvent::Refused(refused) => Err(format!("only the daemon sends {refused:?}")),
        }
    }

    fn check_change(
        &mut self,
        members: &[Process],
        left: &[(Process, Reason)],
        joined: &[(Process, Reason)],
    ) -> Result<(), String> {
        let mut expected = self.members.clone();
        expected.retain(|process| !left.iter().any(|(left_process, _)| left_process == process));
        expected.extend(joined.iter().map(|(process, _)| *process));
        expected.sort_unstable();
        if expected != members || left.len() + joined.len() == 0 {
            return Err(format!(
                "from {:?} by {left:?} and {joined:?} to {members:?}",
                self.members
            ));
        }

        self.members = expected;
        for (left_process, _) in left {
            self.numbers.remove(left_process);
        }
        self.reset_numbers_of_joined(joined);
        Ok(())
    }

    /// A process that has just joined has sent nothing, so its numbering starts from the beginning.
    /// A process that appears for another reason, such as a merge, may already have sent messages.
    fn reset_numbers_of_joined(&mut self, joined: &[(Process, Reason)]) {
        let new = joined.iter().filter(|(_, reason)| *reason == Reason::Join);
        self.numbers.extend(new.map(|(process, _)| (*process, 0)));
    }

    fn check_message(&mut self, sender: Process, number: u64) -> Result<(), String> {
        if !self.members.contains(&sender) {
            return Err(format!("a message of {sender:?}, which is no member"));
        }
        match self.numbers.insert(sender, number) {
            Some(last) if last + 1 != number => {
                Err(format!("message {number} of {sender:?} after {last}"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_node::GroupName;
    use cman_types::{Incarnation, NodeId};

    fn process(node: u32) -> Process {
        Process { node: NodeId::new(node).unwrap(), pid: 7 }
    }

    /// The event for a change of the members. Each process is given as the id of its node.
    fn config(members: &[u32], left: &[u32], joined: &[u32]) -> GroupEvent {
        let with_reason = |nodes: &[u32], reason| -> Vec<_> {
            nodes.iter().map(|&node| (process(node), reason)).collect()
        };
        GroupEvent::Config(GroupConfig {
            group: GroupName::new(b"g").unwrap(),
            members: members.iter().map(|&node| process(node)).collect(),
            left: with_reason(left, Reason::Leave),
            joined: with_reason(joined, Reason::Join),
        })
    }

    fn message(node: u32, number: u64) -> GroupEvent {
        GroupEvent::Message(GroupMessage {
            group: GroupName::new(b"g").unwrap(),
            sender: process(node),
            incarnation: Incarnation(1),
            number,
            payload: Vec::new().into(),
        })
    }

    #[test]
    fn first_event_must_list_the_client() {
        assert!(Listing::begin(process(1), &config(&[1, 2], &[], &[1])).is_ok());
        assert!(Listing::begin(process(1), &config(&[1, 2], &[], &[2])).is_err());
        assert!(Listing::begin(process(1), &message(1, 1)).is_err());
    }

    #[test]
    fn later_events_must_fit_the_members_and_message_numbers() {
        // The client, process 1, is the only member at first.
        let alone = Listing::begin(process(1), &config(&[1], &[], &[1])).unwrap();
        let last_result = |events: &[GroupEvent]| {
            let mut listing = alone.clone();
            events.iter().map(|event| listing.event(event)).last().unwrap()
        };

        // Process 2 joins and sends two messages. `Ok(false)` means that the client is still a
        // member.
        assert_eq!(
            last_result(&[config(&[1, 2], &[], &[2]), message(2, 1), message(2, 2)]),
            Ok(false)
        );
        // The client sends a message and leaves.
        assert_eq!(last_result(&[message(1, 1), config(&[], &[1], &[])]), Ok(true));

        assert!(last_result(&[message(2, 1)]).is_err(), "not from a member");
        assert!(last_result(&[message(1, 2)]).is_err(), "a gap");
        assert!(last_result(&[config(&[1, 2, 3], &[], &[2])]).is_err(), "one too many");
        assert!(last_result(&[config(&[1], &[], &[])]).is_err(), "no change");
    }
}
