//! Counts views that end with a *hole*, so that the coverage table shows whether runs reach this
//! case.
//!
//! Within a view, messages travel in *units*, and *order records* give each unit a sequence number.
//! When the view ends, each member reports what it holds in its reply to the next proposal. The
//! proposer then sends a recovery plan with the rest of the sequence. A hole is a sequence number
//! that was assigned but is missing from the plan, because no member has its unit or its record.

use cman_types::{MemberId, ViewId};
use cman_wire::frame::{FlushReply, Holdings, OrderRecord, ViewEnd};
use std::collections::BTreeMap;

/// The newest reply of each member to each proposed view (ballot).
#[derive(Debug, Default)]
pub struct ViewEnds {
    replies: BTreeMap<ViewId, BTreeMap<MemberId, FlushReply>>,
}

impl ViewEnds {
    /// Records a member's reply to a proposal, in place of any earlier reply to the same one.
    pub fn add_reply(&mut self, member: MemberId, flush: &FlushReply) {
        self.replies.entry(flush.ballot).or_default().insert(member, flush.clone());
    }

    /// Called when the proposer of a ballot sends its plan. The members may come from several
    /// previous views, and `lineages` has the end of each. Returns how many of these have a hole.
    ///
    /// Units that follow a hole and are left out with it do not count as further holes.
    ///
    /// The proposer's own reply is never sent, so a hole that only this reply shows is not found.
    pub fn end(&mut self, ballot: ViewId, lineages: &[ViewEnd]) -> u64 {
        let replies = self.replies.remove(&ballot).unwrap_or_default();
        // Ballots with the same or a lower epoch have failed, so their replies are dropped too.
        self.replies.retain(|other, _| other.epoch > ballot.epoch);

        let mut holes = 0;
        // Members that come from no view have no origin, and no sequence.
        for lineage in lineages.iter().filter(|lineage| lineage.origin.is_some()) {
            let holdings: Vec<_> = replies
                .values()
                .filter(|reply| reply.origin == lineage.origin)
                .map(|reply| &reply.holdings)
                .collect();
            if has_hole(&holdings, &lineage.sequence) {
                holes += 1;
            }
        }
        holes
    }
}

/// Whether the planned rest of a sequence skips a sequence number that was assigned.
fn has_hole(holdings: &[&Holdings], plan: &[OrderRecord]) -> bool {
    // A record numbers `run.count` units from `first` on. This is the number after its last one.
    let number_after = |record: &OrderRecord| record.first.saturating_add(record.run.count.into());
    // `first` is 0 for units that never got a sequence number.
    let numbered = plan.iter().filter(|record| record.first > 0);
    let reported = holdings.iter().flat_map(|held| &held.records);
    let after_highest_assigned =
        reported.chain(numbered.clone()).map(number_after).max().unwrap_or(0);

    // The plan must cover everything from the first number that some member has not delivered.
    let delivered_by_all = holdings.iter().map(|held| held.delivered).min();
    let mut next = delivered_by_all.unwrap_or(u64::MAX).saturating_add(1);
    for record in numbered {
        if record.first > next {
            return true;
        }
        next = next.max(number_after(record));
    }
    next < after_highest_assigned
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Epoch, NodeSet, VoteState};
    use cman_wire::frame::Run;

    /// In these tests, the view with epoch 5 ends, and the ballot with epoch 7 follows it.
    fn view(epoch: u64) -> ViewId {
        crate::testing::view(epoch, &[1]).id
    }

    /// Gives `count` units of a sender, starting with its unit `from`, the sequence numbers from
    /// `first` on.
    fn record(first: u64, sender: u16, from: u64, count: u32) -> OrderRecord {
        OrderRecord { first, run: Run { sender, from, count } }
    }

    /// The reply of a member that has delivered up to `delivered`, and holds these records.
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

    /// The number of holes, if the members give these replies and the plan has this sequence.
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
        // The member has delivered up to 3, and knows that number 4 was assigned. Only the first
        // plan contains that number.
        let reply = flush(3, &[record(2, 0, 1, 2), record(4, 1, 1, 1)]);
        assert_eq!(holes(core::slice::from_ref(&reply), &[record(4, 1, 1, 1)]), 0);
        assert_eq!(holes(core::slice::from_ref(&reply), &[]), 1, "at the end");
        assert_eq!(holes(&[reply], &[record(0, 1, 1, 1)]), 1, "unnumbered units fill no hole");
    }

    #[test]
    fn a_skipped_number_in_the_middle_of_the_plan_is_a_hole() {
        // One member still needs the numbers 4 to 6. The first plan has 4 and 6, and the second one
        // has 4, 5 and 6.
        let replies = [flush(5, &[]), flush(3, &[record(6, 2, 1, 1)])];
        assert_eq!(holes(&replies, &[record(4, 0, 1, 1), record(6, 2, 1, 1)]), 1);
        assert_eq!(holes(&replies, &[record(4, 0, 1, 2), record(6, 2, 1, 1)]), 0);
    }

    #[test]
    fn no_replies_no_hole() {
        assert_eq!(holes(&[], &[record(9, 0, 1, 1)]), 0);
    }
}
