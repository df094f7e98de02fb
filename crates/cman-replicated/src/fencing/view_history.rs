//! Finds the absent nodes that have been back in the cluster without any running daemon noticing.
//!
//! An example: n3 leaves cleanly, and then n1 is cut off. n3 returns, works together with n2, and
//! is lost. n2 restarts and meets n1, whose state still has n3 as *left*. Only the disk of n2 shows
//! that n3 was a member after that, and so has to be fenced (FR-13).
//!
//! This module has all that feature level 2 needs in place of the memory. At the higher levels the
//! members exchange the same report, because release 0.4.0 does, and fill it from the memory.

use super::{Absence, state_machine::SharedState};
use crate::{ReplicatedState, message::AllSnapshots};
use cman_types::{Epoch, FeatureLevel, NodeId, limits::NODES_MAX};
use cman_wire::{field::Item, record};
use std::collections::BTreeMap;

/// The last view that an earlier daemon of this node shared with another node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct LastSeen {
    /// The other node.
    pub node: NodeId,
    /// The epoch of that view.
    pub epoch: Epoch,
}

record!(LastSeen { node: NodeId, epoch: Epoch });

impl Item<'_> for LastSeen {
    const LIST: &'static str = "sightings";
    const COUNT_MAX: usize = NODES_MAX;
}

/// What a member reports about its past views in a sync.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ViewHistory {
    /// The last synced view in which the running daemon had quorum; 0 if there is none. Its state
    /// covers everything that happened up to that view.
    pub(crate) quorate_in: Epoch,
    pub(crate) last_seen: Vec<LastSeen>,
}

record!(ViewHistory { quorate_in: Epoch, last_seen: Vec<LastSeen> });

/// The nodes that were seen after the last view in which any of the running daemons had quorum,
/// each with the last view in which it was seen.
pub(super) fn seen_after_last_quorum(all: &AllSnapshots) -> BTreeMap<NodeId, Epoch> {
    let histories = || all.values().filter_map(|snapshots| snapshots.view_history.as_ref());
    let last_quorum = histories().map(|history| history.quorate_in).max().unwrap_or_default();

    let mut seen_later = BTreeMap::new();
    for &LastSeen { node, epoch } in histories().flat_map(|history| &history.last_seen) {
        if epoch > last_quorum {
            let latest = seen_later.entry(node).or_insert(epoch);
            *latest = epoch.max(*latest);
        }
    }
    seen_later
}

impl SharedState {
    /// These nodes have been members without any running daemon noticing. It no longer matters that
    /// they had left, were fenced or were spared before that.
    pub(super) fn suspect_unseen_returns(&mut self, seen_later: BTreeMap<NodeId, Epoch>) {
        for (node, Epoch(period)) in seen_later {
            let is_outdated = match self.live.absent.get(&node) {
                Some(absence) => absence.is_off() && absence.period < period,
                None => self.live.is_settled,
            };
            if is_outdated {
                self.live.absent.insert(node, Absence::lost(period));
            }
        }
    }
}

impl ReplicatedState {
    /// Sets in which views former incarnations of this node saw the other nodes last (FR-13).
    pub fn set_last_seen(&mut self, last_seen: Vec<LastSeen>) {
        self.view_history.last_seen = last_seen;
    }

    /// What this member reports in a sync; nothing at feature level 1.
    pub(crate) fn view_history_for_sync(&self) -> Option<ViewHistory> {
        let mut history = self.view_history.clone();
        if self.has_memory() {
            let records = self.fencing.state.stored.nodes.iter();
            history.last_seen = records
                .map(|(&node, record)| LastSeen { node, epoch: Epoch(record.period) })
                .collect();
        }
        (self.feature_level() >= FeatureLevel::LOCKS).then_some(history)
    }
}
