//! The plan of `cman node confirm-off`: what the cluster needs to go on without machines that are
//! off.

use cman_types::NodeId;

/// What a plan depends on.
#[derive(Clone, Debug)]
pub struct Situation {
    /// The configured nodes that are no members.
    pub absent: Vec<AbsentNode>,
    /// Whether this node has quorum.
    pub quorate: bool,
    /// The votes of the members, without that of a witness.
    pub votes: u32,
    /// The votes against which quorum is counted.
    pub expected_votes: u32,
    /// What could give quorum to this node if it has half of the votes.
    pub tie_breaker: Option<TieBreaker>,
    /// Whether the present quorum would end without the vote of the witness. That can be so with
    /// more than half of the nodes, because a new machine has no vote yet.
    pub rests_on_witness: bool,
}

/// A configured node that is not a member.
#[derive(Clone, Debug)]
pub struct AbsentNode {
    /// Its id.
    pub id: NodeId,
    /// Its configured name.
    pub name: String,
    /// Its votes.
    pub votes: u32,
    /// The membership period that a fencing would end (FR-01); `None` if the node is fenced.
    pub unfenced_period: Option<u64>,
}

/// What can give quorum to half of the votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TieBreaker {
    /// The witness votes for one half.
    Witness,
    /// With `two_node`, a node acts when the other one is fenced.
    Fencing,
}

/// One request to the daemon or to the witness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// The witness votes for the members (W-08).
    TakeWitness,
    /// The cluster expects only the votes of the members.
    LowerVotes,
    /// The named nodes count as fenced (FR-02).
    RecordFencing,
}

/// The steps of one command.
#[derive(PartialEq, Eq, Debug)]
pub struct Plan {
    /// These are tried in turn until the node has quorum. Lowered votes come last, because they do
    /// not survive a restart.
    pub for_quorum: Vec<Step>,
    /// These follow, because the first quorum may discard what the members knew (FR-19).
    pub with_quorum: Vec<Step>,
}

/// What the operator wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// The cluster goes on, and the nodes may return.
    Continue,
    /// Their ids leave the configuration next, which a half cannot decide by the witness.
    Retire,
}

/// Why nodes cannot be declared off.
#[derive(PartialEq, Eq, Debug)]
pub enum Obstacle {
    /// This node is a member.
    Member(String),
    /// Witness and votes cannot leave out some absent nodes and keep others. These are all of them.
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

    /// The named nodes that are not fenced, with their periods.
    pub fn unfenced(&self, named: &[String]) -> Vec<(NodeId, u64)> {
        let named = self.absent.iter().filter(|node| named.contains(&node.name));
        named.filter_map(|node| Some((node.id, node.unfenced_period?))).collect()
    }

    /// The steps for the nodes with these configured names. None of them affects another node.
    pub fn plan(&self, named: &[String], purpose: Purpose) -> Result<Plan, Obstacle> {
        let absent: Vec<String> = self.absent.iter().map(|node| node.name.clone()).collect();
        if let Some(member) = named.iter().find(|name| !absent.contains(name)) {
            return Err(Obstacle::Member(member.clone()));
        }
        let lowers_votes =
            purpose == Purpose::Retire && (self.needs_witness() || self.rests_on_witness);
        if (!self.quorate || lowers_votes) && !absent.iter().all(|name| named.contains(name)) {
            return Err(Obstacle::NotAllNamed(absent));
        }
        let for_quorum = match self.tie_breaker {
            _ if self.quorate => Vec::new(),
            _ if self.needs_witness() => vec![Step::TakeWitness, Step::LowerVotes],
            Some(TieBreaker::Fencing) => vec![Step::RecordFencing, Step::LowerVotes],
            _ => vec![Step::LowerVotes],
        };
        let fences = !self.quorate || !self.unfenced(named).is_empty();
        let with_quorum =
            [fences.then_some(Step::RecordFencing), lowers_votes.then_some(Step::LowerVotes)];
        Ok(Plan { for_quorum, with_quorum: with_quorum.into_iter().flatten().collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::{Step::*, *};

    fn names(count: u32) -> Vec<String> {
        (1..=count).map(|id| format!("n{id}")).collect()
    }

    /// The first nodes are lost, and the others have no quorum.
    fn situation(lost: u32, of: u32, tie_breaker: Option<TieBreaker>) -> Situation {
        let absent = (1..).filter_map(NodeId::new).zip(names(lost));
        let absent =
            absent.map(|(id, name)| AbsentNode { id, name, votes: 1, unfenced_period: Some(7) });
        let (absent, votes) = (absent.collect(), of - lost);
        Situation {
            absent,
            quorate: false,
            votes,
            expected_votes: of,
            tie_breaker,
            rests_on_witness: false,
        }
    }

    /// W-08, R-209
    #[test]
    fn votes_are_lowered_last() {
        for (lost, of, tie_breaker, for_quorum) in [
            (2, 3, None, vec![LowerVotes]),
            (1, 2, Some(TieBreaker::Witness), vec![TakeWitness, LowerVotes]),
            (3, 4, Some(TieBreaker::Witness), vec![LowerVotes]),
            (2, 3, Some(TieBreaker::Witness), vec![LowerVotes]),
            (1, 2, Some(TieBreaker::Fencing), vec![RecordFencing, LowerVotes]),
        ] {
            let plan = situation(lost, of, tie_breaker).plan(&names(lost), Purpose::Continue);
            assert_eq!(plan, Ok(Plan { for_quorum, with_quorum: vec![RecordFencing] }));
        }
    }

    #[test]
    fn no_node_is_declared_off_that_was_not_named() {
        let mut half = situation(2, 4, Some(TieBreaker::Witness));
        assert_eq!(half.plan(&names(1), Purpose::Continue), Err(Obstacle::NotAllNamed(names(2))));
        half.quorate = true;
        assert_eq!(half.plan(&names(1), Purpose::Retire), Err(Obstacle::NotAllNamed(names(2))));
        let only_fencing = Plan { for_quorum: Vec::new(), with_quorum: vec![RecordFencing] };
        assert_eq!(half.plan(&names(1), Purpose::Continue), Ok(only_fencing));
        assert_eq!(half.unfenced(&names(1)), [(half.absent[0].id, 7)]);
        assert_eq!(half.plan(&names(3), Purpose::Continue), Err(Obstacle::Member("n3".into())));
    }

    #[test]
    fn a_member_without_a_vote_does_not_replace_the_witness() {
        let three_of_four = situation(1, 4, Some(TieBreaker::Witness));
        let half = Situation { quorate: true, rests_on_witness: true, ..three_of_four };
        let plan = half.plan(&names(1), Purpose::Retire).unwrap();
        assert_eq!(plan.with_quorum, [RecordFencing, LowerVotes]);
    }

    #[test]
    fn a_survivor_lowers_the_votes_only_to_retire_its_partner() {
        let mut survivor =
            Situation { quorate: true, ..situation(1, 2, Some(TieBreaker::Witness)) };
        survivor.absent[0].unfenced_period = None;
        let steps = |purpose| survivor.plan(&names(1), purpose).unwrap().with_quorum;
        assert_eq!(steps(Purpose::Continue), []);
        assert_eq!(steps(Purpose::Retire), [LowerVotes]);
    }
}
