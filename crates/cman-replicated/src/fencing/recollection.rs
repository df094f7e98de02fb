//! What a member contributes to a merge when nobody there knows the recent past (FR-13).

use crate::message::AllSnapshots;
use cman_types::{Epoch, NodeId, limits::NODES_MAX};
use cman_wire::{field::Item, record};
use std::collections::BTreeMap;

/// A node was a member of a view that a former incarnation of this node installed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct LastSeen {
    /// The node.
    pub node: NodeId,
    /// The last such view.
    pub epoch: Epoch,
}

record!(LastSeen { node: NodeId, epoch: Epoch });

impl Item<'_> for LastSeen {
    const LIST: &'static str = "sightings";
    const COUNT_MAX: usize = NODES_MAX;
}

/// How recent the knowledge of a member is.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Recollection {
    /// The last synced view in which this incarnation had quorum; 0 if there is none.
    pub(crate) quorate_in: Epoch,
    pub(crate) last_seen: Vec<LastSeen>,
}

record!(Recollection { quorate_in: Epoch, last_seen: Vec<LastSeen> });

/// The nodes that were members later than any member of a merge had quorum, with that epoch.
pub(super) fn unaccounted(all: &AllSnapshots) -> BTreeMap<NodeId, Epoch> {
    let recollections = || all.values().filter_map(|snapshots| snapshots.recollection.as_ref());
    let known_until = recollections().map(|it| it.quorate_in).max().unwrap_or_default();
    let mut later = BTreeMap::new();
    for LastSeen { node, epoch } in recollections().flat_map(|it| it.last_seen.iter().copied()) {
        if epoch > known_until {
            later.entry(node).and_modify(|last| *last = epoch.max(*last)).or_insert(epoch);
        }
    }
    later
}
