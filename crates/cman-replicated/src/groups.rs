//! Closed process groups, like those of corosync's CPG (`docs/spec/groups.md`).
//!
//! A group is a named set of processes on any nodes. Only its members can send to it, and they all
//! receive the same messages and membership changes in the same order.
//!
//! When a client asks to join, leave or send, its node multicasts an *operation*, which takes
//! effect on each node when it is delivered. So every node knows the members of every group. After
//! partitions have merged, each node reports its own members in a *snapshot*, and the member lists
//! are rebuilt from the snapshots.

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

/// All groups of the cluster, and the clients of this node that are in them.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Groups {
    me: NodeId,
    by_name: BTreeMap<GroupName, Group>,
    /// How many memberships each node has, by the operations that have been delivered.
    counts_by_node: BTreeMap<NodeId, usize>,
    /// How many memberships the clients of this node have, including joins that are not delivered
    /// yet.
    local_count: usize,
}

impl ReplicatedState {
    /// Returns the sorted members of a group, as of the last delivered message.
    #[must_use]
    pub fn members(&self, group: &GroupName) -> &[Process] {
        self.groups.by_name.get(group).map_or(&[], |group| &group.members)
    }

    /// Returns all groups that have members.
    pub fn groups(&self) -> impl Iterator<Item = (&GroupName, &[Process])> {
        let all = self.groups.by_name.iter().map(|(name, group)| (name, group.members.as_slice()));
        all.filter(|(_, members)| !members.is_empty())
    }

    /// Returns the group members whose nodes are not, or no longer, synchronized with this one.
    /// Such a member would stay for ever, because only its own node sends its leave. So tests check
    /// that there are none (G-03).
    pub fn stale_entries(&self) -> impl Iterator<Item = (&GroupName, Process)> {
        self.groups.memberships().filter(|(_, process)| !self.sync.is_synced_member(process.node))
    }
}

impl Groups {
    pub(crate) const fn new(me: NodeId) -> Self {
        Self { me, by_name: BTreeMap::new(), counts_by_node: BTreeMap::new(), local_count: 0 }
    }

    fn memberships(&self) -> impl Iterator<Item = (&GroupName, Process)> {
        let all = self.by_name.iter();
        all.flat_map(|(name, group)| group.members.iter().map(move |&process| (name, process)))
    }

    /// Returns the groups that any of these clients has joined and is not leaving, sorted by name.
    pub(crate) fn joined_by(&self, sessions: &[Session]) -> impl Iterator<Item = &GroupName> {
        let is_active_client = |local: &LocalMember| {
            !local.leaving && local.session.is_some_and(|session| sessions.contains(&session))
        };
        self.by_name
            .iter()
            .filter(move |(_, group)| group.local_members.iter().any(is_active_client))
            .map(|(name, _)| name)
    }

    /// Checks the request of a client, and multicasts its operation (G-13).
    ///
    /// A client may leave or send before its join has been delivered, because the operations of one
    /// node are delivered in the order in which it sent them.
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
                let local = self.active_membership(session, group)?;
                local.leaving = true;
                GroupOperation::Leave { group: Name(group.as_bytes()), pid: local.pid }
            }
            GroupRequest::Send { group, payload, .. } => {
                let local = self.active_membership(session, group)?;
                if payload.len() > GROUP_MESSAGE_MAX {
                    return Err(GroupError::TooLong { size: payload.len() });
                }
                local.sent += 1;
                GroupOperation::Message {
                    group: Name(group.as_bytes()),
                    pid: local.pid,
                    number: Varint(local.sent),
                    payload: Rest(payload),
                }
            }
        };

        // A *safe* message is delivered only when all nodes of the view have received it.
        let safe = matches!(request, GroupRequest::Send { safe: true, .. });
        out.multicast_as(&Message::Group(operation), safe);
        Ok(())
    }

    /// Records that a client is joining a group, unless the join must be refused.
    fn add_client(
        &mut self,
        session: Session,
        name: &GroupName,
        pid: u32,
    ) -> Result<(), GroupError> {
        if self.local_count >= MEMBERSHIPS_MAX {
            return Err(GroupError::TooManyMemberships { max: MEMBERSHIPS_MAX });
        }

        // Neither a session nor a process id may be in the group twice.
        let locals = &mut self.by_name.entry(name.clone()).or_default().local_members;
        let mut conflicts =
            locals.iter().filter(|local| local.session == Some(session) || local.pid == pid);
        if let Some(active) = conflicts.clone().find(|local| !local.leaving) {
            return Err(GroupError::AlreadyJoined { pid: active.pid, group: name.clone() });
        }
        if let Some(leaving) = conflicts.next() {
            return Err(GroupError::StillLeaving { pid: leaving.pid, group: name.clone() });
        }

        self.local_count += 1;
        locals.push(LocalMember { session: Some(session), pid, ..LocalMember::default() });
        Ok(())
    }

    /// Returns the membership of a client that has joined or is joining, and is not leaving.
    fn active_membership(
        &mut self,
        session: Session,
        name: &GroupName,
    ) -> Result<&mut LocalMember, GroupError> {
        let local = self.by_name.get_mut(name).and_then(|group| group.local_member(session));
        local
            .filter(|local| !local.leaving)
            .ok_or_else(|| GroupError::NotJoined { group: name.clone() })
    }

    /// Handles the disconnect of a client. Its process is reported as dead in each group that it
    /// was not already leaving (G-18).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        for (name, group) in &mut self.by_name {
            let Some(local) = group.local_member(session) else { continue };
            local.session = None;
            if !local.leaving {
                local.leaving = true;
                let died = GroupOperation::Died { group: Name(name.as_bytes()), pid: local.pid };
                out.multicast(&Message::Group(died));
            }
            group.update_listeners();
        }
    }

    /// Applies a delivered operation. `delivered` is the buffer from which it was parsed, and lets
    /// a payload be passed on without a copy.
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

    /// Adds a member (G-04). A join that is repeated or exceeds the node's limit is ignored,
    /// although no correct node sends one.
    fn join(&mut self, name: Name<'_>, process: Process, out: &mut Outbox) {
        let Ok(name) = GroupName::new(name.0) else { return };
        let count = self.counts_by_node.entry(process.node).or_default();
        if *count >= MEMBERSHIPS_MAX {
            return;
        }

        let group = self.by_name.entry(name.clone()).or_default();
        let Err(index) = group.members.binary_search(&process) else { return };
        group.members.insert(index, process);
        *count += 1;

        // A local client becomes a listener first, so that it receives its own join.
        if process.node == self.me
            && let Some(local) =
                group.local_members.iter_mut().find(|local| local.pid == process.pid)
        {
            local.joined = true;
            group.update_listeners();
        }
        group.notify_change(&name, Reason::Join, &[process], out);
    }

    /// Removes a member that has left or died (G-04).
    fn remove(&mut self, name: Name<'_>, process: Process, reason: Reason, out: &mut Outbox) {
        let Ok(name) = GroupName::new(name.0) else { return };
        let Some(group) = self.by_name.get_mut(&name) else { return };
        let Ok(index) = group.members.binary_search(&process) else { return };

        // A local client stops being a listener only afterwards, so that it receives its own leave.
        group.members.remove(index);
        group.notify_change(&name, reason, &[process], out);

        self.counts_by_node.entry(process.node).and_modify(|count| *count -= 1);
        if process.node == self.me {
            let removed = group.local_members.extract_if(.., |local| local.pid == process.pid);
            self.local_count -= removed.count();
            group.update_listeners();
        }
        if group.is_empty() {
            self.by_name.remove(&name);
        }
    }

    /// Removes the processes of all nodes but the `kept` ones, which are still with this node. Each
    /// group reports them in a single event (G-10).
    pub(crate) fn on_nodes_lost(&mut self, kept: &NodeSet, out: &mut Outbox) {
        for (name, group) in &mut self.by_name {
            let lost: Vec<_> =
                group.members.extract_if(.., |process| !kept.contains(process.node)).collect();
            group.notify_change(name, Reason::NodeDown, &lost, out);
        }
        self.prune_and_recount();
    }

    /// Returns the memberships of the processes on this node.
    pub(crate) fn snapshot(&self) -> Vec<Membership> {
        let own = self.memberships().filter(|(_, process)| process.node == self.me);
        own.map(|(name, process)| Membership { group: name.clone(), pid: process.pid }).collect()
    }

    /// Replaces the members of all groups with those in the snapshots of the nodes (G-11).
    pub(crate) fn on_synced(&mut self, snapshots: &AllSnapshots, out: &mut Outbox) {
        // The nodes are in ascending order, and so are the processes of each node. So the lists
        // come out sorted.
        let mut reported: BTreeMap<&GroupName, Vec<Process>> = BTreeMap::new();
        for (&node, snapshot) in snapshots {
            for Membership { group, pid } in &snapshot.groups {
                reported.entry(group).or_default().push(Process { node, pid: *pid });
            }
        }

        for &name in reported.keys() {
            self.by_name.entry(name.clone()).or_default();
        }
        for (name, group) in &mut self.by_name {
            group.replace_members(name, reported.remove(name).unwrap_or_default(), out);
        }
        self.prune_and_recount();
    }

    /// Removes empty groups, and counts the memberships of each node anew.
    fn prune_and_recount(&mut self) {
        self.by_name.retain(|_, group| !group.is_empty());
        self.counts_by_node.clear();
        for process in self.by_name.values().flat_map(|group| &group.members) {
            *self.counts_by_node.entry(process.node).or_default() += 1;
        }
    }
}
