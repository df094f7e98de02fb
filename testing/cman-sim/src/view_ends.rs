//! Finds holes at the end of views: units or records that existed, and that no member holds any
//! more. It compares replies to proposals with the plans.

use cman_types::{MemberId, ViewId};
use cman_wire::frame::{FlushReply, Holdings, OrderRecord, ViewEnd};
use std::collections::BTreeMap;

/// The newest answer of each member to each proposal.
#[derive(Debug, Default)]
pub struct ViewEnds {
    replies: BTreeMap<ViewId, BTreeMap<MemberId, FlushReply>>,
}

impl ViewEnds {
    /// A member answers a proposal. It answers again when it has been brought up to date.
    pub fn add_reply(&mut self, member: MemberId, flush: &FlushReply) {
        self.replies.entry(flush.ballot).or_default().insert(member, flush.clone());
    }

    /// The proposer of a ballot sends its plan. Returns how many of the views before it end with a
    /// hole in their sequence.
    ///
    /// What follows a hole and is left out with it does not count. The proposer's own reply is not
    /// on the wire, so a hole that only this reply shows is not found.
    pub fn end(&mut self, ballot: ViewId, lineages: &[ViewEnd]) -> u64 {
        let replies = self.replies.remove(&ballot).unwrap_or_default();
        // Replies to failed ballots are not needed either.
        self.replies.retain(|other, _| other.epoch > ballot.epoch);
        let is_holed = |lineage: &&ViewEnd| {
            let of_it = replies.values().filter(|flush| flush.origin == lineage.origin);
            has_hole(&of_it.map(|flush| &flush.holdings).collect::<Vec<_>>(), &lineage.sequence)
        };
        lineages.iter().filter(|lineage| lineage.origin.is_some()).filter(is_holed).count() as u64
    }
}

/// Whether the rest of the sequence, as planned, leaves out a place that was given.
fn has_hole(replies: &[&Holdings], sequence: &[OrderRecord]) -> bool {
    let end_of = |run: &OrderRecord| run.first.saturating_add(run.run.count.into());
    let placed = sequence.iter().filter(|run| run.first > 0);
    let records = replies.iter().flat_map(|holdings| &holdings.records);
    let end = records.chain(placed.clone()).map(end_of).max().unwrap_or(0);
    // All that some member has not delivered is in the plan, or missing in it.
    let delivered = replies.iter().map(|holdings| holdings.delivered).min();
    let mut next = delivered.unwrap_or(u64::MAX).saturating_add(1);
    for run in placed {
        if run.first > next {
            return true;
        }
        next = next.max(end_of(run));
    }
    next < end
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Epoch, NodeSet, VoteState};
    use cman_wire::frame::Run;

    fn view(epoch: u64) -> ViewId {
        crate::testing::view(epoch, &[1]).id
    }

    fn run(first: u64, sender: u16, from: u64, count: u32) -> OrderRecord {
        OrderRecord { first, run: Run { sender, from, count } }
    }

    fn flush(delivered: u64, records: &[OrderRecord]) -> FlushReply {
        FlushReply {
            ballot: view(7),
            origin: Some(view(5)),
            pending: Vec::new(),
            epoch_seen: Epoch(7),
            vote_state: VoteState::default(),
            abstains: false,
            declaration: None,
            had_quorum: false,
            dirty: false,
            given_leases: Vec::new(),
            promises: Vec::new(),
            grants_after: Default::default(),
            acts_early: false,
            member_index: 0,
            holdings: Holdings { delivered, records: records.to_vec(), ..Holdings::default() },
        }
    }

    fn holes(flushes: &[FlushReply], sequence: &[OrderRecord]) -> u64 {
        let mut view_ends = ViewEnds::default();
        for (id, flush) in (1..).zip(flushes) {
            view_ends.add_reply(crate::testing::member(id), flush);
        }
        let lineage = ViewEnd {
            origin: Some(view(5)),
            members: NodeSet::default(),
            stable: 0,
            sequence: sequence.to_vec(),
        };
        let count = view_ends.end(view(7), &[lineage]);
        assert!(view_ends.replies.is_empty());
        count
    }

    #[test]
    fn record_of_lost_unit_is_a_hole() {
        let replies = flush(3, &[run(2, 0, 1, 2), run(4, 1, 1, 1)]);
        assert_eq!(holes(core::slice::from_ref(&replies), &[run(4, 1, 1, 1)]), 0);
        assert_eq!(holes(core::slice::from_ref(&replies), &[]), 1, "at the end");
        assert_eq!(holes(&[replies], &[run(0, 1, 1, 1)]), 1, "what has no place fills none");
    }

    #[test]
    fn a_place_left_out_before_others_is_a_hole() {
        let replies = [flush(5, &[]), flush(3, &[run(6, 2, 1, 1)])];
        assert_eq!(holes(&replies, &[run(4, 0, 1, 1), run(6, 2, 1, 1)]), 1);
        assert_eq!(holes(&replies, &[run(4, 0, 1, 2), run(6, 2, 1, 1)]), 0);
    }

    #[test]
    fn no_replies_no_hole() {
        assert_eq!(holes(&[], &[run(9, 0, 1, 1)]), 0);
    }
}
