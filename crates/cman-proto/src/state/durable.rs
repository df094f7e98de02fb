//! The state that has to survive a restart.
//!
//! Each view has an *epoch*, a number that must keep growing across restarts. So that a view change
//! need not wait for the disk, the node stores a *ceiling* a few epochs ahead, and continues from
//! there after a restart. It also stores the *vote state*, which says how votes are counted.

use cman_types::{Epoch, VoteState, VoteVersion};

/// How far ahead the ceiling is set. A restart skips the unused epochs. A node that has lost its
/// state file starts from the wall clock in seconds instead, so epochs should not run far ahead of
/// that clock (LK-14). That is why the block is small.
const EPOCH_BLOCK: u64 = 4;
/// A new block is reserved when fewer epochs than this are left.
const EPOCH_RESERVE: u64 = 2;

/// The values for the state file, some of which may not have been written yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct DurableState {
    /// The highest epoch that any received frame named.
    pub epoch_seen: Epoch,
    /// The epoch from which the next run of the daemon continues, at the least.
    pub epoch_ceiling: Epoch,
    /// The newest vote state that this node has received or made.
    pub vote_state: VoteState,
    /// Whether this node may have lost a newer vote state, for example with its disk. Its vote then
    /// does not count until the cluster readmits it.
    pub abstains: bool,
    /// The newest version of the vote state that is known to have reached the disk.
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
