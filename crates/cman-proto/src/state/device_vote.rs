//! The vote of this node's quorum device.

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

/// Its vote for the present view, and for the ballot under way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct DeviceVote {
    /// Its votes; 0 while it does not vote for this node.
    votes: u32,
    /// The votes that it may give to the next ballot; 0 while nobody polls it.
    possible: u32,
    /// When its present vote counts. By then the leases have ended that rest on its vote for
    /// another part.
    counts_from: Instant,
    /// When its present vote was first cast in the installed view.
    cast_at: Option<Instant>,
    /// The view with which the present ring began.
    ring: Option<ViewId>,
    /// Whether it votes for each ring anew.
    for_rings: bool,
    /// The ballot for which it has voted, and from when on that counts.
    next: Option<(ViewId, Instant)>,
    /// The ballot that its program knows.
    announced: Option<ViewId>,
    /// Whether a device is registered that is not the witness.
    pub is_foreign: bool,
    /// With a witness: from then on no node acts by a record before that of the vote (W-07).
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
        (self.votes, self.possible) = (votes, votes);
    }

    /// It votes no longer. `is_gone`: nor will it for the next ballot.
    pub(crate) const fn withdraw(&mut self, is_gone: bool) {
        (self.votes, self.counts_from, self.next) = (0, Instant::FAR, None);
        self.cast_at = None;
        if is_gone {
            self.possible = 0;
        }
    }

    /// A vote for a ring counts as not given, so the next one waits in full.
    pub(crate) const fn forget_ring_vote(&mut self) {
        if self.for_rings {
            self.withdraw(false);
        }
    }

    /// It votes. `from`: until then, leases may run that rest on its vote for another part.
    pub(crate) fn cast(&mut self, votes: u32, scope: DeviceScope, from: Instant) {
        self.for_rings = scope != DeviceScope::Node;
        self.set_votes(votes);
        match scope {
            DeviceScope::Ring(ring) if self.ring != Some(ring) => {
                if self.next.is_none_or(|(ballot, _)| ballot != ring) {
                    self.next = Some((ring, from));
                }
            }
            _ => self.counts_from = self.counts_from.min(from),
        }
    }

    /// Notes the time of a vote for [`Self::skip_earlier_leases`].
    pub(crate) fn note_cast(&mut self, now: Instant, scope: DeviceScope) {
        if self.clear_at.is_some() && self.ring.map(DeviceScope::Ring) == Some(scope) {
            self.cast_at.get_or_insert(now);
        }
    }

    /// No other part of the cluster existed at `united_at` or at some later time. If the witness
    /// had cast its vote by then, that vote needs only the usual wait (W-19).
    pub(crate) fn skip_earlier_leases(&mut self, united_at: Instant, usual_wait: Duration) {
        if let Some(cast_at) = self.cast_at.filter(|&cast_at| cast_at < united_at) {
            self.counts_from = self.counts_from.min(cast_at + usual_wait);
        }
    }

    /// The votes that count in the present view.
    pub(crate) fn counted(&self, now: Instant) -> u32 {
        if now >= self.counts_from { self.votes } else { 0 }
    }

    /// When they change by themselves.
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
        (self.announced, self.next) = (Some(ballot), None);
    }

    /// Whether its program votes for each ring, and votes for this one.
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

    /// A view is installed. It keeps the vote of the view before, unless that `is_shared` with
    /// nodes that may go on with it.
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
        if self.counts_from == Instant::FAR {
            self.votes = 0;
        }
        (self.announced, self.next) = (None, None);
        self.cast_at = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Epoch, Incarnation, MemberId, NodeId, Salt};

    /// W-19
    #[test]
    fn only_an_answer_after_the_present_vote_shortens_its_wait() {
        let at = |second| Instant::ZERO + Duration::from_secs(second);
        let node = NodeId::new(1).unwrap();
        let coordinator = MemberId { node, incarnation: Incarnation(1), salt: Salt::default() };
        let ring = ViewId { epoch: Epoch(1), coordinator };
        let mut vote = DeviceVote { clear_at: Some(at(200)), ..DeviceVote::default() };
        vote.enter_view(ring, false, false);
        for second in [10, 20] {
            vote.cast(1, DeviceScope::Ring(ring), at(200));
            vote.note_cast(at(second), DeviceScope::Ring(ring));
            vote.skip_earlier_leases(at(second - 1), Duration::from_secs(4));
            assert_eq!(vote.due(at(second)), at(200));
            vote.skip_earlier_leases(at(second + 1), Duration::from_secs(4));
            assert_eq!(vote.due(at(second)), at(second + 4));
            vote.withdraw(false);
        }
    }
}
