//! Closed process groups: processes join and leave; all members of a group receive all messages and
//! membership changes in the same order. Specified in `docs/spec/groups.md`.

mod group;
mod request;

pub use cman_ipc::{GroupConfig, GroupEvent, GroupMessage};
pub use request::{GroupError, GroupRequest};

use crate::{
    ReplicatedState,
    message::{AllSnapshots, GroupOperation, MEMBERSHIPS_MAX, Membership, Message},
    output::{Outbox, Session},
};
use bytes::Bytes;
use cman_types::{
    GroupName, MemberId, NodeId, NodeSet, Process,
    group::{GROUP_MESSAGE_MAX, Reason},
};
use cman_wire::field::{Name, Rest, Varint};
use group::{Group, LocalMember};
use std::collections::BTreeMap;

/// All groups. The members are the same at all synchronized nodes; the clients are those of this
/// node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Groups {
    me: NodeId,
    by_name: BTreeMap<GroupName, Group>,
    /// How many memberships each node has.
    counts: BTreeMap<NodeId, usize>,
    /// How many memberships the clients of this node have or requested.
    own: usize,
}

impl ReplicatedState {
    /// The members of any group, sorted, as of the last delivered message.
    #[must_use]
    pub fn members(&self, group: &GroupName) -> &[Process] {
        self.groups.by_name.get(group).map_or(&[], |group| &group.members)
    }

    /// All groups with members.
    pub fn groups(&self) -> impl Iterator<Item = (&GroupName, &[Process])> {
        let all = self.groups.by_name.iter().map(|(name, group)| (name, group.members.as_slice()));
        all.filter(|(_, members)| !members.is_empty())
    }

    /// Group members on nodes that are not synchronized members of the view; always empty (G-03).
    /// For checkers.
    pub fn stale_entries(&self) -> impl Iterator<Item = (&GroupName, Process)> {
        self.groups.memberships().filter(|(_, one)| !self.sync.is_synced_member(one.node))
    }
}

impl Groups {
    pub(crate) const fn new(me: NodeId) -> Self {
        Self { me, by_name: BTreeMap::new(), counts: BTreeMap::new(), own: 0 }
    }

    fn memberships(&self) -> impl Iterator<Item = (&GroupName, Process)> {
        let all = self.by_name.iter();
        all.flat_map(|(name, group)| group.members.iter().map(move |&one| (name, one)))
    }

    /// The groups that any of these clients has joined and is not leaving, sorted.
    pub(crate) fn joined_by(&self, sessions: &[Session]) -> impl Iterator<Item = &GroupName> {
        let is_among = |local: &LocalMember| {
            !local.leaving && local.session.is_some_and(|session| sessions.contains(&session))
        };
        let groups = self.by_name.iter();
        groups
            .filter(move |(_, group)| group.local_members.iter().any(is_among))
            .map(|(name, _)| name)
    }

    /// Sends the operation of an accepted request (G-13). A client can leave or send before its
    /// join was delivered, since these operations follow it.
    pub(crate) fn on_client(
        &mut self,
        session: Session,
        request: &GroupRequest,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        let operation = match request {
            GroupRequest::Join { group, pid } => {
                self.add_client(session, group, *pid)?;
                GroupOperation::Join { group: Name(group.as_bytes()), pid: *pid }
            }
            GroupRequest::Leave { group } => {
                let local = self.staying(session, group)?;
                local.leaving = true;
                GroupOperation::Leave { group: Name(group.as_bytes()), pid: local.pid }
            }
            GroupRequest::Send { group, payload, .. } => {
                let local = self.staying(session, group)?;
                if payload.len() > GROUP_MESSAGE_MAX {
                    return Err(GroupError::TooLong { size: payload.len() });
                }
                local.sent += 1;
                let (group, number) = (Name(group.as_bytes()), Varint(local.sent));
                GroupOperation::Message { group, pid: local.pid, number, payload: Rest(payload) }
            }
        };
        let safe = matches!(request, GroupRequest::Send { safe: true, .. });
        out.multicast_as(&Message::Group(operation), safe);
        Ok(())
    }

    fn add_client(
        &mut self,
        session: Session,
        name: &GroupName,
        pid: u32,
    ) -> Result<(), GroupError> {
        if self.own >= MEMBERSHIPS_MAX {
            return Err(GroupError::TooManyMemberships { max: MEMBERSHIPS_MAX });
        }
        let locals = &mut self.by_name.entry(name.clone()).or_default().local_members;
        let mut same = locals.iter().filter(|it| it.session == Some(session) || it.pid == pid);
        if let Some(stays) = same.clone().find(|local| !local.leaving) {
            return Err(GroupError::AlreadyJoined { pid: stays.pid, group: name.clone() });
        }
        if let Some(leaves) = same.next() {
            return Err(GroupError::StillLeaving { pid: leaves.pid, group: name.clone() });
        }
        self.own += 1;
        locals.push(LocalMember { session: Some(session), pid, ..LocalMember::default() });
        Ok(())
    }

    /// The membership of a client that has joined or is joining, and is not leaving.
    fn staying(
        &mut self,
        client: Session,
        name: &GroupName,
    ) -> Result<&mut LocalMember, GroupError> {
        let local = self.by_name.get_mut(name).and_then(|group| group.local_of(client));
        local.filter(|it| !it.leaving).ok_or_else(|| GroupError::NotJoined { group: name.clone() })
    }

    /// Reports a dead process for each membership that was not ending (G-18).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        for (name, group) in &mut self.by_name {
            let Some(local) = group.local_of(session) else { continue };
            local.session = None;
            if !core::mem::replace(&mut local.leaving, true) {
                let died = GroupOperation::Died { group: Name(name.as_bytes()), pid: local.pid };
                out.multicast(&Message::Group(died));
            }
            group.update_listeners();
        }
    }

    /// Applies an operation, which borrows from the `delivered` message.
    pub(crate) fn on_operation(
        &mut self,
        sender: MemberId,
        operation: GroupOperation<'_>,
        delivered: &Bytes,
        out: &mut Outbox,
    ) {
        let process = |pid| Process { node: sender.node, pid };
        match operation {
            GroupOperation::Join { group, pid } => self.join(group, process(pid), out),
            GroupOperation::Leave { group, pid } => {
                self.remove(group, process(pid), Reason::Leave, out);
            }
            GroupOperation::Died { group, pid } => {
                self.remove(group, process(pid), Reason::ProcessDown, out);
            }
            GroupOperation::Message { group, pid, number, payload: Rest(payload) } => {
                let Some((name, group)) = self.by_name.get_key_value(group.0) else { return };
                if group.receives_from(process(pid)) && payload.len() <= GROUP_MESSAGE_MAX {
                    let message = GroupMessage {
                        group: name.clone(),
                        sender: process(pid),
                        incarnation: sender.incarnation,
                        number: number.0,
                        payload: delivered.slice_ref(payload),
                    };
                    group.notify(GroupEvent::Message(message), out);
                }
            }
        }
    }

    /// Adds a member (G-04). A repeated join is ignored; no correct node sends one.
    fn join(&mut self, name: Name<'_>, process: Process, out: &mut Outbox) {
        let Ok(name) = GroupName::new(name.0) else { return };
        let count = self.counts.entry(process.node).or_default();
        if *count >= MEMBERSHIPS_MAX {
            return;
        }
        let group = self.by_name.entry(name.clone()).or_default();
        let Err(at) = group.members.binary_search(&process) else { return };
        group.members.insert(at, process);
        *count += 1;
        if process.node == self.me
            && let Some(local) = group.local_members.iter_mut().find(|it| it.pid == process.pid)
        {
            local.joined = true;
            group.update_listeners();
        }
        group.notify_change(&name, Reason::Join, &[process], out);
    }

    /// Removes a member (G-04). It receives the event as well if it still exists.
    fn remove(&mut self, name: Name<'_>, process: Process, reason: Reason, out: &mut Outbox) {
        let Ok(name) = GroupName::new(name.0) else { return };
        let Some(group) = self.by_name.get_mut(&name) else { return };
        let Ok(at) = group.members.binary_search(&process) else { return };
        group.members.remove(at);
        group.notify_change(&name, reason, &[process], out);
        self.counts.entry(process.node).and_modify(|count| *count -= 1);
        if process.node == self.me {
            self.own -= group.local_members.extract_if(.., |it| it.pid == process.pid).count();
            group.update_listeners();
        }
        if group.is_empty() {
            self.by_name.remove(&name);
        }
    }

    /// Sends one event for each group about all processes of all lost nodes (G-10).
    pub(crate) fn on_nodes_lost(&mut self, kept: &NodeSet, out: &mut Outbox) {
        for (name, group) in &mut self.by_name {
            let lost: Vec<_> = group.members.extract_if(.., |it| !kept.contains(it.node)).collect();
            group.notify_change(name, Reason::NodeDown, &lost, out);
        }
        self.remove_empty();
    }

    pub(crate) fn snapshot(&self) -> Vec<Membership> {
        let own = self.memberships().filter(|(_, one)| one.node == self.me);
        own.map(|(name, one)| Membership { group: name.clone(), pid: one.pid }).collect()
    }

    /// The snapshots of the nodes replace the members of all groups (G-11).
    pub(crate) fn on_synced(&mut self, all: &AllSnapshots, out: &mut Outbox) {
        let mut reported: BTreeMap<&GroupName, Vec<Process>> = BTreeMap::new();
        // Nodes are in ascending order, and so are the processes of each: the members are sorted.
        for (&node, snapshots) in all {
            for Membership { group, pid } in &snapshots.groups {
                reported.entry(group).or_default().push(Process { node, pid: *pid });
            }
        }
        for &name in reported.keys() {
            self.by_name.entry(name.clone()).or_default();
        }
        for (name, group) in &mut self.by_name {
            group.replace_members(name, reported.remove(name).unwrap_or_default(), out);
        }
        self.remove_empty();
    }

    /// Removes empty groups and updates the counts after a large change.
    fn remove_empty(&mut self) {
        self.by_name.retain(|_, group| !group.is_empty());
        self.counts.clear();
        for one in self.by_name.values().flat_map(|group| &group.members) {
            *self.counts.entry(one.node).or_default() += 1;
        }
    }
}
