//! Tells a node that returns which of its locks the others have taken over, and when (LK-18).
//!
//! Suppose that n1 runs a database, and that its machine is paused for a minute. The others wait
//! for its watchdog, and then grant the lock to n2. When n1 resumes, its clock has stood still, so
//! it keeps the database running until its lease ends, and then stops it. By its own clock it has
//! done everything in time, and when it rejoins, the table shows only one holder.
//!
//! The two nodes have no common clock, but at the merge each can say how long ago something
//! happened. n2 got the lock 50 s ago, and n1 stopped the database only 2 s ago. So both have run
//! it at once.
//!
//! The members report such ages in the *snapshots* that they exchange at a merge. That exchange is
//! the *sync*, and a view is *synced* when it is over.
//!
//! Nothing here is replicated state, and nothing here decides who gets a lock.

use super::{
    LockConflict, LockName, issued_tokens::IssuedTokens, stop_times::DRIFT_DIVISOR,
    table::first_token_of,
};
use crate::{fencing::FenceRecord, message::AllSnapshots};
use cman_types::{Epoch, Instant, NodeId, replacement::FencedNotice};
use cman_wire::{field::Item, record};
use core::time::Duration;
use std::collections::BTreeMap;

/// A node reports the grants of at most this many locks, which keeps its snapshot small.
const LOCKS_MAX: usize = 256;

/// A grant as its node reports it in a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct AgedGrant {
    pub(super) token: u64,
    pub(super) age: Duration,
}

record!(AgedGrant { token: u64, age: Duration });

impl Item<'_> for AgedGrant {
    const LIST: &'static str = "aged grants";
    const COUNT_MAX: usize = LOCKS_MAX;
}

/// What a node reports in its snapshot: the first grant of each lock to its clients after another
/// node was lost.
pub(crate) type AgedGrants = BTreeMap<LockName, AgedGrant>;

/// A grant that a client of another member has received.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ForeignGrant {
    pub name: LockName,
    /// The member whose client has received the lock.
    pub node: NodeId,
    /// The *fencing token*, a number that is higher for each new holder of the lock.
    pub token: u64,
    /// By this node's clock, the grant was made at this time or earlier.
    pub granted_by: Instant,
}

/// The *last contact* of this node, which is the last renewal of its lease in a synced view. No
/// other node can have taken a lock over from it until then.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Contact {
    /// The epoch of that view. It is 0 if this daemon has not had a lease yet.
    pub epoch: Epoch,
    /// The time of the renewal, or else that of the daemon's start.
    pub at: Instant,
}

impl Contact {
    /// Call this when the node learns that the others have counted it as fenced, in the view with
    /// the epoch `fenced_in`. The notice tells its programs which work is from before that fencing,
    /// and so has to be ended (FR-22).
    #[must_use]
    pub fn notice(self, fenced_in: Epoch) -> FencedNotice {
        // A new daemon does not know since when its machine has been without quorum.
        let last_contact = if self.epoch == Epoch(0) { Instant::ZERO } else { self.at };
        FencedNotice { first_valid_token: first_token_of(fenced_in), last_contact }
    }
}

/// What a node learns when it merges with members that have had quorum without it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Return {
    /// The epoch of the merged view.
    pub epoch: Epoch,
    /// The last contact of this node before the merge.
    pub contact: Contact,
    /// The last fencing of this node, at any time.
    pub last_fencing: Option<FenceRecord>,
    /// Whether that fencing happened during this absence, and the daemon has kept running through
    /// it.
    pub has_outlived_fencing: bool,
    /// The grants of the other members since the last contact.
    pub grants: Vec<ForeignGrant>,
    /// The locks that this node has held, by its own clock, after one of those grants.
    pub conflicts: Vec<LockConflict>,
}

/// The times that this node remembers for its next merge.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Takeovers {
    /// The time of the present input.
    now: Instant,
    contact: Contact,
    /// Whether a member may have had a view without this node since then.
    has_lost_node: bool,
    /// The end of the lease at the last input in a synced view.
    lease_end: Instant,
    /// The token and the time of the first grant of each lock after a node was lost.
    first_grants: BTreeMap<LockName, (u64, Instant)>,
    /// By when the work had to end, for each lock that this node has lost or released since its
    /// last contact. A unit that relies on fencing may run for longer, which only the client knows.
    work_ends: BTreeMap<LockName, Instant>,
}

impl Takeovers {
    pub(crate) const fn contact(&self) -> Contact {
        self.contact
    }

    pub(crate) const fn on_node_lost(&mut self) {
        self.has_lost_node = true;
    }

    pub(crate) const fn has_lost_node_since_contact(&self) -> bool {
        self.has_lost_node
    }

    /// Records the time, and a renewal of the lease. `synced_view` is `None` during a sync.
    pub(crate) fn on_lease(
        &mut self,
        now: Instant,
        lease_end: Instant,
        synced_view: Option<Epoch>,
    ) {
        let is_first_input = self.now == Instant::ZERO;
        if is_first_input {
            self.contact.at = now;
        }
        self.now = now;

        let Some(epoch) = synced_view else { return };
        let is_renewed = lease_end > self.lease_end.max(now);
        // An endless lease is never renewed, so it counts as a contact at every input.
        let is_endless = lease_end == Instant::FAR;
        if is_renewed || is_endless {
            self.contact = Contact { epoch, at: now };
            self.has_lost_node = false;
            self.work_ends.clear();
        }
        self.lease_end = lease_end;
    }

    /// Records a grant to a client of this node while another node is absent. `lost_at` is when a
    /// view last left a node out.
    pub(super) fn record_grant(&mut self, name: &LockName, token: u64, lost_at: Instant) {
        // Keep the first grant since that loss. A later one would hide how early the lock was taken
        // over.
        if self.first_grants.get(name).is_some_and(|&(_, at)| at >= lost_at) {
            return;
        }
        self.first_grants.insert(name.clone(), (token, self.now));

        // To make room, forget the oldest grant, but keep those of services for as long as
        // possible.
        if self.first_grants.len() > LOCKS_MAX {
            let grants = self.first_grants.iter();
            let least_important = grants.min_by_key(|(name, (_, at))| (name.is_service(), *at));
            if let Some(name) = least_important.map(|(name, _)| name.clone()) {
                self.first_grants.remove(&name);
            }
        }
    }

    /// Records when work must have ended, because its lock is lost or released.
    pub(super) fn record_end(&mut self, name: &LockName, end: Instant) {
        self.work_ends.insert(name.clone(), end);
    }

    /// Records the release of a lock that was lost before. Its work has ended by now, which may be
    /// earlier than was recorded at the loss.
    pub(super) fn record_release_of_lost(&mut self, name: &LockName) {
        if let Some(end) = self.work_ends.get_mut(name) {
            *end = self.now.min(*end);
        }
    }

    pub(super) const fn now(&self) -> Instant {
        self.now
    }

    /// What this node reports in a sync that begins at `now`.
    pub(crate) fn snapshot(&self, now: Instant) -> AgedGrants {
        let aged = |(name, &(token, at)): (&LockName, &(u64, Instant))| {
            (name.clone(), AgedGrant { token, age: now.since(at) })
        };
        self.first_grants.iter().map(aged).collect()
    }

    /// Whether another member has had quorum in a later view than this node. If both sides of a
    /// split have had quorum, this is true only for one of them.
    pub(crate) fn has_missed_quorum(&self, all: &AllSnapshots) -> bool {
        all.values().any(|snapshots| snapshots.quorate_in > self.contact.epoch)
    }

    /// The grants that the other members have made in views after this node's last contact.
    pub(crate) fn missed_grants(&self, me: NodeId, all: &AllSnapshots) -> Vec<ForeignGrant> {
        // A token begins with the epoch of its view, so it shows in which view it was granted.
        let first_missed_token = first_token_of(self.contact.epoch.next());
        let mut missed = Vec::new();
        for (&node, snapshots) in all.iter().filter(|(node, _)| **node != me) {
            let first = snapshots.aged_grants.iter().map(|(name, grant)| (name, *grant));
            // A member also reports the latest token of each lock. These come without an age, so
            // they count as granted just now.
            let just_now = |token| AgedGrant { token, age: Duration::ZERO };
            let latest =
                snapshots.issued_tokens.iter().map(|(name, token)| (name, just_now(token)));

            for (name, AgedGrant { token, age }) in first.chain(latest) {
                // A grant that seems too early could cause a false alarm. So the age is shortened
                // by the most that the other clock can be fast. It also lacks the time that the
                // snapshot took to arrive, which errs on the same safe side.
                let granted_by = self.now.before(age - age / DRIFT_DIVISOR);
                if token >= first_missed_token {
                    missed.push(ForeignGrant { name: name.clone(), node, token, granted_by });
                }
            }
        }
        missed
    }

    /// The locks under which this node's work may still have been running when another member made
    /// one of these grants. cman's internal locks are left out, because no work of a user runs
    /// under them.
    pub(crate) fn conflicts(
        &self,
        me: NodeId,
        own_tokens: &IssuedTokens,
        grants: &[ForeignGrant],
    ) -> Vec<LockConflict> {
        let conflict_of = |(name, end): (&LockName, &Instant)| {
            let own_token = own_tokens.of(name)?;
            let takeover = grants.iter().find(|grant| {
                grant.name == *name && grant.token > own_token && grant.granted_by < *end
            })?;
            Some(LockConflict { name: name.clone(), loser: me, rival: takeover.node })
        };
        let of_users = self.work_ends.iter().filter(|(name, _)| !name.is_internal());
        of_users.filter_map(conflict_of).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_lock_that_was_seized_during_a_pause_is_no_conflict() {
        let me = NodeId::MIN;
        let rival = NodeId::new(2).unwrap();
        let job = LockName::new("job").unwrap();

        let mut takeovers = Takeovers::default();
        let mut own_tokens = IssuedTokens::default();
        let mut grants = Vec::new();
        for name in [job.clone(), LockName::of_copy("db", me).unwrap()] {
            own_tokens.record(&name, 1);
            takeovers.record_end(&name, Instant::ZERO + Duration::from_secs(60));
            grants.push(ForeignGrant { name, node: rival, token: 2, granted_by: Instant::ZERO });
        }

        let conflicts = takeovers.conflicts(me, &own_tokens, &grants);
        assert_eq!(conflicts, [LockConflict { name: job, loser: me, rival }]);
    }
}
