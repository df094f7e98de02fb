//! INV-VIEWS: each node's epochs only grow, also across restarts.
//!
//! R-01 allows a node to start lower if its state was lost or rolled back since it stopped, or if
//! it stopped before it had stored a jump of the epoch. A running node has no exception: no two of
//! its views have the same epoch, because clients receive only (epoch, coordinator's node id).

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
    /// A node starts on a host whose disk is in this condition.
    pub fn begin(&mut self, host: usize, memory: StateIntegrity) {
        if memory != StateIntegrity::Intact {
            self.highest.remove(&host);
        }
    }

    /// A node starts before its predecessor's last write has reached the disk. R-01 does not wait
    /// for that write, so the node need not know of epochs above the ceiling that it finds.
    pub fn forget_above(&mut self, host: usize, stored_ceiling: Epoch) {
        if let Some(highest) = self.highest.get_mut(&host) {
            *highest = stored_ceiling.min(*highest);
        }
    }

    /// `me` on `host` installs a view.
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
    use super::*;
    use crate::testing::{member, view};

    #[test]
    fn epochs_grow_across_restarts() {
        let mut epochs = Epochs::default();
        assert!(epochs.check(0, &member(1), view(5, &[1]).id).is_ok());
        assert!(epochs.check(0, &member(1), view(5, &[1, 2]).id).is_err(), "equal is not growing");
        assert!(epochs.check(1, &member(2), view(3, &[2]).id).is_ok(), "another host");
        epochs.begin(0, StateIntegrity::Intact);
        assert!(epochs.check(0, &member(1), view(4, &[1]).id).is_err());
        epochs.begin(0, StateIntegrity::Lost);
        assert!(epochs.check(0, &member(1), view(4, &[1]).id).is_ok());
    }
}
