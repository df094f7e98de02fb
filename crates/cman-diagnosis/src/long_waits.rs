//! What the members wait for because of a long token, and for how long (MT-06).

use crate::Announced;
use cman_config::Config;
use cman_ipc::{
    diagnosis::Redundancy,
    problems::{Problem, ProblemCode},
};
use cman_node::Status;
use cman_types::{NodeId, NodeSet, Span};
use cman_wire::record;
use std::{collections::BTreeMap, time::Duration};

/// An outage concerns all members. Only the first ones are named.
const NAMED_MAX: usize = 8;

/// The waits of one member: see [`cman_node::Patience`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[expect(missing_docs, reason = "each field is that of the same name there")]
pub struct Waits {
    pub normal_in: Duration,
    pub grants_in: Duration,
    pub witness_in: Duration,
    pub removal_in: Duration,
    pub late: NodeSet,
}

record!(Waits {
    normal_in: Duration,
    grants_in: Duration,
    witness_in: Duration,
    removal_in: Duration,
    late: NodeSet,
});

/// The waits of all members.
#[derive(Debug)]
pub struct LongWaits {
    own: NodeId,
    is_extended: bool,
    members: BTreeMap<NodeId, Waits>,
}

impl LongWaits {
    /// Combines the status of this node with what the others have announced.
    #[must_use]
    pub fn of(status: &Status, announced: &BTreeMap<NodeId, Announced>) -> Self {
        let (own, patience) = (status.me.node, &status.patience);
        // What a late member has announced is out of date.
        let others = status.view.iter().flat_map(|view| view.nodes());
        let others = others.filter(|&node| node != own && !patience.late.contains(node));
        let members =
            others.filter_map(|node| Some((node, announced.get(&node)?.waits.clone()))).collect();
        let mut all = Self { own, is_extended: status.timing.is_extended(), members };
        let mut waits = Waits {
            normal_in: patience.normal_in,
            grants_in: patience.grants_in,
            witness_in: patience.witness_in,
            ..Waits::default()
        };
        // With normal times a view follows at once. With a tolerance, a member is worth an alarm
        // once it has been silent for so long that it would otherwise have been removed.
        let added_by_tolerance = status.timing.token.saturating_sub(status.timing.base_token);
        let is_slow = all.is_extended
            || !all.normal_in().max(waits.normal_in).is_zero()
            || patience.removal_in < added_by_tolerance;
        if is_slow && !patience.late.is_empty() {
            (waits.late, waits.removal_in) = (patience.late.clone(), patience.removal_in);
        }
        all.members.insert(own, waits);
        all
    }

    /// What this node announces.
    #[must_use]
    pub fn own(mut self) -> Waits {
        self.members.remove(&self.own).unwrap_or_default()
    }

    pub(super) fn normal_in(&self) -> Duration {
        self.members.values().map(|it| it.normal_in).max().unwrap_or_default()
    }

    /// For how long the vote of a member, or that of the witness for it, does not count.
    #[must_use]
    pub fn vote_delay(&self, node: NodeId) -> Duration {
        self.members
            .get(&node)
            .map_or(Duration::ZERO, |waits| waits.grants_in.max(waits.witness_in))
    }

    pub(super) fn delays_witness(&self) -> bool {
        self.members.values().any(|it| !it.witness_in.is_zero())
    }

    /// Whether the vote of a member does not count yet.
    #[must_use]
    pub fn delays_own_vote(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|waits| !waits.grants_in.is_zero())
    }

    /// Takes out the votes of the members that do not grant yet.
    pub(super) fn reduce(&self, mut facts: Redundancy) -> Redundancy {
        let voters = facts.counts.iter_mut().flat_map(|it| facts.members.iter().zip(&mut it.votes));
        voters.filter(|(node, _)| self.delays_own_vote(**node)).for_each(|(_, votes)| *votes = 0);
        facts
    }

    pub(super) fn alarms(&self, config: &Config) -> Vec<Problem> {
        let delayed = self.members.iter().filter_map(|(&node, it)| delayed_vote(node, it, config));
        self.late_members(config)
            .into_iter()
            .chain(delayed.take(NAMED_MAX))
            .chain(self.slow_times())
            .collect()
    }

    /// An alarm for each member that is silent, and cannot be removed yet.
    #[must_use]
    pub fn late_members(&self, config: &Config) -> Vec<Problem> {
        let all =
            self.members.values().flat_map(|it| it.late.iter().map(|node| (node, it.removal_in)));
        let late: BTreeMap<_, _> = all.filter(|(node, _)| *node != self.own).collect();
        let alarm = |(node, left): (NodeId, Duration)| {
            let time = if left.is_zero() {
                "until the extended timeout has expired".to_owned()
            } else {
                format!("for at least another {}", Span(left))
            };
            let text = format!(
                "{} is not responding; it stays a member {time}, even if it is fenced or off",
                config.node_name(node)
            );
            Problem::new(ProblemCode::NodeLate, text).on(node)
        };
        late.into_iter().take(NAMED_MAX).map(alarm).collect()
    }

    fn slow_times(&self) -> Option<Problem> {
        let left = Span(Some(self.normal_in()).filter(|left| !left.is_zero())?);
        let times = if self.is_extended { "the shorter" } else { "normal" };
        let text = format!(
            "{times} timeouts apply again in {left}; until then, failovers and node \
                     starts take longer"
        );
        Some(Problem::new(ProblemCode::SlowTimes, text))
    }
}

fn delayed_vote(node: NodeId, waits: &Waits, config: &Config) -> Option<Problem> {
    let left = Span(Some(waits.grants_in.max(waits.witness_in)).filter(|left| !left.is_zero())?);
    let whose = if waits.witness_in > waits.grants_in { "the witness for " } else { "" };
    let text = format!(
        "the vote of {whose}{} does not count for another {left}, because a longer timeout may \
         still be running. Do not stop another node before then",
        config.node_name(node)
    );
    Some(Problem::new(ProblemCode::VoteDelayed, text).on(node))
}
