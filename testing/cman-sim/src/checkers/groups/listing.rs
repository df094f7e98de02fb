//! G-04 to G-06: the events of a client are consistent. The first event of a group is its own join;
//! each change leads from the members before to the members after; messages come from members,
//! numbered without a gap.

use cman_node::{GroupEvent, Process};
use cman_replicated::{GroupConfig, GroupMessage};
use cman_types::group::Reason;
use std::collections::BTreeMap;

/// The events of one membership of a client so far.
#[derive(Clone, Debug)]
pub(super) struct Listing {
    me: Process,
    members: Vec<Process>,
    /// The number of the last message of each member, if it is known.
    numbers: BTreeMap<Process, u64>,
}

impl Listing {
    /// A client, as process `me`, receives the first event of a group.
    pub(super) fn begin(me: Process, event: &GroupEvent) -> Result<Self, String> {
        let mut listing = Self { me, members: Vec::new(), numbers: BTreeMap::new() };
        let GroupEvent::Config(GroupConfig { members, joined, .. }) = event else {
            return Err(format!("{me:?} receives {event:?} before it is a member"));
        };
        if !joined.contains(&(me, Reason::Join)) || !members.contains(&me) {
            return Err(format!("the first event of {me:?} does not list it: {event:?}"));
        }
        listing.members.clone_from(members);
        listing.note_joined(joined);
        Ok(listing)
    }

    /// The next event. Returns whether it ends the membership.
    pub(super) fn event(&mut self, event: &GroupEvent) -> Result<bool, String> {
        match event {
            GroupEvent::Config(GroupConfig { members, left, joined, .. }) => {
                self.change(members, left, joined)?;
                Ok(left.iter().any(|(process, _)| *process == self.me))
            }
            GroupEvent::Message(GroupMessage { sender, number, .. }) => {
                self.message(*sender, *number)?;
                Ok(false)
            }
            GroupEvent::Refused(refused) => Err(format!("only the daemon sends {refused:?}")),
        }
    }

    fn change(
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
        self.note_joined(joined);
        Ok(())
    }

    /// A process that has just joined has sent nothing. One that was a member elsewhere may have
    /// sent messages.
    fn note_joined(&mut self, joined: &[(Process, Reason)]) {
        let new = joined.iter().filter(|(_, reason)| *reason == Reason::Join);
        self.numbers.extend(new.map(|(process, _)| (*process, 0)));
    }

    fn message(&mut self, sender: Process, number: u64) -> Result<(), String> {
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

    fn config(members: &[u32], left: &[u32], joined: &[u32]) -> GroupEvent {
        let because = |nodes: &[u32], reason| -> Vec<_> {
            nodes.iter().map(|&node| (process(node), reason)).collect()
        };
        GroupEvent::Config(GroupConfig {
            group: GroupName::new(b"g").unwrap(),
            members: members.iter().map(|&node| process(node)).collect(),
            left: because(left, Reason::Leave),
            joined: because(joined, Reason::Join),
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
    fn changes_and_numbers_follow_on() {
        let begun = Listing::begin(process(1), &config(&[1], &[], &[1])).unwrap();
        let accepts = |events: &[GroupEvent]| {
            let mut listing = begun.clone();
            events.iter().map(|event| listing.event(event)).last().unwrap()
        };
        assert_eq!(accepts(&[config(&[1, 2], &[], &[2]), message(2, 1), message(2, 2)]), Ok(false));
        assert_eq!(accepts(&[message(1, 1), config(&[], &[1], &[])]), Ok(true));
        assert!(accepts(&[message(2, 1)]).is_err(), "not from a member");
        assert!(accepts(&[message(1, 2)]).is_err(), "a gap");
        assert!(accepts(&[config(&[1, 2, 3], &[], &[2])]).is_err(), "one too many");
        assert!(accepts(&[config(&[1], &[], &[])]).is_err(), "no change");
    }
}
