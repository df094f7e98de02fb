//! Which machines may be writing (FR-16).

use cman_types::{
    Epoch, NodeId, NodeSet,
    limits::NODES_MAX,
    lock::{LockName, REQUESTS_MAX},
};
use cman_wire::{field::Item, record};
use std::collections::BTreeMap;

/// A node id, and the number that tells the machines with this id apart.
pub(crate) type Machine = (NodeId, u64);

/// The locks of the fenced units of one machine.
pub(crate) type Holdings = BTreeMap<LockName, Token>;

/// The token of a holder. It tells one grant from the next.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Token(pub(crate) u64);

record!(Token(u64));

impl Item<'_> for Token {
    const LIST: &'static str = "holdings";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

/// The last report of a machine. It stays when the work has ended, to outrank older copies.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Work {
    stamp: (Epoch, u64),
    pub(super) holdings: Holdings,
    /// Whether another machine has joined with its node id since.
    pub(super) is_former: bool,
}

record!(Work { stamp: (Epoch, u64), holdings: Holdings, is_former: bool });

impl Item<'_> for Work {
    const LIST: &'static str = "machines";
    const COUNT_MAX: usize = NODES_MAX * 2;
}

impl Work {
    /// The report that follows this one. The epoch outranks reports that no member knows.
    pub(super) fn next(&self, epoch: Epoch, holdings: Holdings) -> Self {
        let stamp = (epoch.max(self.stamp.0), self.stamp.1.saturating_add(1));
        Self { stamp, holdings, is_former: false }
    }

    fn rank(&self) -> impl Ord + use<> {
        (self.stamp, self.holdings.is_empty(), self.is_former)
    }
}

/// The work of all machines.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Works(BTreeMap<Machine, Work>);

record!(Works(BTreeMap<Machine, Work>));

impl Works {
    pub(super) fn of(&self, machine: Machine) -> Work {
        self.0.get(&machine).cloned().unwrap_or_default()
    }

    pub(super) fn add(&mut self, machine: Machine, work: Work) {
        if self.0.len() >= Work::COUNT_MAX {
            self.0.retain(|_, work| !work.holdings.is_empty());
        }
        let has_room = self.0.len() < Work::COUNT_MAX;
        if self.0.get(&machine).map_or(has_room, |known| known.rank() < work.rank()) {
            self.0.insert(machine, work);
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        other.0.into_iter().for_each(|(machine, work)| self.add(machine, work));
    }

    /// If the members know different machines under one id, none of them is certainly the one that
    /// has left or was fenced.
    pub(super) fn doubt_shared_ids(&mut self) {
        let present = self.0.iter().filter(|(_, work)| !work.is_former);
        let mut seen = NodeSet::new();
        let shared: NodeSet =
            present.map(|((id, _), _)| *id).filter(|id| !seen.insert(*id)).collect();
        for ((node, _), work) in &mut self.0 {
            work.is_former |= shared.contains(*node);
        }
    }

    /// This machine is a member, so all others with its id are former ones.
    pub(super) fn set_member(&mut self, member @ (node, _): Machine) {
        self.add(member, Work::default());
        for (machine, work) in self.0.range_mut((node, 0)..=(node, u64::MAX)) {
            work.is_former = *machine != member;
        }
    }

    pub(super) fn end(&mut self, has_ended: impl Fn(NodeId, &Work) -> bool) {
        for (_, work) in self.0.iter_mut().filter(|((node, _), work)| has_ended(*node, work)) {
            work.holdings.clear();
        }
    }

    /// The work that has not ended.
    pub(super) fn open(&self) -> impl Iterator<Item = (NodeId, &Work)> {
        let all = self.0.iter().map(|((node, _), work)| (*node, work));
        all.filter(|(_, work)| !work.holdings.is_empty())
    }
}
