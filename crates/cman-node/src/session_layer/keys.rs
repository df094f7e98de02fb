//! Tracks which of the cluster's keys this node accepts, and which one it uses for each receiver.
//!
//! A key is identified by an `Option<u8>`: its id, or `None` for no encryption. Normally all nodes
//! have one and the same key. A rotation takes three steps:
//!
//! 1. All members [accept](Keys::accept) the new key, as they will not switch at the same instant.
//! 2. Each member [switches](Keys::switch_to) to the new key, and still accepts the old one.
//! 3. When no configured node needs the old key any more, it is [retired](Keys::retire).
//!
//! Suppose that n1 and n2 rotate the key while n3 is off. When n3 returns, it has only the old key.
//! So n1 notes that n3 is *behind*, and uses the old key for datagrams to n3, until n3 has received
//! the new configuration with the new key.

use cman_types::{Member, NodeId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct Keys {
    current: Option<u8>,
    /// The keys that are accepted besides the current one, both earlier and upcoming.
    others: Vec<Option<u8>>,
    /// The subset of `others` that is accepted only for a configuration that is not yet in force.
    upcoming: Vec<Option<u8>>,
    /// The members of the installed view, which all have the current key.
    members: BTreeSet<NodeId>,
    /// The non-members that may lack the current key, each with a key that it is taken to have.
    behind: BTreeMap<NodeId, Option<u8>>,
    /// For each node whose key is unknown, the key that was tried last. It is an index into
    /// `others`, and the index after the end stands for `current`.
    last_tried: BTreeMap<NodeId, usize>,
}

impl Keys {
    /// The first of `keys` is the current one.
    pub(super) fn new(keys: Vec<Option<u8>>) -> Self {
        let mut keys = keys.into_iter();
        Self {
            current: keys.next().flatten(),
            others: keys.collect(),
            upcoming: Vec::new(),
            members: BTreeSet::new(),
            behind: BTreeMap::new(),
            last_tried: BTreeMap::new(),
        }
    }

    pub(super) const fn current(&self) -> Option<u8> {
        self.current
    }

    pub(super) fn is_accepted(&self, key: Option<u8>) -> bool {
        key == self.current || self.others.contains(&key)
    }

    /// Chooses the key for a datagram to `receiver`, or to all nodes if that is `None`.
    /// `has_session` says whether this node has heard from a node, or has seen it in a view.
    pub(super) fn choose_for(
        &mut self,
        receiver: Option<NodeId>,
        has_session: impl Fn(NodeId) -> bool,
    ) -> Option<u8> {
        let Some(node) = receiver else { return self.current };
        if let Some(its_key) = self.behind.get(&node) {
            return *its_key;
        }
        // There is no other key, or we know the node and it is not behind.
        if self.others.is_empty() || self.members.contains(&node) || has_session(node) {
            return self.current;
        }

        // The node may have any of the accepted keys, so successive datagrams try them in turn.
        let index = self.last_tried.entry(node).or_default();
        *index = (*index + 1) % (self.others.len() + 1);
        self.others.get(*index).copied().unwrap_or(self.current)
    }

    /// Whether it is worth sending `node` an extra datagram that may use an earlier key.
    ///
    /// The answer is no while "no encryption" is among the other keys, because plain text could
    /// then go to a node that has not asked for it.
    pub(super) fn may_need_earlier(&self, node: NodeId, has_session: bool) -> bool {
        let has_earlier_key = self.others.len() > self.upcoming.len();
        let may_lack_current_key = !has_session || self.behind.contains_key(&node);
        has_earlier_key && may_lack_current_key && !self.others.contains(&None)
    }

    /// Starts to accept the key of an upcoming configuration.
    ///
    /// Returns `true` unless `key` is the current key. Ids are reused, so the caller must then drop
    /// whatever it has cached under this id.
    pub(super) fn accept(&mut self, key: Option<u8>) -> bool {
        if key == self.current {
            return false;
        }
        if !self.others.contains(&key) {
            self.others.push(key);
            self.upcoming.push(key);
        }
        true
    }

    /// Stops accepting the upcoming keys, because the switch to their configuration was called off.
    pub(super) fn withdraw(&mut self) {
        let withdrawn = core::mem::take(&mut self.upcoming);
        self.others.retain(|key| !withdrawn.contains(key));
        self.behind.retain(|_, key| !withdrawn.contains(key));
    }

    /// Makes `key` the current key. The previous one stays accepted.
    pub(super) fn switch_to(
        &mut self,
        key: Option<u8>,
        nodes_with_session: impl Iterator<Item = NodeId>,
    ) {
        self.upcoming.clear();
        if key == self.current {
            return;
        }
        let previous = core::mem::replace(&mut self.current, key);
        self.others.retain(|other| *other != key);
        self.others.push(previous);

        // Only members take part in the switch, so the other nodes are now behind. But if the
        // switch turns encryption on, `previous` is `None`, and they would be sent plain text
        // without having asked for it. Each of them then counts as behind only once it sends plain
        // text itself.
        if previous.is_some() {
            for node in nodes_with_session.filter(|node| !self.members.contains(node)) {
                self.behind.entry(node).or_insert(previous);
            }
        }
        // A node that is noted as having the new key is no longer behind.
        self.behind.retain(|_, its_key| *its_key != key);
    }

    /// Stops accepting all keys but the current one, and returns them.
    pub(super) fn retire(&mut self) -> Vec<Option<u8>> {
        self.behind.clear();
        self.last_tried.clear();
        self.upcoming.clear();
        core::mem::take(&mut self.others)
    }

    pub(super) fn set_members(&mut self, members: &[Member]) {
        self.members = members.iter().map(|member| member.id.node).collect();
        self.behind.retain(|node, _| !self.members.contains(node));
    }

    /// Notes the key of an authentic datagram. A member never counts as behind, because it may have
    /// sent the datagram just before it switched.
    pub(super) fn on_received(&mut self, from: NodeId, key: Option<u8>) {
        if key == self.current {
            self.behind.remove(&from);
        } else if !self.members.contains(&from) {
            self.behind.insert(from, key);
        }
    }
}
