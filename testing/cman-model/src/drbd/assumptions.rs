//! The assumptions on which the model of DRBD rests. `docs/spec/drbd.md` lists them under "Why no
//! write is lost". Each function is a precondition of a step, so the model never explores a run
//! that breaks an assumption.
//!
//! A *keeper* is the program that runs the service on a node, and a *reading* is one query of
//! DRBD's state by it. A node's *copy lock* is the cluster lock that proves that its copy has
//! missed no write.
//!
//! One assumption needs no function: no disk fails between the end of a resynchronization and the
//! moment when its source forgets that the peer was outdated. Both are part of the step
//! `FinishResync`.

use super::{
    Node,
    keeper::{CopyLock, DiskChange, Evidence, Keeper},
    kernel::{Kernel, Link},
};

/// The service is granted only after its last holder has stopped it, or has been fenced (INV-LOCK).
pub(super) const fn service_lock_is_free(first: &Node, second: &Node) -> bool {
    !first.keeper.service.has_lock() && !second.keeper.service.has_lock()
}

/// A copy lock is granted to the partner only after its owner has stopped relying on it (INV-LOCK).
pub(super) fn copy_lock_is_free(owner: &Keeper) -> bool {
    owner.lock == CopyLock::Free
}

/// Nobody promotes a copy with `--force`, except a keeper whose operator has accepted the loss of
/// data (DR-08). `evidence` is the reason for which the keeper has allowed the start. Likewise, the
/// model has no step that resumes frozen writes by hand, or turns DRBD's fencing off.
pub(super) fn only_an_accepted_loss_forces(evidence: Evidence) -> bool {
    evidence == Evidence::LossAccepted
}

/// When a disk stops being `UpToDate`, its keeper notices that before the node connects to a
/// secondary that has no disk. Such a connection makes DRBD call any intact disk `UpToDate` again,
/// which would hide the change from the keeper.
pub(super) fn keeper_has_noticed_its_disk(keeper: &Keeper) -> bool {
    keeper.disk_change == DiskChange::None
}

/// DRBD notices a dead connection within 15 s, so a connection that it has shown for that long is
/// alive.
pub(super) fn lasting_connection_is_alive(drbd: &Kernel) -> bool {
    drbd.link == Link::Connected
}
