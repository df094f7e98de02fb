//! Answers the questions of the daemon and its clients about locks. Nothing here changes state.
//!
//! The *table* has the lock requests of all members. It knows nothing of absent nodes, which may
//! still be running *work* under a lock, such as the systemd unit of a service. What this node
//! knows about those is in its *gate*.

use super::{
    Contact, Entry, Hindrance, ListedLock, LockTerms,
    gate::{FencingFacts, Gate},
};
use crate::ReplicatedState;
use cman_types::{Epoch, Instant, NodeId, NodeSet, lock::SERVICE_PREFIX};
use core::time::Duration;

/// Where the work of services may be running, as far as one node knows. A change of the
/// configuration is checked against this, so that it cannot start some work a second time.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ServiceHolders {
    /// The requests of all members.
    pub listed: Vec<ListedLock>,
    /// The nodes that may be running units which `listed` does not show. Each comes with the time
    /// for which it has certainly been without a lease (LK-12).
    pub unlisted: Vec<(NodeId, Duration)>,
    /// Whether `listed` may still lack the requests of members that have just joined.
    pub is_syncing: bool,
    /// The fencing tokens of the holders whose service has been given different work since they
    /// got the lock (LK-15).
    pub redefined: Vec<u64>,
    /// The absent nodes that must be fenced before a unit that needs fencing may start (LK-05).
    pub unfenced: NodeSet,
    /// The nodes in `unfenced` that have a fence method, and the absent machines that may be
    /// writing to shared storage (FR-16).
    pub possible_writers: NodeSet,
    /// The node ids of absent machines that may be writing, where a new machine has since taken
    /// over the id.
    pub replaced: NodeSet,
}

impl ReplicatedState {
    /// The requests of all members for the locks whose names begin with `prefix`.
    #[must_use]
    pub fn locks(&self, now: Instant, prefix: &str) -> Vec<ListedLock> {
        let listed = |entry: &Entry| {
            let hindrance = entry.is_waiting().then(|| self.reason_for_waiting(now, entry));
            let Entry { node, terms, token, .. } = entry.clone();
            ListedLock { node, terms, token, hindrance }
        };
        self.locks.table.entries_below(prefix).map(listed).collect()
    }

    /// Why a waiting request of any member does not have its lock, as far as this node can tell.
    fn reason_for_waiting(&self, now: Instant, Entry { node, terms, .. }: &Entry) -> Hindrance {
        let locks = &self.locks;
        if let Some(first) = locks.table.of(&terms.name).first()
            && !first.is_waiting()
        {
            // The lock is not free, as a waiting request would otherwise be first in line.
            return Hindrance::Held(first.node);
        }

        // This node can only consult its own gate. If that shows no hindrance, the request's node
        // may still be waiting at its own. An *heir*, which skips some waits, already holds the
        // lock, so a waiting request is never one.
        let is_heir = false;
        let at_gate = locks.gate.hindrance(now, *node, terms, is_heir);
        at_gate
            .or_else(|| locks.blocking_removed_holder(terms).map(Hindrance::Held))
            .unwrap_or(Hindrance::Waiting)
    }

    /// The locks under which work may run on this node.
    pub fn held_locks(&self) -> impl Iterator<Item = &LockTerms> {
        self.locks.held()
    }

    /// Where the work of services may be running.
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
        // Until the members have exchanged their requests, the table may lack those of any node.
        if self.is_syncing() {
            return self.locks.working_nodes().map(|node| (node, Duration::ZERO)).collect();
        }
        let lease_ends = self.locks.gate.lease_ends();
        // Without quorum, this node cannot tell that any lease has ended, so the time is zero.
        lease_ends.map(|(node, ended_at)| (node, now.since(ended_at.unwrap_or(now)))).collect()
    }

    /// Whether `others` could take over from this node: every service that it runs or could run has
    /// a holder or a waiting request among them.
    #[must_use]
    pub fn can_be_replaced_by(&self, others: &NodeSet) -> bool {
        let table = &self.locks.table;
        let can_serve = |entry: &&Entry| entry.is_holder() || entry.is_waiting();
        let services = table.entries_below(SERVICE_PREFIX).filter(can_serve);
        let is_own = |entry: &&Entry| entry.node == self.locks.me && entry.terms.name.is_service();

        services.filter(is_own).all(|own| {
            let mut requests = table.of(&own.terms.name).iter().filter(can_serve);
            requests.any(|entry| others.contains(entry.node))
        })
    }

    /// Whether a unit may be running on this node, and a connected client is responsible for
    /// stopping it. A node that is leaving the cluster waits for such a unit (LK-09).
    #[must_use]
    pub fn has_attended_unit(&self) -> bool {
        self.locks.has_attended_unit()
    }

    /// Identifies this node's current uninterrupted stretch of quorum, for which its locks are
    /// valid; `None` without quorum (LK-03).
    #[must_use]
    pub fn tenure(&self) -> Option<u64> {
        self.locks.tenure()
    }

    /// The last moment at which this node was certainly in touch with a quorum (LK-18).
    #[must_use]
    pub const fn last_contact(&self) -> Contact {
        self.locks.takeovers.contact()
    }

    /// A number that changes whenever the locks of services may have changed.
    #[must_use]
    pub const fn service_changes(&self) -> u64 {
        self.locks.service_changes
    }

    /// A number that changes whenever any lock may have changed.
    #[must_use]
    pub const fn lock_changes(&self) -> u64 {
        self.locks.service_changes + self.locks.other_changes
    }

    /// If the locks need a new view, the lowest epoch that it may have.
    ///
    /// The fencing token of a grant consists of the view's epoch and a counter. So a new view is
    /// needed if absent nodes may have used a higher epoch (LK-14), or if the counter is running
    /// out (LK-02).
    #[must_use]
    pub fn needed_epoch(&self) -> Option<Epoch> {
        let table = &self.locks.table;
        let for_more_tokens = table.is_low_on_tokens().then(|| table.epoch.next());
        self.locks.token_floor.needed_epoch(table.epoch).or(for_more_tokens)
    }
}
