//! Keeps the memory of this node on its disk, and holds back what must wait for the disks of the
//! other members (FR-18).

use super::{
    LastSeen,
    traces::{Belief, Memory},
    work::{Holdings, Work},
};
use crate::{ReplicatedState, message::Message, output::Output};
use bytes::Bytes;
use cman_types::{Epoch, FeatureLevel, Instant, NodeId, NodeSet};
use cman_wire::{Field, choice, field::read_all};
use core::time::Duration;

/// The operator is told of disks for which this node has waited so long.
const DISK_PATIENCE: Duration = Duration::from_secs(5);

/// How the votes of the view count.
pub trait Votes {
    /// Whether these nodes share one with each quorum that there can have been.
    fn is_majority(&self, nodes: &NodeSet) -> bool;
    /// Whether the cluster has a witness, and these nodes are a majority with it.
    fn is_majority_with_witness(&self, nodes: &NodeSet) -> bool;
}

/// A view, and the number of reports in it that have to be stored.
type Position = (Epoch, u64);

/// An operation of the memory. It needs feature level 3.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MemoryOperation {
    Work { machine: u64, work: Work },
    Stored { position: Position },
    Judge { epoch: Epoch, belief: Belief },
}

choice!(MemoryOperation {
    0 = Work { machine, work },
    1 = Stored { position },
    2 = Judge { epoch, belief },
});

/// What this node has written and reported.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Storing {
    machine: u64,
    remembers: bool,
    /// Whether the memory may differ from `content`.
    pub(crate) has_changed: bool,
    /// Whether something else may have to be done.
    pub(crate) is_due: bool,
    /// The last write, its number, and the number of the last one that has ended.
    content: Bytes,
    written: u64,
    on_disk: u64,
    position: Position,
    /// The last position that this node has reported as stored.
    reported: Position,
    /// The members that have stored `position`.
    stored_by: NodeSet,
    /// Since when they are too few.
    waits_since: Option<Instant>,
    /// The last period that they have stored.
    stored_period: u64,
    /// Whether a report of work is on its way.
    reports_work: bool,
    /// The last view in which this node has judged.
    judged_in: Epoch,
}

impl Storing {
    pub(crate) fn on_view(&mut self, epoch: Epoch) {
        (self.position, self.stored_by) = ((epoch, 0), NodeSet::new());
    }

    /// A report was delivered for whose storing its sender may wait.
    pub(crate) fn on_report(&mut self) {
        self.position.1 += 1;
        self.stored_by = NodeSet::new();
    }
}

impl ReplicatedState {
    /// Sets the machine of this node, and the last [`Output::Remember`] that reached its disk. Call
    /// it before the first view. `has_vote`: whether it has the rest of its state, too.
    pub fn restore(&mut self, machine: u64, stored: &[u8], has_vote: bool) {
        let mut memory: Memory = read_all(stored).unwrap_or_default();
        // The files of another machine are a backup, which may be old.
        memory.remembers &= has_vote && memory.machine == machine;
        memory.machine = machine;
        (self.storing.machine, self.storing.remembers) = (machine, memory.remembers);
        self.fencing.state.recall(vec![(self.fencing.me, memory)]);
    }

    /// The [`Output::Remember`] with this number is on disk, or the disk has no memory at all.
    pub fn on_remembered(&mut self, number: u64) {
        self.storing.on_disk = self.storing.on_disk.max(number);
        self.storing.is_due = true;
    }

    pub(crate) fn has_memory(&self) -> bool {
        self.feature_level() >= FeatureLevel::THIRD
    }

    pub(crate) fn memory(&self) -> Memory {
        let (Storing { machine, remembers, .. }, state) = (&self.storing, &self.fencing.state);
        let (traces, works) = (state.traces(), state.works.clone());
        Memory { machine: *machine, remembers: *remembers, traces, works }
    }

    /// Whether the judgement may still find that absent nodes have to be fenced (FR-19).
    pub(crate) fn awaits_judgement(&self) -> bool {
        let recalled = &self.fencing.state.recalled;
        self.has_memory() && !recalled.is_judged && !recalled.forgetful.is_empty()
    }

    /// The last_seen that follow from the memory (FR-13).
    pub(crate) fn stored_sightings(&self) -> Vec<LastSeen> {
        let traces = self.fencing.state.recalled.traces.iter();
        traces.map(|(&node, trace)| LastSeen { node, epoch: Epoch(trace.period) }).collect()
    }

    pub(crate) fn on_memory_operation(&mut self, sender: NodeId, operation: MemoryOperation) {
        let (storing, state) = (&mut self.storing, &mut self.fencing.state);
        match operation {
            MemoryOperation::Work { machine, work } => {
                state.works.add((sender, machine), work);
                storing.reports_work &= sender != self.fencing.me;
                storing.on_report();
                storing.has_changed = true;
            }
            MemoryOperation::Stored { position } if position == storing.position => {
                storing.stored_by.insert(sender);
                storing.is_due = true;
            }
            MemoryOperation::Judge { epoch, belief }
                if epoch == storing.position.0 && !state.recalled.is_judged =>
            {
                state.judge(belief);
                self.follow_fencing();
            }
            MemoryOperation::Stored { .. } | MemoryOperation::Judge { .. } => {}
        }
    }

    /// Writes and reports what has changed. Call it after [`Self::on_lease`], before the outputs
    /// are polled.
    pub fn keep_memory(&mut self, now: Instant, votes: &impl Votes) {
        let is_due = core::mem::take(&mut self.storing.is_due) | self.locks.take_holdings_changed();
        if !(is_due || self.storing.has_changed) || !self.has_memory() {
            return;
        }
        if !self.is_syncing() && self.tenure().is_some() {
            self.judge(votes);
        }
        if core::mem::take(&mut self.storing.has_changed) {
            self.write_memory();
        }
        if !self.is_syncing() {
            self.report_work();
            self.report_stored();
            self.release_stored(now, votes);
        }
    }

    fn member_nodes(&self) -> NodeSet {
        self.fencing.state.members.keys().copied().collect()
    }

    /// FR-19.
    fn judge(&mut self, votes: &impl Votes) {
        let (recalled, epoch) = (&self.fencing.state.recalled, self.storing.position.0);
        if recalled.is_judged {
            self.storing.has_changed |= !core::mem::replace(&mut self.storing.remembers, true);
        } else if core::mem::replace(&mut self.storing.judged_in, epoch) != epoch {
            let remembering = self.member_nodes().without(&recalled.forgetful);
            let belief = if votes.is_majority(&remembering) {
                Belief::All
            } else if votes.is_majority_with_witness(&remembering) {
                Belief::Guards
            } else {
                Belief::Nothing
            };
            self.out.multicast(&Message::Memory(MemoryOperation::Judge { epoch, belief }));
        }
    }

    fn write_memory(&mut self) {
        let mut content = Vec::new();
        self.memory().write(&mut content);
        let storing = &mut self.storing;
        if content != storing.content {
            (storing.content, storing.written) = (content.into(), storing.written + 1);
            let memory = storing.content.clone();
            self.out.push(Output::Remember { number: storing.written, memory });
        }
    }

    fn own_work(&self) -> Work {
        self.fencing.state.works.of((self.fencing.me, self.storing.machine))
    }

    /// FR-16.
    fn report_work(&mut self) {
        let known = self.own_work();
        let holdings: Holdings = self.locks.holdings(&known.holdings);
        if holdings != known.holdings && !core::mem::replace(&mut self.storing.reports_work, true) {
            let (machine, work) =
                (self.storing.machine, known.next(self.storing.position.0, holdings));
            self.out.multicast(&Message::Memory(MemoryOperation::Work { machine, work }));
        }
    }

    fn report_stored(&mut self) {
        let Storing { written, on_disk, position, reported, .. } = self.storing;
        if on_disk == written && reported != position {
            self.storing.reported = position;
            self.out.multicast(&Message::Memory(MemoryOperation::Stored { position }));
        }
    }

    /// Lets all go on that has waited for the disks of the others, if enough of them have answered.
    fn release_stored(&mut self, now: Instant, votes: &impl Votes) {
        let stored_by = &mut self.storing.stored_by;
        stored_by.insert(self.fencing.me);
        if stored_by.len() < self.fencing.state.members.len() && !votes.is_majority(stored_by) {
            self.storing.waits_since.get_or_insert(now);
            return;
        }
        self.storing.waits_since = None;
        self.storing.stored_period = self.fencing.state.period_of(self.fencing.me);
        self.locks.set_stored(self.own_work().holdings);
        self.fencing.answer_withdrawals(&mut self.out);
    }

    /// Whether a restart of the others could make them forget that this node has joined.
    pub(super) fn is_join_unstored(&self) -> bool {
        self.has_memory()
            && self.storing.stored_period != self.fencing.state.period_of(self.fencing.me)
    }

    /// The members for whose disks this node has waited for a long time (FR-18).
    #[must_use]
    pub fn awaited_disks(&self, now: Instant) -> NodeSet {
        let since = self.storing.waits_since.filter(|since| now.since(*since) >= DISK_PATIENCE);
        since.map(|_| self.member_nodes().without(&self.storing.stored_by)).unwrap_or_default()
    }
}
