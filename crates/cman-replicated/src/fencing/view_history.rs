//! Finds the absent nodes that have been back in the cluster without any running daemon noticing.
//!
//! Suppose that n3 leaves cleanly, and then n1 is cut off. n3 returns, works together with n2, and
//! crashes. n2 restarts and meets n1, which still believes that n3 has left cleanly. Only the disk
//! of n2 shows that n3 was a member after that, and so has to be fenced (FR-13).
//!
//! So when nodes meet and exchange their state in a *sync*, each adds a [`ViewHistory`] with what
//! its disk says. Views are identified by their *epoch*, a number that grows with each view.

use super::{Absence, state_machine::SharedState};
use crate::{ReplicatedState, message::AllSnapshots};
use cman_types::{Epoch, NodeId, limits::NODES_MAX};
use cman_wire::{field::Item, record};
use std::collections::BTreeMap;

/// The last view that an earlier daemon of this node shared with another node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LastSeen {
    /// The other node.
    pub(crate) node: NodeId,
    /// The epoch of that view.
    pub(crate) epoch: Epoch,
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

/// Finds the nodes about which the running daemons may be out of date. These were seen in a view
/// after the last one in which any running daemon had quorum. Returns the last such view of each.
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
    /// Takes the result of [`seen_after_last_quorum`], and makes sure that these nodes are fenced.
    pub(super) fn suspect_unseen_returns(&mut self, seen_later: BTreeMap<NodeId, Epoch>) {
        // An absent node has a *period*, which tells when it was last a member. A period is named
        // by the epoch of a view, so the two can be compared.
        for (node, Epoch(period)) in seen_later {
            let is_outdated = match self.live.absent.get(&node) {
                // The node was fenced or had left, but that was before it was last seen.
                Some(absence) => absence.is_off() && absence.period < period,
                // The running daemons have never seen the node. A cluster decides only once, when
                // it *settles* after its start, whether to fence such nodes. If it has settled, it
                // has spared this node without knowing that it was running.
                None => self.live.is_settled,
            };
            if is_outdated {
                self.live.absent.insert(node, Absence::lost(period));
            }
        }
    }
}

impl ReplicatedState {
    /// What this member reports in a sync. The stored period of each node stands for the last view
    /// in which it was seen.
    pub(crate) fn view_history_for_sync(&self) -> ViewHistory {
        let records = self.fencing.state.stored.nodes.iter();
        let last_seen =
            records.map(|(&node, record)| LastSeen { node, epoch: Epoch(record.period) }).collect();
        ViewHistory { quorate_in: self.quorate_in, last_seen }
    }
}
