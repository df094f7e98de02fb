//! Which machines may be writing to shared storage.
//!
//! Each machine reports the locks under which it runs fenced units. It counts as a *writer* until
//! it reports that it holds none, leaves cleanly, or is fenced. While a writer is absent, no fenced
//! unit starts elsewhere, whatever the configuration contains by then (FR-16).
//!
//! The table is kept by machine, not by node, because an operator may give the id of a lost node to
//! a new machine. Fencing that id then hits the new machine, and proves nothing about the old one.

use cman_types::{
    Epoch, NodeId, NodeSet,
    limits::NODES_MAX,
    lock::{LockName, REQUESTS_MAX},
};
use cman_wire::{field::Item, record};
use std::collections::BTreeMap;

/// A node id, and the hash of `/etc/machine-id` that tells the machines with this id apart.
pub(crate) type Machine = (NodeId, u64);

/// The locks of the fenced units of one machine.
pub(crate) type Holdings = BTreeMap<LockName, Token>;

/// The fencing token of a holder. It tells one grant of a lock from the next.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Token(pub(crate) u64);

record!(Token(u64));

impl Item<'_> for Token {
    const LIST: &'static str = "holdings";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

/// The last report of a machine about its locks. An empty report is kept too, so that an older copy
/// from the disk of another member cannot bring the locks back.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct HeldLocks {
    /// Orders the reports of one machine: the view in which it was sent, and a counter.
    stamp: (Epoch, u64),
    pub(super) holdings: Holdings,
    /// Whether another machine has joined with the same node id since.
    pub(super) is_former: bool,
}

record!(HeldLocks { stamp: (Epoch, u64), holdings: Holdings, is_former: bool });

impl Item<'_> for HeldLocks {
    const LIST: &'static str = "machines";
    const COUNT_MAX: usize = NODES_MAX * 2;
}

impl HeldLocks {
    /// The report that follows this one. A counter alone would not do: an absent node may have
    /// stored a higher one that all present members have lost.
    pub(super) fn next(&self, epoch: Epoch, holdings: Holdings) -> Self {
        let (last_epoch, counter) = self.stamp;
        let stamp = (epoch.max(last_epoch), counter.saturating_add(1));
        Self { stamp, holdings, is_former: false }
    }

    /// Of two copies, the one with the higher precedence counts. A fencing or a replacement changes
    /// a report without a new stamp, so among equal stamps the changed copy wins.
    fn precedence(&self) -> impl Ord + use<> {
        (self.stamp, self.holdings.is_empty(), self.is_former)
    }
}

/// The last reports of all machines.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Writers(BTreeMap<Machine, HeldLocks>);

record!(Writers(BTreeMap<Machine, HeldLocks>));

impl Writers {
    pub(super) fn of(&self, machine: Machine) -> HeldLocks {
        self.0.get(&machine).cloned().unwrap_or_default()
    }

    /// Enters a report, unless a newer one is known.
    pub(super) fn add(&mut self, machine: Machine, report: HeldLocks) {
        // Empty reports are the safe ones to drop: at worst, a machine counts as a writer again.
        if self.0.len() >= HeldLocks::COUNT_MAX {
            self.0.retain(|_, held| !held.holdings.is_empty());
        }
        let is_accepted = match self.0.get(&machine) {
            Some(known) => known.precedence() < report.precedence(),
            None => self.0.len() < HeldLocks::COUNT_MAX,
        };
        if is_accepted {
            self.0.insert(machine, report);
        }
        debug_assert!(self.0.len() <= HeldLocks::COUNT_MAX, "the writers fit into a snapshot");
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (machine, report) in other.0 {
            self.add(machine, report);
        }
    }

    /// If the members disagree about which machine has a node id, it is unclear which of them has
    /// left or was fenced. So all of them count as former machines.
    pub(super) fn mark_ambiguous_as_former(&mut self) {
        let mut seen = NodeSet::new();
        let mut ambiguous = NodeSet::new();
        for (&(node, _), held) in &self.0 {
            if !held.is_former && !seen.insert(node) {
                ambiguous.insert(node);
            }
        }
        for (&(node, _), held) in &mut self.0 {
            if ambiguous.contains(node) {
                held.is_former = true;
            }
        }
    }

    /// Notes that this machine is a member, so that all others with its node id are former ones.
    pub(super) fn set_member(&mut self, member: Machine) {
        let (node, _) = member;
        self.add(member, HeldLocks::default());
        for (machine, held) in self.0.range_mut((node, 0)..=(node, u64::MAX)) {
            held.is_former = *machine != member;
        }
    }

    /// Clears the locks of the machines that have certainly stopped writing.
    pub(super) fn clear_if(&mut self, has_stopped: impl Fn(NodeId, &HeldLocks) -> bool) {
        for (&(node, _), held) in &mut self.0 {
            if has_stopped(node, held) {
                held.holdings.clear();
            }
        }
    }

    /// The machines that may be writing, former ones included.
    pub(super) fn active(&self) -> impl Iterator<Item = (NodeId, &HeldLocks)> {
        let all = self.0.iter().map(|(&(node, _), held)| (node, held));
        all.filter(|(_, held)| !held.holdings.is_empty())
    }

    /// The nodes whose current machine may be writing.
    pub(super) fn active_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.active().filter(|(_, held)| !held.is_former).map(|(node, _)| node)
    }
}
