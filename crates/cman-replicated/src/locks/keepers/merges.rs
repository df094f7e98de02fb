//! What becomes of this node's locks when partitions merge (LK-11).
//!
//! In a merge, each member sends a *snapshot* with its own requests, and all members rebuild the
//! lock table from those. If two partitions have both had quorum, a lock can then have several
//! holders, which are called *rivals*. All but one of them must give the lock up.
//!
//! Each grant carries a *fencing token*, a number that is higher for each new holder. A resource
//! refuses a token that is lower than one it has seen. So if the remaining holder does not have the
//! highest token that was issued for the lock, it has to release the lock and take it again.

use super::{Locks, Phase};
use crate::{
    locks::{Entry, issued_tokens::IssuedTokens, rivals::Rivals},
    message::AllSnapshots,
    output::Outbox,
};
use cman_types::Instant;

impl Locks {
    /// The requests of this node, as it reports them in a merge.
    ///
    /// The table may list a holder whose *keeper*, the client that runs the work, does not really
    /// have the lock, and only this node knows that. Such a holder is marked, so that it cannot
    /// displace a rival that is working.
    pub(crate) fn snapshot(&self) -> Vec<Entry> {
        let mut entries: Vec<Entry> =
            self.table.entries().filter(|entry| entry.node == self.me).cloned().collect();

        for holder in entries.iter_mut().filter(|entry| entry.is_holder()) {
            match self.phase(holder.number) {
                None | Some(Phase::Holding { .. }) => {}
                // The keeper no longer has the lock, so this is no rival: only candidates are.
                Some(Phase::Ending { .. } | Phase::Releasing) => holder.terms.is_candidate = false,
                // The keeper has not been told of its grant yet, so this rival should
                // lose. Revoked holders, which have been asked to release, rank below all others.
                Some(Phase::Waiting | Phase::Taking | Phase::Yielding) => holder.is_revoked = true,
            }
        }
        entries
    }

    /// Rebuilds the table from the snapshots of all members, and looks for conflicts in it.
    pub(crate) fn on_synced(&mut self, all: &AllSnapshots) {
        self.table.on_synced(all);
        self.rivals = Rivals::of(&self.table);
        self.service_changes += 1;

        let issued = IssuedTokens::of_members(all);
        let own_entries = self.table.entries().filter(|entry| entry.node == self.me);
        let outranked = own_entries.filter(|entry| issued.has_higher_than(entry));
        self.outranked = outranked.filter_map(|entry| entry.token).collect();
    }

    /// Gives up the lock of `entry`, if it has a stronger rival.
    pub(super) fn examine_rivals(&mut self, now: Instant, entry: &Entry, out: &mut Outbox) {
        if !self.rivals.must_give_way(&self.table, entry) {
            return;
        }

        match self.phase(entry.number) {
            // A keeper may be watching only the daemon's shared memory. That shows the *tenure*,
            // which is the node's current stretch of quorum, but no single locks. So the tenure has
            // to end, and the node loses all its locks. The next tenure begins `now`.
            Some(Phase::Holding { .. }) => self.change_tenure(now, Some(now), out),
            // The lock has been lost since the merge, but the other members do not know that yet.
            Some(Phase::Ending { .. }) => {}
            _ => return,
        }

        // This update is how all members learn that the holder has given way.
        self.update(entry.number, out, |terms| terms.is_candidate = false);
    }

    /// Whether a holder should release its lock, because a merge has shown its token to be too low.
    ///
    /// While a former rival is still stopping, the lock could not be granted again anyway, so the
    /// holder keeps working until that rival has released it.
    pub(super) fn needs_new_token(&self, holder: &Entry) -> bool {
        let is_other_holder = |other: &Entry| other != holder && other.is_holder();
        holder.token.is_some_and(|token| self.outranked.contains(&token))
            && !self.table.of(&holder.terms.name).iter().any(is_other_holder)
    }
}
