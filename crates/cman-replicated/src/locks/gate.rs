//! Holds a grant back until the work of holders on absent nodes has certainly ended.
//!
//! The lock table lists only the requests of members. A node cannot reliably know which locks an
//! absent node held, so it assumes that every absent node held every lock. What it has to wait for
//! depends on the kind of work that runs under the lock:
//!
//! - An IP address, a process or an ordinary systemd unit is stopped by its *keeper*, the program
//!   that holds the lock, within a known time after the node's *lease*, its time-limited proof of
//!   quorum, has ended. So it is enough to wait for that time (LK-04).
//! - A *fenced unit* may write to shared storage, and makes no such promise. Its lock also waits
//!   until the absent nodes have been fenced (LK-05).
//!
//! An *heir* has got the lock directly from a holder that released it cleanly. It skips the waits
//! for absent nodes, because its predecessor has already been through them (LK-06).

use super::{Hindrance, LockKind, LockName, LockTerms, StopTime, WorkId};
use cman_types::{Instant, NodeId, NodeSet, lock::STOP_TIME};
use core::time::Duration;
use std::collections::BTreeMap;

/// Added to the time in which work must stop. It allows for clocks that are 1 % wrong, and for the
/// time that the kernel needs to end killed processes.
const STOP_MARGIN: Duration = Duration::from_millis(400);
/// The time in which a keeper removes an address when its lease ends.
const ADDRESS_REMOVAL_TIME: Duration = Duration::from_millis(100);
/// The time after which the kernel has removed an address whose keeper is dead.
const ADDRESS_LIFETIME: Duration = Duration::from_millis(3200);

/// How long the work of a holder may last after its lease has ended (LK-04).
#[must_use]
pub fn wait_after_loss(kind: LockKind) -> Duration {
    if kind == LockKind::Address { ADDRESS_REMOVAL_TIME } else { STOP_TIME + STOP_MARGIN }
}

/// How long a holder's work may keep running after its keeper is gone. `None` if it can keep
/// running for ever, as a systemd unit does (LK-07).
pub(super) fn wait_without_keeper(kind: LockKind) -> Option<Duration> {
    match kind {
        LockKind::Address => Some(ADDRESS_LIFETIME),
        LockKind::Process => Some(wait_after_loss(kind)),
        LockKind::Unit | LockKind::FencedUnit => None,
    }
}

/// What the configuration in force says about locks.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct LockRules {
    /// The version of the configuration.
    pub version: u64,
    /// The nodes that may run programs, as opposed to those that only vote.
    pub working: NodeSet,
    /// The nodes that can be fenced.
    pub fenceable: NodeSet,
    /// The nodes that have to request access to their storage after each start of their daemon,
    /// which is called *unfencing* (FR-15).
    pub unfencing: NodeSet,
    /// The stop times of the services that take longer than the default to stop, by lock.
    pub stop_times: BTreeMap<LockName, StopTime>,
    /// A hash of the addresses, mounts and units of every configured service, by lock.
    pub works: BTreeMap<LockName, WorkId>,
    /// With `two_node`, the two nodes. Each of them then has quorum without the other.
    pub pair: Option<NodeSet>,
}

impl LockRules {
    /// The nodes that must be fenced, if they are lost, before work of this kind may start. `None`
    /// if the kind needs no fencing. With `two_node`, every kind does (LK-05).
    pub(super) fn nodes_to_fence_for(&self, kind: LockKind) -> Option<&NodeSet> {
        match &self.pair {
            Some(pair) => Some(pair),
            None if kind == LockKind::FencedUnit => Some(&self.working),
            None => None,
        }
    }

    /// Whether this kind of work needs a fence method that is not configured. The other nodes could
    /// then never take the lock over from `holder`.
    pub(super) fn lacks_fencing(&self, kind: LockKind, holder: NodeId) -> bool {
        let needs_fencing = self.nodes_to_fence_for(kind).is_some();
        // With `two_node`, both nodes need a fence method, and not just the holder.
        let mut nodes = self.pair.iter().flat_map(NodeSet::iter).chain([holder]);
        needs_fencing && nodes.any(|node| !self.fenceable.contains(node))
    }
}

/// What the locks need to know about the state of fencing.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct FencingFacts {
    /// The absent nodes that are not known to be off.
    pub(crate) unfenced: NodeSet,
    /// Whether any node is lost, even one that only votes.
    pub(crate) has_lost_node: bool,
    /// The absent machines whose last report says that they hold the lock of a fenced unit, each
    /// with that lock. This knowledge only adds to the waits, and never shortens them (FR-16).
    pub(crate) writers: Vec<(NodeId, LockName)>,
    /// Whether this node is cut off from its storage (FR-15).
    pub(crate) lacks_storage: bool,
}

/// What this node knows about quorum and absent nodes, from which it decides when work may start.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Gate {
    pub(super) rules: LockRules,
    /// Since when this node has had quorum without interruption; `None` without quorum.
    pub(super) quorate_since: Option<Instant>,
    /// The latest time up to which this node has ever had a lease.
    pub(super) leased_until: Instant,
    /// When a view last left out a node.
    pub(super) lost_at: Instant,
    pub(super) fencing: FencingFacts,
    /// The absent nodes that may still be running a unit, and since when each is absent (LK-12).
    pub(super) possible_holders: BTreeMap<NodeId, Instant>,
    /// False while the members are still exchanging their state, or deciding which of their stored
    /// fencing records to trust.
    pub(super) view_permits_grants: bool,
}

impl Gate {
    /// The earliest time at which work of this kind may start; `None` without quorum.
    ///
    /// An absent node has no lease any more once this node has quorum without it. That has been the
    /// case since the beginning of this node's quorum or since the last loss of a node, whichever
    /// is later (LK-04).
    pub(super) fn opens_at(&self, kind: LockKind, is_heir: bool) -> Option<Instant> {
        let quorate_since = self.quorate_since?;
        // An heir's predecessor held the lock until its clean release, so no lost node held it.
        let leases_ended_at = if is_heir { quorate_since } else { quorate_since.max(self.lost_at) };
        Some(leases_ended_at + wait_after_loss(kind))
    }

    /// The nodes that must still be fenced before work may start under the lock `name` (LK-05).
    fn pending_fencings(&self, name: &LockName, kind: LockKind) -> NodeSet {
        let FencingFacts { unfenced, writers, .. } = &self.fencing;
        let relevant = self.rules.nodes_to_fence_for(kind).into_iter().flat_map(NodeSet::iter);
        let lost = relevant.filter(|node| unfenced.contains(*node));

        // A fenced unit waits for every machine that may be writing, even one that is no longer
        // configured. Other work waits only for a machine that held this very lock (FR-16).
        let waits_for_all = kind == LockKind::FencedUnit;
        let writers = writers.iter().filter(|(_, held)| waits_for_all || held == name);
        lost.chain(writers.map(|(node, _)| *node)).collect()
    }

    /// Why a request of `node` may not start its work now; `None` if it may.
    pub(super) fn hindrance(
        &self,
        now: Instant,
        node: NodeId,
        &LockTerms { ref name, kind, .. }: &LockTerms,
        is_heir: bool,
    ) -> Option<Hindrance> {
        let Some(opens_at) = self.opens_at(kind, is_heir) else { return Some(Hindrance::NoQuorum) };
        if self.rules.lacks_fencing(kind, node) {
            return Some(Hindrance::NoFencing);
        }
        if !self.view_permits_grants {
            return Some(Hindrance::Waiting);
        }

        let unfenced = self.pending_fencings(name, kind);
        if !is_heir && !unfenced.is_empty() {
            return Some(Hindrance::Fencing(unfenced.iter().collect()));
        }

        // A service can be configured to need more than the usual time to stop (LK-12).
        let may_still_be_stopping = !is_heir && self.stopped_at(name).is_some_and(|at| now < at);
        (now < opens_at || may_still_be_stopping).then_some(Hindrance::Waiting)
    }
}
