//! Which machines may be writing to shared storage.
//!
//! A *fenced unit* is a service that may fail over only after its previous node was fenced. Each
//! machine reports the locks under which it runs such units. It counts as a *writer* until it
//! reports that it holds none, leaves cleanly, or is fenced. While a writer is absent, no fenced
//! unit starts elsewhere, even if the writer has been removed from the configuration (FR-16).
//!
//! The table is kept by machine, not by node, because an operator may give the id of a lost node to
//! a new machine. The old one is then a *former* machine. Fencing that id hits the new machine, and
//! proves nothing about the former one, so only the operator can confirm that it is off.
//!
//! Every member stores the table on its disk, and the copies are merged when nodes meet. A copy may
//! be old, so each report has a *stamp* that tells which of two reports is newer.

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

/// The *fencing token* of a holder: a number that is greater each time that the lock is granted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Token(pub(crate) u64);

record!(Token(u64));

impl Token {
    /// Stands for the token of a lock that a daemon has taken over from before its restart.
    pub(crate) const INHERITED: Self = Self(0);
}

impl Item<'_> for Token {
    const LIST: &'static str = "holdings";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

/// The last report of a machine about its locks. An empty report is kept too, so that an older copy
/// from the disk of another member cannot bring the locks back.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct HeldLocks {
    /// The number of the view in which the report was sent, and a counter.
    stamp: (Epoch, u64),
    pub(super) holdings: Holdings,
    /// Whether another machine has joined with the same node id since.
    pub(super) is_former: bool,
}

record!(HeldLocks { stamp: (Epoch, u64), holdings: Holdings, is_former: bool });

impl Item<'_> for HeldLocks {
    const LIST: &'static str = "machines";
    /// This leaves room for as many former machines as current ones.
    const COUNT_MAX: usize = NODES_MAX * 2;
}

impl HeldLocks {
    /// Creates the report that follows this one, in the view `epoch`.
    ///
    /// A counter alone would not do as its stamp. Suppose that n3 is absent with report 7 on its
    /// disk, and that the others lose their copies and count from 1 again. When n3 returns, its old
    /// report would win. The number of the view prevents that, because it never goes back.
    pub(super) fn next(&self, epoch: Epoch, holdings: Holdings) -> Self {
        let (last_epoch, counter) = self.stamp;
        let stamp = (epoch.max(last_epoch), counter.saturating_add(1));
        Self { stamp, holdings, is_former: false }
    }

    /// Of two reports of one machine, the one with the higher precedence is kept.
    ///
    /// A report is emptied when its machine is fenced, and gets `is_former` when the machine is
    /// replaced. Neither changes the stamp, so among equal stamps such a copy is the newer one.
    fn precedence(&self) -> impl Ord + use<> {
        (self.stamp, self.holdings.is_empty(), self.is_former)
    }
}

/// The last reports of all machines.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Writers(BTreeMap<Machine, HeldLocks>);

record!(Writers(BTreeMap<Machine, HeldLocks>));

impl Writers {
    /// The last report of a machine, or an empty one if none is known.
    pub(super) fn of(&self, machine: Machine) -> HeldLocks {
        self.0.get(&machine).cloned().unwrap_or_default()
    }

    /// Enters a report, unless a newer one is known.
    pub(super) fn add(&mut self, machine: Machine, report: HeldLocks) {
        // A full table makes room by dropping the empty reports. That is safe: at worst, an older
        // copy makes such a machine count as a writer again.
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

    /// Handles node ids for which a merge has brought several machines that are not marked as
    /// former.
    ///
    /// Suppose that n1 knows one machine as n3, and n2 knows another. If n3 is said to be fenced,
    /// it is unclear which of the two that was. So both count as former machines.
    pub(super) fn mark_ambiguous_as_former(&mut self) {
        let mut seen = NodeSet::new();
        let mut ambiguous = NodeSet::new();
        for (&(node, _), held) in &self.0 {
            if held.is_former {
                continue;
            }
            let is_first_machine = seen.insert(node);
            if !is_first_machine {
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
        // This only makes sure that the machine has an entry. Any real report takes precedence.
        self.add(member, HeldLocks::default());

        let (node, _) = member;
        let machines_with_this_id = (node, 0)..=(node, u64::MAX);
        for (machine, held) in self.0.range_mut(machines_with_this_id) {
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
