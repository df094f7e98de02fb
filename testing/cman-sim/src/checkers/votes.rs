//! Counts votes with a second, simple implementation, to check the nodes' own count (INV-QUORUM,
//!
//!
//! It answers two questions:
//!
//! - May a node have quorum? Its view needs a majority of the configured votes, or half of them
//!   with a tie-breaker. With `wait_for_all`, the node must also know that all nodes have been
//!   present.
//! - Must some nodes have quorum (INV-MAJORITY)? They must if they are certainly a majority.
//!
//! Votes can change during a run, and the simulator cannot tell whether an interrupted change has
//! taken effect. From then on, the first question is left to the checker `quorum_exclusion`. For
//! the second, the simulator reads the votes from the status of the nodes, as an operator would,
//! but still works out the majority itself.

use cman_node::Status;
use cman_types::{MemberId, NodeId, View};
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    cluster::Cluster,
    violation::{Check, Violation},
};

/// What the simulator knows about votes.
#[derive(Debug, Default)]
pub struct Votes {
    /// The members that know that all nodes have been present. They were in a view with all nodes,
    /// or later in a view with a member that knew it.
    seen_all: BTreeSet<MemberId>,
    /// Whether an administrator has changed votes, or has told a node to leave and give up its
    /// vote.
    pub changed: bool,
    /// The votes of the quorum device, for each node that has them.
    pub devices: BTreeMap<NodeId, u32>,
    /// Whether the run has done something that can cause a split brain. The world then checks
    /// neither INV-QUORUM nor INV-MAJORITY. Usually an administrator has declared that the absent
    /// nodes are off ("Most nodes are gone" in `docs/manual/concepts.md`). Runs also set this when
    /// they stop a clock or restore an old disk ("Network and clocks" in `docs/manual/limits.md`,
    /// and the file `state` in `docs/manual/cmand.8.md`).
    pub may_split_brain: bool,
}

/// The votes as one node reports them in its status.
#[derive(Clone, Debug)]
pub struct VoteCount {
    votes: BTreeMap<NodeId, u32>,
    removed: Vec<NodeId>,
    expected: u32,
}

impl VoteCount {
    /// Reads the votes from a status. Returns `None` while a change of votes is incomplete. The
    /// node then also needs a majority by earlier counts, which no status shows.
    #[must_use]
    pub fn of(status: Status) -> Option<Self> {
        if status.earlier_votes_count {
            return None;
        }
        let votes = status.nodes.iter().map(|node| (node.id, node.votes)).collect();
        Some(Self { votes, removed: status.removed, expected: status.expected_votes })
    }

    /// Whether these members have more than half of the expected votes, and more votes than the
    /// absent nodes. A tie-breaker or a quorum device is ignored, because it could only help them.
    ///
    /// A *removed* node has left and given up its vote. It normally gets the vote back when it
    /// rejoins, but stays removed if the view that took it back was a majority only with the quorum
    /// device. So even a member may be removed, and is then not counted.
    fn is_majority(&self, members: &[NodeId]) -> bool {
        let mut present = 0;
        let mut absent = 0;
        for (node, &votes) in self.votes.iter().filter(|(node, _)| !self.removed.contains(node)) {
            if members.contains(node) {
                present += u64::from(votes);
            } else {
                absent += u64::from(votes);
            }
        }
        present > absent && present * 2 > u64::from(self.expected)
    }
}

impl Votes {
    /// Whether the votes may differ from the configured ones. Besides an administrator, a quorum
    /// device that registers at run time changes them, and so does `last_man_standing`, which
    /// lowers the expected votes after failures. If they may differ, a run must not destroy the
    /// disk of a node, because the changed votes are stored there.
    #[must_use]
    pub fn may_differ(&self, cluster: &Cluster) -> bool {
        let has_unconfigured_device = cluster.device_votes > 0 && !cluster.device_configured;
        self.changed || has_unconfigured_device || cluster.vote_options.last_man_standing.is_some()
    }

    /// The fewest votes with which a node may have quorum, or 0 if the simulator cannot know.
    #[must_use]
    pub fn needed(&self, cluster: &Cluster) -> u32 {
        let removed_votes = 0;
        if self.may_differ(cluster) { 0 } else { cluster.needed(removed_votes) }
    }

    /// Whether the members of `view` must have quorum when nothing disturbs them: they are all
    /// nodes, or have enough votes for certain and need not wait for other nodes.
    #[must_use]
    pub fn must_suffice(&self, cluster: &Cluster, view: &View) -> bool {
        let all_here = has_all_nodes(cluster, view);
        let enough = !self.may_differ(cluster) && cluster.suffices(view.nodes());
        all_here || (enough && !cluster.wait_for_all)
    }

    /// Whether these members are certainly a majority. If votes may differ from the configured
    /// ones, the members must be a majority by the count of each of them, which `count_of` returns.
    #[must_use]
    pub fn suffice(
        &self,
        cluster: &Cluster,
        members: &[MemberId],
        count_of: impl Fn(&MemberId) -> Option<VoteCount>,
    ) -> bool {
        let nodes: Vec<NodeId> = members.iter().map(|member| member.node).collect();
        if !self.may_differ(cluster) {
            return cluster.suffices(nodes.into_iter());
        }
        let agrees = |member| count_of(member).is_some_and(|count| count.is_majority(&nodes));
        !members.is_empty() && members.iter().all(agrees)
    }

    /// Records that the member `me` has installed a view.
    pub fn install(&mut self, cluster: &Cluster, me: MemberId, view: &View) {
        if has_all_nodes(cluster, view) || view.ids().any(|member| self.seen_all.contains(&member))
        {
            self.seen_all.insert(me);
        }
    }

    /// The member `me` has quorum in `view`. Checks that it is entitled to that.
    pub fn check(&self, cluster: &Cluster, me: &MemberId, view: &View) -> Check {
        let fail = |invariant, what| Err(Violation::new(invariant, &[me.node], what));
        if cluster.wait_for_all && !self.may_differ(cluster) && !self.seen_all.contains(me) {
            return fail("wait for all", format!("may act in {:?} too early", view.id));
        }

        let of_device = self.devices.get(&me.node).copied().unwrap_or(0);
        let votes = view.nodes().map(|node| cluster.votes_of(node)).sum::<u32>() + of_device;
        let needed = self.needed(cluster);
        if votes < needed {
            let members = view.nodes().collect::<Vec<_>>();
            let what = format!("may act in {members:?} with {votes} votes of {needed}");
            return fail("votes of a majority", what);
        }
        Ok(())
    }
}

fn has_all_nodes(cluster: &Cluster, view: &View) -> bool {
    cluster.votes.iter().all(|(node, _)| view.member_of_node(*node).is_some())
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    #[test]
    fn only_a_majority_may_have_quorum_until_votes_change() {
        let cluster = Cluster::plain(5);
        let mut votes = Votes::default();
        assert!(votes.check(&cluster, &member(1), &view(5, &[1, 2])).is_err());
        assert!(votes.check(&cluster, &member(1), &view(5, &[1, 2, 3])).is_ok());

        votes.changed = true;
        assert!(
            votes.check(&cluster, &member(1), &view(5, &[1, 2])).is_ok(),
            "it may be enough now"
        );
    }

    #[test]
    fn a_majority_is_certain_after_a_change_if_each_member_counts_it() {
        let cluster = Cluster::plain(5);
        // A count consists of the votes of the five nodes, the removed nodes, and the expected
        // votes.
        let count = |votes: [u32; 5], removed: &[u32], expected| VoteCount {
            votes: (1..).map(|id| member(id).node).zip(votes).collect(),
            removed: removed.iter().map(|&id| member(id).node).collect(),
            expected,
        };
        let votes = Votes { changed: true, ..Votes::default() };
        let two = [member(1), member(2)];
        let suffice = |count: VoteCount| votes.suffice(&cluster, &two, |_| Some(count.clone()));

        assert!(suffice(count([1; 5], &[4, 5], 3)));
        assert!(suffice(count([3, 1, 1, 1, 1], &[], 7)));
        assert!(!suffice(count([3, 1, 1, 1, 1], &[], 8)), "half of the expected votes");
        assert!(!suffice(count([1; 5], &[5], 2)), "half of the votes of the nodes");
        assert!(!suffice(count([1; 5], &[2, 4, 5], 2)), "a member is still removed");

        // Only node 1 has a count. Node 2 is still in the middle of the change.
        let only_first = |me: &MemberId| (*me == two[0]).then(|| count([1; 5], &[4, 5], 3));
        assert!(!votes.suffice(&cluster, &two, only_first), "the change is not complete");
    }

    #[test]
    fn wait_for_all_needs_a_member_that_has_seen_all_nodes() {
        let cluster = Cluster { wait_for_all: true, ..Cluster::plain(3) };
        let mut votes = Votes::default();
        let two = view(5, &[1, 2]);
        votes.install(&cluster, member(1), &two);
        assert!(votes.check(&cluster, &member(1), &two).is_err());

        votes.install(&cluster, member(3), &view(6, &[1, 2, 3]));
        assert!(votes.check(&cluster, &member(1), &two).is_err(), "only node 3 has seen all nodes");

        let with_node_3 = view(7, &[1, 3]);
        votes.install(&cluster, member(1), &with_node_3);
        assert!(votes.check(&cluster, &member(1), &with_node_3).is_ok());
    }
}
