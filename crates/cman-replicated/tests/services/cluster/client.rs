//! The clients of a node: their requests, and checks of the events that they receive.

use cman_replicated::{
    GroupConfig, GroupError, GroupEvent, GroupMessage, GroupName, GroupRequest, Process, Reason,
    Session,
};
use cman_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// A membership as the client sees it.
#[derive(Debug, Clone)]
struct Membership {
    pid: u32,
    leaving: bool,
    gone: bool,
    /// None until the first event.
    members: Option<BTreeSet<Process>>,
    /// The next number expected of a sender, where it is known.
    next: BTreeMap<Process, u64>,
    /// Messages that were sent, and not received yet.
    undelivered: Vec<bytes::Bytes>,
}

type Key = (Session, GroupName);

/// The events of a group, for each of its sessions that was a member before and after.
pub(crate) type Lists = BTreeMap<GroupName, Vec<GroupEvent>>;

#[derive(Debug)]
pub(crate) struct Clients {
    node: NodeId,
    memberships: BTreeMap<Key, Membership>,
    received: BTreeMap<Session, Vec<String>>,
}

impl Clients {
    pub(crate) fn new(node: NodeId) -> Self {
        Self { node, memberships: BTreeMap::new(), received: BTreeMap::new() }
    }

    /// Checks whether a request was rightly accepted or refused.
    pub(crate) fn check_result(
        &mut self,
        session: Session,
        request: GroupRequest,
        result: &Result<(), GroupError>,
    ) {
        match request {
            GroupRequest::Join { group, pid } => {
                let pid_in_use = |(s, g): &Key, m: &Membership| {
                    *g == group && !m.gone && (m.pid == pid || *s == session)
                };
                let taken = self.memberships.iter().any(|(key, m)| pid_in_use(key, m));
                let ends = |(_, g): &Key, m: &Membership| *g == group && m.gone && m.pid == pid;
                let ending = self.memberships.iter().any(|(key, m)| ends(key, m));
                assert!(result.is_err() || !taken, "{session:?} joins {group:?} as {pid}");
                assert!(result.is_ok() || taken || ending, "{session:?}: {result:?}");
                if result.is_ok() {
                    self.memberships.retain(|key, m| !ends(key, m));
                    self.memberships.insert((session, group), Membership::new(pid));
                }
            }
            GroupRequest::Leave { group } => {
                let membership = self.staying(session, &group);
                assert_eq!(result.is_ok(), membership.is_some(), "{session:?} leaves {group:?}");
                if let Some(membership) = membership {
                    membership.leaving = true;
                }
            }
            GroupRequest::Send { group, payload, .. } => {
                let membership = self.staying(session, &group);
                assert_eq!(result.is_ok(), membership.is_some(), "{session:?} sends to {group:?}");
                if let Some(membership) = membership {
                    membership.undelivered.push(payload);
                }
            }
        }
    }

    fn staying(&mut self, session: Session, group: &GroupName) -> Option<&mut Membership> {
        self.memberships
            .get_mut(&(session, group.clone()))
            .filter(|membership| !membership.leaving && !membership.gone)
    }

    pub(crate) fn closed(&mut self, session: Session) {
        for ((listed, _), membership) in &mut self.memberships {
            if *listed == session {
                membership.gone = true;
            }
        }
    }

    /// Clients that requested to join, and neither left nor disconnected.
    pub(crate) fn memberships(&self) -> impl Iterator<Item = (GroupName, Process)> {
        let stays = self.memberships.iter().filter(|(_, m)| !m.leaving && !m.gone);
        stays.map(|((_, g), m)| (g.clone(), Process { node: self.node, pid: m.pid }))
    }

    pub(crate) fn check_settled(&self) {
        for (key, membership) in &self.memberships {
            assert!(membership.gone || !membership.leaving, "{key:?} never left");
            assert!(membership.gone || membership.undelivered.is_empty(), "{key:?} not received");
        }
    }

    pub(crate) fn take(&mut self, session: Session) -> Vec<String> {
        self.received.remove(&session).unwrap_or_default()
    }

    /// Records these events of the sessions. Returns, for each group, the events of its members
    /// before and after. They must all be equal.
    pub(crate) fn received(&mut self, events: Vec<(Session, GroupEvent)>) -> Lists {
        let mut events_of: BTreeMap<Key, Vec<GroupEvent>> = self
            .memberships
            .iter()
            .filter(|(_, m)| !m.gone && m.members.is_some())
            .map(|(key, _)| (key.clone(), Vec::new()))
            .collect();
        for (session, event) in events {
            self.received.entry(session).or_default().push(short(&event));
            let Some(group) = group_of(&event) else { continue };
            let key = (session, group);
            if let Some(list) = events_of.get_mut(&key) {
                list.push(event.clone());
            }
            self.store(&key, event);
        }
        events_of.retain(|key, _| self.memberships.contains_key(key));
        let mut lists = Lists::new();
        for ((_, group), list) in events_of {
            let first = lists.entry(group).or_insert_with(|| list.clone());
            assert_eq!(*first, list, "sessions of {:?} received different events", self.node);
        }
        lists
    }

    fn store(&mut self, key: &Key, event: GroupEvent) {
        let membership = self.memberships.get_mut(key);
        let membership = membership.unwrap_or_else(|| panic!("{key:?} receives {event:?}"));
        let me = Process { node: self.node, pid: membership.pid };
        match event {
            GroupEvent::Config(GroupConfig { members, left, joined, .. }) => {
                membership.config(me, members, left, joined);
                if membership.members.as_ref().is_some_and(|members| !members.contains(&me)) {
                    assert!(membership.leaving, "{key:?} left without a request");
                    assert!(
                        membership.undelivered.is_empty(),
                        "{key:?} left before it received its own join"
                    );
                    self.memberships.remove(key);
                }
            }
            GroupEvent::Message(GroupMessage { sender, number, payload, .. }) => {
                membership.message(me, sender, number, payload);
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
            gone: false,
            members: None,
            next: BTreeMap::new(),
            undelivered: Vec::new(),
        }
    }

    /// cpg.md: the members are the previous ones, without those that left, with those that joined,
    /// sorted.
    fn config(
        &mut self,
        me: Process,
        list: Vec<Process>,
        left: Vec<(Process, Reason)>,
        joined: Vec<(Process, Reason)>,
    ) {
        assert!(list.is_sorted_by(|a, b| a < b));
        assert!(left.is_sorted() && joined.is_sorted());
        assert!(left.is_empty() != joined.is_empty(), "one cause at a time");
        let members: BTreeSet<_> = list.into_iter().collect();
        assert!(left.iter().all(|(listed, _)| !members.contains(listed)));
        assert!(joined.iter().all(|(listed, _)| members.contains(listed)));
        if let Some(before) = &self.members {
            let mut expected = before.clone();
            left.iter()
                .for_each(|(listed, _)| assert!(expected.remove(listed), "{listed:?} was not in"));
            joined
                .iter()
                .for_each(|(listed, _)| assert!(expected.insert(*listed), "{listed:?} was in"));
            assert_eq!(members, expected);
        } else {
            // The joiner's first event lists it, and only it, as joined.
            assert_eq!(joined, [(me, Reason::Join)]);
        }
        for (listed, _) in left {
            self.next.remove(&listed);
        }
        for (listed, reason) in joined {
            if reason == Reason::Join {
                self.next.insert(listed, 1);
            }
        }
        self.members = Some(members);
    }

    /// G-06.
    fn message(&mut self, me: Process, sender: Process, number: u64, payload: bytes::Bytes) {
        let is_in = self.members.as_ref().is_some_and(|members| members.contains(&sender));
        assert!(
            is_in,
            "{me:?} receives a message of {sender:?}, which is not in {:?}",
            self.members
        );
        let next = self.next.insert(sender, number + 1).unwrap_or(number);
        assert_eq!(number, next, "the number of a message of {sender:?}");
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

/// An event in one line: `GROUP: [MEMBERS] -LEFT REASON +JOINED REASON`, or
/// `GROUP: SENDER#NUMBER "TEXT"`.
pub(crate) fn short(event: &GroupEvent) -> String {
    let list = |list: &[Process]| {
        let each: Vec<_> = list.iter().map(|listed| format!("{listed:?}")).collect();
        each.join(" ")
    };
    match event {
        GroupEvent::Config(GroupConfig { group, members, left, joined }) => {
            let mut text = format!("{group}: [{}]", list(members));
            for (listed, reason) in left {
                text += &format!(" -{listed:?} {reason:?}");
            }
            for (listed, reason) in joined {
                text += &format!(" +{listed:?} {reason:?}");
            }
            text
        }
        GroupEvent::Message(GroupMessage { group, sender, number, payload, .. }) => {
            format!("{group}: {sender:?}#{number} \"{}\"", payload.escape_ascii())
        }
        GroupEvent::Refused(refused) => panic!("only the daemon sends {refused:?}"),
    }
}
