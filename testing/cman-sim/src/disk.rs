//! The simulated state directory of a node: what survives a restart, and how the disk can fail.
//!
//! The daemon writes two things there. The *state* ([`Store`]) belongs to the membership protocol.
//! The *memory* is an opaque record of what the node knows about fencing.

use cman_node::{StateFile, Store};
use cman_types::{Epoch, Incarnation, VoteState};
use core::time::Duration;

/// The stored state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredState {
    /// An upper bound on the view numbers (epochs) that the node has used.
    pub epoch_ceiling: Option<Epoch>,
    /// The number of the daemon's last start.
    pub incarnation: Incarnation,
    /// Which nodes were removed, and whose votes were changed at run time.
    pub vote_state: VoteState,
    /// Whether the node does not vote, because it may have lost a newer `vote_state`.
    pub abstains: bool,
    /// What the node remembers about fencing.
    pub memory: Vec<u8>,
}

/// How the disk behaves now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskMode {
    /// It answers after this time.
    Works(Duration),
    /// Every write fails.
    Fails,
    /// Every write fails, and no file can be deleted either.
    ReadOnly,
    /// It answers nothing until its mode changes.
    Hangs,
}

/// How the stored state relates to what the node wrote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StateIntegrity {
    /// It is the last state written.
    Intact,
    /// It is an older state, as after restoring a snapshot.
    RolledBack,
    /// Nothing is left.
    Lost,
}

/// A state directory.
#[derive(Debug)]
pub struct Disk {
    content: Option<StoredState>,
    /// Whether there is a file that cannot be read.
    is_damaged: bool,
    /// The previous contents, oldest first, to which the disk can be rolled back.
    history: Vec<StoredState>,
    mode: DiskMode,
    integrity: StateIntegrity,
    /// Whether a write was refused or slow since the last start.
    write_failed: bool,
    /// The newest state that the running node could not write. It tries again.
    unwritten: Option<Store>,
    /// The newest memory that the running node has not written yet, with the number by which the
    /// node identifies that write.
    pub(crate) unwritten_memory: Option<(u64, Vec<u8>)>,
    /// Writes of the state are numbered. This is the number of the last one that has begun.
    last_begun: u64,
    /// The highest number of a write that has ended.
    last_ended: u64,
}

/// How many older contents a disk can be rolled back to.
const HISTORY_MAX: usize = 64;

/// How long a healthy disk takes to write.
pub const USUAL_LATENCY: Duration = Duration::from_millis(3);

impl Default for Disk {
    fn default() -> Self {
        Self {
            content: None,
            is_damaged: false,
            history: Vec::new(),
            mode: DiskMode::Works(USUAL_LATENCY),
            integrity: StateIntegrity::Intact,
            write_failed: false,
            unwritten: None,
            unwritten_memory: None,
            last_begun: 0,
            last_ended: 0,
        }
    }
}

impl Disk {
    /// The state that a starting node reads.
    #[must_use]
    pub fn content(&self) -> Option<&StoredState> {
        self.content.as_ref()
    }

    /// The condition in which a starting node finds its state.
    #[must_use]
    pub const fn state_file(&self) -> StateFile {
        match &self.content {
            Some(state) => StateFile::Read { abstains: state.abstains },
            None if self.is_damaged => StateFile::Unreadable,
            None => StateFile::Missing,
        }
    }

    /// Whether a starting node finds the last state of its predecessor. After a failed write the
    /// state counts as rolled back, because the predecessor continued without storing it.
    #[must_use]
    pub fn integrity(&self) -> StateIntegrity {
        match self.integrity {
            StateIntegrity::Intact if self.write_failed => StateIntegrity::RolledBack,
            integrity => integrity,
        }
    }

    /// How it behaves now.
    #[must_use]
    pub fn mode(&self) -> DiskMode {
        self.mode
    }

    /// Changes how the disk behaves. Returns the state whose write has failed, if any, so that the
    /// caller can try it again.
    pub(crate) fn set_mode(&mut self, mode: DiskMode) -> Option<Store> {
        self.mode = mode;
        self.unwritten.take()
    }

    /// Whether the last write has not reached the disk yet.
    pub(crate) const fn is_writing(&self) -> bool {
        self.last_ended < self.last_begun
    }

    /// A write begins. Returns its number.
    pub(crate) fn begin_write(&mut self) -> u64 {
        self.last_begun += 1;
        self.last_begun
    }

    /// Ends a write, and returns whether it takes effect. The real daemon writes one state after
    /// the other, so a slow write must not replace a later one that has already ended.
    pub(crate) fn end_write(&mut self, number: u64) -> bool {
        self.last_ended = self.last_ended.max(number);
        self.last_ended == number
    }

    /// Records that a write has failed, or has got no answer in time.
    pub(crate) fn refuse(&mut self, store: Store) {
        self.write_failed = true;
        self.unwritten = Some(store);
    }

    /// A starting node writes its incarnation, before its first datagram.
    pub fn store_incarnation(&mut self, incarnation: Incarnation, abstains: bool) {
        let content =
            StoredState { incarnation, abstains, ..self.content.clone().unwrap_or_default() };
        self.replace(content);
        self.integrity = StateIntegrity::Intact;
        self.write_failed = false;
        self.unwritten = None;
        self.unwritten_memory = None;
    }

    /// A write of the running node takes effect.
    pub fn write(&mut self, store: Store) {
        let incarnation = self.content.as_ref().map(|state| state.incarnation).unwrap_or_default();
        let Store { epoch_ceiling, vote_state, abstains } = store;
        let epoch_ceiling = Some(epoch_ceiling);

        // The real daemon writes a waiting memory before the state, so that memory reaches the disk
        // too.
        let memory = match (&self.unwritten_memory, &self.content) {
            (Some((_, waiting)), _) => waiting.clone(),
            (None, Some(content)) => content.memory.clone(),
            (None, None) => Vec::new(),
        };
        self.replace(StoredState { epoch_ceiling, incarnation, vote_state, abstains, memory });
    }

    /// Writes the waiting memory, and returns its number if the node may regard it as stored. If
    /// writes fail, the daemon deletes the old memory instead, so that it cannot later be taken for
    /// up to date (FR-18). That is as safe as a write, so the number is returned then too. The new
    /// memory keeps waiting.
    pub(crate) fn write_memory(&mut self) -> Option<u64> {
        let (number, memory) = match self.mode {
            DiskMode::Works(_) => self.unwritten_memory.take()?,
            DiskMode::Fails => (self.unwritten_memory.as_ref()?.0, Vec::new()),
            DiskMode::ReadOnly | DiskMode::Hangs => return None,
        };
        if let Some(content) = self.content.clone() {
            self.replace(StoredState { memory, ..content });
        }
        Some(number)
    }

    fn replace(&mut self, content: StoredState) {
        if let Some(old) = self.content.replace(content) {
            if self.history.len() == HISTORY_MAX {
                self.history.remove(0);
            }
            self.history.push(old);
        }
    }

    /// The state file becomes unreadable.
    pub fn damage(&mut self) {
        self.lose();
        self.is_damaged = true;
    }

    /// The state file is deleted.
    pub fn lose(&mut self) {
        self.is_damaged = false;
        if self.content.take().is_some() {
            self.integrity = StateIntegrity::Lost;
        }
    }

    /// Undoes the last `steps` writes, but at least one, and at most as many as the history has.
    pub fn roll_back(&mut self, steps: usize) {
        let at = self.history.len().saturating_sub(steps.max(1));
        if let Some(old) = self.history.get(at).cloned() {
            self.history.truncate(at);
            self.content = Some(old);
            if self.integrity == StateIntegrity::Intact {
                self.integrity = StateIntegrity::RolledBack;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ABSTAINS: bool = false;

    fn store(epoch: u64) -> Store {
        Store { epoch_ceiling: Epoch(epoch), vote_state: VoteState::default(), abstains: false }
    }

    #[test]
    fn rolling_back_restores_an_older_state_until_the_next_start() {
        let mut disk = Disk::default();
        disk.store_incarnation(Incarnation(1), ABSTAINS);
        disk.write(store(16));
        disk.write(store(32));

        disk.roll_back(1);
        assert_eq!(disk.content().unwrap().epoch_ceiling, Some(Epoch(16)));
        assert_eq!(disk.integrity(), StateIntegrity::RolledBack);

        disk.store_incarnation(Incarnation(2), ABSTAINS);
        assert_eq!(disk.integrity(), StateIntegrity::Intact);
        assert_eq!(disk.content().unwrap().incarnation, Incarnation(2));
    }

    #[test]
    fn state_counts_as_lost_only_if_there_was_one() {
        let mut disk = Disk::default();
        disk.lose();
        assert_eq!(disk.integrity(), StateIntegrity::Intact, "there was nothing to lose");
        disk.store_incarnation(Incarnation(1), ABSTAINS);
        disk.lose();
        assert_eq!((disk.content(), disk.integrity()), (None, StateIntegrity::Lost));
    }
}
