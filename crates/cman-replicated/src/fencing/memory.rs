//! What a member keeps on its disk, and how much of it the cluster trusts after a restart.
//!
//! The *live* state says which absent nodes are *lost* and have to be fenced, and which are *off*
//! because they were fenced or have left cleanly. It ends with the daemon. So each member also
//! stores a [`Memory`], with a *record* ([`NodeRecord`]) of the last known state of every node.
//!
//! A stored record may be out of date. Suppose that n1 stores that n3 is fenced, and shuts down. n3
//! may then come back and mount the shared disk. So the records are used in three steps:
//!
//! 1. [`SharedState::node_records`] turns the live state into the records to store.
//! 2. When nodes meet, they exchange their memories in a *sync*. [`SharedState::merge_memories`]
//!    applies at once whatever calls for a fencing, because a needless fencing corrupts no data.
//! 3. With quorum, the members decide how far their records are certainly up to date.
//!    [`SharedState::apply_trust`] then applies or erases whatever would avoid a fencing.

mod format_1;
#[cfg(test)]
mod stored_tests;

pub use format_1::upgrade_memory;

use super::{
    Absence, AbsentState, FenceRecord, GuardPromise,
    absence::valid_promise,
    seizures::Seizures,
    state_machine::{SharedState, merge},
    trust::Trust,
    writers::Writers,
};
use cman_types::{Epoch, MemberId, NodeId, NodeSet, limits::NODES_MAX};
use cman_wire::{
    field::{Item, read_all},
    record,
};
use core::cmp::Ordering;
use std::collections::BTreeMap;

/// The fencing state that a member keeps on its disk. It sends the same to the others in a sync.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Memory {
    /// Identifies the machine that wrote it.
    pub(super) machine: u64,
    /// Whether it contains everything that this node has ever acknowledged as stored. After a loss
    /// of the file this is false until the node has caught up in a view with quorum.
    pub(super) is_complete: bool,
    pub(super) nodes: BTreeMap<NodeId, NodeRecord>,
    /// The locks under which each machine may be writing to shared storage.
    pub(super) writers: Writers,
    /// The id of the *streak*. The *witness*, a tie-breaker outside the cluster, begins a new
    /// streak whenever it starts to vote for a further node. So if the id is the same after a
    /// reboot, no absent node has had its vote, and the memory is still up to date (FR-19).
    pub(super) streak: Option<u64>,
    /// The nodes whose copy locks were taken away in their absence (LK-22).
    pub(super) seizures: Seizures,
}

record!(Memory {
    machine: u64,
    is_complete: bool,
    nodes: BTreeMap<NodeId, NodeRecord>,
    writers: Writers,
    streak: Option<u64>,
    seizures: Seizures,
});

impl Memory {
    /// The nodes that it has as *fenced* or *left*.
    pub(super) fn nodes_off(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|(_, record)| record.is_off()).map(|(node, _)| *node)
    }
}

/// The machine that has written a stored memory; `None` if the memory cannot be read.
#[must_use]
pub fn author_of_memory(stored: &[u8]) -> Option<u64> {
    read_all::<Memory>(stored).ok().map(|memory| memory.machine)
}

/// The last known state of a node, as it is stored (FR-17).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct NodeRecord {
    /// The last *period* in which the node was a member. That is a number which is greater each
    /// time that the node has rejoined.
    pub(super) period: u64,
    /// The last view in which the node is known to have been a member.
    pub(super) seen_in: Epoch,
    /// The run of the node's daemon that was a member in that period.
    last: Option<MemberId>,
    state: AbsentState,
    /// The promise of the node's *guard*, a program that stops the node's work when quorum is lost.
    guard: Option<GuardPromise>,
    /// The report of the node's last fencing. The live state keeps these reports in `live.records`.
    last_fencing: Option<FenceRecord>,
}

record!(NodeRecord {
    period: u64,
    seen_in: Epoch,
    last: Option<MemberId>,
    state: AbsentState,
    guard: Option<GuardPromise>,
    last_fencing: Option<FenceRecord>,
});

impl Item<'_> for NodeRecord {
    // What error messages call a list of node records.
    const LIST: &'static str = "traces";
    const COUNT_MAX: usize = NODES_MAX;
}

impl NodeRecord {
    /// Stands in for a node about which nothing is stored.
    const NEVER_SEEN: Self = Self {
        period: 0,
        seen_in: Epoch(0),
        last: None,
        state: AbsentState::MUST_BE_FENCED,
        guard: None,
        last_fencing: None,
    };

    const fn is_off(&self) -> bool {
        matches!(self.state, AbsentState::Fenced | AbsentState::Left)
    }

    /// Combines what two members have stored, by the rules of [`Absence::combined`].
    fn combined(self, other: Self) -> Self {
        match self.period.cmp(&other.period) {
            Ordering::Less => other,
            Ordering::Greater => self,
            Ordering::Equal => {
                let state = self.state.max(other.state);
                let promises = [(self.seen_in, self.guard), (other.seen_in, other.guard)];
                let fencings = self.last_fencing.into_iter().chain(other.last_fencing);
                Self {
                    period: self.period,
                    seen_in: self.seen_in.max(other.seen_in),
                    last: self.last.or(other.last),
                    guard: valid_promise(&state, promises),
                    state,
                    last_fencing: fencings.reduce(FenceRecord::or_newer),
                }
            }
        }
    }
}

/// The records of absent nodes, combined from the memories of all members at the last sync.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct StoredRecords {
    pub(super) nodes: BTreeMap<NodeId, NodeRecord>,
    /// The members whose memory was not complete.
    pub(super) incomplete_members: NodeSet,
    /// `None` until a member with quorum has decided. From then on, `nodes` contains only what is
    /// trusted.
    pub(super) trust: Option<Trust>,
}

impl StoredRecords {
    /// The stored promise of a node's guard, once it is known to be up to date.
    pub(super) fn trusted_guard(&self, node: NodeId) -> Option<GuardPromise> {
        match self.trust {
            Some(Trust::Guards | Trust::All) => self.nodes.get(&node)?.guard,
            Some(Trust::Nothing) | None => None,
        }
    }
}

impl SharedState {
    /// The records to store for all nodes, up to as many as the file format allows.
    pub(super) fn node_records(&self) -> BTreeMap<NodeId, NodeRecord> {
        let mut records = BTreeMap::new();
        for &node in self.live.absent.keys().chain(self.stored.nodes.keys()) {
            records.insert(node, self.record_of_absent(node));
        }

        for (&node, &member) in &self.members {
            // The record of a member matters only if that member is missing after a restart. It was
            // running when it was last seen, so it is stored as lost.
            let record = NodeRecord {
                period: self.period_of(node),
                seen_in: self.seen_in(node),
                last: Some(member),
                state: AbsentState::MUST_BE_FENCED,
                guard: self.live.present.get(&node).and_then(|presence| presence.guard),
                last_fencing: None,
            };
            records.insert(node, record);
        }

        records.into_iter().take(NODES_MAX).collect()
    }

    /// The live state of an absent node, with the gaps filled from its stored record.
    fn record_of_absent(&self, node: NodeId) -> NodeRecord {
        let stored = self.stored.nodes.get(&node).cloned().unwrap_or(NodeRecord::NEVER_SEEN);
        let Some(absence) = self.live.absent.get(&node) else { return stored };

        // Attempts to fence the node, whether running or failed, mean nothing after a restart.
        let state =
            if absence.is_lost() { AbsentState::MUST_BE_FENCED } else { absence.state.clone() };
        // The live state knows the node's guard only if a running daemon has seen the node.
        let was_seen = absence.last.is_some();

        NodeRecord {
            period: absence.period,
            seen_in: absence.seen_in.max(stored.seen_in),
            last: absence.last.or(stored.last),
            state,
            guard: if was_seen { absence.guard } else { stored.guard },
            last_fencing: self.live.records.get(&node).cloned(),
        }
    }

    /// Drops the stored record of a node that is a member now. If the node is back with the very
    /// daemon that was fenced, the fencing has not ended it, so it is marked as a survivor (FR-03).
    pub(super) fn retire_record(&mut self, member: MemberId) {
        let record = self.record_of_absent(member.node);
        self.stored.nodes.remove(&member.node);

        if record.state == AbsentState::Fenced && record.last == Some(member) {
            self.restore_last_fencing(member.node, record.last_fencing);
            self.mark_as_survivor(member.node);
        }
    }

    fn restore_last_fencing(&mut self, node: NodeId, last_fencing: Option<FenceRecord>) {
        let report = last_fencing.map(|fencing| (node, fencing));
        merge(&mut self.live.records, report, FenceRecord::or_newer);
    }

    /// Combines the memories of all members, and applies whatever calls for a fencing (FR-17).
    pub(super) fn merge_memories(&mut self, memories: Vec<(NodeId, Memory)>) {
        self.stored = StoredRecords::default();
        self.writers = Writers::default();
        self.seizures.clear();
        let mut member_machines = Vec::new();
        for (member, mut memory) in memories {
            member_machines.push((member, memory.machine));
            memory.nodes.retain(|node, _| !self.members.contains_key(node));
            merge(&mut self.stored.nodes, memory.nodes, NodeRecord::combined);
            self.writers.merge(memory.writers);
            merge(&mut self.seizures, memory.seizures, Ord::max);
            if !memory.is_complete {
                self.stored.incomplete_members.insert(member);
            }
        }

        // A node id may have passed to a new machine. The old one is then a *former* machine, and
        // fencing the id does not stop it. If the memories name several machines for one id, it is
        // unclear which is the current one, so all count as former. Only the machine of a member is
        // certainly current, and is then marked as such.
        self.writers.mark_ambiguous_as_former();
        for machine in member_machines {
            self.writers.set_member(machine);
        }

        for (node, record) in &self.stored.nodes {
            let Some(absence) = self.live.absent.get_mut(node) else { continue };

            // The node has been a member again since the running daemons last saw it.
            if absence.period < record.period {
                *absence = Absence::lost(record.period);
            }
            // One of the members may have seen the guard withdraw or change its promise.
            let promises = [(absence.seen_in, absence.guard), (record.seen_in, record.guard)];
            absence.guard = valid_promise(&absence.state, promises);
            absence.seen_in = absence.seen_in.max(record.seen_in);
        }
    }

    /// Makes those *unknown* nodes *lost* that only the disks have seen as members (FR-13).
    ///
    /// A cluster decides only once, when it *settles* after its start, whether to fence the nodes
    /// that no running daemon has seen. The live state covers all views up to `last_quorum`, the
    /// last one in which any member had quorum. If a record is newer, the cluster has spared that
    /// node without knowing that it was running.
    pub(super) fn suspect_unseen_returns(&mut self, last_quorum: Epoch) {
        if !self.live.is_settled {
            return;
        }

        // A period is named by the epoch of a view, so the two can be compared.
        for (&node, record) in &self.stored.nodes {
            if Epoch(record.period) > last_quorum {
                self.live.absent.entry(node).or_insert_with(|| Absence::lost(record.period));
            }
        }
    }

    /// Copies the trusted parts of the stored records into the live state (FR-19).
    pub(super) fn apply_trust(&mut self, trust: Trust) {
        debug_assert!(self.stored.trust.is_none(), "trust is decided once after each sync");
        self.stored.trust = Some(trust);

        // Suppose that n1 was cut off while n3 returned and worked with n2, and that n2 has since
        // lost its memory. Then no member knows of that return. So even the nodes that the running
        // daemons have as off must be fenced again, and a guard may have withdrawn its promise.
        if trust == Trust::Nothing && !self.stored.incomplete_members.is_empty() {
            for absence in self.live.absent.values_mut() {
                absence.guard = None;
                if absence.is_off() {
                    absence.state = AbsentState::MUST_BE_FENCED;
                    absence.is_optional = false;
                }
            }
        }

        // Ignoring the untrusted parts would not be enough. They would be written to the disks of
        // all members, where a later majority would find and trust them.
        for record in self.stored.nodes.values_mut() {
            if trust == Trust::Nothing {
                record.guard = None;
            }
            if trust != Trust::All {
                record.state = AbsentState::MUST_BE_FENCED;
            }
        }
        for (node, record) in self.stored.nodes.clone() {
            self.adopt_record(node, record);
        }

        // An absent node that held locks may still be writing, so it must be fenced unless it is
        // off (FR-16). This loop closes two loopholes:
        // - A node without an entry in the live state counts as *unknown*, and with `clean_start`
        //   such nodes are not fenced. So the node gets an entry as lost.
        // - A fencing is *optional* if a program began it although the node was not lost. If that
        //   program gives up, nobody has to finish the fencing. So the flag is cleared.
        let writers: Vec<NodeId> = self.writers.active_nodes().collect();
        for node in writers {
            if self.member(node).is_none() {
                self.absence_or_lost(node).is_optional = false;
            }
        }
        self.normalize();
    }

    /// Copies one stored record, whose untrusted parts are erased, into the live state.
    fn adopt_record(&mut self, node: NodeId, record: NodeRecord) {
        debug_assert!(self.member(node).is_none(), "only absent nodes have a stored record");

        // A node that a client is fencing right now keeps that state. So does one that is off in
        // the live state, because that may come from a report which is newer than the record.
        let may_replace = self.live.absent.get(&node).is_none_or(Absence::is_lost_and_unclaimed);
        if may_replace && record.is_off() {
            let is_fenced = record.state == AbsentState::Fenced;
            let absence = self.absence_or_lost(node);
            absence.state = record.state;
            absence.last = record.last;
            absence.guard = if is_fenced { record.guard.max(absence.guard) } else { record.guard };
            self.restore_last_fencing(node, record.last_fencing);
        }

        // If no running daemon has seen the node, only the record has the promise of its guard.
        // A fenced node keeps the promise on which its fencing has relied (FR-14).
        if let Some(absence) = self.live.absent.get_mut(&node)
            && absence.last.is_none()
            && absence.state != AbsentState::Fenced
        {
            absence.guard = record.guard;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The member that has lost its memory may be the only one that saw a withdrawal (FR-19).
    #[test]
    fn no_promise_counts_if_a_lost_memory_leaves_nothing_to_trust() {
        let [forgetful, absent] = [2, 3].map(|id| NodeId::new(id).unwrap());
        let guard = Some(GuardPromise { within_ms: 7000, settings: None });

        for (trust, expected) in [(Trust::Nothing, None), (Trust::Guards, guard)] {
            let mut state = SharedState::default();
            state.live.absent.insert(absent, Absence { guard, ..Absence::lost(1) });
            state.stored.incomplete_members.insert(forgetful);

            state.apply_trust(trust);
            assert_eq!(state.live.absent[&absent].guard, expected);
        }
    }
}
