//! What `docs/spec/drbd.md` assumes under "Why no write is lost". Each function guards a step.
//!
//! One assumption needs no guard: no disk fails between the end of a resynchronization and the
//! removal of the source's mark, because both are part of the step `FinishResync`.

use super::{
    Node,
    keeper::{CopyLock, DiskChange, Evidence, Keeper},
    kernel::{Kernel, Link},
};

/// INV-LOCK: the service is granted only after its last holder has stopped it, or has been fenced.
pub(super) const fn service_lock_is_free(first: &Node, second: &Node) -> bool {
    !first.keeper.service.has_lock() && !second.keeper.service.has_lock()
}

/// INV-LOCK: a copy lock is granted to the partner only after its owner has stopped relying on it.
pub(super) fn copy_lock_is_free(owner: &Keeper) -> bool {
    owner.lock == CopyLock::Free
}

/// Nobody promotes a copy with `--force`, except a keeper under DR-08. Likewise, the model has no
/// step that resumes frozen writes by hand, or turns DRBD's fencing off.
pub(super) fn only_an_accepted_loss_forces(evidence: Evidence) -> bool {
    evidence == Evidence::LossAccepted
}

/// A keeper begins and completes a reading between the moment at which its disk stops being
/// `UpToDate` and the one at which it connects to a diskless secondary.
pub(super) fn keeper_has_noticed_its_disk(keeper: &Keeper) -> bool {
    keeper.disk_change == DiskChange::None
}

/// DRBD notices a dead connection within 15 s, so one that it has shown for that long is alive.
pub(super) fn lasting_connection_is_alive(drbd: &Kernel) -> bool {
    drbd.link == Link::Connected
}
