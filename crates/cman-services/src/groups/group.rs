//! One group: all its members, and which of them are clients of this node.

use super::{GroupConfig, GroupEvent};
use crate::output::{Output, Session};
use cman_types::{GroupName, Process, group::Reason};
use std::{collections::VecDeque, sync::Arc};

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
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LocalMember {
    /// `None` once the client is gone.
    pub(crate) session: Option<Session>,
    pub(crate) pid: u32,
    /// Whether the join was delivered.
    pub(crate) joined: bool,
    /// Whether the end of the membership was sent.
    pub(crate) leaving: bool,
    /// The number of the last message that it sent (G-09).
    pub(crate) sent: u64,
}

/// The processes that joined or left, with the reason.
pub(crate) type Difference = Vec<(Process, Reason)>;

impl Group {
    pub(crate) fn has(&self, process: Process) -> bool {
        self.members.binary_search(&process).is_ok()
    }

    /// Whether the group has no members and no client is joining.
    pub(crate) const fn is_empty(&self) -> bool {
        self.members.is_empty() && self.local_members.is_empty()
    }

    /// Adds a member. Returns false if it was one already.
    pub(crate) fn insert(&mut self, process: Process) -> bool {
        let place = self.members.binary_search(&process);
        if let Err(at) = place {
            self.members.insert(at, process);
        }
        place.is_err()
    }

    /// Removes a member. Returns false if it was none.
    pub(crate) fn remove(&mut self, process: Process) -> bool {
        let place = self.members.binary_search(&process);
        if let Ok(at) = place {
            self.members.remove(at);
        }
        place.is_ok()
    }

    pub(crate) fn local_of(&mut self, session: Session) -> Option<&mut LocalMember> {
        self.local_members.iter_mut().find(|local| local.session == Some(session))
    }

    pub(crate) fn local_with(&mut self, pid: u32) -> Option<&mut LocalMember> {
        self.local_members.iter_mut().find(|local| local.pid == pid)
    }

    /// Replaces the members by those of the snapshots, sorted (G-11, G-12). Known members that are
    /// missing there have died unnoticed and are reported one by one. All new ones joined with
    /// their nodes and are reported together.
    pub(crate) fn replace_members(
        &mut self,
        name: &GroupName,
        reported: Vec<Process>,
        out: &mut VecDeque<Output>,
    ) {
        let mut gone = self.members.clone();
        gone.retain(|one| reported.binary_search(one).is_err());
        for one in gone {
            self.remove(one);
            self.notify_change(name, with_reason(Reason::ProcessDown, [one]), Vec::new(), out);
        }
        let came: Vec<_> = reported.iter().copied().filter(|&one| !self.has(one)).collect();
        self.members = reported;
        if !came.is_empty() {
            self.notify_change(name, Vec::new(), with_reason(Reason::NodeUp, came), out);
        }
    }

    /// Updates the clients that receive events. Call it when a client has joined or is gone.
    pub(crate) fn update_listeners(&mut self) {
        let joined = self.local_members.iter().filter(|local| local.joined);
        self.listeners = joined.filter_map(|local| local.session).collect();
    }

    /// Whether any client of this node receives events.
    pub(crate) fn has_listeners(&self) -> bool {
        !self.listeners.is_empty()
    }

    /// Sends a membership change to the clients of this node.
    pub(crate) fn notify_change(
        &self,
        name: &GroupName,
        left: Difference,
        joined: Difference,
        out: &mut VecDeque<Output>,
    ) {
        if self.has_listeners() {
            let (group, members) = (name.clone(), self.members.clone());
            self.notify(GroupEvent::Config(GroupConfig { group, members, left, joined }), out);
        }
    }

    /// Sends an event to the clients of this node.
    pub(crate) fn notify(&self, event: GroupEvent, out: &mut VecDeque<Output>) {
        out.push_back(Output::Group { listeners: self.listeners.clone(), event });
    }
}

/// Adds the same reason to all processes.
pub(crate) fn with_reason(
    reason: Reason,
    processes: impl IntoIterator<Item = Process>,
) -> Difference {
    processes.into_iter().map(|process| (process, reason)).collect()
}
