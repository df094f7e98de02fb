//! Finds the absent nodes that have been back in the cluster without any running daemon noticing.
//!
//! An example: n3 leaves cleanly, and then n1 is cut off. n3 returns, works together with n2, and
//! is lost. n2 restarts and meets n1, whose state still has n3 as *left*. Only the disk of n2 shows
//! that n3 was a member after that, and so has to be fenced (FR-13).

use crate::message::AllSnapshots;
use cman_types::{Epoch, NodeId, limits::NODES_MAX};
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
