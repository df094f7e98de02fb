//! Tracks which nodes have to be fenced, in a state machine that is the same on every member.
//!
//! It has three inputs: a new view ([`SharedState::on_view`]), the request of a client
//! ([`SharedState::apply`]), and the end of a *sync*, in which nodes that have just met exchange
//! their states ([`SharedState::on_synced`]).
//!
//! A node that drops out of the view is *lost*, and has to be fenced. A client *claims* it, so that
//! only one fence agent runs, and then reports success. The node is now *fenced*. A node that stops
//! cleanly has *left*. Both of these count as *off*. A node that no member has seen is *unknown*.
//!
//! A report can be early or late:
//!
//! - n3 is fenced before the others notice that it is gone. It is still a member, so it gets a
//!   [`Mark`], and becomes *fenced* when it drops out of the view.
//! - n3 is lost, returns and is lost again, all while one agent is running. The report of that
//!   agent must not count for the second loss. So each join begins a new *period* for all members,
//!   an absent node keeps its last period, and a report names the period that it is about (FR-01).

use super::{
    Absence, AbsentState, FORMER_MACHINE, FenceError, FenceProgress, FenceRecord, FenceStep, Mark,
    Presence, memory::StoredRecords, seizures::Seizures, writers::Writers,
};
use crate::{message::AllSnapshots, output::ViewInfo};
use bytes::Bytes;
use cman_types::{Epoch, MemberId, NodeId, NodeSet, limits::NODES_MAX};
use cman_wire::record;
use std::collections::BTreeMap;

/// The fencing state of all nodes. A member also sends it to the others in a sync.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Snapshot {
    /// The last fencing of each node.
    pub(crate) records: BTreeMap<NodeId, FenceRecord>,
    /// The nodes that are no longer members, and members that a client is fencing.
    pub(crate) absent: BTreeMap<NodeId, Absence>,
    /// What is known about members: their marks, their guards, and whether they can fence others.
    pub(crate) present: BTreeMap<NodeId, Presence>,
    /// Whether the cluster has *settled*: a client has said which unknown nodes have to be fenced.
    /// That happens once after the cluster has started (FR-08).
    pub(crate) is_settled: bool,
}

record!(Snapshot {
    records: BTreeMap<NodeId, FenceRecord>,
    absent: BTreeMap<NodeId, Absence>,
    present: BTreeMap<NodeId, Presence>,
    is_settled: bool,
});

/// The part of fencing that is the same at all synchronized members (G-02).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct SharedState {
    pub(super) members: BTreeMap<NodeId, MemberId>,
    /// The present period, which is named by the number of the last view that nodes joined.
    period: u64,
    /// The number of the present view.
    epoch: Epoch,
    /// The state on which the cluster acts.
    pub(super) live: Snapshot,
    /// What the disks of the members contain about absent nodes. It may be out of date.
    pub(super) stored: StoredRecords,
    /// The locks under which each machine may be writing to shared storage.
    pub(super) writers: Writers,
    /// The nodes whose copy locks were taken away in their absence.
    pub(super) seizures: Seizures,
}

impl SharedState {
    pub(super) fn member(&self, node: NodeId) -> Option<MemberId> {
        self.members.get(&node).copied()
    }

    /// The present or last membership period of a node; 0 if none is known.
    pub(super) fn period_of(&self, node: NodeId) -> u64 {
        if self.members.contains_key(&node) {
            self.period
        } else if let Some(absence) = self.live.absent.get(&node) {
            absence.period
        } else {
            self.stored.nodes.get(&node).map_or(0, |record| record.period)
        }
    }

    /// The last view in which a node is known to have been a member.
    pub(super) fn seen_in(&self, node: NodeId) -> Epoch {
        if self.members.contains_key(&node) {
            return self.epoch;
        }
        let live = self.live.absent.get(&node).map(|absence| absence.seen_in);
        let stored = self.stored.nodes.get(&node).map(|record| record.seen_in);
        live.max(stored).unwrap_or_default()
    }

    pub(super) fn mark_of(&self, node: NodeId) -> Option<Mark> {
        self.live.present.get(&node)?.mark
    }

    /// Whether a node was last fenced by its *guard*, a local program that stops the node's work
    /// when it loses quorum. Such a fencing may leave the machine running.
    pub(super) fn is_fenced_by_guard(&self, node: NodeId) -> bool {
        self.live.records.get(&node).is_some_and(FenceRecord::is_by_guard)
    }

    /// Handles a new view. `is_merge` tells whether nodes have joined, so that a sync follows.
    pub(super) fn on_view(&mut self, info: &ViewInfo<'_>, is_merge: bool) {
        let members = info.view.ids().map(|member| (member.node, member)).collect();
        let previous_members = core::mem::replace(&mut self.members, members);
        for gone in previous_members.values().filter(|member| !info.view.contains(member)) {
            let has_left = info.departed.contains(&gone.node);
            self.went_down(*gone, has_left);
        }

        // The new period begins only now, because the nodes that went down keep the old one.
        self.epoch = info.view.id.epoch;
        let is_first_view = previous_members.is_empty();
        if is_merge || is_first_view {
            self.period = info.view.id.epoch.0;
        }

        for member in info.view.ids() {
            // What the disks say about a node matters only while that node is absent.
            self.retire_record(member);
            // A fencing counts only within its period, and this member has lived into the next.
            if is_merge && self.mark_of(member.node).is_some() {
                self.mark_as_survivor(member.node);
            }
        }
        self.normalize();
    }

    /// Notes that a member is still running although it was fenced.
    pub(super) fn mark_as_survivor(&mut self, node: NodeId) {
        debug_assert!(self.members.contains_key(&node), "only members are marked");
        self.update_member(node, |presence| presence.mark = Some(Mark::Survived));
    }

    /// Handles a member that is no longer in the view. It has to be fenced, unless it left cleanly
    /// or was fenced just now (FR-04, FR-06).
    fn went_down(&mut self, gone: MemberId, has_left: bool) {
        let presence = self.live.present.remove(&gone.node).unwrap_or_default();
        let claimed = self.live.absent.remove(&gone.node);

        let state = if presence.mark == Some(Mark::Fenced) {
            AbsentState::Fenced
        } else if has_left {
            AbsentState::Left
        } else if let Some(claimed) = claimed {
            // A client began to fence the node while it was a member, and keeps its claim.
            debug_assert!(claimed.claimant().is_some(), "a member is never fenced or left");
            claimed.state
        } else {
            AbsentState::MUST_BE_FENCED
        };

        if let Some(record) = self.live.records.get_mut(&gone.node) {
            record.fenced = state == AbsentState::Fenced;
        }
        let absence = Absence {
            seen_in: self.epoch,
            last: Some(gone),
            state,
            guard: presence.guard,
            ..Absence::lost(self.period)
        };
        self.live.absent.insert(gone.node, absence);
    }

    /// Draws the consequences of a change, so that [`Self::assert_invariants`] holds again.
    pub(super) fn normalize(&mut self) {
        self.end_stale_claims();

        // The last fencing of an absent node applies only as long as the node is *fenced*.
        let Snapshot { records, absent, .. } = &mut self.live;
        for (node, record) in records {
            if !self.members.contains_key(node) {
                record.fenced =
                    absent.get(node).is_some_and(|absence| absence.state == AbsentState::Fenced);
            }
        }

        // A node that is off has stopped writing. That proves nothing about a *former* machine,
        // which had the same node id before it was replaced (FR-16).
        let is_off = |node| absent.get(&node).is_some_and(Absence::is_off);
        self.writers.clear_if(|node, held| !held.is_former && is_off(node));
    }

    /// Ends the claims that no longer hold, and drops the absences that existed only for a claim.
    fn end_stale_claims(&mut self) {
        let members = &self.members;
        let is_in_view = |member: MemberId| members.get(&member.node) == Some(&member);

        self.live.absent.retain(|node, absence| {
            // A claim ends when its member leaves the view, so that another can take over (FR-07).
            if absence.claimant().is_some_and(|claimant| !is_in_view(claimant)) {
                absence.state = AbsentState::MUST_BE_FENCED;
            }

            // A member keeps its entry only for a claim that was made in the present period.
            if members.contains_key(node) {
                return absence.claimant().is_some() && absence.period == self.period;
            }

            // A client has claimed a node that did not have to be fenced, and has given up. The
            // node returns to *left* if it has ever been seen, and otherwise to *unknown*.
            if absence.is_optional && absence.is_lost_and_unclaimed() {
                absence.state = AbsentState::Left;
                let was_seen = absence.last.is_some();
                return was_seen;
            }

            true
        });
    }

    /// Checks what holds between any two inputs, whatever the disk or other members have supplied.
    pub(super) fn assert_invariants(&self) {
        let Snapshot { absent, present, .. } = &self.live;
        let is_member = |node: &NodeId| self.members.contains_key(node);
        let is_in_view = |member: MemberId| self.member(member.node) == Some(member);
        let is_off = |node: NodeId| absent.get(&node).is_some_and(Absence::is_off);

        debug_assert!(present.keys().all(is_member), "only members have a presence");
        debug_assert!(!self.stored.nodes.keys().any(is_member), "members have no stored record");
        debug_assert!(
            absent.values().filter_map(Absence::claimant).all(is_in_view),
            "only members hold claims"
        );
        debug_assert!(
            absent.iter().all(|(node, absence)| !is_member(node) || absence.claimant().is_some()),
            "a member has an absence only while a client is fencing it"
        );
        debug_assert!(
            !self.writers.active_nodes().any(is_off),
            "a node that is off holds no locks"
        );
    }

    /// Applies the request of a client of any member.
    pub(super) fn apply(
        &mut self,
        sender: MemberId,
        node: NodeId,
        step: FenceStep,
    ) -> Result<(), FenceError> {
        match step {
            FenceStep::Done { period: Some(FORMER_MACHINE), .. } => self.confirm_former_off(node),
            FenceStep::Done { at, agent, period } => self.record_fencing(node, at, agent, period),
            FenceStep::Start { if_lost } => self.claim(sender, node, if_lost)?,
            FenceStep::Failed { problem } => self.release_claim(sender, node, problem),
            FenceStep::Settle { unknown } => self.settle(&unknown),
            FenceStep::Guarded { guard } => {
                self.update_member(node, |presence| presence.guard = guard);
            }
            FenceStep::Checked { service } => {
                self.update_member(sender.node, |presence| presence.service = service);
            }
            FenceStep::Survived => self.update_member(node, |presence| {
                // An unfencing may have removed the mark in the meantime.
                if presence.mark.is_some() {
                    presence.mark = Some(Mark::Survived);
                }
            }),
            FenceStep::Unfenced => self.unfence(node),
        }

        self.normalize();
        Ok(())
    }

    /// Changes what is known about a node, if it is a member.
    fn update_member(&mut self, node: NodeId, update: impl FnOnce(&mut Presence)) {
        if self.members.contains_key(&node) {
            update(self.live.present.entry(node).or_default());
        }
    }

    /// The absence of a node. A node that has none yet becomes *lost*.
    pub(super) fn absence_or_lost(&mut self, node: NodeId) -> &mut Absence {
        let period = self.period_of(node);
        let guard = self.stored.trusted_guard(node);
        let lost = Absence { seen_in: self.seen_in(node), guard, ..Absence::lost(period) };
        self.live.absent.entry(node).or_insert(lost)
    }

    /// Applies the operator's confirmation that the machines with this node id are off. It does not
    /// cover a machine that is a member, since that one is evidently running (FR-16).
    fn confirm_former_off(&mut self, node: NodeId) {
        let is_absent = self.member(node).is_none();
        self.writers.clear_if(|writer, held| writer == node && (held.is_former || is_absent));
    }

    /// Records that a node was fenced (FR-03).
    fn record_fencing(&mut self, node: NodeId, at: u64, agent: Bytes, period: Option<u64>) {
        // The other members could not decode a snapshot with more records.
        if !self.live.records.contains_key(&node) && self.live.records.len() >= NODES_MAX {
            return;
        }

        // A report about an earlier period does not show that the node is off now, and must not
        // hide a later fencing either.
        let is_current = period == Some(self.period_of(node));
        let mut seen_in = self.seen_in(node);
        if !is_current {
            seen_in = seen_in.min(Epoch(period.unwrap_or_default()));
        }
        if is_current || self.live.records.get(&node).is_none_or(|last| last.seen_in <= seen_in) {
            self.live.records.insert(node, FenceRecord { seen_in, at, agent, fenced: true });
        }

        if is_current {
            // Only one of these two changes lasts. For a member, `normalize` drops the absence. For
            // an absent node, `update_member` does nothing.
            self.absence_or_lost(node).state = AbsentState::Fenced;
            self.update_member(node, |presence| presence.mark = Some(Mark::Fenced));
        }
    }

    /// *Unfencing* gives the node access to its storage again, so it no longer counts as fenced
    /// (FR-03).
    fn unfence(&mut self, node: NodeId) {
        self.update_member(node, |presence| presence.mark = None);
        if let Some(absence) = self.live.absent.get_mut(&node)
            && absence.is_off()
        {
            absence.state = AbsentState::Left;
        }
    }

    /// Lets one client at a time fence a node (FR-07). Unless the client sets `if_lost`, it may
    /// also claim a node that does not have to be fenced. Such a fencing is *optional*.
    fn claim(&mut self, sender: MemberId, node: NodeId, if_lost: bool) -> Result<(), FenceError> {
        let is_optional = match self.live.absent.get(&node).map(|absence| &absence.state) {
            Some(AbsentState::Fenced) => return Err(FenceError::AlreadyFenced),
            Some(AbsentState::Lost(FenceProgress::Running { by })) => {
                return Err(FenceError::Running { by: by.node });
            }
            Some(AbsentState::Lost(_)) => false,
            None | Some(AbsentState::Left) if if_lost => return Err(FenceError::NotLost),
            Some(AbsentState::Left) => true,
            // Until the cluster has settled, any unknown node may have to be fenced (FR-08).
            None => self.live.is_settled,
        };

        let absence = self.absence_or_lost(node);
        absence.state = AbsentState::Lost(FenceProgress::Running { by: sender });
        absence.is_optional = is_optional;
        Ok(())
    }

    /// Ends the attempt of the sender, so that another client may begin. An empty `problem` means
    /// that the client has given up without a failure (FR-07).
    fn release_claim(&mut self, sender: MemberId, node: NodeId, problem: Bytes) {
        let Some(absence) = self.live.absent.get_mut(&node) else { return };
        if absence.claimant() != Some(sender) {
            return;
        }

        if problem.is_empty() {
            absence.state = AbsentState::MUST_BE_FENCED;
        } else {
            let failure = FenceProgress::Failed { by: sender.node, problem };
            absence.state = AbsentState::Lost(failure.clone());
            absence.failure = Some(failure);
        }
    }

    /// Turns these unknown nodes into lost ones. It happens only once after the cluster has
    /// started, so that a node which is added later is not fenced during its installation (FR-08).
    fn settle(&mut self, unknown: &NodeSet) {
        if self.live.is_settled {
            return;
        }

        self.live.is_settled = true;
        for node in unknown.iter() {
            self.absence_or_lost(node);
        }
    }

    /// What `me` sends in a sync. Each member reports its own presence. But a member cannot know
    /// that it was fenced while it was cut off, so marks are reported for the others too.
    pub(super) fn snapshot(&self, me: NodeId) -> Snapshot {
        let mut snapshot = self.live.clone();
        snapshot.present.retain(|node, presence| *node == me || presence.mark.is_some());
        snapshot
    }

    /// Rebuilds the state from the snapshots alone, so that all members get the same (FR-05).
    pub(super) fn on_synced(&mut self, all: AllSnapshots) {
        self.live = Snapshot::default();
        let last_quorum = all.values().map(|snapshots| snapshots.quorate_in).max();

        let mut memories = Vec::new();
        for (member, snapshots) in all {
            self.merge_snapshot(member, snapshots.fencing);
            memories.push((member, snapshots.memory));
        }

        self.merge_memories(memories);
        self.suspect_unseen_returns(last_quorum.unwrap_or_default());
        self.normalize();
    }

    fn merge_snapshot(&mut self, sender: NodeId, snapshot: Snapshot) {
        let Snapshot { records, absent, present, is_settled } = snapshot;
        self.live.is_settled |= is_settled;

        for (node, reported) in present {
            self.update_member(node, |presence| {
                presence.mark = presence.mark.or(reported.mark);
                if node == sender {
                    presence.guard = reported.guard;
                    presence.service = reported.service;
                }
            });
        }

        merge(&mut self.live.records, records, FenceRecord::or_newer);
        let absent = absent.into_iter().map(|(node, absence)| (node, absence.reported_by(sender)));
        merge(&mut self.live.absent, absent, Absence::combined);
    }
}

/// Adds the reports of a member about nodes. `combine` decides between a report and an earlier one.
pub(super) fn merge<T>(
    known: &mut BTreeMap<NodeId, T>,
    reports: impl IntoIterator<Item = (NodeId, T)>,
    combine: fn(T, T) -> T,
) {
    for (node, report) in reports {
        let combined = match known.remove(&node) {
            Some(earlier) => combine(report, earlier),
            None => report,
        };
        known.insert(node, combined);
    }

    // The result has to fit into a snapshot again. All members drop the same entries.
    while known.len() > NODES_MAX {
        known.pop_last();
    }
}
