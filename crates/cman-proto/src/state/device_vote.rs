//! What this node knows about the vote of its quorum device.
//!
//! A quorum device is a voter that is not a node, such as the *witness* on shared storage. A
//! program on each node polls it. Most devices vote for one *ring* at a time, which is a series of
//! views with the same members. So during a view change there can be two votes: one for the
//! installed view, and one for the *ballot*, the proposed view that would begin the next ring.
//!
//! A vote does not count as soon as it is cast. The device may just have taken it away from the
//! other side of a split, whose leases have to end first.

use cman_types::{Instant, ViewId};
use core::time::Duration;

/// What the device votes for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DeviceScope {
    /// This node, whoever the members are.
    Node,
    /// The ring that began with this view, or will begin with this ballot.
    Ring(ViewId),
}

/// The device's vote for the installed view, and for the ballot under way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct DeviceVote {
    /// The device's votes; 0 while it does not vote for this node.
    votes: u32,
    /// The votes that it may give to the next ballot; 0 while nobody polls it.
    possible: u32,
    /// When the vote for the installed view begins to count; [`Instant::FAR`] if there is none.
    counts_from: Instant,
    /// When its present vote was first cast in the installed view.
    cast_at: Option<Instant>,
    /// The view with which the present ring began.
    ring: Option<ViewId>,
    /// Whether it votes for each ring anew.
    for_rings: bool,
    /// The ballot for which it has voted, and from when on that counts.
    next: Option<(ViewId, Instant)>,
    /// The last ballot that the program was told about.
    announced: Option<ViewId>,
    /// Whether a device is registered that is not the witness.
    pub is_foreign: bool,
    /// Set only if the device is the witness, which writes each of its votes into a log. Other
    /// nodes may act on earlier records of that log until this time (W-07).
    pub clear_at: Option<Instant>,
}

impl Default for DeviceVote {
    fn default() -> Self {
        Self {
            votes: 0,
            possible: 0,
            counts_from: Instant::FAR,
            cast_at: None,
            ring: None,
            for_rings: false,
            next: None,
            announced: None,
            is_foreign: false,
            clear_at: None,
        }
    }
}

impl DeviceVote {
    /// The number of its votes has changed.
    pub(crate) const fn set_votes(&mut self, votes: u32) {
        self.votes = votes;
        self.possible = votes;
    }

    /// The device no longer votes for this node. If it `is_gone`, it cannot be expected to vote for
    /// the next ballot either.
    pub(crate) const fn withdraw(&mut self, is_gone: bool) {
        self.votes = 0;
        self.counts_from = Instant::FAR;
        self.next = None;
        self.cast_at = None;
        if is_gone {
            self.possible = 0;
        }
    }

    /// Discards a vote for a ring, so that the next vote has to wait for the full time again.
    pub(crate) const fn forget_ring_vote(&mut self) {
        if self.for_rings {
            let is_gone = false;
            self.withdraw(is_gone);
        }
    }

    /// Records a vote that may count from the time `from`. Each poll repeats the vote, and the time
    /// of the first one is kept, so that the wait does not start again.
    pub(crate) fn cast(&mut self, votes: u32, scope: DeviceScope, from: Instant) {
        self.for_rings = scope != DeviceScope::Node;
        self.set_votes(votes);
        match scope {
            // The vote is for a ballot, whose ring has not begun yet.
            DeviceScope::Ring(ring) if self.ring != Some(ring) => {
                if self.next.is_none_or(|(ballot, _)| ballot != ring) {
                    self.next = Some((ring, from));
                }
            }
            // The vote is for the installed view.
            _ => self.counts_from = self.counts_from.min(from),
        }
    }

    /// Remembers when the witness first voted for the present ring, for
    /// [`Self::skip_earlier_leases`].
    pub(crate) fn note_cast(&mut self, now: Instant, scope: DeviceScope) {
        if self.clear_at.is_some() && self.ring.map(DeviceScope::Ring) == Some(scope) {
            self.cast_at.get_or_insert(now);
        }
    }

    /// Shortens the wait for the witness's vote, which is long if earlier records allowed long
    /// leases. The caller knows that the cluster was not split at `united_at`, or at some later
    /// time. If the vote was cast before that, no other side can hold such leases, and `usual_wait`
    /// is enough (W-19).
    pub(crate) fn skip_earlier_leases(&mut self, united_at: Instant, usual_wait: Duration) {
        if let Some(cast_at) = self.cast_at.filter(|&cast_at| cast_at < united_at) {
            self.counts_from = self.counts_from.min(cast_at + usual_wait);
        }
    }

    /// The votes that count in the present view.
    pub(crate) fn counted(&self, now: Instant) -> u32 {
        if now >= self.counts_from { self.votes } else { 0 }
    }

    /// When a vote that is still waiting begins to count; [`Instant::FAR`] if none is.
    pub(crate) fn due(&self, now: Instant) -> Instant {
        if now >= self.counts_from { Instant::FAR } else { self.counts_from }
    }

    /// From when on its vote for a ballot counts; `None` if it has not voted for that one.
    pub(crate) fn for_ballot(&self, ballot: ViewId) -> Option<Instant> {
        self.next.filter(|(next, _)| *next == ballot).map(|(_, from)| from)
    }

    /// Whether its program knows this ballot.
    pub(crate) fn knows(&self, ballot: ViewId) -> bool {
        self.announced == Some(ballot)
    }

    /// Its program learns of a ballot, and reports no more votes for an earlier one.
    pub(crate) const fn announce(&mut self, ballot: ViewId) {
        self.announced = Some(ballot);
        self.next = None;
    }

    /// Whether the device votes for one ring at a time, and is voting for this node now.
    pub(crate) const fn follows_rings(&self) -> bool {
        self.for_rings && self.votes > 0
    }

    /// The votes that it gives, whether or not they count.
    pub(crate) const fn votes(&self) -> u32 {
        self.votes
    }

    /// The votes that it may give to the next ballot.
    pub(crate) const fn possible_votes(&self) -> u32 {
        self.possible
    }

    /// A view is installed, and the vote for its ballot becomes the present vote.
    ///
    /// The vote for the previous view carries over too, unless it `is_shared` with members that the
    /// new view leaves out. Those may go on using it, so only a vote for the new view can count.
    pub(crate) fn enter_view(&mut self, view: ViewId, is_same_ring: bool, is_shared: bool) {
        if !is_same_ring || self.ring.is_none() {
            self.ring = Some(view);
        }
        let voted = self.for_ballot(view).unwrap_or(Instant::FAR);
        if self.for_rings && is_shared {
            self.counts_from = voted;
        } else {
            self.counts_from = self.counts_from.min(voted);
        }
        // No vote has carried over, so the device does not vote for this node at present.
        if self.counts_from == Instant::FAR {
            self.votes = 0;
        }

        self.announced = None;
        self.next = None;
        self.cast_at = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Epoch, Incarnation, MemberId, NodeId, Salt};

    /// The witness's vote would count at 200 s. An answer of the other node to a frame sent after
    /// the vote cuts that to the usual 4 s. The second round checks a later vote (W-19).
    #[test]
    fn only_an_answer_after_the_present_vote_shortens_its_wait() {
        let at = |second| Instant::ZERO + Duration::from_secs(second);
        let node = NodeId::new(1).unwrap();
        let coordinator = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
        let ring = ViewId { epoch: Epoch(1), coordinator };
        let mut vote = DeviceVote { clear_at: Some(at(200)), ..DeviceVote::default() };
        let is_same_ring = false;
        let is_shared = false;
        vote.enter_view(ring, is_same_ring, is_shared);

        let usual_wait = Duration::from_secs(4);
        for second in [10, 20] {
            vote.cast(1, DeviceScope::Ring(ring), at(200));
            vote.note_cast(at(second), DeviceScope::Ring(ring));

            // The answered frame was sent a second before the vote, and then a second after it.
            vote.skip_earlier_leases(at(second - 1), usual_wait);
            assert_eq!(vote.due(at(second)), at(200));
            vote.skip_earlier_leases(at(second + 1), usual_wait);
            assert_eq!(vote.due(at(second)), at(second + 4));

            let is_gone = false;
            vote.withdraw(is_gone);
        }
    }
}
