//! What the members are waiting for because of a long token timeout, and for how long (MT-06).
//!
//! The *token timeout* is how long a member may be silent before it is removed. An operator can
//! raise it to minutes for a maintenance, and the leases grow with it. The resulting waits would
//! look like a hang. So each member announces how much is left of its waits, and every node turns
//! these announcements into alarms.

use crate::Announced;
use cman_config::Config;
use cman_ipc::problems::{Problem, ProblemCode};
use cman_node::Status;
use cman_types::{NodeId, NodeSet, Span};
use cman_wire::record;
use std::{collections::BTreeMap, time::Duration};

/// A network outage may concern all members. At most this many get an alarm of each kind.
const NAMED_MAX: usize = 8;
/// A member that has been silent for less than this has probably just lost some heartbeats.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// The waits of one member. A wait that is not running has the length zero.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Waits {
    /// The time until earlier, longer timeouts no longer delay a failover.
    pub normal_in: Duration,
    /// The time until this member, after its start, may grant leases again. Until then, its vote
    /// does not count.
    pub grants_in: Duration,
    /// The time until a new vote of the witness counts for this member.
    pub witness_in: Duration,
    /// The time until the `late` members can be removed, at the earliest.
    pub removal_in: Duration,
    /// The members whose heartbeats are overdue.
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
    /// Whether a maintenance has lengthened the timeouts that are now in force.
    is_extended: bool,
    members: BTreeMap<NodeId, Waits>,
    /// The members that have announced a problem with the *arbiter*, which is the tie-breaker of
    /// the cluster: a witness on shared storage, or a quorum device.
    without_arbiter: NodeSet,
}

impl LongWaits {
    /// Combines the status of this node with what the others have announced.
    #[must_use]
    pub fn of(status: &Status, announced: &BTreeMap<NodeId, Announced>) -> Self {
        let own = status.me.node;
        let patience = &status.patience;
        // What a late member has announced is out of date.
        let members = status
            .view
            .iter()
            .flat_map(|view| view.nodes())
            .filter(|&node| node != own && !patience.late.contains(node))
            .filter_map(|node| Some((node, announced.get(&node)?.waits.clone())))
            .collect();
        let without_arbiter = announced
            .iter()
            .filter(|(_, announcement)| {
                announcement.problems.iter().any(|problem| problem.code.concerns_arbiter())
            })
            .map(|(node, _)| *node)
            .collect();

        let is_extended = status.timing.is_extended();
        let mut all = Self { own, is_extended, members, without_arbiter };
        let mut own_waits = Waits {
            normal_in: patience.normal_in,
            grants_in: patience.grants_in,
            witness_in: patience.witness_in,
            ..Waits::default()
        };

        // With long timeouts, a late member is reported at once.
        let has_long_timeouts =
            all.is_extended || !all.normal_in().is_zero() || !own_waits.normal_in.is_zero();
        // Otherwise a member is reported after a silence of `SILENCE_MIN`.
        let silence = status.timing.token.saturating_sub(patience.removal_in);
        if (has_long_timeouts || silence >= SILENCE_MIN) && !patience.late.is_empty() {
            own_waits.late = patience.late.clone();
            own_waits.removal_in = patience.removal_in;
        }
        all.members.insert(own, own_waits);
        all
    }

    /// What this node announces.
    #[must_use]
    pub fn own(mut self) -> Waits {
        self.members.remove(&self.own).unwrap_or_default()
    }

    /// For how long an earlier, longer timeout still delays a failover on any member.
    pub(super) fn normal_in(&self) -> Duration {
        self.members.values().map(|waits| waits.normal_in).max().unwrap_or_default()
    }

    /// For how long the vote of a member, or that of the witness for it, does not count.
    pub(super) fn vote_delay(&self, node: NodeId) -> Duration {
        self.members
            .get(&node)
            .map_or(Duration::ZERO, |waits| waits.grants_in.max(waits.witness_in))
    }

    /// Whether the vote of the witness does not count yet for some member.
    pub(super) fn delays_witness(&self) -> bool {
        self.members.values().any(|waits| !waits.witness_in.is_zero())
    }

    /// Whether the vote of a member does not count yet.
    pub(super) fn delays_own_vote(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|waits| !waits.grants_in.is_zero())
    }

    /// Whether a vote of the witness or the quorum device would not count for a member yet.
    pub(super) fn delays_arbiter(&self, node: NodeId) -> bool {
        self.without_arbiter.contains(node) || !self.vote_delay(node).is_zero()
    }

    /// The time until the silent members can be removed.
    pub(super) fn removal_in(&self) -> Duration {
        self.members.values().map(|waits| waits.removal_in).max().unwrap_or_default()
    }

    /// The members that are silent, but cannot be removed yet. Only the coordinator, the node that
    /// leads the members, observes all of them. So the reports of all members are combined.
    pub(super) fn silent_members(&self) -> NodeSet {
        let reported = self.members.values().flat_map(|waits| waits.late.iter());
        reported.filter(|node| *node != self.own).collect()
    }

    pub(super) fn alarms(&self, config: &Config) -> Vec<Problem> {
        let mut alarms = self.late_members(config);
        let delayed_votes =
            self.members.iter().filter_map(|(&node, waits)| delayed_vote(node, waits, config));
        alarms.extend(delayed_votes.take(NAMED_MAX));
        alarms.extend(self.slow_times());
        alarms
    }

    /// An alarm for each member that is silent, and cannot be removed yet.
    #[must_use]
    pub fn late_members(&self, config: &Config) -> Vec<Problem> {
        // As in `silent_members`, the reports of all members are combined.
        let mut late = BTreeMap::new();
        for waits in self.members.values() {
            for node in waits.late.iter().filter(|&node| node != self.own) {
                late.insert(node, waits.removal_in);
            }
        }
        let alarm = |(node, left): (NodeId, Duration)| {
            let time = if left.is_zero() {
                "until its timeout has expired".to_owned()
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

    /// The alarm while the timeouts have been lowered, but the earlier ones still delay a failover.
    /// The new timeouts may themselves be those of a maintenance, and are then only "shorter".
    fn slow_times(&self) -> Option<Problem> {
        let left = self.normal_in();
        if left.is_zero() {
            return None;
        }
        let times = if self.is_extended { "the shorter" } else { "normal" };
        let text = format!(
            "{times} timeouts apply again in {}; until then, failovers and node starts take longer",
            Span(left)
        );
        Some(Problem::new(ProblemCode::SlowTimes, text))
    }
}

fn delayed_vote(node: NodeId, waits: &Waits, config: &Config) -> Option<Problem> {
    let delay = waits.grants_in.max(waits.witness_in);
    if delay.is_zero() {
        return None;
    }
    let left = Span(delay);
    let whose = if waits.witness_in > waits.grants_in { "the witness for " } else { "" };
    let text = format!(
        "the vote of {whose}{} does not count for another {left}, because a longer timeout may \
         still be running. Do not stop another node before then",
        config.node_name(node)
    );
    Some(Problem::new(ProblemCode::VoteDelayed, text).on(node))
}
