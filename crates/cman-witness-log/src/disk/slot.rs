//! What one node stores on the shared disk, on which the nodes agree on a log of numbered records.
//!
//! Each record is decided by one instance of Disk Paxos. A node's [`State`] holds the last decided
//! record that the node knows, and its Paxos variables for the next one. The node keeps two copies
//! of that state in its [`Slot`], so that one of them survives a torn write.

use super::SLOTS;
use std::sync::Arc;

/// The Paxos ballot number, which orders the attempts to create one record.
///
/// It is a counter times [`SLOTS`], plus the index of the node's slot, so no two nodes use the same
/// ballot. The default, 0, means that there was no attempt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ballot(pub(super) u64);

impl Ballot {
    /// Returns a ballot above this one for the owner of `slot`, or `None` on overflow.
    pub(super) fn next(self, slot: usize) -> Option<Self> {
        let slots = SLOTS as u64;
        let counter = self.0 / slots + 1;
        counter.checked_mul(slots)?.checked_add(slot as u64).map(Self)
    }
}

/// A text that may become the next record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Proposal {
    /// The ballot in which the text was proposed.
    pub ballot: Ballot,
    /// The content of the record.
    pub text: Arc<[u8]>,
}

/// The content of one copy of a slot.
///
/// The order of the fields matters. Each state that a node stores compares greater than its
/// previous one, so the derived `Ord` tells which of two copies is newer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct State {
    /// The number of the last decided record that the node knows.
    pub number: u64,
    /// The highest ballot that the node has started for the next record.
    pub promised: Ballot,
    /// The node's latest proposal for the next record.
    pub accepted: Option<Proposal>,
    /// The content of the last decided record.
    pub record: Arc<[u8]>,
}

impl State {
    /// Returns the state of a node that knows this record, and has not competed for the next one.
    #[must_use]
    pub fn decided(number: u64, record: Arc<[u8]>) -> Self {
        Self { number, promised: Ballot::default(), accepted: None, record }
    }
}

/// The two copies of one node's state. A copy is `None` if its block is damaged.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Slot(pub [Option<State>; 2]);

impl Slot {
    /// Returns a slot in which both copies have this state.
    #[must_use]
    pub fn of(state: State) -> Self {
        Self([Some(state.clone()), Some(state)])
    }

    /// Returns the newer valid copy, or `None` if both are damaged (DW-02).
    #[must_use]
    pub fn state(&self) -> Option<&State> {
        self.0.iter().flatten().max()
    }

    /// Whether the last store has reached both copies.
    pub(super) fn is_complete(&self) -> bool {
        let [first, second] = &self.0;
        first == second
    }

    /// Returns the indices of the copies in the order in which to write them. The older or damaged
    /// copy comes first, so that a torn write never destroys the newest state (DW-03).
    pub(super) fn write_order(&self) -> [usize; 2] {
        let [first, second] = &self.0;
        if second < first { [1, 0] } else { [0, 1] }
    }
}
