//! Decides whether the work of holders that the table does not list has certainly ended.
//!
//! A node assumes that each absent node held each lock. What the members have stored about fenced
//! work only adds to that.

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

/// How long the work of a holder may last without its keeper; `None` for ever (LK-07).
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
    /// Its feature level.
    pub level: FeatureLevel,
    /// Its version.
    pub version: u64,
    /// The nodes that may run programs.
    pub working: NodeSet,
    /// The nodes that can be fenced.
    pub fenceable: NodeSet,
    /// The nodes that get their storage by unfencing themselves.
    pub unfencing: NodeSet,
    /// The locks of the services whose stop time is longer than the usual one.
    pub stop_times: BTreeMap<LockName, StopTime>,
    /// The locks of all services, each with its work.
    pub works: BTreeMap<LockName, WorkId>,
    /// Both nodes, if each has quorum without the other (`two_node`).
    pub pair: Option<NodeSet>,
}

impl Default for LockRules {
    fn default() -> Self {
        Self {
            level: FeatureLevel::FIRST,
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
    /// The nodes whose fencing a lock waits for while they are lost (LK-05).
    pub(super) fn fenced_for(&self, kind: LockKind) -> Option<&NodeSet> {
        self.pair.as_ref().or((kind == LockKind::FencedUnit).then_some(&self.working))
    }

    /// Whether the others could never take a lock over from `holder`.
    pub(super) fn lacks_fencing(&self, kind: LockKind, holder: NodeId) -> bool {
        let mut needed = self.pair.iter().flat_map(NodeSet::iter).chain([holder]);
        self.fenced_for(kind).is_some() && needed.any(|node| !self.fenceable.contains(node))
    }
}

/// What the fencing record says to the locks.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct FencingFacts {
    /// The absent nodes that are not known to be off.
    pub(crate) unfenced: NodeSet,
    /// The fenced work that may run on absent machines (FR-16).
    pub(crate) writers: Vec<(NodeId, LockName)>,
    /// Whether this node is without its storage (FR-15).
    pub(crate) lacks_storage: bool,
}

/// What one node knows about the past.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Gate {
    pub(super) rules: LockRules,
    /// Since when this node has had quorum without a break.
    pub(super) quorate_since: Option<Instant>,
    /// The latest end of a lease that this node has had.
    pub(super) leased_until: Instant,
    /// When a view last left out a node.
    pub(super) lost_at: Instant,
    pub(super) fencing: FencingFacts,
    /// The absent nodes on which a unit may run, and since when each is absent (LK-12).
    pub(super) possible_holders: BTreeMap<NodeId, Instant>,
    /// Whether the view is synced, and its level has locks.
    pub(super) is_open: bool,
}

impl Gate {
    /// From when a request of this kind may start its work; `None` without quorum. An heir need not
    /// wait for lost nodes, because its predecessor has done so (LK-04, LK-06).
    pub(super) fn opens_at(&self, kind: LockKind, is_heir: bool) -> Option<Instant> {
        let since = self.quorate_since?;
        Some(if is_heir { since } else { since.max(self.lost_at) } + wait_after_loss(kind))
    }

    /// The nodes for whose fencing a request waits (LK-05, FR-16).
    fn awaited(&self, name: &LockName, kind: LockKind) -> NodeSet {
        let FencingFacts { unfenced, writers, .. } = &self.fencing;
        let configured = self.rules.fenced_for(kind).into_iter().flat_map(NodeSet::iter);
        let lost = configured.filter(|node| unfenced.contains(*node));
        let writers = writers.iter().filter(|(_, its)| kind == LockKind::FencedUnit || its == name);
        lost.chain(writers.map(|(node, _)| *node)).collect()
    }

    /// Why a request of `node` may not start its work now.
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
