//! The quorum lease, which makes a node that is cut off stop before the others take over
//! (INV-MINORITY-FIRST).
//!
//! A node that is cut off does not know it yet, so being in a member list (a *view*) is not enough
//! to act. The node also needs a lease, which expires unless a majority keeps renewing it:
//!
//! 1. One member, the *hub*, sends heartbeats. This is normally the view's coordinator, but another
//!    member stands in while the coordinator is silent.
//! 2. Each member replies with a *grant*, which lets the hub count its vote for the length of one
//!    lease. The member remembers this as a *promise*. It reports its promises when a new view is
//!    formed, and a view that leaves out the hub must wait until they have expired.
//! 3. The hub has a lease while it holds grants from a majority. It passes the remaining time on to
//!    the members with its next heartbeat.
//!
//! A promise runs from the time at which a heartbeat was *received*, but the hub's lease runs from
//! the time at which it was *sent*. So a slow network can only shorten the lease, and never makes
//! it outlast the promises behind it.
//!
//! [`GrantTable`] is the hub's side of this exchange, and [`MemberLease`] is each node's own side.

pub mod grant_table;
pub mod member_lease;
#[cfg(test)]
mod tests;

pub use grant_table::GrantTable;
pub use member_lease::MemberLease;

use cman_types::Instant;
use std::collections::VecDeque;

/// Remembers when the latest heartbeats or replies were sent, ordered by their ids. An answer names
/// the id of the frame that it answers, and the sender looks up from when its lease may run.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct SendTimes<Id>(VecDeque<(Id, Instant)>);

impl<Id: Copy + Ord> SendTimes<Id> {
    /// Even at the highest rate of four frames per heartbeat interval, this covers more than a
    /// lease of the default length. An answer to an older frame renews no lease.
    const SEND_TIMES_MAX: usize = 64;

    /// Records that the frame `id` is sent now. Ids must not decrease. If an id is used again, its
    /// first time is kept, because an answer could refer to either frame.
    pub fn record(&mut self, id: Id, now: Instant) {
        if self.0.back().is_some_and(|&(newest_id, _)| newest_id >= id) {
            return;
        }

        if self.0.len() == Self::SEND_TIMES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((id, now));
    }

    /// Returns `None` if the frame was never sent, or is too old to be remembered.
    #[must_use]
    pub fn sent_at(&self, id: Id) -> Option<Instant> {
        let index = self.0.binary_search_by_key(&id, |&(id, _)| id).ok()?;
        self.0.get(index).map(|&(_, sent_at)| sent_at)
    }
}

impl<Id> Default for SendTimes<Id> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}
