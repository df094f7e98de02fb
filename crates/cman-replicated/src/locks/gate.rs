//! Holds a grant back until the work of holders on absent nodes has certainly ended.
//!
//! The table lists only the requests of members. A node cannot reliably know which locks an absent
//! node held, so it assumes that every absent node held every lock. It waits for the time in which
//! such work stops by itself (LK-04), and for fencing where the work makes no such promise (LK-05).
//! What the members have stored about fenced units (FR-16) can add to these waits, but never
//! shortens them.

use super::{Hindrance, LockKind, LockName, LockTerms, StopTime, WorkId};
use cman_types::{FeatureLevel, Instant, NodeId, NodeSet, lock::STOP_TIME};
use core::time::Duration;
use std::collections::BTreeMap;

/// Covers clocks that are 1 % wrong, and the time in which the kernel ends killed processes.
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
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LockRules {
    /// The feature level of the configuration.
    pub level: FeatureLevel,
    /// The version of the configuration.
    pub version: u64,
    /// The nodes that may run programs, as opposed to those that only vote.
    pub working: NodeSet,
    /// The nodes that can be fenced.
    pub fenceable: NodeSet,
    /// The nodes that must unfence themselves before they can use their storage.
    pub unfencing: NodeSet,
    /// The stop times of the services that take longer than the default to stop, by lock.
    pub stop_times: BTreeMap<LockName, StopTime>,
    /// The work of every configured service, by lock.
    pub works: BTreeMap<LockName, WorkId>,
    /// With `two_node`, the two nodes. Each of them then has quorum without the other.
    pub pair: Option<NodeSet>,
}

impl Default for LockRules {
    fn default() -> Self {
        Self {
            level: FeatureLevel::BASE,
            version: 0,
            working: NodeSet::default(),
            fenceable: NodeSet::default(),
            unfencing: NodeSet::default(),
            works: BTreeMap::new(),
            stop_times: BTreeMap::new(),
            pair: None,
        }
    }
}

impl LockRules {
    /// The nodes that must be fenced, if they are lost, before work of this kind may start. `None`
    /// if the kind needs no fencing. With `two_node`, every kind does (LK-05).
    pub(super) fn fenced_for(&self, kind: LockKind) -> Option<&NodeSet> {
        self.pair.as_ref().or((kind == LockKind::FencedUnit).then_some(&self.working))
    }

    /// Whether this kind of work needs a fence method that is not configured. The other nodes could
    /// then never take the lock over from `holder`.
    pub(super) fn lacks_fencing(&self, kind: LockKind, holder: NodeId) -> bool {
        let mut needed = self.pair.iter().flat_map(NodeSet::iter).chain([holder]);
        self.fenced_for(kind).is_some() && needed.any(|node| !self.fenceable.contains(node))
    }
}

/// What the locks need to know about the state of fencing.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct FencingFacts {
    /// The absent nodes that are not known to be off.
    pub(crate) unfenced: NodeSet,
    /// The absent machines that may still be running a fenced unit, each with its lock (FR-16).
    pub(crate) writers: Vec<(NodeId, LockName)>,
    /// Whether this node is cut off from its storage (FR-15).
    pub(crate) lacks_storage: bool,
}

/// What this node knows about quorum and absent nodes, from which it decides when work may start.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Gate {
    pub(super) rules: LockRules,
    /// When this node's current tenure began; `None` without quorum.
    pub(super) quorate_since: Option<Instant>,
    /// The latest time up to which this node has ever had a lease.
    pub(super) leased_until: Instant,
    /// When a view last left out a node.
    pub(super) lost_at: Instant,
    pub(super) fencing: FencingFacts,
    /// The absent nodes that may still be running a unit, and since when each is absent (LK-12).
    pub(super) possible_holders: BTreeMap<NodeId, Instant>,
    /// Whether the view is synced, and its feature level supports locks.
    pub(super) is_open: bool,
}

impl Gate {
    /// The earliest time at which work of this kind may start; `None` without quorum (LK-04). An
    /// heir need not wait for lost nodes, because its predecessor has already done so (LK-06).
    pub(super) fn opens_at(&self, kind: LockKind, is_heir: bool) -> Option<Instant> {
        let since = self.quorate_since?;
        Some(if is_heir { since } else { since.max(self.lost_at) } + wait_after_loss(kind))
    }

    /// The nodes that must be fenced before this request may start its work (LK-05, FR-16).
    fn awaited(&self, name: &LockName, kind: LockKind) -> NodeSet {
        let FencingFacts { unfenced, writers, .. } = &self.fencing;
        let configured = self.rules.fenced_for(kind).into_iter().flat_map(NodeSet::iter);
        let lost = configured.filter(|node| unfenced.contains(*node));
        let writers = writers.iter().filter(|(_, its)| kind == LockKind::FencedUnit || its == name);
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
        let open = self.awaited(name, kind);
        if self.is_open && !is_heir && !open.is_empty() {
            return Some(Hindrance::Fencing(open.iter().collect()));
        }
        let may_run = !is_heir && self.stopped_at(name).is_some_and(|at| now < at);
        (now < opens_at || may_run || !self.is_open).then_some(Hindrance::Waiting)
    }
}
