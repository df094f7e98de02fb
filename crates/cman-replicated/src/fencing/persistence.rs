//! Writes this node's [`Memory`] to its disk, and waits for the disks of the other members.
//!
//! If this node starts to write to shared storage and all others then reboot, they must still find
//! out that it has to be fenced. So it acts only after they have stored its intention (FR-18):
//!
//! ```text
//!  this node                                 each member
//!  multicasts `Locks`  ────────────────────▶ writes its memory (`Output::Remember`)
//!                                            the write ends (`on_remembered`)
//!  counts the acknowledgements ◀──────────── multicasts `Stored`
//!  all, or a majority: the lock is granted
//! ```
//!
//! Two more things wait in the same way: the answer to a guard that withdraws its promise, and
//! `cman wait --fenced` after a join.

use super::{
    LastSeen,
    blockade::WaitingGrants,
    memory::{Memory, Trust},
    writers::HeldLocks,
};
use crate::{ReplicatedState, message::Message, output::Output};
use bytes::Bytes;
use cman_types::{Epoch, FeatureLevel, Instant, NodeId, NodeSet};
use cman_wire::{Field, choice, field::read_all, record};
use core::time::Duration;

/// An alarm names the members whose disks have kept this node waiting for so long.
const SLOW_DISK_ALARM_DELAY: Duration = Duration::from_secs(5);

/// How the votes of the view count.
pub trait Votes {
    /// Whether these nodes have a node in common with every quorum that can have existed.
    fn is_majority(&self, nodes: &NodeSet) -> bool;
    /// Whether the cluster has a witness, and these nodes are a majority with it.
    fn is_majority_with_witness(&self, nodes: &NodeSet) -> bool;
}

/// A point in the ordered stream, up to which a member acknowledges that it has stored everything.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Position {
    pub(super) epoch: Epoch,
    /// How many reports of locks and of guards were delivered in that view.
    pub(super) reports: u64,
}

record!(Position { epoch: Epoch, reports: u64 });

/// A message about the memory. It needs feature level 3.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MemoryOperation {
    /// The sender holds these locks of fenced units.
    Locks { machine: u64, held: HeldLocks },
    /// The disk of the sender has everything up to this position.
    Stored { position: Position },
    /// The sender has quorum in this view, and proposes how far to trust the stored records.
    Trust { epoch: Epoch, trust: Trust },
}

choice!(MemoryOperation {
    0 = Locks { machine, held },
    1 = Stored { position },
    2 = Trust { epoch, trust },
});

/// What [`ReplicatedState::keep_memory`] has to do. Each variant includes the one before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
enum Pending {
    #[default]
    Nothing,
    /// A message may have to be sent, or a wait may be over.
    Progress,
    /// The memory may differ from what was last written.
    Write,
}

/// What this node has written, sent and been acknowledged. It is not replicated.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Persistence {
    machine: u64,
    /// See [`Memory::is_complete`].
    is_complete: bool,
    pending: Pending,

    /// The content of the last write.
    content: Bytes,
    writes_started: u64,
    writes_finished: u64,

    /// The present position of the stream.
    position: Position,
    /// The last position that this node has acknowledged.
    acknowledged: Position,
    /// The members that have acknowledged `position`.
    stored_by: NodeSet,
    /// Since when too few members have acknowledged it.
    waiting_since: Option<Instant>,
    /// The last membership period that enough members have stored.
    stored_period: u64,
    waiting_grants: WaitingGrants,

    /// Whether this node has sent a report of its locks that is not delivered yet.
    is_report_in_flight: bool,
    /// The last view in which this node has proposed a [`Trust`].
    trust_proposed_in: Epoch,
}

impl Persistence {
    pub(crate) fn on_view(&mut self, epoch: Epoch) {
        self.position = Position { epoch, reports: 0 };
        self.stored_by = NodeSet::new();
    }

    /// Counts a delivered report of locks or of a guard. Earlier acknowledgements do not cover it.
    pub(crate) fn on_report(&mut self) {
        self.position.reports += 1;
        self.stored_by = NodeSet::new();
    }

    pub(crate) const fn schedule_write(&mut self) {
        self.pending = Pending::Write;
    }

    fn schedule_progress(&mut self) {
        self.pending = self.pending.max(Pending::Progress);
    }
}

impl ReplicatedState {
    /// Loads the memory after a start of the daemon. Call it before the first view.
    ///
    /// `stored` is the last [`Output::Remember`] that reached the disk. `has_vote` is false if the
    /// node has lost the rest of its state directory, and may not vote for that reason (R-208).
    pub fn restore(&mut self, machine: u64, stored: &[u8], has_vote: bool) {
        // A missing or damaged file gives an empty memory, which is not complete.
        let mut memory: Memory = read_all(stored).unwrap_or_default();
        // A file that another machine wrote comes from a backup, which may be old.
        if !has_vote || memory.machine != machine {
            memory.is_complete = false;
        }
        memory.machine = machine;
        self.persistence.machine = machine;
        self.persistence.is_complete = memory.is_complete;
        self.fencing.state.merge_memories(vec![(self.fencing.me, memory)]);
    }

    /// Notes that the [`Output::Remember`] with this number is on disk. A daemon that cannot write
    /// it may delete the file instead, because a missing memory is never trusted.
    pub fn on_remembered(&mut self, number: u64) {
        self.persistence.writes_finished = self.persistence.writes_finished.max(number);
        self.persistence.schedule_progress();
    }

    /// Whether the members store anything. Releases below feature level 3 cannot.
    pub(crate) fn has_memory(&self) -> bool {
        self.feature_level() >= FeatureLevel::THIRD
    }

    pub(crate) fn memory(&self) -> Memory {
        Memory {
            machine: self.persistence.machine,
            is_complete: self.persistence.is_complete,
            nodes: self.fencing.state.node_records(),
            writers: self.fencing.state.writers.clone(),
        }
    }

    /// Whether the decision on trust may still turn *fenced* or *left* nodes into *lost* ones. No
    /// lock is granted while this is true (FR-19).
    pub(crate) fn awaits_trust(&self) -> bool {
        let stored = &self.fencing.state.stored;
        self.has_memory() && stored.trust.is_none() && !stored.incomplete_members.is_empty()
    }

    /// When each absent node was last a member, according to the stored records (FR-13).
    pub(crate) fn stored_last_seen(&self) -> Vec<LastSeen> {
        let records = self.fencing.state.stored.nodes.iter();
        records.map(|(&node, record)| LastSeen { node, epoch: Epoch(record.period) }).collect()
    }

    pub(crate) fn on_memory_operation(&mut self, sender: NodeId, operation: MemoryOperation) {
        let persistence = &mut self.persistence;
        let state = &mut self.fencing.state;
        match operation {
            MemoryOperation::Locks { machine, held } => {
                if sender != self.fencing.me {
                    let before = state.writers.of((sender, machine));
                    persistence.waiting_grants.on_report(sender, &before.holdings, &held.holdings);
                }
                state.writers.add((sender, machine), held);
                if sender == self.fencing.me {
                    persistence.is_report_in_flight = false;
                }
                persistence.on_report();
                persistence.schedule_write();
            }
            MemoryOperation::Stored { position } => {
                // If the stream has moved on, the sender will acknowledge again.
                if position == persistence.position {
                    persistence.stored_by.insert(sender);
                    persistence.schedule_progress();
                }
            }
            MemoryOperation::Trust { epoch, trust } => {
                // The first proposal decides. One from an earlier view was about other members.
                if epoch == persistence.position.epoch && state.stored.trust.is_none() {
                    state.apply_trust(trust);
                    self.follow_fencing();
                }
            }
        }
    }

    /// Writes and reports what has changed. Call it after [`Self::on_lease`], before the outputs
    /// are polled.
    pub fn keep_memory(&mut self, now: Instant, votes: &impl Votes) {
        if self.locks.take_holdings_changed() {
            self.persistence.schedule_progress();
        }
        if self.persistence.pending == Pending::Nothing || !self.has_memory() {
            return;
        }

        let has_quorum = self.tenure().is_some();
        if has_quorum && !self.is_syncing() {
            match self.fencing.state.stored.trust {
                None => self.propose_trust(votes),
                Some(_) => self.mark_memory_complete(),
            }
        }
        if self.persistence.pending == Pending::Write {
            self.write_memory();
        }
        self.persistence.pending = Pending::Nothing;

        // The end of a sync replaces the state, so there is nothing to acknowledge before it.
        if !self.is_syncing() {
            self.report_held_locks();
            self.acknowledge_stored();
            self.release_waiters(now, votes);
            self.follow_waiting_grants(now, votes);
        }
    }

    fn member_nodes(&self) -> NodeSet {
        self.fencing.state.members.keys().copied().collect()
    }

    /// Proposes how far to trust the stored records. Members gain quorum at different moments, so
    /// the decision is a message, which all apply at the same point of the stream (FR-19).
    fn propose_trust(&mut self, votes: &impl Votes) {
        let epoch = self.persistence.position.epoch;
        if self.persistence.trust_proposed_in == epoch {
            return;
        }
        self.persistence.trust_proposed_in = epoch;

        let complete = self.member_nodes().without(&self.fencing.state.stored.incomplete_members);
        let trust = if votes.is_majority(&complete) {
            // A node begins work only after a quorum has stored its return. One of these members
            // was in that quorum, and would have brought the newer record.
            Trust::All
        } else if votes.is_majority_with_witness(&complete) {
            // The witness votes only for the nodes that it has last recorded as members. But their
            // view may have ended before its sync, so they may never have learnt that an absent
            // node had returned. That node may be writing, and only its guard can be relied on.
            Trust::Guards
        } else {
            Trust::Nothing
        };
        self.out.multicast(&Message::Memory(MemoryOperation::Trust { epoch, trust }));
    }

    /// This node now has the state of a quorum, with all doubtful parts erased. Whatever it had
    /// lost before no longer matters.
    fn mark_memory_complete(&mut self) {
        if !self.persistence.is_complete {
            self.persistence.is_complete = true;
            self.persistence.schedule_write();
        }
    }

    fn write_memory(&mut self) {
        let mut content = Vec::new();
        self.memory().write(&mut content);
        let persistence = &mut self.persistence;
        if content != persistence.content {
            persistence.content = content.into();
            persistence.writes_started += 1;
            let memory = persistence.content.clone();
            self.out.push(Output::Remember { number: persistence.writes_started, memory });
        }
    }

    /// The locks of this machine, as all members have them.
    fn reported_locks(&self) -> HeldLocks {
        self.fencing.state.writers.of((self.fencing.me, self.persistence.machine))
    }

    /// Reports the locks of this machine if they have changed. Only one report is in flight at a
    /// time, because each takes its stamp from the one delivered before it (FR-16).
    fn report_held_locks(&mut self) {
        let reported = self.reported_locks();
        let holdings = self.locks.holdings(&reported.holdings);
        if holdings == reported.holdings || self.persistence.is_report_in_flight {
            return;
        }
        self.persistence.is_report_in_flight = true;
        let machine = self.persistence.machine;
        let held = reported.next(self.persistence.position.epoch, holdings);
        self.out.multicast(&Message::Memory(MemoryOperation::Locks { machine, held }));
    }

    fn acknowledge_stored(&mut self) {
        let persistence = &mut self.persistence;
        debug_assert!(persistence.writes_started > 0, "a write precedes each acknowledgement");
        let position = persistence.position;
        let is_on_disk = persistence.writes_finished == persistence.writes_started;
        if is_on_disk && persistence.acknowledged != position {
            persistence.acknowledged = position;
            self.out.multicast(&Message::Memory(MemoryOperation::Stored { position }));
        }
    }

    /// Releases everything that waits for the disks of the others, once enough have acknowledged.
    fn release_waiters(&mut self, now: Instant, votes: &impl Votes) {
        let members = &self.fencing.state.members;
        let stored_by = &mut self.persistence.stored_by;
        // The reports of this node are needed only by a quorum without it, so it never waits for
        // its own disk.
        stored_by.insert(self.fencing.me);
        debug_assert!(
            stored_by.iter().all(|node| members.contains_key(&node)),
            "only acknowledgements of members are counted"
        );
        if stored_by.len() < members.len() && !votes.is_majority(stored_by) {
            self.persistence.waiting_since.get_or_insert(now);
            return;
        }
        self.persistence.waiting_since = None;
        self.persistence.stored_period = self.fencing.state.period_of(self.fencing.me);
        self.locks.set_stored(self.reported_locks().holdings);
        self.fencing.answer_withdrawals(&mut self.out);
    }

    /// The members whose disks have everything up to the present position. Unlike `stored_by`, it
    /// includes this node only if that is true of it.
    fn members_that_stored(&self) -> NodeSet {
        let Persistence { stored_by, acknowledged, position, .. } = &self.persistence;
        let has_stored = |node: &NodeId| *node != self.fencing.me || acknowledged == position;
        stored_by.iter().filter(has_stored).collect()
    }

    /// Applies the rule of [`Self::release_waiters`] on behalf of each other member.
    fn follow_waiting_grants(&mut self, now: Instant, votes: &impl Votes) {
        let (members, stored) = (self.member_nodes(), self.members_that_stored());
        let still_waits = |node| {
            let mut counted = stored.clone();
            counted.insert(node);
            members.contains(node) && counted.len() < members.len() && !votes.is_majority(&counted)
        };
        let has_stored = stored.contains(self.fencing.me);
        self.persistence.waiting_grants.update(now, has_stored, still_waits);
    }

    /// If this node has blocked the grant of a member whose own disk works: all members whose disks
    /// work (FR-20).
    #[must_use]
    pub fn healthy_members_if_blocking(&self, now: Instant) -> Option<NodeSet> {
        let blocked = self.persistence.waiting_grants.blocked(now);
        if blocked.is_empty() || self.is_syncing() {
            return None;
        }
        let healthy = self.members_that_stored();
        let helps = blocked.iter().any(|node| healthy.contains(node));
        helps.then_some(healthy)
    }

    /// Whether a restart of the others could make them forget that this node has joined.
    pub(super) fn is_join_unstored(&self) -> bool {
        self.has_memory()
            && self.persistence.stored_period != self.fencing.state.period_of(self.fencing.me)
    }

    /// The members for whose disks this node has waited for a long time (FR-18).
    #[must_use]
    pub fn awaited_disks(&self, now: Instant) -> NodeSet {
        match self.persistence.waiting_since {
            Some(since) if now.since(since) >= SLOW_DISK_ALARM_DELAY => {
                self.member_nodes().without(&self.persistence.stored_by)
            }
            _ => NodeSet::new(),
        }
    }
}
