//! INV-QUORUM, R-141: votes, counted by a second, simple implementation.
//!
//! * As long as nothing changed the votes, a node acts only in a view with a majority of the
//!   configured ones (with a tie-breaker: with half of them). After a change, the check of quorum
//!   exclusion shows whether only one part counts.
//! * Nodes must keep quorum if they are a majority for certain (INV-MAJORITY). After a change of
//!   votes the simulator cannot know whether a ballot was decided, so it takes the votes from the
//!   status of the nodes, as an operator would. It does not take the votes that are needed.
//! * With `wait_for_all` a node acts only after a view that contained all nodes. A chain of views
//!   must lead from there to the node.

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
    /// Nodes that were in a view with all nodes, or later in one with such a node.
    seen_all: BTreeSet<MemberId>,
    /// A node was requested to leave with `remove`, or an administrator changed votes.
    pub changed: bool,
    /// The votes of the quorum device, for each node that has them.
    pub devices: BTreeMap<NodeId, u32>,
    /// An administrator declared that other nodes are down, whether or not that is true. INV-QUORUM
    /// does not cover that, so it is not checked any more.
    pub administrator_overrode: bool,
}

/// How a node counts votes.
#[derive(Clone, Debug)]
pub struct VoteCount {
    votes: BTreeMap<NodeId, u32>,
    removed: Vec<NodeId>,
    expected: u32,
}

impl VoteCount {
    /// The count in a status. `None` while a change is not complete: earlier counts apply, too,
    /// which may stem from undecided ballots and never were in any status.
    #[must_use]
    pub fn of(status: Status) -> Option<Self> {
        let votes = status.nodes.iter().map(|node| (node.id, node.votes)).collect();
        let count = Self { votes, removed: status.removed, expected: status.expected_votes };
        (!status.earlier_votes_count).then_some(count)
    }

    /// Whether these members have more than half of the expected votes, and of the votes of all
    /// nodes. A tie-breaker or a device could only help them. A member stays removed if its ballot
    /// was a majority only with the device.
    fn is_majority(&self, members: &[NodeId]) -> bool {
        let (mut present, mut absent) = (0, 0);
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
    /// Whether the votes may differ from the configured ones. From then on no node may lose its
    /// disk.
    #[must_use]
    pub fn may_differ(&self, cluster: &Cluster) -> bool {
        let expects_more = cluster.device_votes > 0 && !cluster.device_configured;
        self.changed || expects_more || cluster.vote_options.last_man_standing.is_some()
    }

    /// The fewest votes with which a node may act.
    #[must_use]
    pub fn needed(&self, cluster: &Cluster) -> u32 {
        if self.may_differ(cluster) { 0 } else { cluster.needed(0) }
    }

    /// Whether the members of `view` must have quorum when nothing disturbs them: they are all
    /// nodes, or have enough votes for certain and need not wait for other nodes.
    #[must_use]
    pub fn must_suffice(&self, cluster: &Cluster, view: &View) -> bool {
        let all_here = has_all_nodes(cluster, view);
        let enough = !self.may_differ(cluster) && cluster.suffices(view.nodes());
        all_here || (enough && !cluster.wait_for_all)
    }

    /// Whether these nodes are a majority for certain. If votes may differ from the configured
    /// ones, they must be one by the count of each of them; `count_of` returns that.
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

    /// `me` installed a view.
    pub fn install(&mut self, cluster: &Cluster, me: MemberId, view: &View) {
        if has_all_nodes(cluster, view) || view.ids().any(|member| self.seen_all.contains(&member))
        {
            self.seen_all.insert(me);
        }
    }

    /// `me` may act in `view`.
    ///
    /// # Errors
    /// It may not.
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
    use super::*;
    use crate::testing::{member, view};

    #[test]
    fn a_majority_acts() {
        let cluster = Cluster::plain(5);
        let mut votes = Votes::default();
        assert!(votes.check(&cluster, &member(1), &view(5, &[1, 2])).is_err());
        assert!(votes.check(&cluster, &member(1), &view(5, &[1, 2, 3])).is_ok());
        votes.changed = true;
        assert!(votes.check(&cluster, &member(1), &view(5, &[1, 2])).is_ok(), "it may be one now");
    }

    #[test]
    fn a_majority_is_certain_after_a_change_if_each_member_counts_it() {
        let cluster = Cluster::plain(5);
        let count = |votes: [u32; 5], removed: &[u32], expected| VoteCount {
            votes: (1..).map(|id| member(id).node).zip(votes).collect(),
            removed: removed.iter().map(|&id| member(id).node).collect(),
            expected,
        };
        let (votes, two) = (Votes { changed: true, ..Votes::default() }, [member(1), member(2)]);
        let suffice = |count: VoteCount| votes.suffice(&cluster, &two, |_| Some(count.clone()));
        assert!(suffice(count([1; 5], &[4, 5], 3)));
        assert!(suffice(count([3, 1, 1, 1, 1], &[], 7)));
        assert!(!suffice(count([3, 1, 1, 1, 1], &[], 8)), "half of the expected votes");
        assert!(!suffice(count([1; 5], &[5], 2)), "half of the votes of the nodes");
        assert!(!suffice(count([1; 5], &[2, 4, 5], 2)), "a member is still removed");
        let only_first = |me: &MemberId| (*me == two[0]).then(|| count([1; 5], &[4, 5], 3));
        assert!(!votes.suffice(&cluster, &two, only_first), "the change is not complete");
    }

    #[test]
    fn all_must_have_been_seen() {
        let cluster = Cluster { wait_for_all: true, ..Cluster::plain(3) };
        let mut votes = Votes::default();
        let two = view(5, &[1, 2]);
        votes.install(&cluster, member(1), &two);
        assert!(votes.check(&cluster, &member(1), &two).is_err());
        votes.install(&cluster, member(3), &view(6, &[1, 2, 3]));
        assert!(votes.check(&cluster, &member(1), &two).is_err(), "it has not received that");
        let chain = view(7, &[1, 3]);
        votes.install(&cluster, member(1), &chain);
        assert!(votes.check(&cluster, &member(1), &chain).is_ok());
    }
}
