//! A node's state directory: what survives a restart, and how it can fail.

use cman_node::{StateFile, Store};
use cman_types::{Epoch, Incarnation, VoteState};
use core::time::Duration;

/// The stored state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredState {
    /// No epoch above this was used.
    pub epoch_ceiling: Option<Epoch>,
    /// The last incarnation.
    pub incarnation: Incarnation,
    /// How votes were counted.
    pub vote_state: VoteState,
    /// Whether the node has no vote.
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
    /// Older contents, for rolling back; bounded.
    history: Vec<StoredState>,
    mode: DiskMode,
    integrity: StateIntegrity,
    /// Whether a write was refused or slow since the last start.
    write_failed: bool,
    /// The newest state that the running node could not write. It tries again.
    unwritten: Option<Store>,
    /// The newest memory that the running node has not written yet, with its number.
    pub(crate) unwritten_memory: Option<(u64, Vec<u8>)>,
    /// The number of the last write that began, and of the newest one that ended.
    begun: u64,
    ended: u64,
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
            begun: 0,
            ended: 0,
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

    /// Whether a starting node finds the state of its predecessor. A disk that failed in between
    /// counts as rolled back: the node continued without it, with a warning.
    #[must_use]
    pub fn integrity(&self) -> StateIntegrity {
        match self.integrity {
            StateIntegrity::Intact if self.write_failed => StateIntegrity::RolledBack,
            memory => memory,
        }
    }

    /// How it behaves now.
    #[must_use]
    pub fn mode(&self) -> DiskMode {
        self.mode
    }

    /// From now on it behaves like this. Returns what must be written again.
    pub(crate) fn set_mode(&mut self, mode: DiskMode) -> Option<Store> {
        self.mode = mode;
        self.unwritten.take()
    }

    /// Whether the last write has not reached the disk yet.
    pub(crate) const fn is_writing(&self) -> bool {
        self.ended < self.begun
    }

    /// A write begins. Returns its number.
    pub(crate) fn begin_write(&mut self) -> u64 {
        self.begun += 1;
        self.begun
    }

    /// Returns whether the write with this number counts. The daemon writes one state after the
    /// other, so a slow write never replaces a later one.
    pub(crate) fn end_write(&mut self, number: u64) -> bool {
        self.ended = self.ended.max(number);
        self.ended == number
    }

    /// A write was refused, or gets no answer in time.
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
        // The daemon writes the memory first.
        let memory = self.unwritten_memory.clone().map(|(_, memory)| memory);
        let memory =
            memory.or_else(|| Some(self.content.as_ref()?.memory.clone())).unwrap_or_default();
        self.replace(StoredState { epoch_ceiling, incarnation, vote_state, abstains, memory });
    }

    /// Writes the waiting memory, and returns its number. A full disk deletes the old one (FR-18).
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

    /// Restores the `back`-th last state, or the oldest one kept.
    pub fn roll_back(&mut self, back: usize) {
        let at = self.history.len().saturating_sub(back.max(1));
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

    fn store(epoch: u64) -> Store {
        Store { epoch_ceiling: Epoch(epoch), vote_state: VoteState::default(), abstains: false }
    }

    #[test]
    fn rolling_back_finds_an_older_content() {
        let mut disk = Disk::default();
        disk.store_incarnation(Incarnation(1), false);
        disk.write(store(16));
        disk.write(store(32));
        disk.roll_back(1);
        assert_eq!(disk.content().unwrap().epoch_ceiling, Some(Epoch(16)));
        assert_eq!(disk.integrity(), StateIntegrity::RolledBack);
        disk.store_incarnation(Incarnation(2), false);
        assert_eq!(disk.integrity(), StateIntegrity::Intact);
        assert_eq!(disk.content().unwrap().incarnation, Incarnation(2));
    }

    #[test]
    fn a_lost_state_is_lost_even_when_rolled_back_later() {
        let mut disk = Disk::default();
        disk.lose();
        assert_eq!(disk.integrity(), StateIntegrity::Intact, "there was nothing to lose");
        disk.store_incarnation(Incarnation(1), false);
        disk.lose();
        assert_eq!((disk.content(), disk.integrity()), (None, StateIntegrity::Lost));
    }
}
