//! Writes this node's [`Memory`], which is what it knows about fencing, to its disk, and waits for
//! the disks of the other members.
//!
//! Suppose that n1 mounts a shared disk, and that all other nodes then reboot. They must still find
//! out that n1 has to be fenced before they mount that disk. So n1 reports the lock that protects
//! the disk, and uses it only after the others have stored that report (FR-18):
//!
//! ```text
//!  this node                                 each member
//!  multicasts `Locks`  ────────────────────▶ writes its memory (`Output::Remember`)
//!                                            the write ends (`on_remembered`)
//!  counts the acknowledgements ◀──────────── multicasts `Stored`
//!  all, or a majority: the lock is granted
//! ```
//!
//! All members receive the reports in the same order. So an acknowledgement does not name a single
//! report, but a [`Position`] in that order, and covers everything up to it.
//!
//! Two more things wait in the same way, because the others must not forget them either:
//!
//! - A *guard*, which has promised to stop this node's programs when quorum is lost, withdraws that
//!   promise. It gets its answer only when the withdrawal is stored.
//! - This node joins the cluster. `cman wait --fenced` returns only when the join is stored.

use super::{
    Votes,
    blockade::WaitingGrants,
    memory::Memory,
    seizures::Seizure,
    state_machine::merge,
    trust::{Evidence, Trust},
    writers::HeldLocks,
};
use crate::{ReplicatedState, message::Message, output::Output};
use bytes::Bytes;
use cman_types::{Epoch, Instant, NodeId, NodeSet};
use cman_wire::{Field, choice, field::read_all, record};
use core::time::Duration;

/// An alarm names the members whose disks have kept this node waiting for so long.
const SLOW_DISK_ALARM_DELAY: Duration = Duration::from_secs(5);

/// A point in the ordered stream, up to which a member acknowledges that it has stored everything.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Position {
    /// The number of the view.
    pub(super) epoch: Epoch,
    /// How many reports of locks and of guards were delivered in that view.
    pub(super) reports: u64,
}

record!(Position { epoch: Epoch, reports: u64 });

/// A message about the memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum MemoryOperation {
    /// The sender holds these locks, under which it may write to shared storage.
    Locks { machine: u64, held: HeldLocks },
    /// The disk of the sender has everything up to this position.
    Stored { position: Position },
    /// The sender has quorum in this view, and proposes how far to trust what the members have
    /// stored about absent nodes.
    Trust { epoch: Epoch, trust: Trust },
    /// The sender has quorum in this view, and takes a copy lock from the absent node `owner`.
    Seizure { epoch: Epoch, owner: NodeId },
}

choice!(MemoryOperation {
    0 = Locks { machine, held },
    1 = Stored { position },
    2 = Trust { epoch, trust },
    3 = Seizure { epoch, owner },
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

/// The progress of this node's writes, and of the acknowledgements. It is not replicated.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Persistence {
    /// Tells this machine from others that have had the same node id.
    machine: u64,
    /// The proof that this node's memory is up to date.
    pub(super) evidence: Evidence,
    pending: Pending,

    /// The content of the last write.
    content: Bytes,
    writes_started: u64,
    writes_finished: u64,

    /// The present position of the stream.
    pub(super) position: Position,
    /// The last position that this node has acknowledged.
    acknowledged: Position,
    /// The members that have acknowledged `position`. [`ReplicatedState::release_waiters`] adds
    /// this node even if it has not.
    stored_by: NodeSet,
    /// Since when too few members have acknowledged it.
    waiting_since: Option<Instant>,
    /// The last membership period that enough members have stored. Each join begins a new period.
    stored_period: u64,
    /// The locks of other members that are waiting for acknowledgements.
    waiting_grants: WaitingGrants,

    /// Whether this node has sent a report of its locks that is not delivered yet.
    is_report_in_flight: bool,
    /// The nodes of whose copy locks this node has announced a seizure in this view.
    pub(super) announced_seizures: NodeSet,
    /// The last streak that the witness has reported for a synced view.
    pub(super) last_synced_streak: Option<u64>,
}

impl Persistence {
    pub(crate) fn on_view(&mut self, epoch: Epoch) {
        self.position = Position { epoch, reports: 0 };
        self.announced_seizures = NodeSet::new();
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
    /// Unless both are intact, the memory is not *complete*, and proves nothing about other nodes.
    pub fn restore(&mut self, machine: u64, stored: &[u8], has_vote: bool) {
        // A missing or damaged file gives an empty memory, which is not complete.
        let mut memory: Memory = read_all(stored).unwrap_or_default();
        // A file that another machine wrote comes from a backup, which may be old.
        if !has_vote || memory.machine != machine {
            memory.is_complete = false;
        }
        memory.machine = machine;
        self.persistence.machine = machine;

        // The file also contains the *streak*, a value from the log of the tie-breaking witness. If
        // the witness still reports the same streak, it has not voted for an absent node since.
        let streak = memory.streak;
        self.persistence.evidence = Evidence::restored(&memory, streak);
        self.fencing.state.merge_memories(vec![(self.fencing.me, memory)]);
    }

    /// Notes that the [`Output::Remember`] with this number is on disk. A daemon that cannot write
    /// it may delete the file instead, because a missing memory is never trusted.
    pub fn on_remembered(&mut self, number: u64) {
        self.persistence.writes_finished = self.persistence.writes_finished.max(number);
        self.persistence.schedule_progress();
    }

    pub(crate) fn memory(&self) -> Memory {
        Memory {
            machine: self.persistence.machine,
            is_complete: self.persistence.evidence.is_complete,
            nodes: self.fencing.state.node_records(),
            writers: self.fencing.state.writers.clone(),
            seizures: self.fencing.state.seizures.clone(),
            // Only this node's own file needs it.
            streak: None,
        }
    }

    pub(crate) fn on_memory_operation(&mut self, sender: NodeId, operation: MemoryOperation) {
        let persistence = &mut self.persistence;
        let state = &mut self.fencing.state;

        match operation {
            MemoryOperation::Locks { machine, held } => {
                if sender == self.fencing.me {
                    persistence.is_report_in_flight = false;
                } else {
                    let before = state.writers.of((sender, machine));
                    persistence.waiting_grants.on_report(sender, &before.holdings, &held.holdings);
                }
                state.writers.add((sender, machine), held);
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
                    self.assume_forgotten_seizures(epoch);
                    self.follow_fencing();
                }
            }
            // The sender need not have quorum in any later view.
            MemoryOperation::Seizure { epoch, .. } if epoch != persistence.position.epoch => {}
            MemoryOperation::Seizure { epoch, owner } => {
                merge(&mut state.seizures, [(owner, Seizure { epoch })], Ord::max);
                persistence.on_report();
                persistence.schedule_write();
            }
        }
    }

    /// Writes, reports and acknowledges whatever has changed. Call it after each input of the node:
    /// after [`Self::on_lease`], and before the outputs are polled.
    pub fn keep_memory(&mut self, now: Instant, votes: &impl Votes) {
        // Changed locks have to be reported, and a new streak (see `restore`) may have to be
        // stored.
        let streak = votes.witness_streak();
        let has_new_streak = self.persistence.evidence.on_streak(streak);
        if self.locks.take_holdings_changed() || has_new_streak {
            self.persistence.schedule_progress();
        }
        self.follow_streak(streak, votes);
        // Before its first view, the node has nothing new to store, and nobody to report to.
        let has_view = !self.fencing.state.members.is_empty();
        if self.persistence.pending == Pending::Nothing || !has_view {
            return;
        }

        // What the disks say about absent nodes may be out of date. The members decide how far to
        // trust it once they have quorum, and have merged their states.
        let has_quorum = self.tenure().is_some();
        if has_quorum && !self.is_syncing() {
            self.advance_trust(self.persistence.position.epoch, votes);
        }
        if self.persistence.pending == Pending::Write {
            self.write_memory();
        }
        self.persistence.pending = Pending::Nothing;

        // After a join, the members first merge their states in a *sync*. Its result replaces the
        // present state, so there is nothing to report or acknowledge until it has ended.
        if !self.is_syncing() {
            self.report_held_locks();
            self.acknowledge_stored();
            self.release_waiters(now, votes);
            self.follow_waiting_grants(now, votes);
            self.follow_seizures(self.persistence.position.epoch, votes);
        }
    }

    pub(super) fn member_nodes(&self) -> NodeSet {
        self.fencing.state.members.keys().copied().collect()
    }

    /// Starts a write, unless the memory is the same as at the last one.
    fn write_memory(&mut self) {
        let memory = self.memory();
        let streak = self.persistence.evidence.streak_to_store(&memory);
        let mut content = Vec::new();
        Memory { streak, ..memory }.write(&mut content);

        let persistence = &mut self.persistence;
        if content != persistence.content {
            persistence.content = content.into();
            persistence.writes_started += 1;
            let memory = persistence.content.clone();
            self.out.push(Output::Remember { number: persistence.writes_started, memory });
        }
    }

    /// The last report of this machine's locks that was delivered.
    fn reported_locks(&self) -> HeldLocks {
        self.fencing.state.writers.of((self.fencing.me, self.persistence.machine))
    }

    /// Reports the locks of this machine if they have changed. Only one report is in flight at a
    /// time, because each is numbered after the one delivered before it (FR-16).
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

    /// Acknowledges the present position, once this node's last write has finished.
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

        // The stored reports of this node are needed only by a later quorum that lacks this node,
        // and so cannot read its disk. Therefore this node never waits for its own write.
        stored_by.insert(self.fencing.me);
        debug_assert!(
            stored_by.iter().all(|node| members.contains_key(&node)),
            "only acknowledgements of members are counted"
        );

        if !are_enough(stored_by, members.len(), votes) {
            self.persistence.waiting_since.get_or_insert(now);
            return;
        }

        self.persistence.waiting_since = None;
        self.persistence.stored_period = self.fencing.state.period_of(self.fencing.me);
        self.locks.set_stored(self.reported_locks().holdings);
        self.fencing.answer_withdrawals(&mut self.out);
    }

    /// The members whose disks really have everything up to the present position.
    fn members_that_stored(&self) -> NodeSet {
        let Persistence { stored_by, acknowledged, position, .. } = &self.persistence;
        // `stored_by` contains this node even while its own write is unfinished.
        let has_stored = |node: &NodeId| *node != self.fencing.me || acknowledged == position;
        stored_by.iter().filter(has_stored).collect()
    }

    /// Whether every later quorum will know everything up to the present position, even one that
    /// has this node after a reboot, and no other present member.
    pub(super) fn is_stored_here_and_by_enough(&self, votes: &impl Votes) -> bool {
        let stored = self.members_that_stored();
        stored.contains(self.fencing.me)
            && are_enough(&stored, self.fencing.state.members.len(), votes)
    }

    /// Works out which other members are still waiting in their own [`Self::release_waiters`], so
    /// that this node can notice when its disk is what holds them up (FR-20).
    fn follow_waiting_grants(&mut self, now: Instant, votes: &impl Votes) {
        let members = self.member_nodes();
        let stored = self.members_that_stored();

        let still_waits = |node| {
            // That member does not wait for its own disk either.
            let mut counted = stored.clone();
            counted.insert(node);
            members.contains(node) && !are_enough(&counted, members.len(), votes)
        };
        let is_own_disk_current = stored.contains(self.fencing.me);
        self.persistence.waiting_grants.update(now, is_own_disk_current, still_waits);
    }

    /// Tells whether this node should consider leaving the cluster, because its disk has blocked a
    /// healthy member for too long (FR-20). If so, returns all *healthy* members, which are those
    /// whose disks are up to date.
    #[must_use]
    pub fn healthy_members_if_blocking(&self, now: Instant) -> Option<NodeSet> {
        let blocked = self.persistence.waiting_grants.blocked(now);
        if blocked.is_empty() || self.is_syncing() {
            return None;
        }

        // This node gives way only to a member that is better off than itself.
        let healthy = self.members_that_stored();
        let blocks_healthy_member = blocked.iter().any(|node| healthy.contains(node));
        if blocks_healthy_member { Some(healthy) } else { None }
    }

    /// Whether a restart of the others could make them forget that this node has joined.
    pub(super) fn is_join_unstored(&self) -> bool {
        self.persistence.stored_period != self.fencing.state.period_of(self.fencing.me)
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

/// Whether the acknowledgements suffice, because every member has sent one, or a majority has.
fn are_enough(stored_by: &NodeSet, member_count: usize, votes: &impl Votes) -> bool {
    stored_by.len() >= member_count || votes.is_majority(stored_by)
}
