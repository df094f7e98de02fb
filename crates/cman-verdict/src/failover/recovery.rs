//! Plans the steps of `cman node confirm-off`, with which an operator declares that absent machines
//! are certainly off.
//!
//! The remaining members may need two things to go on. They need quorum, which they can get from
//! the *witness* (a tie-breaker on shared storage) or by lowering the expected votes. And the
//! absent nodes must count as fenced, so that their services may start elsewhere.

use cman_types::NodeId;

/// The state of the cluster, as the node that runs the command sees it.
#[derive(Clone, Debug)]
pub struct Situation {
    /// The configured nodes that are not members.
    pub absent: Vec<AbsentNode>,
    /// Whether this node has quorum.
    pub quorate: bool,
    /// The votes of the members, without that of a witness.
    pub votes: u32,
    /// The votes against which quorum is counted.
    pub expected_votes: u32,
    /// What could give quorum to this node if it has half of the votes.
    pub tie_breaker: Option<TieBreaker>,
    /// Whether the members would lose quorum without the vote of the witness. That can be so even
    /// if they are more than half of the nodes, because a new machine has no vote until it is
    /// admitted.
    pub rests_on_witness: bool,
}

/// A configured node that is not a member.
#[derive(Clone, Debug)]
pub struct AbsentNode {
    pub id: NodeId,
    pub name: String,
    pub votes: u32,
    /// `None` if the node is fenced already. Otherwise this is the *membership period*, a number
    /// that identifies the loss of the node. A record of fencing must name it, so that the record
    /// cannot apply to a later loss (FR-01).
    pub unfenced_period: Option<u64>,
}

/// What can give quorum to half of the votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TieBreaker {
    /// The witness votes for one half.
    Witness,
    /// In a cluster with `two_node`, one node gets quorum once the other one is fenced.
    Fencing,
}

/// One request to the daemon or to the witness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Makes the witness vote for the members (W-08).
    TakeWitness,
    /// Lowers the expected votes to those of the members.
    LowerVotes,
    /// Records the named nodes as fenced (FR-02).
    RecordFencing,
}

/// The steps of one command.
#[derive(PartialEq, Eq, Debug)]
pub struct Plan {
    /// These steps are tried in order until the node has quorum. Lowering the votes is the last
    /// resort, because its effect does not survive a restart.
    pub for_quorum: Vec<Step>,
    /// These steps all run once the node has quorum. The fencing is recorded here even if an
    /// earlier step has recorded it, because gaining quorum may discard what the members knew about
    /// fencing (FR-19).
    pub with_quorum: Vec<Step>,
}

/// What the operator wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// The cluster goes on, and the nodes may return.
    Continue,
    /// The nodes are about to be removed from the configuration. The vote of the witness is not
    /// enough for that change, so members that depend on it must lower the expected votes.
    Retire,
}

/// Why nodes cannot be declared off.
#[derive(PartialEq, Eq, Debug)]
pub enum Obstacle {
    /// A node that the operator has named is a member, so it is not off.
    Member(String),
    /// The plan would take the witness or lower the votes. That affects all absent nodes, but the
    /// operator has named only some. The list has the names of all absent nodes.
    NotAllNamed(Vec<String>),
}

impl Situation {
    /// Whether the members have more votes than the absent nodes.
    pub fn has_majority(&self) -> bool {
        self.votes > self.absent.iter().map(|node| node.votes).fold(0, u32::saturating_add)
    }

    /// Whether the members have exactly half of the votes, and a witness decides.
    pub fn needs_witness(&self) -> bool {
        self.tie_breaker == Some(TieBreaker::Witness)
            && self.votes.saturating_mul(2) == self.expected_votes
    }

    /// The id and the membership period of each named node that is not fenced yet.
    pub fn unfenced(&self, named: &[String]) -> Vec<(NodeId, u64)> {
        let named = self.absent.iter().filter(|node| named.contains(&node.name));
        named.filter_map(|node| Some((node.id, node.unfenced_period?))).collect()
    }

    /// Plans the steps that declare the `named` nodes off. The plan never affects a node that was
    /// not named.
    pub fn plan(&self, named: &[String], purpose: Purpose) -> Result<Plan, Obstacle> {
        let absent: Vec<String> = self.absent.iter().map(|node| node.name.clone()).collect();
        if let Some(member) = named.iter().find(|name| !absent.contains(name)) {
            return Err(Obstacle::Member(member.clone()));
        }

        let depends_on_witness = self.needs_witness() || self.rests_on_witness;
        let must_lower_votes = purpose == Purpose::Retire && depends_on_witness;
        let affects_all_absent = !self.quorate || must_lower_votes;
        if affects_all_absent && !absent.iter().all(|name| named.contains(name)) {
            return Err(Obstacle::NotAllNamed(absent));
        }

        let for_quorum = if self.quorate {
            Vec::new()
        } else if self.needs_witness() {
            vec![Step::TakeWitness, Step::LowerVotes]
        } else if self.tie_breaker == Some(TieBreaker::Fencing) {
            vec![Step::RecordFencing, Step::LowerVotes]
        } else {
            vec![Step::LowerVotes]
        };

        let mut with_quorum = Vec::new();
        if !self.quorate || !self.unfenced(named).is_empty() {
            with_quorum.push(Step::RecordFencing);
        }
        if must_lower_votes {
            with_quorum.push(Step::LowerVotes);
        }
        Ok(Plan { for_quorum, with_quorum })
    }
}

#[cfg(test)]
mod tests {
    use super::{Step::*, *};

    const PERIOD: u64 = 7;

    /// The names of the first `count` nodes.
    fn names(count: u32) -> Vec<String> {
        (1..=count).map(|id| format!("n{id}")).collect()
    }

    /// The first `lost` of `total` nodes are absent and not fenced, and the others have no quorum.
    fn situation(lost: u32, total: u32, tie_breaker: Option<TieBreaker>) -> Situation {
        let ids = (1..).filter_map(NodeId::new);
        let absent = ids.zip(names(lost)).map(|(id, name)| AbsentNode {
            id,
            name,
            votes: 1,
            unfenced_period: Some(PERIOD),
        });
        Situation {
            absent: absent.collect(),
            quorate: false,
            votes: total - lost,
            expected_votes: total,
            tie_breaker,
            rests_on_witness: false,
        }
    }

    /// The witness can help only exactly half of the votes (W-08). Lowering the votes always works
    ///
    #[test]
    fn votes_are_lowered_last() {
        for (lost, total, tie_breaker, for_quorum) in [
            // One of three nodes is left, and there is no tie-breaker.
            (2, 3, None, vec![LowerVotes]),
            // Exactly half of the votes are left.
            (1, 2, Some(TieBreaker::Witness), vec![TakeWitness, LowerVotes]),
            // In these two cases less than half is left, so the witness cannot help.
            (3, 4, Some(TieBreaker::Witness), vec![LowerVotes]),
            (2, 3, Some(TieBreaker::Witness), vec![LowerVotes]),
            // The survivor of a pair gets quorum when its partner counts as fenced.
            (1, 2, Some(TieBreaker::Fencing), vec![RecordFencing, LowerVotes]),
        ] {
            let plan = situation(lost, total, tie_breaker).plan(&names(lost), Purpose::Continue);
            assert_eq!(plan, Ok(Plan { for_quorum, with_quorum: vec![RecordFencing] }));
        }
    }

    /// n1 and n2 are absent from a cluster of four, and the operator names only n1.
    #[test]
    fn no_node_is_declared_off_that_was_not_named() {
        let mut half = situation(2, 4, Some(TieBreaker::Witness));
        assert_eq!(half.plan(&names(1), Purpose::Continue), Err(Obstacle::NotAllNamed(names(2))));

        // With quorum, one of the absent nodes can be recorded as fenced, but not retired.
        half.quorate = true;
        assert_eq!(half.plan(&names(1), Purpose::Retire), Err(Obstacle::NotAllNamed(names(2))));
        let only_fencing = Plan { for_quorum: Vec::new(), with_quorum: vec![RecordFencing] };
        assert_eq!(half.plan(&names(1), Purpose::Continue), Ok(only_fencing));
        assert_eq!(half.unfenced(&names(1)), [(half.absent[0].id, PERIOD)]);

        // n3 is a member, so it cannot be off.
        assert_eq!(half.plan(&names(3), Purpose::Continue), Err(Obstacle::Member("n3".into())));
    }

    /// Three of four nodes are members, but one of them has no vote yet. So they depend on the
    /// witness, and must lower the votes to retire the fourth.
    #[test]
    fn a_member_without_a_vote_does_not_replace_the_witness() {
        let three_of_four = situation(1, 4, Some(TieBreaker::Witness));
        let one_without_vote = Situation { quorate: true, rests_on_witness: true, ..three_of_four };
        let plan = one_without_vote.plan(&names(1), Purpose::Retire).unwrap();
        assert_eq!(plan.with_quorum, [RecordFencing, LowerVotes]);
    }

    #[test]
    fn a_survivor_lowers_the_votes_only_to_retire_its_partner() {
        let mut survivor =
            Situation { quorate: true, ..situation(1, 2, Some(TieBreaker::Witness)) };
        // The partner is fenced already.
        survivor.absent[0].unfenced_period = None;
        let steps = |purpose| survivor.plan(&names(1), purpose).unwrap().with_quorum;
        assert_eq!(steps(Purpose::Continue), []);
        assert_eq!(steps(Purpose::Retire), [LowerVotes]);
    }
}
