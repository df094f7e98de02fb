//! The replicated state of all groups: handles operations, lost nodes and syncs.

use super::{
    GroupEvent, GroupMessage,
    group::{Group, with_reason},
    operation::{MEMBERSHIPS_MAX, Membership, Operation},
};
use crate::{output::Output, service::Service};
use bytes::Bytes;
use cman_types::{
    GroupName, MemberId, NodeId, Process,
    group::{GROUP_MESSAGE_MAX, Reason},
};
use std::collections::{BTreeMap, VecDeque};

/// All groups. The members are the same at all synchronized nodes; the clients are those of this
/// node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Groups {
    pub(super) me: NodeId,
    pub(super) groups: BTreeMap<GroupName, Group>,
    /// How many memberships each node has.
    counts: BTreeMap<NodeId, usize>,
    /// How many memberships the clients of this node have or requested.
    pub(super) own: usize,
}

impl Groups {
    pub(crate) const fn new(me: MemberId) -> Self {
        Self { me: me.node, groups: BTreeMap::new(), counts: BTreeMap::new(), own: 0 }
    }

    pub(crate) fn members(&self, group: &GroupName) -> &[Process] {
        self.groups.get(group).map_or(&[], |group| &group.members)
    }

    /// Groups with members.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&GroupName, &[Process])> {
        let with_members = self.groups.iter().filter(|(_, group)| !group.members.is_empty());
        with_members.map(|(name, group)| (name, group.members.as_slice()))
    }

    /// Adds a member (G-04). A repeated join is ignored; no correct node sends one.
    fn join(&mut self, name: &[u8], process: Process, out: &mut VecDeque<Output>) {
        let count = self.counts.entry(process.node).or_default();
        if *count >= MEMBERSHIPS_MAX {
            return;
        }
        let Ok(name) = GroupName::new(name) else { return };
        let group = self.groups.entry(name.clone()).or_default();
        if !group.insert(process) {
            return;
        }
        *count += 1;
        if process.node == self.me
            && let Some(local) = group.local_with(process.pid)
        {
            local.joined = true;
            group.update_listeners();
        }
        group.notify_change(&name, Vec::new(), with_reason(Reason::Join, [process]), out);
    }

    /// Removes a member (G-05). It receives the event as well if it still exists.
    fn remove_member(
        &mut self,
        name: &[u8],
        process: Process,
        reason: Reason,
        out: &mut VecDeque<Output>,
    ) {
        let Some((name, _)) = self.groups.get_key_value(name) else { return };
        let name = name.clone();
        let Some(group) = self.groups.get_mut(&name) else { return };
        if !group.remove(process) {
            return;
        }
        group.notify_change(&name, with_reason(reason, [process]), Vec::new(), out);
        if let Some(count) = self.counts.get_mut(&process.node) {
            *count -= 1;
        }
        if process.node == self.me {
            let before = group.local_members.len();
            group.local_members.retain(|local| local.pid != process.pid);
            self.own -= before - group.local_members.len();
            group.update_listeners();
        }
        if group.is_empty() {
            self.groups.remove(&name);
        }
    }

    /// The group that receives a message of this process, which must be a member (G-06). `None` if
    /// no client of this node is in it.
    fn receiving(&self, name: &[u8], sender: Process) -> Option<(&GroupName, &Group)> {
        let found = self.groups.get_key_value(name);
        found.filter(|(_, group)| group.has_listeners() && group.has(sender))
    }

    /// Removes empty groups and updates the counts after a large change.
    fn remove_empty(&mut self) {
        self.groups.retain(|_, group| !group.is_empty());
        self.counts.clear();
        for one in self.groups.values().flat_map(|group| &group.members) {
            *self.counts.entry(one.node).or_default() += 1;
        }
    }
}

impl Service for Groups {
    type Operation<'a> = Operation<'a>;

    type Snapshot = Vec<Membership>;

    fn snapshot(&self) -> Vec<Membership> {
        let own = |(name, members): (&GroupName, &[Process])| {
            let own = members.iter().filter(|one| one.node == self.me);
            own.map(|one| Membership { group: name.clone(), pid: one.pid }).collect::<Vec<_>>()
        };
        self.all().flat_map(own).collect()
    }

    /// Sends one event for each group about all processes of all lost nodes (G-10).
    fn on_nodes_lost(&mut self, kept: &[NodeId], out: &mut VecDeque<Output>) {
        for (name, group) in &mut self.groups {
            let is_kept = |one: &Process| kept.binary_search(&one.node).is_ok();
            let lost: Vec<_> = group.members.extract_if(.., |one| !is_kept(one)).collect();
            if !lost.is_empty() {
                group.notify_change(name, with_reason(Reason::NodeDown, lost), Vec::new(), out);
            }
        }
        self.remove_empty();
    }

    /// The snapshots of the nodes replace the members of all groups (G-11).
    fn on_synced(
        &mut self,
        snapshots: BTreeMap<NodeId, Vec<Membership>>,
        out: &mut VecDeque<Output>,
    ) {
        let mut reported: BTreeMap<GroupName, Vec<Process>> = BTreeMap::new();
        // Nodes are in ascending order, and so are the processes of each: the members are sorted.
        for (node, snapshot) in snapshots {
            for Membership { group, pid } in snapshot {
                reported.entry(group).or_default().push(Process { node, pid });
            }
        }
        for name in reported.keys() {
            if !self.groups.contains_key(name) {
                self.groups.insert(name.clone(), Group::default());
            }
        }
        for (name, group) in &mut self.groups {
            let members = reported.remove(name).unwrap_or_default();
            group.replace_members(name, members, out);
        }
        self.remove_empty();
    }

    fn on_operation(
        &mut self,
        sender: MemberId,
        operation: Operation<'_>,
        delivered: &Bytes,
        out: &mut VecDeque<Output>,
    ) {
        let process = |pid| Process { node: sender.node, pid };
        match operation {
            Operation::Join { group, pid } => self.join(group.0, process(pid), out),
            Operation::Leave { group, pid } => {
                self.remove_member(group.0, process(pid), Reason::Leave, out);
            }
            Operation::Died { group, pid } => {
                self.remove_member(group.0, process(pid), Reason::ProcessDown, out);
            }
            Operation::Message { group, pid, number, payload } => {
                let Some((name, group)) = self.receiving(group.0, process(pid)) else { return };
                if payload.0.len() > GROUP_MESSAGE_MAX {
                    return;
                }
                let message = GroupMessage {
                    group: name.clone(),
                    sender: process(pid),
                    incarnation: sender.incarnation,
                    number: number.0,
                    payload: delivered.slice_ref(payload.0),
                };
                group.notify(GroupEvent::Message(message), out);
            }
        }
    }
}
