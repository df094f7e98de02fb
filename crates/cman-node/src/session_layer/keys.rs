//! Which keys of the cluster are in use. `None` stands for no encryption.

use cman_types::{Member, NodeId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct Keys {
    current: Option<u8>,
    /// The next key before all members use it, and earlier ones for nodes that were absent.
    others: Vec<Option<u8>>,
    /// Those among them that are accepted only for a configuration that is not in force.
    next: Vec<Option<u8>>,
    members: BTreeSet<NodeId>,
    /// Other nodes whose last datagram was sealed with another key: they know no newer one.
    behind: BTreeMap<NodeId, Option<u8>>,
    /// Counts datagrams for each node that has sent none.
    unanswered: BTreeMap<NodeId, usize>,
}

impl Keys {
    /// The first key is the current one.
    pub(super) fn new(keys: Vec<Option<u8>>) -> Self {
        let mut keys = keys.into_iter();
        Self {
            current: keys.next().flatten(),
            others: keys.collect(),
            next: Vec::new(),
            members: BTreeSet::new(),
            behind: BTreeMap::new(),
            unanswered: BTreeMap::new(),
        }
    }

    pub(super) const fn current(&self) -> Option<u8> {
        self.current
    }

    pub(super) fn is_accepted(&self, key: Option<u8>) -> bool {
        key == self.current || self.others.contains(&key)
    }

    /// The key that a receiver knows. All members know the current one, and a node that has sent
    /// nothing may know any.
    pub(super) fn of_receiver(
        &mut self,
        receiver: Option<NodeId>,
        is_known: impl Fn(NodeId) -> bool,
    ) -> Option<u8> {
        let Some(node) = receiver else { return self.current };
        if let Some(behind) = self.behind.get(&node) {
            return *behind;
        }
        if self.others.is_empty() || self.members.contains(&node) || is_known(node) {
            return self.current;
        }
        let turn = self.unanswered.entry(node).or_default();
        *turn = (*turn + 1) % (self.others.len() + 1);
        self.others.get(*turn).copied().unwrap_or(self.current)
    }

    /// Never if that could mean plain text, which the node has not asked for.
    pub(super) fn may_need_earlier(&self, node: NodeId, is_silent: bool) -> bool {
        let has_earlier = self.others.len() > self.next.len() && !self.others.contains(&None);
        has_earlier && (is_silent || self.behind.contains_key(&node))
    }

    /// Returns whether the key may have replaced another one with its id.
    pub(super) fn accept(&mut self, key: Option<u8>) -> bool {
        let is_other = key != self.current;
        if is_other && !self.others.contains(&key) {
            self.others.push(key);
            self.next.push(key);
        }
        is_other
    }

    /// The configuration for which a key was accepted does not come into force.
    pub(super) fn withdraw(&mut self) {
        let next = core::mem::take(&mut self.next);
        self.others.retain(|key| !next.contains(key));
        self.behind.retain(|_, key| !next.contains(key));
    }

    /// `known`: the nodes that have sent something.
    pub(super) fn switch_to(&mut self, key: Option<u8>, known: impl Iterator<Item = NodeId>) {
        self.next.clear();
        if key != self.current {
            for node in known.filter(|node| self.current.is_some() && !self.members.contains(node))
            {
                self.behind.entry(node).or_insert(self.current);
            }
            self.others.retain(|other| *other != key);
            self.others.push(core::mem::replace(&mut self.current, key));
            self.behind.retain(|_, other| *other != key);
        }
    }

    /// Returns the keys that are not accepted any more.
    pub(super) fn retire(&mut self) -> Vec<Option<u8>> {
        self.behind.clear();
        self.unanswered.clear();
        self.next.clear();
        core::mem::take(&mut self.others)
    }

    pub(super) fn set_members(&mut self, members: &[Member]) {
        self.members = members.iter().map(|member| member.id.node).collect();
        self.behind.retain(|node, _| !self.members.contains(node));
    }

    /// An authentic datagram arrived. Those of members may have been sealed just before they
    /// switched.
    pub(super) fn on_received(&mut self, from: NodeId, key: Option<u8>) {
        if key == self.current {
            self.behind.remove(&from);
        } else if !self.members.contains(&from) {
            self.behind.insert(from, key);
        }
    }
}
