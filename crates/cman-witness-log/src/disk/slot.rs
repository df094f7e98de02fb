//! What one node stores on the disk.

use super::SLOTS;
use std::sync::Arc;

/// Orders the attempts to create one record. It is a counter times [`SLOTS`], plus the index of a
/// slot, so no two nodes have the same one. The default is below all attempts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ballot(pub(super) u64);

impl Ballot {
    /// The ballot of a slot with the next counter.
    pub(super) fn next(self, slot: usize) -> Option<Self> {
        let slots = SLOTS as u64;
        (self.0 / slots + 1).checked_mul(slots)?.checked_add(slot as u64).map(Self)
    }
}

/// A text that may become the next record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Proposal {
    /// The attempt that has proposed it.
    pub ballot: Ballot,
    /// The content of the record.
    pub text: Arc<[u8]>,
}

/// The content of one copy. A node writes only growing states, in the order of these fields.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct State {
    /// The number of the last decided record that the node knows.
    pub number: u64,
    /// Its highest ballot for the next record.
    pub promised: Ballot,
    /// What it has last proposed for the next record.
    pub accepted: Option<Proposal>,
    /// The content of the last decided record.
    pub record: Arc<[u8]>,
}

impl State {
    /// The state of a node that knows this record, and has not competed for the next one.
    #[must_use]
    pub fn decided(number: u64, record: Arc<[u8]>) -> Self {
        Self { number, promised: Ballot::default(), accepted: None, record }
    }
}

/// The two copies of one node. A copy is `None` if its block is damaged.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Slot(pub [Option<State>; 2]);

impl Slot {
    /// A slot whose node has stored this state completely.
    #[must_use]
    pub fn of(state: State) -> Self {
        Self([Some(state.clone()), Some(state)])
    }

    /// The greater valid copy (DW-02).
    #[must_use]
    pub fn state(&self) -> Option<&State> {
        self.0.iter().flatten().max()
    }

    /// Whether the last store has reached both copies.
    pub(super) fn is_complete(&self) -> bool {
        let [first, second] = &self.0;
        first == second
    }

    /// DW-03: the older or damaged copy comes first, so a torn write never destroys the state.
    pub(super) fn write_order(&self) -> [usize; 2] {
        let [first, second] = &self.0;
        if second < first { [1, 0] } else { [0, 1] }
    }
}
