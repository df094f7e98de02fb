//! What the members have stored about nodes, and how it enters the record (FR-17, FR-19).

#[cfg(test)]
mod release_tests;

use super::{
    Absence, Fate, FenceRecord, GuardPromise,
    state_machine::{Replicated, merge},
    work::Works,
};
use cman_types::{MemberId, NodeId, NodeSet, limits::NODES_MAX};
use cman_wire::{choice, field::Item, record};
use core::cmp::Ordering;
use std::collections::BTreeMap;

/// What outlasts the daemon of a member. It is also the member's snapshot.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Memory {
    pub(super) machine: u64,
    /// Whether the member has lost nothing that a quorum relies on.
    pub(super) remembers: bool,
    pub(super) traces: BTreeMap<NodeId, Trace>,
    pub(super) works: Works,
}

record!(Memory { machine: u64, remembers: bool, traces: BTreeMap<NodeId, Trace>, works: Works });

/// The last that is known of a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Trace {
    pub(super) period: u64,
    last: Option<MemberId>,
    fate: Fate,
    guard: Option<GuardPromise>,
    record: Option<FenceRecord>,
}

record!(Trace {
    period: u64,
    last: Option<MemberId>,
    fate: Fate,
    guard: Option<GuardPromise>,
    record: Option<FenceRecord>,
});

impl Item<'_> for Trace {
    const LIST: &'static str = "traces";
    const COUNT_MAX: usize = NODES_MAX;
}

impl Trace {
    fn combined(self, other: Self) -> Self {
        match self.period.cmp(&other.period) {
            Ordering::Less => other,
            Ordering::Greater => self,
            Ordering::Equal => Self {
                period: self.period,
                last: self.last.or(other.last),
                fate: self.fate.max(other.fate),
                guard: self.guard.filter(|_| self.guard == other.guard),
                record: self.record.max(other.record),
            },
        }
    }
}

/// How much of the traces is certainly not outdated (FR-19).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Belief {
    Nothing,
    Guards,
    All,
}

choice!(Belief { 0 = Nothing, 1 = Guards, 2 = All });

/// The traces of absent nodes that the members have brought to the last sync.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Recalled {
    pub(super) traces: BTreeMap<NodeId, Trace>,
    /// The members that did not remember.
    pub(super) forgetful: NodeSet,
    /// Whether all that the traces still contain is believed.
    pub(super) is_judged: bool,
}

impl Recalled {
    /// The guard of a node that no running member has seen, if that is believed.
    pub(super) fn guard(&self, node: NodeId) -> Option<GuardPromise> {
        self.traces.get(&node).filter(|_| self.is_judged)?.guard
    }
}

impl Replicated {
    /// The traces of all nodes, as of now.
    pub(super) fn traces(&self) -> BTreeMap<NodeId, Trace> {
        let absent = self.known.absent.keys().chain(self.recalled.traces.keys());
        let mut traces: BTreeMap<_, _> = absent.map(|it| (*it, self.absent_trace(*it))).collect();
        for (&node, &member) in &self.members {
            let guard = self.known.present.get(&node).and_then(|presence| presence.guard);
            let period = self.period_of(node);
            traces.insert(node, Trace { period, last: Some(member), guard, ..Trace::default() });
        }
        traces.into_iter().take(NODES_MAX).collect()
    }

    fn absent_trace(&self, node: NodeId) -> Trace {
        let recalled = self.recalled.traces.get(&node).cloned().unwrap_or_default();
        let Some(absence) = self.known.absent.get(&node) else { return recalled };
        Trace {
            period: absence.period,
            last: absence.last.or(recalled.last),
            fate: if absence.work().is_some() { Fate::default() } else { absence.fate.clone() },
            guard: if absence.last.is_some() { absence.guard } else { recalled.guard },
            record: self.known.records.get(&node).cloned(),
        }
    }

    /// The trace of a node ends with its return. Returns whether this incarnation was fenced.
    pub(super) fn end_trace(&mut self, member: MemberId) -> bool {
        let Trace { last, fate, record, .. } = self.absent_trace(member.node);
        self.recalled.traces.remove(&member.node);
        let was_fenced = fate == Fate::Fenced && last == Some(member);
        let record = record.filter(|_| was_fenced).map(|it| (member.node, it));
        merge(&mut self.known.records, record, FenceRecord::or_newer);
        was_fenced
    }

    /// Combines the memories of all members. What speaks against a node counts at once (FR-17).
    pub(super) fn recall(&mut self, memories: Vec<(NodeId, Memory)>) {
        (self.recalled, self.works) = Default::default();
        let machines: Vec<_> = memories.iter().map(|(node, it)| (*node, it.machine)).collect();
        for (member, Memory { remembers, mut traces, works, .. }) in memories {
            traces.retain(|node, _| !self.members.contains_key(node));
            merge(&mut self.recalled.traces, traces, Trace::combined);
            self.works.merge(works);
            if !remembers {
                self.recalled.forgetful.insert(member);
            }
        }
        self.works.doubt_shared_ids();
        machines.into_iter().for_each(|machine| self.works.set_member(machine));
        for (node, trace) in &self.recalled.traces {
            let Some(absence) = self.known.absent.get_mut(node) else { continue };
            if absence.period < trace.period {
                *absence = Absence { period: trace.period, ..Absence::default() };
            }
            absence.guard.take_if(|guard| Some(*guard) != trace.guard);
        }
    }

    /// Adopts what is believed of the traces, and erases the rest (FR-19).
    pub(super) fn judge(&mut self, belief: Belief) {
        self.recalled.is_judged = true;
        if belief == Belief::Nothing && !self.recalled.forgetful.is_empty() {
            // A forgetful member may be the only one that has seen such a node return.
            for absence in self.known.absent.values_mut().filter(|it| it.work().is_none()) {
                (absence.fate, absence.is_optional) = (Fate::default(), false);
            }
        }
        for trace in self.recalled.traces.values_mut() {
            trace.guard.take_if(|_| belief < Belief::Guards);
            if belief < Belief::All {
                trace.fate = Fate::default();
            }
        }
        self.recalled.traces.clone().into_iter().for_each(|(node, it)| self.adopt(node, it));
        let writers = self.works.open().filter(|(_, work)| !work.is_former);
        for node in writers.map(|(node, _)| node).collect::<Vec<_>>() {
            if self.member(node).is_none() {
                self.absence(node).is_optional = false;
            }
        }
        self.normalize();
    }

    fn adopt(&mut self, node: NodeId, trace: Trace) {
        let known = self.known.absent.get(&node);
        // A claim goes on, and an unfencing since the sync stays.
        let is_open = known.is_none_or(|it| it.work().is_some() && it.claimant().is_none());
        if is_open && !matches!(trace.fate, Fate::Open(_)) {
            let absence = self.absence(node);
            (absence.fate, absence.last, absence.guard) = (trace.fate, trace.last, trace.guard);
            let record = trace.record.map(|record| (node, record));
            merge(&mut self.known.records, record, FenceRecord::or_newer);
        }
        if let Some(absence) = self.known.absent.get_mut(&node).filter(|it| it.last.is_none()) {
            absence.guard = trace.guard;
        }
    }
}
