//! Keeps partitions from merging if their programs have conflicting state (R-80m).
//!
//! A node is *dirty* if its programs hold state, such as locks, that cannot be merged. Suppose that
//! n1 and n2 were split, and each has granted the same lock. They must not end up in one view. So
//! if dirty members come from several partitions, only those of one partition stay in the proposed
//! view. Clean members always stay. A partition is identified by its last view, the `origin` in its
//! members' replies to the proposal.

use cman_types::{MemberId, NodeId, ViewId};
use cman_wire::frame::FlushReply;
use std::collections::{BTreeMap, BTreeSet};

/// The dirty members of all partitions but one. `flushes` must have the replies of all members to
/// the proposal of `me`.
///
/// The proposer's own partition stays if it has a dirty member. Otherwise the partition stays whose
/// dirty members have the most votes, and in a tie the one with the newest view.
pub(super) fn members_to_exclude(
    me: MemberId,
    flushes: &BTreeMap<MemberId, FlushReply>,
    votes: impl Fn(NodeId) -> u32,
) -> BTreeSet<MemberId> {
    let dirty = || flushes.iter().filter(|(_, flush)| flush.dirty);
    let mut partitions: BTreeMap<Option<ViewId>, u32> = BTreeMap::new();
    for (id, flush) in dirty() {
        *partitions.entry(flush.origin).or_default() += votes(id.node);
    }

    let own = flushes.get(&me).map(|flush| flush.origin).filter(|own| partitions.contains_key(own));
    let largest = || {
        let largest = partitions.iter().max_by_key(|&(partition, votes)| (votes, partition));
        largest.map(|(&partition, _)| partition)
    };
    let stays = own.or_else(largest);
    dirty().filter(|(_, flush)| Some(flush.origin) != stays).map(|(&id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Epoch, Incarnation, Salt, VoteState};
    use cman_wire::frame::Holdings;

    fn member(node: u32) -> MemberId {
        let node = NodeId::new(node).unwrap();
        MemberId { node, incarnation: Incarnation(1), salt: Salt::default() }
    }

    /// The reply of a member whose last view has this epoch.
    fn flush(origin: u64, dirty: bool) -> FlushReply {
        let view = |epoch| ViewId { epoch: Epoch(epoch), coordinator: member(1) };
        FlushReply {
            ballot: view(99),
            origin: Some(view(origin)),
            pending: Vec::new(),
            epoch_seen: Epoch(99),
            vote_state: VoteState::default(),
            abstains: false,
            declaration: None,
            had_quorum: false,
            dirty,
            given_leases: Vec::new(),
            promises: Vec::new(),
            grants_after: Default::default(),
            acts_early: false,
            member_index: 0,
            holdings: Holdings::default(),
        }
    }

    /// The members that node `me` excludes from a ballot, if the members 1, 2 and so on reply with
    /// these origins and dirty flags.
    fn excluded(me: u32, replies: &[(u64, bool)]) -> Vec<u32> {
        let flushes = (1..).zip(replies);
        let flushes = flushes.map(|(node, &(origin, dirty))| (member(node), flush(origin, dirty)));
        let one_vote_each = |_| 1;
        let excluded = members_to_exclude(member(me), &flushes.collect(), one_vote_each);
        excluded.into_iter().map(|id| id.node.get()).collect()
    }

    #[test]
    fn one_dirty_partition_stays() {
        const CLEAN: bool = false;
        const DIRTY: bool = true;
        assert_eq!(excluded(1, &[(5, DIRTY), (5, DIRTY), (5, CLEAN)]), [], "one partition");
        assert_eq!(excluded(1, &[(5, DIRTY), (6, CLEAN), (7, CLEAN)]), [], "clean ones may merge");
        assert_eq!(excluded(1, &[(5, DIRTY), (6, DIRTY), (6, CLEAN)]), [2], "the own one stays");
        assert_eq!(
            excluded(3, &[(5, DIRTY), (6, DIRTY), (6, CLEAN)]),
            [1],
            "the proposer is clean, but node 2 of its partition is dirty"
        );
        let three = [(5, DIRTY), (6, DIRTY), (5, DIRTY), (7, CLEAN)];
        assert_eq!(excluded(4, &three), [2], "a clean proposer keeps the larger partition");
        assert_eq!(
            excluded(3, &[(5, DIRTY), (6, DIRTY), (4, CLEAN)]),
            [1],
            "in a tie, the newest one stays"
        );
    }
}
