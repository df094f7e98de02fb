//! Works out which nodes would keep quorum after a failure or a network split. It counts votes with
//! the same rules as the daemon.
//!
//! A cluster may have a *quorum device*, which is a voter that is not a node: either a witness or a
//! quorum disk. It gives its votes to only one part of a split cluster.

use crate::submit::Membership;
use cman_client::ipc::diagnosis::Redundancy;
use cman_config::{Config, Parsed};
use cman_quorum::{ViewVotes, VoteAgreement, VoteRules};
use cman_types::{NodeId, NodeSet, VoteChange, VoteState};
use cman_verdict::planned;

const WITNESS_VOTES: u32 = 1;

/// The nodes that are present, and how their votes count.
#[derive(Clone, Debug)]
pub(crate) struct Electorate {
    rules: VoteRules,
    /// The changes that administrators have made to the votes of the running cluster.
    vote_state: VoteState,
    /// Whether the cluster has reached quorum. With `wait_for_all`, that takes all nodes at first.
    had_quorum: bool,
    /// Whether one of two nodes gets quorum by fencing the other one.
    survivor_acts: bool,
    /// The nodes that are members, or all of them if the cluster does not run.
    pub(crate) present: NodeSet,
    /// The votes of the quorum device, or 0 if there is none.
    pub(crate) device_votes: u32,
}

/// What happens to a part of the cluster, ordered from the worst outcome to the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Survival {
    /// It has no quorum.
    Stops,
    /// It has quorum if the quorum disk or the witness works, and votes for it.
    NeedsTieBreaker,
    /// It has quorum.
    Continues,
}

impl Electorate {
    /// The members of the running cluster. If no daemon runs, or it has no members yet, all
    /// configured nodes count as present.
    pub(crate) fn new(parsed: &Parsed, running: Option<&Membership>) -> Self {
        let Config { nodes, wait_for_all, .. } = &parsed.config;
        let (expected_votes, two_node) = parsed.config.quorum_rule();
        let rules = VoteRules {
            votes: nodes.iter().map(|node| (node.id, node.votes)).collect(),
            expected_votes,
            two_node,
            wait_for_all: *wait_for_all,
            options: parsed.config.vote_options(),
        };

        let vote_state = VoteState::default();
        let present = nodes.iter().map(|node| node.id).collect();
        let device_votes =
            parsed.config.voting_witness().map_or(parsed.disk_votes, |_| WITNESS_VOTES);
        let configured = Self {
            rules,
            vote_state,
            had_quorum: true,
            survivor_acts: parsed.config.survivor_acts,
            present,
            device_votes,
        };

        match running.filter(|running| !running.members.is_empty()) {
            Some(running) => configured.updated_from(running),
            None => configured,
        }
    }

    /// Takes over the members of the running cluster, and the votes that administrators have
    /// changed.
    fn updated_from(mut self, running: &Membership) -> Self {
        let Membership { members, votes, expected_votes, quorate } = running;
        if self.rules.votes.keys().ne(votes.keys()) {
            // The file lists other nodes than the daemon knows, and takes effect only after a
            // restart. Until then, the daemon's nodes count.
            let sum = votes.values().copied().fold(0, u32::saturating_add);
            self.rules.votes.clone_from(votes);
            self.rules.expected_votes = sum.max(*expected_votes);
        }

        // Wherever the daemon's numbers differ from those of the file, replay the administrator's
        // change that leads to them.
        let changes = votes.iter().map(|(&node, &votes)| VoteChange::Votes { node, votes });
        for change in changes.chain([VoteChange::Expected { votes: *expected_votes }]) {
            if !self.rules.is_in_force(&self.agreement(members), change) {
                self.vote_state = self.rules.apply(&self.vote_state, members, change);
            }
        }

        self.had_quorum = *quorate;
        self.present.clone_from(members);
        self
    }

    /// The input of the vote count for a partition that has these members.
    fn agreement(&self, members: &NodeSet) -> VoteAgreement {
        VoteAgreement {
            members: members.clone(),
            vote_state: self.vote_state.clone(),
            had_quorum: self.had_quorum,
            ..VoteAgreement::default()
        }
    }

    /// The votes that these nodes have and need if they lose all other nodes and the quorum device
    /// at once. `eligible` in the result says whether they can get quorum.
    pub(crate) fn votes(&self, nodes: &NodeSet) -> ViewVotes {
        let device_votes = 0;
        self.votes_with_device(nodes, device_votes)
    }

    fn votes_with_device(&self, nodes: &NodeSet, device_votes: u32) -> ViewVotes {
        self.rules.evaluate(&self.agreement(nodes), device_votes)
    }

    /// Whether the vote of a witness would count. It does not if the number of votes is odd,
    /// because there can be no tie then.
    pub(crate) fn witness_breaks_ties(&self) -> bool {
        let with_witness = self.votes_with_device(&self.present, WITNESS_VOTES);
        with_witness.present > self.votes(&self.present).present
    }

    /// What becomes of these nodes if they lose all others at once.
    pub(crate) fn survival(&self, nodes: &NodeSet) -> Survival {
        if nodes.is_empty() {
            Survival::Stops
        } else if self.votes(nodes).eligible || (self.survivor_acts && self.had_quorum) {
            Survival::Continues
        } else if self.device_votes > 0 && self.votes_with_device(nodes, self.device_votes).eligible
        {
            Survival::NeedsTieBreaker
        } else {
            Survival::Stops
        }
    }

    /// Which of the present nodes can fence and replace which others, assuming that every program
    /// and device works as configured.
    pub(crate) fn planned_redundancy(&self, Parsed { config, fencing, .. }: &Parsed) -> Redundancy {
        let majorities = self.votes(&self.present).majorities;
        planned::redundancy(config, fencing, &self.present, &majorities, self.device_votes)
    }

    /// The nodes that are present, those with the most votes first. Among equals, the node that
    /// decides an even split comes first, because its loss is worse.
    fn by_votes(&self) -> Vec<NodeId> {
        let rules = self.rules.with_overrides(&self.vote_state.overrides);
        let mut nodes: Vec<NodeId> = self.present.iter().collect();
        let tie_breaker = rules.tie_breaker(&self.vote_state.removed);
        let weight = |node| (rules.votes_of(node), tie_breaker == Some(node));
        nodes.sort_by_key(|&node| core::cmp::Reverse(weight(node)));
        nodes
    }

    /// The node whose half continues after an even split, if there is one. It is recognized by
    /// having more weight in the current count, the first of `majorities`, than its configured
    /// votes.
    pub(crate) fn tie_breaker(&self) -> Option<NodeId> {
        let rules = self.rules.with_overrides(&self.vote_state.overrides);
        let all = self.votes(&self.present);
        let counted = |node| all.majorities.first().map_or(0, |count| count.votes_of(node));
        self.present.iter().find(|&node| counted(node) > rules.votes_of(node))
    }

    pub(crate) fn node_with_most_votes(&self) -> Option<NodeId> {
        self.by_votes().first().copied()
    }

    /// How many nodes may fail, whichever they are, with an outcome that is at least as good as
    /// `survival`. The worst case is the loss of those with the most votes. Returns `None` if the
    /// outcome is worse even without a failure.
    pub(crate) fn losses_survived(&self, survival: Survival) -> Option<usize> {
        let nodes = self.by_votes();
        let survives =
            |lost: &usize| self.survival(&nodes.iter().skip(*lost).copied().collect()) >= survival;
        // Fewer nodes never fare better, so a binary search finds the smallest number of losses
        // that is not survived. The result is one less.
        let losses: Vec<usize> = (0..nodes.len()).collect();
        losses.partition_point(survives).checked_sub(1)
    }

    /// Looks for a split after which neither part has quorum. It tries just one, which it builds by
    /// giving each node to the part that has fewer votes so far.
    pub(crate) fn stalemate(&self) -> Option<(NodeSet, NodeSet)> {
        let rules = self.rules.with_overrides(&self.vote_state.overrides);
        let mut left = NodeSet::new();
        let mut right = NodeSet::new();
        let mut left_votes = 0;
        let mut right_votes = 0;
        for node in self.by_votes() {
            let (part, votes) = if left_votes <= right_votes {
                (&mut left, &mut left_votes)
            } else {
                (&mut right, &mut right_votes)
            };
            part.insert(node);
            *votes += u64::from(rules.votes_of(node));
        }

        let stops = |part: &NodeSet| !part.is_empty() && self.survival(part) == Survival::Stops;
        (stops(&left) && stops(&right)).then_some((left, right))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn electorate(elements: &str, votes: &[u32]) -> Electorate {
        Electorate::new(&parsed(elements, votes), None)
    }

    /// A configuration with one node for each entry of `votes`, and with further XML `elements`.
    fn parsed(elements: &str, votes: &[u32]) -> Parsed {
        let nodes: String = votes
            .iter()
            .zip(1..)
            .map(|(votes, id)| {
                format!("<clusternode name=\"n{id}\" nodeid=\"{id}\" votes=\"{votes}\"/>")
            })
            .collect();
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\">{elements}\
             <clusternodes>{nodes}</clusternodes></cluster>"
        );
        cman_config::parse("a", text.as_bytes()).unwrap()
    }

    fn set(ids: &[u32]) -> NodeSet {
        ids.iter().copied().filter_map(NodeId::new).collect()
    }

    #[test]
    fn a_majority_survives() {
        for (nodes, losses) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2), (7, 3)] {
            let equal = electorate("", &vec![1; nodes]);
            assert_eq!(equal.losses_survived(Survival::Continues), Some(losses), "{nodes}");
            assert_eq!(equal.stalemate().is_some(), nodes % 2 == 0, "{nodes}");
        }
    }

    #[test]
    fn the_configuration_counts_until_the_daemon_has_members() {
        let votes = set(&[1, 2, 3]).iter().map(|node| (node, 1)).collect();
        let starting = Membership { members: set(&[]), votes, expected_votes: 0, quorate: false };
        let three = Electorate::new(&parsed("", &[1, 1, 1]), Some(&starting));
        let all = three.votes(&three.present);
        assert_eq!((all.present, all.needed), (3, 2));
    }

    #[test]
    fn the_loss_of_the_node_with_most_votes_is_the_worst_case() {
        let unequal = electorate("", &[3, 1, 1, 1]);
        assert_eq!(unequal.losses_survived(Survival::Continues), Some(0));
        assert_eq!(unequal.survival(&set(&[1, 2])), Survival::Continues);
        assert_eq!(unequal.survival(&set(&[2, 3, 4])), Survival::Stops);
        assert_eq!(unequal.stalemate(), Some((set(&[1]), set(&[2, 3, 4]))));
    }

    #[test]
    fn either_of_two_nodes_continues_with_two_node() {
        let pair = electorate("<cman two_node=\"1\" expected_votes=\"1\"/>", &[1, 1]);
        assert_eq!(pair.losses_survived(Survival::Continues), Some(1));
        assert_eq!(pair.survival(&set(&[1])), Survival::Continues);
        assert_eq!(pair.survival(&set(&[2])), Survival::Continues);
    }

    #[test]
    fn lowered_expected_votes_do_not_lower_the_quorum() {
        let text = cman_config::template("a", &[(1, "n1"), (2, "n2"), (3, "n3")], None);
        let parsed = cman_config::parse("a", text.as_bytes()).unwrap();
        let members = set(&[1, 2, 3]);
        let votes = members.iter().map(|node| (node, 1)).collect();

        // An administrator has lowered the expected votes to 1, and all nodes have returned since.
        let running = Membership { members, votes, expected_votes: 1, quorate: true };
        let electorate = Electorate::new(&parsed, Some(&running));
        assert_eq!(electorate.losses_survived(Survival::Continues), Some(1));
    }

    #[test]
    fn nodes_that_wait_for_all_have_no_quorum() {
        let text = cman_config::template("a", &[(1, "n1"), (2, "n2"), (3, "n3")], None);
        let text = text.replace("  <clusternodes", "  <cman wait_for_all=\"1\"/>\n  <clusternodes");
        let parsed = cman_config::parse("a", text.as_bytes()).unwrap();
        let votes = [1, 2, 3].into_iter().filter_map(NodeId::new).map(|node| (node, 1)).collect();
        let mut running =
            Membership { members: set(&[1, 2]), votes, expected_votes: 3, quorate: false };
        let survived = |running: &Membership| {
            Electorate::new(&parsed, Some(running)).losses_survived(Survival::Continues)
        };

        assert_eq!(survived(&running), None);

        running.quorate = true;
        assert_eq!(survived(&running), Some(0));
    }

    #[test]
    fn one_of_two_nodes_continues_only_with_the_quorum_disk() {
        let with_disk = electorate("<quorumd votes=\"1\"/>", &[1, 1]);
        assert_eq!(with_disk.survival(&set(&[1])), Survival::NeedsTieBreaker);
        assert_eq!(with_disk.losses_survived(Survival::NeedsTieBreaker), Some(1));
        assert_eq!(with_disk.losses_survived(Survival::Continues), Some(0));
    }
}
