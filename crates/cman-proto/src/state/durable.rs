//! What the state file holds, and what was requested of it.

use cman_types::{Epoch, VoteState, VoteVersion};

/// Number of epochs that are reserved in the state file at a time. A restart skips the unused ones,
/// so a large block would quickly put the epochs far ahead of the clock (LK-14).
const EPOCH_BLOCK: u64 = 4;
/// A new block is reserved when fewer epochs than this are left.
const EPOCH_RESERVE: u64 = 2;

/// The durable state, and the highest epoch. R-01.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct DurableState {
    /// The highest epoch that any received frame named.
    pub epoch_seen: Epoch,
    /// The next incarnation begins at this epoch or above it.
    pub epoch_ceiling: Epoch,
    /// The newest vote state that this node has received or made.
    pub vote_state: VoteState,
    /// Whether this node may have lost a newer one, and so has no vote.
    pub abstains: bool,
    /// The state file certainly holds this version of it, or a later one.
    pub votes_stored: VoteVersion,
}

impl DurableState {
    pub(crate) const fn new(epoch_floor: Epoch, vote_state: VoteState, abstains: bool) -> Self {
        Self {
            epoch_seen: epoch_floor,
            epoch_ceiling: epoch_floor,
            votes_stored: vote_state.version,
            vote_state,
            abstains,
        }
    }

    /// Reserves the next block of epochs if few are left. Returns whether the state must be stored.
    pub(crate) fn reserve_epochs(&mut self) -> bool {
        let is_low = self.epoch_seen.plus(EPOCH_RESERVE) > self.epoch_ceiling;
        if is_low {
            self.epoch_ceiling = self.epoch_seen.plus(EPOCH_BLOCK);
        }
        is_low
    }
}
