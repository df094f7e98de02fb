//! Flow control for programs that read slowly.
//!
//! All groups, ports and locks share one stream, so a node must never slow that stream down for one
//! of its programs. Instead it tells the members which groups and ports the program reads, and they
//! accept no more messages for these until the program has caught up.
//!
//! A pause only delays the acceptance of requests, and no replicated state depends on it. So it
//! needs no feature level: a release that does not know it ignores it, and keeps sending.

use crate::{
    ClientRequest, GroupRequest, PortRequest, ReplicatedState,
    message::{MEMBERSHIPS_MAX, Message},
    output::{Outbox, Output, Session},
};
use cman_types::{GroupName, NodeId, NodeSet};
use cman_wire::{choice, field::Item};
use std::collections::BTreeMap;

/// Something that programs send messages to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Channel {
    Group(GroupName),
    Port(u8),
}

choice!(Channel { 1 = Group(name), 2 = Port(port) });

impl Item<'_> for Channel {
    const LIST: &'static str = "channels";
    const COUNT_MAX: usize = MEMBERSHIPS_MAX + u8::MAX as usize;

    fn in_order(channels: &[Self]) -> bool {
        channels.is_sorted_by(|a, b| a < b)
    }
}

/// The channels that members have paused.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Pauses {
    /// The clients of this node that have to catch up.
    slow_readers: Vec<Session>,
    /// Their channels, as this node has last sent them.
    own: Vec<Channel>,
    /// The last delivered list of each node, sorted. Empty lists are left out.
    by_node: BTreeMap<NodeId, Vec<Channel>>,
}

impl ReplicatedState {
    /// Pauses the groups and ports of exactly these clients of this node.
    pub fn set_slow_readers(&mut self, sessions: Vec<Session>) {
        self.pauses.slow_readers = sessions;
        self.update_own_pauses();
    }

    /// Tells the members if the channels of the slow readers have changed.
    pub(crate) fn update_own_pauses(&mut self) {
        let readers = &self.pauses.slow_readers;
        let mut channels = Vec::new();
        if !readers.is_empty() {
            channels.extend(self.groups.joined_by(readers).cloned().map(Channel::Group));
            channels.extend(self.ports.bound_by(readers).map(Channel::Port));
        }
        if channels != self.pauses.own {
            self.out.multicast(&Message::Pauses(channels.clone()));
            self.pauses.own = channels;
        }
    }

    /// Whether the request is a message that a slow reader would receive. It has to wait for
    /// [`Output::Resumed`].
    #[must_use]
    pub fn is_paused(&self, request: &ClientRequest) -> bool {
        self.pauses.by_node.iter().any(|(node, paused)| match request {
            ClientRequest::Group(GroupRequest::Send { group, .. }) => {
                paused.binary_search(&Channel::Group(group.clone())).is_ok()
            }
            ClientRequest::Port(PortRequest::Send { to, port, .. }) => {
                to.is_none_or(|to| to == *node)
                    && paused.binary_search(&Channel::Port(*port)).is_ok()
            }
            _ => false,
        })
    }
}

impl Pauses {
    /// Replaces the list of a node.
    pub(crate) fn set(&mut self, node: NodeId, channels: Vec<Channel>, out: &mut Outbox) {
        if self.by_node.remove(&node).is_some() {
            out.push(Output::Resumed);
        }
        if !channels.is_empty() {
            self.by_node.insert(node, channels);
        }
    }

    /// Ends the pauses of lost nodes, and repeats the own ones for members that are new.
    pub(crate) fn on_view(&mut self, kept: &NodeSet, out: &mut Outbox) {
        let before = self.by_node.len();
        self.by_node.retain(|node, _| kept.contains(*node));
        if self.by_node.len() < before {
            out.push(Output::Resumed);
        }
        if !self.own.is_empty() {
            out.multicast(&Message::Pauses(self.own.clone()));
        }
    }
}
