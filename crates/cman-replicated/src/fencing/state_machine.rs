//! The replicated state of fencing. It depends only on views and delivered operations.

use super::{
    Absence, FORMER_MACHINE, Fate, FenceError, FenceProgress, FenceRecord, FenceStep, Mark,
    Presence, recollection, traces::Recalled, work::Works,
};
use crate::{message::AllSnapshots, output::ViewInfo};
use bytes::Bytes;
use cman_ipc::fencing::GUARD_AGENT;
use cman_types::{Epoch, MemberId, NodeId, NodeSet, limits::NODES_MAX};
use cman_wire::record;
use std::collections::BTreeMap;

/// What a member knows about all nodes, because fenced ones cannot send their own state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) records: BTreeMap<NodeId, FenceRecord>,
    /// The nodes that are no members any more, and members that a client fences.
    pub(crate) absent: BTreeMap<NodeId, Absence>,
    /// The members about which something is known.
    pub(crate) present: BTreeMap<NodeId, Presence>,
    /// Whether a client has named the unknown nodes since the cluster started (FR-08).
    pub(crate) is_settled: bool,
}

record!(Snapshot {
    records: BTreeMap<NodeId, FenceRecord>,
    absent: BTreeMap<NodeId, Absence>,
    present: BTreeMap<NodeId, Presence>,
    is_settled: bool,
});

/// The same at all synchronized members (G-02).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Replicated {
    pub(super) members: BTreeMap<NodeId, MemberId>,
    /// The membership period of all members: the epoch of the last view that nodes joined (FR-01).
    period: u64,
    pub(super) known: Snapshot,
    pub(super) recalled: Recalled,
    pub(super) works: Works,
}

impl Replicated {
    pub(super) fn member(&self, node: NodeId) -> Option<MemberId> {
        self.members.get(&node).copied()
    }

    /// The present or last membership period of a node; 0 if none is known.
    pub(super) fn period_of(&self, node: NodeId) -> u64 {
        if self.members.contains_key(&node) {
            return self.period;
        }
        let recalled = || self.recalled.traces.get(&node).map_or(0, |trace| trace.period);
        self.known.absent.get(&node).map_or_else(recalled, |absence| absence.period)
    }

    /// Whether the last fencing of a node has only ended its programs.
    pub(super) fn is_fenced_by_guard(&self, node: NodeId) -> bool {
        self.known.records.get(&node).is_some_and(|record| record.agent == GUARD_AGENT)
    }

    /// Handles a view. `is_merge`: whether its members come from different views.
    pub(super) fn on_view(&mut self, info: &ViewInfo<'_>, is_merge: bool) {
        let members = info.view.ids().map(|member| (member.node, member)).collect();
        let before = core::mem::replace(&mut self.members, members);
        for gone in before.values().filter(|member| !info.view.contains(member)) {
            self.went_down(*gone, info.departed.contains(&gone.node));
        }
        if is_merge || before.is_empty() {
            self.period = info.view.id.epoch.0;
        }
        // Each member has answered the proposer of this view, so it runs.
        for member in info.view.ids() {
            let (node, is_back) = (&member.node, self.end_trace(member));
            let is_marked = self.known.present.get(node).is_some_and(|it| it.mark.is_some());
            if is_back || (is_marked && is_merge) {
                self.known.present.entry(*node).or_default().mark = Some(Mark::Survived);
            }
        }
        self.normalize();
    }

    /// An incarnation is no longer in the view (FR-04). It has to be fenced, unless it left in
    /// order or was fenced just now (FR-06).
    fn went_down(&mut self, gone: MemberId, has_left: bool) {
        let Presence { mark, guard, .. } =
            self.known.present.remove(&gone.node).unwrap_or_default();
        let claimed = self.known.absent.remove(&gone.node).map(|absence| absence.fate);
        let fate = match mark {
            Some(Mark::Fenced) => Fate::Fenced,
            _ if has_left => Fate::Left,
            _ => claimed.unwrap_or_default(),
        };
        if let Some(record) = self.known.records.get_mut(&gone.node) {
            record.fenced = fate == Fate::Fenced;
        }
        let absence =
            Absence { period: self.period, last: Some(gone), fate, guard, ..Absence::default() };
        self.known.absent.insert(gone.node, absence);
    }

    /// Only members have claims. A member need not be fenced, unless a client wants that. The
    /// record of an absent node shows its fate, and its work ends with it (FR-16).
    pub(super) fn normalize(&mut self) {
        let Self { members, period, known: Snapshot { records, absent, .. }, works, .. } = self;
        absent.retain(|node, absence| {
            if absence.claimant().is_some_and(|by| members.get(&by.node) != Some(&by)) {
                absence.fate = Fate::default();
            }
            if absence.is_optional && absence.work().is_some() && absence.claimant().is_none() {
                absence.fate = Fate::Left;
                return absence.last.is_some() && !members.contains_key(node);
            }
            !members.contains_key(node) || absence.claimant().is_some() && absence.period == *period
        });
        for (node, record) in records.iter_mut().filter(|(node, _)| !members.contains_key(node)) {
            record.fenced = absent.get(node).is_some_and(|absence| absence.fate == Fate::Fenced);
        }
        let is_off = |node| absent.get(&node).is_some_and(|absence| absence.work().is_none());
        works.end(|node, work| !work.is_former && is_off(node));
    }

    /// Applies the request of a client of any member.
    pub(super) fn apply(
        &mut self,
        sender: MemberId,
        node: NodeId,
        step: FenceStep,
    ) -> Result<(), FenceError> {
        match step {
            FenceStep::Done { period: Some(FORMER_MACHINE), .. } => {
                let is_absent = self.member(node).is_none();
                self.works.end(|its, work| its == node && (work.is_former || is_absent));
            }
            FenceStep::Done { at, agent, period } => self.note(node, at, agent, period),
            FenceStep::Start { if_lost } => self.start(sender, node, if_lost)?,
            FenceStep::Failed { problem } => self.fail(sender, node, problem),
            FenceStep::Settle { unknown } => self.settle(&unknown),
            FenceStep::Guarded { guard } => self.change(node, |it| it.guard = guard),
            FenceStep::Checked { service } => self.change(sender.node, |it| it.service = service),
            FenceStep::Survived => {
                self.change(node, |it| it.mark = it.mark.and(Some(Mark::Survived)))
            }
            FenceStep::Unfenced => self.unfence(node),
        }
        self.normalize();
        Ok(())
    }

    /// Changes what is known about a node, if it is a member.
    fn change(&mut self, node: NodeId, change: impl FnOnce(&mut Presence)) {
        if self.members.contains_key(&node) {
            change(self.known.present.entry(node).or_default());
        }
    }

    pub(super) fn absence(&mut self, node: NodeId) -> &mut Absence {
        let (period, guard) = (self.period_of(node), self.recalled.guard(node));
        let unknown = || Absence { period, guard, ..Absence::default() };
        self.known.absent.entry(node).or_insert_with(unknown)
    }

    /// Records that a node was fenced (FR-03).
    fn note(&mut self, node: NodeId, at: u64, agent: Bytes, period: Option<u64>) {
        if !self.known.records.contains_key(&node) && self.known.records.len() >= NODES_MAX {
            return;
        }
        self.known.records.insert(node, FenceRecord { at, agent, fenced: true });
        // The node may have returned, and may even be lost again, before its agent has ended.
        if period == Some(self.period_of(node)) {
            self.absence(node).fate = Fate::Fenced;
            self.change(node, |member| member.mark = Some(Mark::Fenced));
        }
    }

    /// The node gets access again, so that it does not count as fenced (FR-03).
    fn unfence(&mut self, node: NodeId) {
        self.change(node, |member| member.mark = None);
        if let Some(absence) = self.known.absent.get_mut(&node).filter(|it| it.work().is_none()) {
            absence.fate = Fate::Left;
        }
    }

    /// Lets one client at a time fence a node (FR-07).
    fn start(&mut self, sender: MemberId, node: NodeId, if_lost: bool) -> Result<(), FenceError> {
        match self.known.absent.get(&node).map(|absence| &absence.fate) {
            Some(Fate::Fenced) => Err(FenceError::AlreadyFenced),
            Some(Fate::Open(FenceProgress::Running { by })) => {
                Err(FenceError::Running { by: by.node })
            }
            None | Some(Fate::Left) if if_lost => Err(FenceError::NotLost),
            before => {
                // Until the cluster has settled, an unknown node may have to be fenced (FR-08).
                let is_optional = before.map_or(self.known.is_settled, |it| *it == Fate::Left);
                let absence = self.absence(node);
                absence.fate = Fate::Open(FenceProgress::Running { by: sender });
                absence.is_optional = is_optional;
                Ok(())
            }
        }
    }

    /// Requests the fencing of unknown nodes, once after the start of the cluster (FR-08).
    fn settle(&mut self, unknown: &NodeSet) {
        if !core::mem::replace(&mut self.known.is_settled, true) {
            unknown.iter().for_each(|node| _ = self.absence(node));
        }
    }

    /// Ends the attempt of the sender, so that another client may begin (FR-07).
    fn fail(&mut self, sender: MemberId, node: NodeId, problem: Bytes) {
        let absence = self.known.absent.get_mut(&node);
        let Some(absence) = absence.filter(|it| it.claimant() == Some(sender)) else { return };
        let failure =
            (!problem.is_empty()).then_some(FenceProgress::Failed { by: sender.node, problem });
        absence.fate = failure.clone().map(Fate::Open).unwrap_or_default();
        absence.failure = failure.or(absence.failure.take());
    }

    /// What `me` sends at a merge. A member does not know that it was fenced while it was away, so
    /// the others report that.
    pub(super) fn snapshot(&self, me: NodeId) -> Snapshot {
        let mut snapshot = self.known.clone();
        snapshot.present.retain(|node, presence| *node == me || presence.mark.is_some());
        snapshot
    }

    /// Combines what all members know (FR-05).
    pub(super) fn on_synced(&mut self, all: AllSnapshots) {
        self.known = Snapshot::default();
        let unaccounted = recollection::unaccounted(&all);
        let mut memories = Vec::new();
        for (member, snapshots) in all {
            memories.extend(snapshots.memory.map(|memory| (member, memory)));
            let Snapshot { records, absent, present, is_settled } = snapshots.fencing;
            self.known.is_settled |= is_settled;
            for (node, reported) in present {
                self.change(node, |known| {
                    known.mark = known.mark.or(reported.mark);
                    if node == member {
                        *known = Presence { mark: known.mark, ..reported };
                    }
                });
            }
            merge(&mut self.known.records, records, FenceRecord::or_newer);
            let absent = absent.into_iter().map(|(node, it)| (node, it.reported_by(member)));
            merge(&mut self.known.absent, absent, Absence::combined);
        }
        // Whether such a node has left or was fenced before says nothing any more (FR-13).
        for (node, Epoch(period)) in unaccounted {
            let absence = self.known.absent.get(&node);
            let is_outdated = absence
                .map_or(self.known.is_settled, |it| it.period < period && it.work().is_none());
            if is_outdated {
                self.known.absent.insert(node, Absence { period, ..Absence::default() });
            }
        }
        self.recall(memories);
        self.normalize();
    }
}

/// Adds the reports of a member about nodes. `combine` decides between a report and an earlier one.
pub(super) fn merge<T>(
    known: &mut BTreeMap<NodeId, T>,
    reports: impl IntoIterator<Item = (NodeId, T)>,
    combine: fn(T, T) -> T,
) {
    for (node, report) in reports {
        let stands = known.remove(&node).into_iter().fold(report, combine);
        known.insert(node, stands);
    }
    // All members drop the same ones.
    while known.len() > NODES_MAX {
        known.pop_last();
    }
}
