//! Which losses and partitions a cluster survives, by the rules that the daemon counts votes with.

use crate::submit::Membership;
use cman_client::ipc::diagnosis::Redundancy;
use cman_config::{Config, Parsed};
use cman_quorum::{ViewVotes, VoteAgreement, VoteRules};
use cman_types::{NodeId, NodeSet, VoteChange, VoteState};
use cman_verdict::planned;

/// The nodes that are present, and how their votes count.
#[derive(Clone, Debug)]
pub(crate) struct Electorate {
    rules: VoteRules,
    vote_state: VoteState,
    /// Whether all nodes have been together once, as `wait_for_all` demands.
    had_quorum: bool,
    /// Whether one of two nodes gets quorum by fencing the other one.
    survivor_acts: bool,
    /// The nodes that are members, or all of them if the cluster does not run.
    pub(crate) present: NodeSet,
    /// The votes that a quorum disk or a witness lends to one part of the cluster.
    pub(crate) disk_votes: u32,
}

/// What becomes of a part of the cluster.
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
    /// The members, or all configured nodes if no daemon has a view.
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
        let disk_votes = parsed.config.voting_witness().map_or(parsed.disk_votes, |_| 1);
        let configured = Self {
            rules,
            vote_state,
            had_quorum: true,
            survivor_acts: parsed.config.survivor_acts,
            present,
            disk_votes,
        };
        match running.filter(|running| !running.members.is_empty()) {
            Some(running) => configured.with(running),
            None => configured,
        }
    }

    /// The same cluster as it runs: with its members, and the votes that administrators changed.
    fn with(mut self, running: &Membership) -> Self {
        let Membership { members, votes, expected_votes, quorate } = running;
        if self.rules.votes.keys().ne(votes.keys()) {
            // The file lists other nodes than the daemon, and needs a restart.
            let sum = votes.values().copied().fold(0, u32::saturating_add);
            self.rules.votes.clone_from(votes);
            self.rules.expected_votes = sum.max(*expected_votes);
        }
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

    fn agreement(&self, members: &NodeSet) -> VoteAgreement {
        let (members, vote_state) = (members.clone(), self.vote_state.clone());
        VoteAgreement {
            members,
            vote_state,
            had_quorum: self.had_quorum,
            ..VoteAgreement::default()
        }
    }

    /// The votes of these nodes, and what they need, if they lose all others at once.
    pub(crate) fn votes(&self, nodes: &NodeSet, disk_votes: u32) -> ViewVotes {
        self.rules.evaluate(&self.agreement(nodes), disk_votes)
    }

    /// What becomes of these nodes if they lose all others at once.
    pub(crate) fn survival(&self, nodes: &NodeSet) -> Survival {
        if nodes.is_empty() {
            Survival::Stops
        } else if self.votes(nodes, 0).eligible || (self.survivor_acts && self.had_quorum) {
            Survival::Continues
        } else if self.disk_votes > 0 && self.votes(nodes, self.disk_votes).eligible {
            Survival::NeedsTieBreaker
        } else {
            Survival::Stops
        }
    }

    /// What these nodes can do for each other if every program and device works.
    pub(crate) fn planned(&self, Parsed { config, fencing, .. }: &Parsed) -> Redundancy {
        let majorities = self.votes(&self.present, 0).majorities;
        planned::redundancy(config, fencing, &self.present, &majorities, self.disk_votes)
    }

    /// The nodes that are present, those with the most votes first.
    fn by_votes(&self) -> Vec<NodeId> {
        let rules = self.rules.with_overrides(&self.vote_state.overrides);
        let mut nodes: Vec<NodeId> = self.present.iter().collect();
        let tie_breaker = rules.tie_breaker(&self.vote_state.removed);
        let weight = |node| (rules.votes_of(node), tie_breaker == Some(node));
        nodes.sort_by_key(|&node| core::cmp::Reverse(weight(node)));
        nodes
    }

    /// The node with which half of the votes suffices, if there is one.
    pub(crate) fn tie_breaker(&self) -> Option<NodeId> {
        let rules = self.rules.with_overrides(&self.vote_state.overrides);
        let all = self.votes(&self.present, 0);
        let counted = |node| all.majorities.first().map_or(0, |count| count.votes_of(node));
        self.present.iter().find(|&node| counted(node) > rules.votes_of(node))
    }

    /// The node with the most votes.
    pub(crate) fn heaviest(&self) -> Option<NodeId> {
        self.by_votes().first().copied()
    }

    /// How many nodes may fail, whichever they are, so that the others fare at least this well. The
    /// worst case is the loss of those with the most votes. `None` if even all of them have no
    /// quorum.
    pub(crate) fn losses_survived(&self, survival: Survival) -> Option<usize> {
        let nodes = self.by_votes();
        let survives =
            |lost: &usize| self.survival(&nodes.iter().skip(*lost).copied().collect()) >= survival;
        // Fewer nodes never fare better, so a binary search finds the limit.
        let losses: Vec<usize> = (0..nodes.len()).collect();
        losses.partition_point(survives).checked_sub(1)
    }

    /// Two parts of equal weight, neither of which would continue, if there are such parts.
    pub(crate) fn stalemate(&self) -> Option<(NodeSet, NodeSet)> {
        let rules = self.rules.with_overrides(&self.vote_state.overrides);
        let (mut left, mut right) = (NodeSet::new(), NodeSet::new());
        let (mut left_votes, mut right_votes) = (0, 0);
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

    fn electorate(cman: &str, votes: &[u32]) -> Electorate {
        Electorate::new(&parsed(cman, votes), None)
    }

    fn parsed(cman: &str, votes: &[u32]) -> Parsed {
        let nodes: String = votes
            .iter()
            .zip(1..)
            .map(|(votes, id)| {
                format!("<clusternode name=\"n{id}\" nodeid=\"{id}\" votes=\"{votes}\"/>")
            })
            .collect();
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\">{cman}<clusternodes>{nodes}</clusternodes>\
             </cluster>"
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
    fn the_configuration_counts_until_the_daemon_has_a_view() {
        let votes = set(&[1, 2, 3]).iter().map(|node| (node, 1)).collect();
        let starting = Membership { members: set(&[]), votes, expected_votes: 0, quorate: false };
        let three = Electorate::new(&parsed("", &[1, 1, 1]), Some(&starting));
        let all = three.votes(&three.present, 0);
        assert_eq!((all.present, all.needed), (3, 2));
    }

    #[test]
    fn the_worst_loss_counts() {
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
        assert_eq!(
            (pair.survival(&set(&[1])), pair.survival(&set(&[2]))),
            (Survival::Continues, Survival::Continues)
        );
    }

    #[test]
    fn quorum_does_not_fall_with_the_expected_votes() {
        let text = cman_config::template("a", &[(1, "n1"), (2, "n2"), (3, "n3")], None);
        let parsed = cman_config::parse("a", text.as_bytes()).unwrap();
        let members = set(&[1, 2, 3]);
        let votes = members.iter().map(|node| (node, 1)).collect();
        // After `cman_tool expected -e 1`, and the return of all nodes.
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
    fn a_quorum_disk_helps_one_part() {
        let with_disk = electorate("<quorumd votes=\"1\"/>", &[1, 1]);
        assert_eq!(with_disk.survival(&set(&[1])), Survival::NeedsTieBreaker);
        assert_eq!(with_disk.losses_survived(Survival::NeedsTieBreaker), Some(1));
        assert_eq!(with_disk.losses_survived(Survival::Continues), Some(0));
    }
}
