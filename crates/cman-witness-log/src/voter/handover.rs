//! Hands the vote to a member that can still reach the store (W-18).
//!
//! The witness is a log on shared storage, the *store*, and only a node that its last record names
//! may write the next one. If that node has lost the store, a partner that joins would never get
//! the vote. So the partner writes the record in its place:
//!
//! ```text
//!  n1: named in record 7, no store            n2: not named, reaches the store
//!                                  ◀───────── offers to write record 8
//!  gives up its sole vote, consents ────────▶ writes record 8, for n1 and n2
//! ```
//!
//! That record is the one that n1 would have written, so it is as safe as a slow write of n1. A
//! *sole* vote is one that n1 keeps without checking the log, because nobody else may write.
//!
//! The *question* names the members for which a node wants the vote, and `suffices` says whether
//! they would have quorum with it.

use super::{Output, Standing, Voter};
use crate::record::Stamp;
use cman_types::{Instant, NodeId};

/// The permission to write one record in the place of the node that gives it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Consent {
    /// The number of the record that the new one follows.
    pub after: u64,
    /// Identifies the view and the configuration for which it may be written.
    pub stamp: Stamp,
}

impl Voter {
    /// If this node should offer to write the next record, returns the number of the last one. That
    /// is the case if the last record names another member of its view, but not this node.
    #[must_use]
    pub fn offer(&self, now: Instant) -> Option<u64> {
        let last = self.last.as_ref()?;
        let question = self.question.as_ref()?;

        let is_waiting = matches!(self.standing(now), Standing::Behind(_));
        let named = &last.record.members;
        let needs_consent =
            !named.contains(self.node) && question.members.iter().any(|node| named.contains(node));
        let has_newer_view = last.record.stamp < Stamp::of(question);
        if is_waiting && needs_consent && has_newer_view { Some(last.number) } else { None }
    }

    /// Handles another member's offer to write the record that follows record `after`. The caller
    /// must carry out the outputs before it publishes the [`consent`](Self::consent).
    pub fn on_offer(&mut self, after: u64) {
        let Some(question) = &self.question else { return };

        // A node consents only to a record that it could write itself, and only once for each
        // record and view. Without other members, it has nobody to hand the vote to.
        let is_outdated = self.last.as_ref().is_some_and(|last| after < last.number);
        let may_write = question.suffices && self.broken != Some(Standing::Closed);
        let consent = Consent { after, stamp: Stamp::of(question) };
        let is_alone = question.members.len() == 1;
        if is_outdated || is_alone || !may_write || self.consent >= Some(consent) {
            return;
        }

        // From now on a record that names another node may appear at any time (W-11).
        self.consent = Some(consent);
        self.is_sole = false;
        if let Some(last) = &mut self.last {
            last.is_unshared = false;
        }
        // Tell the node that its vote is no longer sole.
        self.outputs.push_back(Output::Share);
    }

    /// Returns the consent to publish. It lapses when the view changes, or the log has moved on.
    #[must_use]
    pub fn consent(&self) -> Option<Consent> {
        let stamp = Stamp::of(self.question.as_ref()?);
        let known = self.last.as_ref().map_or(0, |last| last.number);
        self.consent.filter(|consent| consent.stamp == stamp && known <= consent.after)
    }

    /// Handles the consent that another node has published. It counts only if it refers to the
    /// last known record, and that record names the consenting node.
    pub fn on_consent(&mut self, from: NodeId, consent: Consent) {
        let Some(last) = &mut self.last else { return };
        let is_valid = last.number == consent.after && last.record.members.contains(from);
        if is_valid && last.permitted < Some(consent.stamp) {
            last.permitted = Some(consent.stamp);
            // Access the log at once.
            self.round_at = None;
        }
    }
}
