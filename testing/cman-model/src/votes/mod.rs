//! Vote counting without time: which nodes have quorum, for every order in which nodes meet, crash,
//! restart, give up their votes and get other votes.
//!
//! Views are installed at once, promises hold, and a lease ends with its grants. The rest is the
//! vote counting of `cman-quorum`. The smaller clusters have so few states that all of them can be
//! visited. The simulator needs hours for errors that appear here in seconds, because it simulates
//! everything else as well.

mod cluster;
mod symmetry;

use core::fmt;
use stateright::{Model, Property};

use crate::report::Describe;

pub use cluster::Cluster;

/// How much happens at a time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Pace {
    /// All connected nodes form a view, and grant in it, before the next step.
    Whole,
    /// Any set of nodes proposes a view. Each of them stores its vote state, installs it, and
    /// grants in it at some time, or never.
    Single,
}

/// The next step. Nodes are numbered from 0; sets of nodes are bits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Action {
    /// The network is cut between these and the others.
    Cut(u16),
    /// These nodes propose a view, and the second set confirms it.
    Meet(u16, u16),
    /// This one installs the view that it confirmed.
    Install(usize),
    /// This one grants in its view.
    Grant(usize),
    /// This node restarts.
    Start(usize),
    /// This one dies.
    Crash(usize),
    /// This one leaves with `remove`.
    Remove(usize),
    /// This node has this number of votes from now on.
    ChangeVotes(usize, u32),
    /// The view of this node no longer expects the votes of absent nodes.
    StandAlone(usize),
}

/// Nodes with these votes, all in one view at first.
#[derive(Clone, Debug)]
pub struct Counting {
    /// Votes of each node.
    pub votes: Vec<u32>,
    /// How much happens at a time.
    pub pace: Pace,
    /// Up to how many votes administrators give a node; 0: they change none.
    pub most_votes: u32,
    /// Whether half of the votes suffices with the first node.
    pub breaks_ties: bool,
    /// Whether views stop to expect the votes of absent nodes.
    pub last_man_standing: bool,
}

impl fmt::Display for Counting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("votes")?;
        self.votes.iter().try_for_each(|votes| write!(f, " {votes}"))?;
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
        let all = 1 << nodes.len();
        match self.pace {
            // The last one is on the other side.
            Pace::Whole => actions.extend((0..all / 2).map(Action::Cut)),
            Pace::Single => {
                let up = nodes.clone().filter(|&node| cluster.is_up(node));
                let up = up.fold(0, |up, node| up | 1 << node);
                for some in (1..all).filter(|some| some & up == *some) {
                    let stored = (1..=some).filter(|stored| stored & some == *stored);
                    actions.extend(stored.map(|stored| Action::Meet(some, stored)));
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
                actions.push(Action::StandAlone(node));
            }
            let overrides = [cluster.votes_of(node) + 1, cluster.votes_of(node).saturating_sub(1)];
            let possible =
                overrides.into_iter().filter(|votes| (1..=self.most_votes).contains(votes));
            actions.extend(possible.map(|votes| Action::ChangeVotes(node, votes)));
        }
    }

    fn next_state(&self, cluster: &Cluster, action: Action) -> Option<Cluster> {
        let mut next = cluster.clone();
        let happens = match action {
            Action::Cut(nodes) => next.cut(nodes),
            Action::Meet(nodes, stored) => next.meet(nodes, stored),
            Action::Install(node) => next.install(node),
            Action::Grant(node) => next.grant(node),
            Action::Start(node) => next.start(node),
            Action::Crash(node) => next.crash(node),
            Action::Remove(node) => next.remove(node),
            Action::ChangeVotes(node, votes) => next.change_votes(node, votes),
            Action::StandAlone(node) => next.stand_alone(node),
        };
        if happens && self.pace == Pace::Whole {
            next.merge_sides();
        }
        happens.then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let one: fn(&Self, &Cluster) -> bool = |_, cluster| cluster.acting() <= 1;
        let whole: fn(&Self, &Cluster) -> bool = |model, cluster| {
            model.pace == Pace::Single || !cluster.is_whole() || cluster.acting() == 1
        };
        let lost: fn(&Self, &Cluster) -> bool = |_, cluster| cluster.acting() == 0;
        vec![
            Property::always("one quorum", one),
            Property::always("all nodes together are quorate", whole),
            Property::sometimes("quorum is lost", lost),
        ]
    }
}

impl Describe for Cluster {
    fn describe(&self) -> Vec<String> {
        self.views().collect()
    }
}
