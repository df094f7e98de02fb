//! A model of the clients of one node that use process groups.
//!
//! The model follows their requests and the events that they receive, and fails the test as soon as
//! the node does something that `docs/spec/groups.md` forbids. It also keeps each event as a line
//! of text, for the assertions of the tests.

use cman_replicated::{
    GroupConfig, GroupError, GroupEvent, GroupMessage, GroupName, GroupRequest, Process, Reason,
    Session,
};
use cman_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// One client's membership of one group, as the client sees it.
#[derive(Debug, Clone)]
struct Membership {
    pid: u32,
    /// Whether the client has asked to leave.
    leaving: bool,
    disconnected: bool,
    /// The members according to the client's events, or `None` before its first event.
    members: Option<BTreeSet<Process>>,
    /// The number that the next message of each sender must have, where that is known.
    next_numbers: BTreeMap<Process, u64>,
    /// The client's own messages that have not come back to it yet.
    undelivered: Vec<bytes::Bytes>,
}

type Key = (Session, GroupName);

/// The events that the members of each group have received because of one input to their node.
pub(crate) type EventsByGroup = BTreeMap<GroupName, Vec<GroupEvent>>;

#[derive(Debug)]
pub(crate) struct Clients {
    node: NodeId,
    memberships: BTreeMap<Key, Membership>,
    /// The events of each client that the test has not taken yet, as lines of text.
    lines: BTreeMap<Session, Vec<String>>,
}

impl Clients {
    pub(crate) fn new(node: NodeId) -> Self {
        Self { node, memberships: BTreeMap::new(), lines: BTreeMap::new() }
    }

    /// Checks that the node was right to accept or refuse a request, and records an accepted one.
    pub(crate) fn on_request(
        &mut self,
        session: Session,
        request: GroupRequest,
        result: &Result<(), GroupError>,
    ) {
        match request {
            GroupRequest::Join { group, pid } => self.on_join(session, group, pid, result),
            GroupRequest::Leave { group } => {
                let membership = self.active_membership(session, &group);
                assert_eq!(result.is_ok(), membership.is_some(), "{session:?} leaves {group:?}");
                if let Some(membership) = membership {
                    membership.leaving = true;
                }
            }
            GroupRequest::Send { group, payload, .. } => {
                let membership = self.active_membership(session, &group);
                assert_eq!(result.is_ok(), membership.is_some(), "{session:?} sends to {group:?}");
                if let Some(membership) = membership {
                    membership.undelivered.push(payload);
                }
            }
        }
    }

    fn on_join(
        &mut self,
        session: Session,
        group: GroupName,
        pid: u32,
        result: &Result<(), GroupError>,
    ) {
        // The join must be refused if a connected client is in the group with this session or pid.
        let is_taken = self.memberships.iter().any(|((other_session, other_group), other)| {
            *other_group == group
                && !other.disconnected
                && (other.pid == pid || *other_session == session)
        });
        assert!(result.is_err() || !is_taken, "{session:?} joins {group:?} as {pid}");

        // It may also be refused while the death of an earlier client with this pid is under way.
        // The model cannot tell when that ends, as the dead client receives no events.
        let is_dead_predecessor = |(_, other_group): &Key, other: &Membership| {
            *other_group == group && other.disconnected && other.pid == pid
        };
        let has_dead_predecessor =
            self.memberships.iter().any(|(key, other)| is_dead_predecessor(key, other));
        assert!(result.is_ok() || is_taken || has_dead_predecessor, "{session:?}: {result:?}");

        if result.is_ok() {
            self.memberships.retain(|key, other| !is_dead_predecessor(key, other));
            self.memberships.insert((session, group), Membership::new(pid));
        }
    }

    fn active_membership(
        &mut self,
        session: Session,
        group: &GroupName,
    ) -> Option<&mut Membership> {
        self.memberships
            .get_mut(&(session, group.clone()))
            .filter(|membership| membership.is_active())
    }

    pub(crate) fn on_disconnect(&mut self, session: Session) {
        for ((owner, _), membership) in &mut self.memberships {
            if *owner == session {
                membership.disconnected = true;
            }
        }
    }

    /// Returns the memberships of the clients that have neither asked to leave nor disconnected.
    pub(crate) fn memberships(&self) -> impl Iterator<Item = (GroupName, Process)> {
        let active = self.memberships.iter().filter(|(_, membership)| membership.is_active());
        active.map(|((_, group), membership)| {
            (group.clone(), Process { node: self.node, pid: membership.pid })
        })
    }

    /// Checks that no connected client still waits for its leave or for one of its own messages.
    pub(crate) fn check_settled(&self) {
        for (key, membership) in &self.memberships {
            if !membership.disconnected {
                assert!(!membership.leaving, "{key:?} never left");
                assert!(membership.undelivered.is_empty(), "{key:?} misses its own messages");
            }
        }
    }

    pub(crate) fn take_lines(&mut self, session: Session) -> Vec<String> {
        self.lines.remove(&session).unwrap_or_default()
    }

    /// Checks and records the events that one input to the node has caused.
    ///
    /// A client that joins or leaves in the course of them receives only a part. All other members
    /// of a group must have received the same events, which are returned.
    pub(crate) fn on_events(&mut self, events: Vec<(Session, GroupEvent)>) -> EventsByGroup {
        // Only the clients that were members before these events are compared.
        let mut events_by_member: BTreeMap<Key, Vec<GroupEvent>> = self
            .memberships
            .iter()
            .filter(|(_, membership)| !membership.disconnected && membership.members.is_some())
            .map(|(key, _)| (key.clone(), Vec::new()))
            .collect();
        for (session, event) in events {
            self.lines.entry(session).or_default().push(format_event(&event));
            let Some(group) = group_of(&event) else { continue };
            let key = (session, group);
            if let Some(received) = events_by_member.get_mut(&key) {
                received.push(event.clone());
            }
            self.on_event(&key, event);
        }
        // Those that have left meanwhile are not compared either.
        events_by_member.retain(|key, _| self.memberships.contains_key(key));

        let mut events_by_group = EventsByGroup::new();
        for ((_, group), received) in events_by_member {
            let expected = events_by_group.entry(group).or_insert_with(|| received.clone());
            assert_eq!(
                *expected, received,
                "sessions of {:?} received different events",
                self.node
            );
        }
        events_by_group
    }

    fn on_event(&mut self, key: &Key, event: GroupEvent) {
        let Some(membership) = self.memberships.get_mut(key) else {
            panic!("{key:?} is not a member, but receives {event:?}");
        };
        let me = Process { node: self.node, pid: membership.pid };
        match event {
            GroupEvent::Config(GroupConfig { members, left, joined, .. }) => {
                let has_left = !members.contains(&me);
                membership.on_change(me, members, left, joined);
                if has_left {
                    assert!(membership.leaving, "{key:?} left without a request");
                    assert!(
                        membership.undelivered.is_empty(),
                        "{key:?} left before it received its own messages"
                    );
                    self.memberships.remove(key);
                }
            }
            GroupEvent::Message(GroupMessage { sender, number, payload, .. }) => {
                membership.on_message(me, sender, number, payload);
            }
            _ => {}
        }
    }
}

impl Membership {
    fn new(pid: u32) -> Self {
        Self {
            pid,
            leaving: false,
            disconnected: false,
            members: None,
            next_numbers: BTreeMap::new(),
            undelivered: Vec::new(),
        }
    }

    fn is_active(&self) -> bool {
        !self.leaving && !self.disconnected
    }

    /// Checks a membership change, and adopts its members.
    fn on_change(
        &mut self,
        me: Process,
        members: Vec<Process>,
        left: Vec<(Process, Reason)>,
        joined: Vec<(Process, Reason)>,
    ) {
        // The change is consistent in itself.
        assert!(members.is_sorted_by(|a, b| a < b));
        assert!(left.is_sorted() && joined.is_sorted());
        assert!(left.is_empty() != joined.is_empty(), "processes either leave or join");
        let members: BTreeSet<_> = members.into_iter().collect();
        assert!(left.iter().all(|(process, _)| !members.contains(process)));
        assert!(joined.iter().all(|(process, _)| members.contains(process)));

        // It leads from the previous members to the new ones. A client's first event is its own
        // join.
        if let Some(previous) = &self.members {
            let mut expected = previous.clone();
            for (process, _) in &left {
                assert!(expected.remove(process), "{process:?} was not a member");
            }
            for (process, _) in &joined {
                assert!(expected.insert(*process), "{process:?} was already a member");
            }
            assert_eq!(members, expected);
        } else {
            assert_eq!(joined, [(me, Reason::Join)]);
        }

        // A process numbers its messages from 1. A process that appears because its node has joined
        // the view may have sent some before, so its next number is unknown.
        for (process, _) in left {
            self.next_numbers.remove(&process);
        }
        for (process, reason) in joined {
            if reason == Reason::Join {
                self.next_numbers.insert(process, 1);
            }
        }
        self.members = Some(members);
    }

    /// Checks that a message comes from a member, and follows its previous one without a gap
    /// (G-06).
    fn on_message(&mut self, me: Process, sender: Process, number: u64, payload: bytes::Bytes) {
        let is_member = self.members.as_ref().is_some_and(|members| members.contains(&sender));
        assert!(
            is_member,
            "{me:?} receives a message of {sender:?}, which is not in {:?}",
            self.members
        );

        let expected = self.next_numbers.insert(sender, number + 1).unwrap_or(number);
        assert_eq!(number, expected, "the number of a message of {sender:?}");
        if sender == me {
            assert_eq!(self.undelivered.remove(0), payload);
        }
    }
}

fn group_of(event: &GroupEvent) -> Option<GroupName> {
    match event {
        GroupEvent::Config(GroupConfig { group, .. })
        | GroupEvent::Message(GroupMessage { group, .. }) => Some(group.clone()),
        _ => None,
    }
}

/// Formats a change as `GROUP: [MEMBERS] -LEFT REASON +JOINED REASON`, and a message as
/// `GROUP: SENDER#NUMBER "TEXT"`.
fn format_event(event: &GroupEvent) -> String {
    match event {
        GroupEvent::Config(GroupConfig { group, members, left, joined }) => {
            let members: Vec<_> = members.iter().map(|process| format!("{process:?}")).collect();
            let mut text = format!("{group}: [{}]", members.join(" "));
            for (process, reason) in left {
                text += &format!(" -{process:?} {reason:?}");
            }
            for (process, reason) in joined {
                text += &format!(" +{process:?} {reason:?}");
            }
            text
        }
        GroupEvent::Message(GroupMessage { group, sender, number, payload, .. }) => {
            format!("{group}: {sender:?}#{number} \"{}\"", payload.escape_ascii())
        }
        GroupEvent::Refused(refused) => panic!("only the daemon sends {refused:?}"),
    }
}
