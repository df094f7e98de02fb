//! A model of vote counting. It checks that at most one view has quorum, for every order in which
//! nodes meet, crash, restart, give up their votes and get other votes.
//!
//! The model has no time. A member *grants* when it promises to support its view, and a view has
//! quorum while members with enough votes have granted and are still in it. The counting is the
//! real code of `cman-quorum`. Small clusters have so few states that all of them can be visited,
//! so the model finds errors in seconds for which the simulator needs hours.

mod cluster;
mod symmetry;

use core::fmt;
use stateright::{Model, Property};

use crate::report::Describe;

pub use cluster::Cluster;

/// How much happens in one step.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Pace {
    /// All connected nodes form a view, and grant in it, before the next step.
    Whole,
    /// Any set of nodes proposes a view. Each of them confirms the view, installs it, and grants in
    /// it in separate steps, which may come at any time or never.
    Single,
}

/// The next step. A `usize` is the index of a node, and a `u16` is a set with one bit for each
/// node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Action {
    /// The network is split between these nodes and the others.
    Cut(u16),
    /// The nodes of the first set are proposed as a view, and those of the second set confirm it.
    Propose(u16, u16),
    /// The node installs the view that it has confirmed.
    Install(usize),
    /// The node grants in its view.
    Grant(usize),
    /// The node starts again.
    Start(usize),
    /// The node crashes.
    Crash(usize),
    /// The node leaves, and gives up its votes.
    Remove(usize),
    /// This node has this number of votes from now on.
    ChangeVotes(usize, u32),
    /// The view of this node no longer expects the votes of absent nodes.
    StopExpectingAbsent(usize),
}

/// The model of a cluster whose nodes are all in one view at first.
#[derive(Clone, Debug)]
pub struct Counting {
    /// Votes of each node.
    pub votes: Vec<u32>,
    pub pace: Pace,
    /// The most votes that an administrator gives to a node. With 0, votes are never changed.
    pub most_votes: u32,
    /// Whether half of the votes are a quorum if they include the tie-breaker, which is the first
    /// node.
    pub breaks_ties: bool,
    /// Whether a view with quorum may stop expecting the votes of absent nodes.
    pub last_man_standing: bool,
}

impl fmt::Display for Counting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("votes")?;
        for votes in &self.votes {
            write!(f, " {votes}")?;
        }
        if self.most_votes > 0 {
            write!(f, ", changed up to {}", self.most_votes)?;
        }
        if self.breaks_ties {
            f.write_str(", with a tie-breaker")?;
        }
        if self.last_man_standing {
            f.write_str(", last man standing")?;
        }
        f.write_str(match self.pace {
            Pace::Whole => "",
            Pace::Single => ", step by step",
        })
    }
}

impl Model for Counting {
    type State = Cluster;
    type Action = Action;

    fn init_states(&self) -> Vec<Cluster> {
        let mut cluster = Cluster::new(&self.votes, self.breaks_ties, self.last_man_standing);
        cluster.merge_sides();
        vec![cluster]
    }

    fn actions(&self, cluster: &Cluster, actions: &mut Vec<Action>) {
        let nodes = 0..self.votes.len();
        let set_count = 1 << nodes.len();
        match self.pace {
            // The two sides are interchangeable, so only the sets without the last node are needed.
            // That node has the highest bit, so they are the lower half of all sets.
            Pace::Whole => actions.extend((0..set_count / 2).map(Action::Cut)),
            Pace::Single => {
                let up = nodes.clone().filter(|&node| cluster.is_up(node));
                let up_bits = up.fold(0, |bits, node| bits | 1 << node);

                // Any non-empty set of running nodes may be proposed, and any non-empty subset of
                // it may confirm.
                for members in (1..set_count).filter(|members| members & up_bits == *members) {
                    let confirming =
                        (1..=members).filter(|confirming| confirming & members == *confirming);
                    actions
                        .extend(confirming.map(|confirming| Action::Propose(members, confirming)));
                }
                actions.extend(nodes.clone().map(Action::Install));
                actions.extend(nodes.clone().map(Action::Grant));
            }
        }

        for node in nodes {
            if !cluster.is_up(node) {
                actions.push(Action::Start(node));
                continue;
            }
            actions.extend([Action::Crash(node), Action::Remove(node)]);
            if self.last_man_standing {
                actions.push(Action::StopExpectingAbsent(node));
            }

            // The votes of a node change by one at a time.
            let neighbours = [cluster.votes_of(node) + 1, cluster.votes_of(node).saturating_sub(1)];
            let possible =
                neighbours.into_iter().filter(|votes| (1..=self.most_votes).contains(votes));
            actions.extend(possible.map(|votes| Action::ChangeVotes(node, votes)));
        }
    }

    fn next_state(&self, cluster: &Cluster, action: Action) -> Option<Cluster> {
        let mut next = cluster.clone();
        let is_possible = match action {
            Action::Cut(nodes) => next.cut(nodes),
            Action::Propose(nodes, stored) => next.propose(nodes, stored),
            Action::Install(node) => next.install(node),
            Action::Grant(node) => next.grant(node),
            Action::Start(node) => next.start(node),
            Action::Crash(node) => next.crash(node),
            Action::Remove(node) => next.remove(node),
            Action::ChangeVotes(node, votes) => next.change_votes(node, votes),
            Action::StopExpectingAbsent(node) => next.stop_expecting_absent(node),
        };
        if !is_possible {
            return None;
        }
        if self.pace == Pace::Whole {
            next.merge_sides();
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let at_most_one_quorum: fn(&Self, &Cluster) -> bool =
            |_, cluster| cluster.quorate_views() <= 1;

        // A view of all nodes must have quorum. That is not checked with `Pace::Single`, where its
        // members may not have granted yet.
        let all_together_have_quorum: fn(&Self, &Cluster) -> bool = |model, cluster| {
            model.pace == Pace::Single
                || !cluster.is_one_view_of_all()
                || cluster.quorate_views() == 1
        };
        let no_quorum: fn(&Self, &Cluster) -> bool = |_, cluster| cluster.quorate_views() == 0;
        vec![
            Property::always("one quorum", at_most_one_quorum),
            Property::always("all nodes together are quorate", all_together_have_quorum),
            Property::sometimes("quorum is lost", no_quorum),
        ]
    }
}

impl Describe for Cluster {
    fn describe(&self) -> Vec<String> {
        self.describe_views().collect()
    }
}
