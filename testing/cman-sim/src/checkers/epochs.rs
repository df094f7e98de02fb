//! Checks that the epochs of the views that a node installs only grow, even across restarts
//! (INV-VIEWS).
//!
//! The *epoch* is the number of a view. Clients identify a view only by its epoch and the node id
//! of its coordinator, so a running node must never use an epoch twice. To remember its epochs
//! across a restart, a node stores an upper bound for them, the *ceiling*. It may start with a
//! lower epoch only if its disk was lost or rolled back, or if it crashed before a higher ceiling
//! had reached the disk.

use cman_types::{Epoch, MemberId, ViewId};
use std::collections::BTreeMap;

use crate::{
    disk::StateIntegrity,
    violation::{Check, Violation},
};

/// The highest epoch of each host.
#[derive(Debug, Default)]
pub struct Epochs {
    highest: BTreeMap<usize, Epoch>,
}

impl Epochs {
    /// Records that a node starts on a host. If its stored state is not intact, any epoch may
    /// follow.
    pub fn begin(&mut self, host: usize, state: StateIntegrity) {
        if state != StateIntegrity::Intact {
            self.highest.remove(&host);
        }
    }

    /// Records that a node starts although the ceiling that its previous run wrote last has not
    /// reached the disk. Nodes do not wait for that write, so this node cannot know of
    /// epochs above the ceiling that it finds. The real daemon has the same limit
    /// (`docs/manual/concepts.md`, "A new view with the same members").
    pub fn forget_above(&mut self, host: usize, stored_ceiling: Epoch) {
        if let Some(highest) = self.highest.get_mut(&host) {
            *highest = stored_ceiling.min(*highest);
        }
    }

    /// The member `me` on `host` installs `view`. Its epoch must be higher than the last one there.
    pub fn check(&mut self, host: usize, me: &MemberId, view: ViewId) -> Check {
        match self.highest.insert(host, view.epoch) {
            Some(before) if view.epoch <= before => Err(Violation::new(
                "epochs grow",
                &[me.node],
                format!("installs {view:?} after epoch {before}"),
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    #[test]
    fn epochs_grow_across_restarts() {
        let mut epochs = Epochs::default();
        assert!(epochs.check(0, &member(1), view(5, &[1]).id).is_ok());
        assert!(epochs.check(0, &member(1), view(5, &[1, 2]).id).is_err(), "equal is not growing");
        assert!(epochs.check(1, &member(2), view(3, &[2]).id).is_ok(), "another host");

        // Host 0 restarts with its stored state, so epoch 4 is too low after epoch 5.
        epochs.begin(0, StateIntegrity::Intact);
        assert!(epochs.check(0, &member(1), view(4, &[1]).id).is_err());

        // It restarts with an empty disk, and cannot know of its earlier epochs.
        epochs.begin(0, StateIntegrity::Lost);
        assert!(epochs.check(0, &member(1), view(4, &[1]).id).is_ok());
    }
}
