//! One group: all its members, and which of them are clients of this node.

use super::{GroupConfig, GroupEvent};
use crate::output::{Outbox, Output, Session};
use cman_types::{GroupName, Process, group::Reason};
use std::sync::Arc;

/// One group.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Group {
    /// Sorted, each once (G-01).
    pub(crate) members: Vec<Process>,
    /// The members that are clients of this node, in the order of their joins. There are few.
    pub(crate) local_members: Vec<LocalMember>,
    /// The clients that receive events (G-07): see [`Group::update_listeners`].
    listeners: Arc<[Session]>,
}

/// The membership of a client of this node. It lasts from the request to join until the end of the
/// membership was delivered. Operations are delivered in the order of the requests.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct LocalMember {
    /// `None` once the client is gone.
    pub(crate) session: Option<Session>,
    pub(crate) pid: u32,
    /// Whether the join was delivered.
    pub(crate) joined: bool,
    /// Whether the end of the membership was sent.
    pub(crate) leaving: bool,
    /// The number of the last message that it sent (G-06).
    pub(crate) sent: u64,
}

impl Group {
    /// Whether a client of this node receives the messages of a process, which must be a member
    /// (G-06).
    pub(crate) fn receives_from(&self, process: Process) -> bool {
        !self.listeners.is_empty() && self.members.binary_search(&process).is_ok()
    }

    /// Whether the group has no members and no client is joining.
    pub(crate) const fn is_empty(&self) -> bool {
        self.members.is_empty() && self.local_members.is_empty()
    }

    pub(crate) fn local_of(&mut self, session: Session) -> Option<&mut LocalMember> {
        self.local_members.iter_mut().find(|local| local.session == Some(session))
    }

    /// Replaces the members by those of the snapshots, sorted (G-11). Known members that are
    /// missing there have died unnoticed and are reported one by one. All new ones joined with
    /// their nodes and are reported together.
    pub(crate) fn replace_members(
        &mut self,
        name: &GroupName,
        new: Vec<Process>,
        out: &mut Outbox,
    ) {
        for gone in without(&self.members, &new) {
            self.members.retain(|one| *one != gone);
            self.notify_change(name, Reason::ProcessDown, &[gone], out);
        }
        let came = without(&new, &self.members);
        self.members = new;
        self.notify_change(name, Reason::NodeUp, &came, out);
    }

    /// Updates the clients that receive events. Call it when a client has joined or is gone.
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
        let (group, members) = (name.clone(), self.members.clone());
        self.notify(GroupEvent::Config(GroupConfig { group, members, left, joined }), out);
    }

    /// Sends an event to the clients of this node.
    pub(crate) fn notify(&self, event: GroupEvent, out: &mut Outbox) {
        out.push(Output::Group { listeners: self.listeners.clone(), event });
    }
}

/// The processes that are not among the sorted `others`.
fn without(processes: &[Process], others: &[Process]) -> Vec<Process> {
    processes.iter().copied().filter(|one| others.binary_search(one).is_err()).collect()
}
