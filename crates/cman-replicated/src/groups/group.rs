//! One process group: its members on all nodes, and the clients of this node that are among them.
//!
//! Joins and leaves are multicast, and change the member list only when they are delivered. Local
//! clients are tracked separately, because the node must know of them from their request on.

use super::{GroupConfig, GroupEvent};
use crate::output::{Outbox, Output, Session};
use cman_types::{GroupName, Process, group::Reason};
use std::sync::Arc;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Group {
    /// The members on all nodes, sorted and without duplicates (G-01).
    pub(crate) members: Vec<Process>,
    /// The clients of this node, in the order of their joins. There are few, so a list will do.
    pub(crate) local_members: Vec<LocalMember>,
    /// The clients that receive events: those whose join has been delivered and that are still
    /// connected (G-07). The list is cached, as it goes out with every event.
    listeners: Arc<[Session]>,
}

/// The membership of a client of this node. It lasts from the request to join until the client's
/// leave or death has been delivered.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct LocalMember {
    /// `None` once the client has disconnected.
    pub(crate) session: Option<Session>,
    pub(crate) pid: u32,
    /// Whether the join has been delivered.
    pub(crate) joined: bool,
    /// Whether the leave or the death has been sent.
    pub(crate) leaving: bool,
    /// The number of the last message that the client has sent (G-06).
    pub(crate) sent: u64,
}

impl Group {
    /// Whether a message from `process` has to be passed on. That needs a local listener, and the
    /// sender must be a member (G-06).
    pub(crate) fn receives_from(&self, process: Process) -> bool {
        !self.listeners.is_empty() && self.members.binary_search(&process).is_ok()
    }

    /// Whether the group has no members and no client is joining.
    pub(crate) const fn is_empty(&self) -> bool {
        self.members.is_empty() && self.local_members.is_empty()
    }

    pub(crate) fn local_member(&mut self, session: Session) -> Option<&mut LocalMember> {
        self.local_members.iter_mut().find(|local| local.session == Some(session))
    }

    /// Replaces the members with the sorted list that the nodes have `reported` after a merge
    /// (G-11).
    ///
    /// A known member that is missing from that list counts as dead, and gets an event of its own.
    /// The new members have come with their nodes, and are announced together in one event.
    pub(crate) fn replace_members(
        &mut self,
        name: &GroupName,
        reported: Vec<Process>,
        out: &mut Outbox,
    ) {
        for dead in without(&self.members, &reported) {
            self.members.retain(|member| *member != dead);
            self.notify_change(name, Reason::ProcessDown, &[dead], out);
        }

        let added = without(&reported, &self.members);
        self.members = reported;
        self.notify_change(name, Reason::NodeUp, &added, out);
    }

    /// Rebuilds `listeners`. Call this when a local client has joined, left or disconnected.
    pub(crate) fn update_listeners(&mut self) {
        let joined = self.local_members.iter().filter(|local| local.joined);
        self.listeners = joined.filter_map(|local| local.session).collect();
    }

    /// Notifies the clients of this node that these processes joined or left, if there are any.
    pub(crate) fn notify_change(
        &self,
        name: &GroupName,
        reason: Reason,
        processes: &[Process],
        out: &mut Outbox,
    ) {
        if self.listeners.is_empty() || processes.is_empty() {
            return;
        }

        let changed = processes.iter().map(|&process| (process, reason)).collect();
        let (left, joined) = match reason {
            Reason::Join | Reason::NodeUp => (Vec::new(), changed),
            Reason::Leave | Reason::NodeDown | Reason::ProcessDown => (changed, Vec::new()),
        };
        let change =
            GroupConfig { group: name.clone(), members: self.members.clone(), left, joined };
        self.notify(GroupEvent::Config(change), out);
    }

    /// Sends an event to the clients of this node.
    pub(crate) fn notify(&self, event: GroupEvent, out: &mut Outbox) {
        out.push(Output::Group { listeners: self.listeners.clone(), event });
    }
}

/// Returns the `processes` that are not in `others`, which must be sorted.
fn without(processes: &[Process], others: &[Process]) -> Vec<Process> {
    processes.iter().copied().filter(|process| others.binary_search(process).is_err()).collect()
}
