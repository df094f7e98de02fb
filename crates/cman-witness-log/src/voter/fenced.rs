//! Tells an absent node, through the witness's log, that it counts as fenced (W-22).
//!
//! The witness is a log on shared storage, the *store*, whose last record names the nodes that have
//! its vote. A machine that was paused may reach the store before it reaches a member, or never
//! reach a member at all. A record that leaves it out proves little, because the loser of an
//! ordinary split finds such a record too, and then still has time to stop its work. So once the
//! watchdog of an absent node must have fired, the members write their record again under the next
//! number, and list that node in it as fenced.
//!
//! No vote depends on this.

use super::Voter;
use crate::record::{FencedNodes, Stamp};
use cman_types::witness::Question;

impl Voter {
    /// Sets the nodes that count as fenced by their watchdogs. The list must come from a view with
    /// quorum, after its members have exchanged what they know.
    pub fn set_fenced(&mut self, fenced: Option<FencedNodes>) {
        self.fenced = fenced;
    }

    /// The fencing of this node, if the last known record reports one.
    #[must_use]
    pub fn own_fencing(&self) -> Option<&FencedNodes> {
        let (_, record) = self.last()?;
        record.fenced.as_ref().filter(|fenced| fenced.nodes.contains(self.node))
    }

    /// Returns the fenced nodes to list in the record for `question`, which describes the view for
    /// which the node wants the vote. The list is valid only for the view that it came from,
    /// because in a later view those nodes may have returned.
    pub(super) fn fenced_for(&self, question: &Question) -> Option<&FencedNodes> {
        self.fenced.as_ref().filter(|fenced| fenced.epoch == question.newest.epoch)
    }

    /// Whether the last record should be repeated, because it lacks a node that has been fenced.
    pub(super) fn has_unrecorded_fencing(&self, question: &Question) -> bool {
        let (Some((_, record)), Some(fenced)) = (self.last(), self.fenced_for(question)) else {
            return false;
        };
        let is_recorded =
            |node| record.fenced.as_ref().is_some_and(|recorded| recorded.nodes.contains(node));

        // As for any write, the members must have quorum with the witness (`suffices`), and the
        // record must not come from a newer view (`stamp`).
        let may_write = question.suffices && record.stamp <= Stamp::of(question);
        may_write && !fenced.nodes.iter().all(is_recorded)
    }
}
