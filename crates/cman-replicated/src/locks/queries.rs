//! Answers the questions of the daemon and its clients about locks. Nothing here changes state.

use super::{
    Contact, Entry, Hindrance, ListedLock, LockTerms,
    gate::{FencingFacts, Gate},
};
use crate::ReplicatedState;
use cman_types::{Epoch, Instant, NodeId, NodeSet, lock::SERVICE_PREFIX};
use core::time::Duration;

/// Where the work of services may run, as far as one node knows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ServiceHolders {
    /// The requests of all members.
    pub listed: Vec<ListedLock>,
    /// The nodes that may be running units which `listed` does not show. Each comes with the time
    /// for which it has certainly been without a lease (LK-12).
    pub unlisted: Vec<(NodeId, Duration)>,
    /// Whether `listed` may still lack the requests of members that have just joined.
    pub is_syncing: bool,
    /// The tokens of the holders whose service has been given different work since they began
    /// (LK-15).
    pub redefined: Vec<u64>,
    /// The absent nodes that must be fenced before a fenced unit may start (LK-05).
    pub unfenced: NodeSet,
    /// The nodes in `unfenced` that have a fence method, and the absent machines that may be
    /// writing to shared storage (FR-16).
    pub possible_writers: NodeSet,
    /// The node ids of such writers that now belong to another machine.
    pub replaced: NodeSet,
}

impl ReplicatedState {
    /// The requests of all members for the locks whose names begin with `prefix`.
    #[must_use]
    pub fn locks(&self, now: Instant, prefix: &str) -> Vec<ListedLock> {
        let (table, gate) = (&self.locks.table, &self.locks.gate);
        let listed = |entry: &Entry| {
            let Entry { node, terms, token, .. } = entry.clone();
            let holder = table.of(&terms.name).first().filter(|first| !first.is_waiting());
            let hindrance = entry.is_waiting().then(|| match holder {
                Some(holder) => Hindrance::Held(holder.node),
                // Only the request's own node knows its gate. Even if this node's gate is open,
                // that one may still be waiting.
                None => gate
                    .hindrance(now, node, &terms, false)
                    .or_else(|| self.locks.removed_holder_before(&terms).map(Hindrance::Held))
                    .unwrap_or(Hindrance::Waiting),
            });
            ListedLock { node, terms, token, hindrance }
        };
        table.entries_below(prefix).map(listed).collect()
    }

    /// The locks under which work may run on this node.
    pub fn held_locks(&self) -> impl Iterator<Item = &LockTerms> {
        self.locks.held()
    }

    /// Where the work of services may run.
    #[must_use]
    pub fn service_holders(&self, now: Instant) -> ServiceHolders {
        let Gate { fencing: FencingFacts { unfenced, writers, .. }, rules, .. } = &self.locks.gate;
        let fenceable = unfenced.iter().filter(|node| rules.fenceable.contains(*node));
        ServiceHolders {
            listed: self.locks(now, SERVICE_PREFIX),
            unlisted: self.unlisted_holders(now),
            is_syncing: self.is_syncing(),
            redefined: self.locks.redefined(),
            unfenced: unfenced.clone(),
            possible_writers: fenceable.chain(writers.iter().map(|(node, _)| *node)).collect(),
            replaced: self.replaced_writers().collect(),
        }
    }

    fn unlisted_holders(&self, now: Instant) -> Vec<(NodeId, Duration)> {
        if self.is_syncing() {
            return self.locks.working_nodes().map(|node| (node, Duration::ZERO)).collect();
        }
        let ends = self.locks.gate.lease_ends();
        ends.map(|(node, ended)| (node, now.since(ended.unwrap_or(now)))).collect()
    }

    /// Whether `others` could take over from this node: every service that it runs or could run has
    /// a holder or a candidate among them.
    #[must_use]
    pub fn can_be_replaced_by(&self, others: &NodeSet) -> bool {
        let table = &self.locks.table;
        let can_serve = |entry: &&Entry| entry.token.is_some() || entry.is_waiting();
        let services = table.entries_below(SERVICE_PREFIX).filter(can_serve);
        let is_own = |entry: &&Entry| entry.node == self.locks.me && entry.terms.name.is_service();
        services.filter(is_own).all(|own| {
            let mut rivals = table.of(&own.terms.name).iter().filter(can_serve);
            rivals.any(|entry| others.contains(entry.node))
        })
    }

    /// Whether a unit may run on this node, and a connected keeper is responsible for it (LK-09).
    #[must_use]
    pub fn has_attended_unit(&self) -> bool {
        self.locks.has_attended_unit()
    }

    /// Identifies this node's current stretch of quorum; `None` without quorum (LK-03).
    #[must_use]
    pub fn tenure(&self) -> Option<u64> {
        self.locks.tenure()
    }

    /// The last renewal of this node's lease in a synced view (LK-18).
    #[must_use]
    pub const fn last_contact(&self) -> Contact {
        self.locks.takeovers.contact()
    }

    /// A number that changes whenever the locks of services may have changed.
    #[must_use]
    pub const fn service_changes(&self) -> u64 {
        self.locks.service_changes
    }

    /// The lowest epoch for a new view, if one is needed for the sake of tokens: because this view
    /// is running out of them (LK-02), or because its tokens may be too low (LK-14).
    #[must_use]
    pub fn needed_epoch(&self) -> Option<Epoch> {
        let table = &self.locks.table;
        let next = table.is_low_on_tokens().then(|| table.epoch.next());
        self.locks.token_floor.above(table.epoch).or(next)
    }
}
