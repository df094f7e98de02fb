//! Flow control for programs that read slowly.
//!
//! All groups, ports and locks share one stream, so a node must never slow that stream down for one
//! of its programs. Instead it *pauses* the groups and ports that the program reads, by
//! multicasting a list of these *channels*. Until the program has caught up, each client in the
//! cluster may send only a small *allowance* of bytes to each of them.
//!
//! A pause only delays the acceptance of requests, and no replicated state depends on it.

use crate::{
    ClientRequest, GroupRequest, PortRequest, ReplicatedState,
    message::{MEMBERSHIPS_MAX, Message},
    output::{Outbox, Output, Session},
};
use cman_types::{GroupName, NodeId, NodeSet};
use cman_wire::{choice, field::Item};
use std::collections::BTreeMap;

/// How much each client may still send to a paused channel. An occasional sender has not caused the
/// backlog, and should not have to wait for seconds.
const ALLOWANCE_BYTES: usize = 32 << 10;

/// How much a message counts against the allowance in addition to its payload.
const MESSAGE_OVERHEAD_BYTES: usize = 64;

/// The limit of allowances in use on one node. Without it, a program could get any number of them
/// by reconnecting.
const ALLOWANCES_MAX: usize = 128;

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
    /// The channels of these clients, as this node has last multicast them.
    own_channels: Vec<Channel>,
    /// The last delivered list of each node, sorted. Empty lists are left out.
    by_node: BTreeMap<NodeId, Vec<Channel>>,
    /// How many bytes each client of this node has sent to each channel since it was paused.
    used_allowances: BTreeMap<(Channel, Session), usize>,
}

impl ReplicatedState {
    /// Sets which clients of this node are slow. Their channels are paused, and the channels that
    /// this node has paused for other clients are resumed.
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

        if channels != self.pauses.own_channels {
            self.out.multicast(&Message::Pauses(channels.clone()));
            self.pauses.own_channels = channels;
        }
    }

    /// Returns whether a request may be handled now. A message to a paused channel is charged to
    /// the client's allowance. If that does not suffice, the request must wait for
    /// [`Output::Resumed`].
    pub fn try_pass_pauses(&mut self, session: Session, request: &ClientRequest) -> bool {
        let Some(channel) = self.pauses.paused_channel(request) else { return true };

        let allowances = &mut self.pauses.used_allowances;
        let key = (channel, session);
        let used = match allowances.get(&key) {
            Some(used) => *used,
            None if allowances.len() < ALLOWANCES_MAX => 0,
            None => return false,
        };

        let used = used + request.payload_bytes() + MESSAGE_OVERHEAD_BYTES;
        if used > ALLOWANCE_BYTES {
            return false;
        }
        allowances.insert(key, used);
        true
    }
}

impl Pauses {
    /// Returns the channel of a request if it is a message that a slow reader would receive. A
    /// message to the port of one node is affected only by the pauses of that node.
    fn paused_channel(&self, request: &ClientRequest) -> Option<Channel> {
        self.by_node.iter().find_map(|(node, paused)| {
            let channel = match request {
                ClientRequest::Group(GroupRequest::Send { group, .. }) => {
                    Channel::Group(group.clone())
                }
                ClientRequest::Port(PortRequest::Send { to, port, .. })
                    if to.is_none_or(|to| to == *node) =>
                {
                    Channel::Port(*port)
                }
                _ => return None,
            };
            paused.binary_search(&channel).is_ok().then_some(channel)
        })
    }

    /// Forgets what was sent to the channels that no node pauses any more, so that the next pause
    /// begins with full allowances.
    fn renew_allowances(&mut self) {
        self.used_allowances.retain(|(channel, _), _| {
            self.by_node.values().any(|paused| paused.binary_search(channel).is_ok())
        });
    }

    /// Replaces the list of the channels that a node has paused. If it had paused any, some may now
    /// be free, so the waiting requests are tried again.
    pub(crate) fn set(&mut self, node: NodeId, channels: Vec<Channel>, out: &mut Outbox) {
        if self.by_node.remove(&node).is_some() {
            out.push(Output::Resumed);
        }
        if !channels.is_empty() {
            self.by_node.insert(node, channels);
        }
        self.renew_allowances();
    }

    /// Handles a new view, in which only the `kept` nodes are still with this one. The pauses of
    /// all other nodes end. This node repeats its own list, because new members have not received
    /// it.
    pub(crate) fn on_view(&mut self, kept: &NodeSet, out: &mut Outbox) {
        let before = self.by_node.len();
        self.by_node.retain(|node, _| kept.contains(*node));
        if self.by_node.len() < before {
            self.renew_allowances();
            out.push(Output::Resumed);
        }

        if !self.own_channels.is_empty() {
            out.multicast(&Message::Pauses(self.own_channels.clone()));
        }
    }
}
