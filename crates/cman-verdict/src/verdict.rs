//! The *verdict*: one node's judgement of how the cluster is doing, for people and for monitoring.
//!
//! The status that an operator sees begins with a headline, which consists of a title such as
//! "DEGRADED" and an explanation such as "n3 is down. One more failure stops the cluster." The
//! remaining problems are listed below it.

use crate::{
    Facts, Finding,
    losses::Loss,
    problems,
    words::{effect, is_or_are, listed, some},
};
use cman_ipc::{
    ClusterState,
    nodes::NodeState,
    problems::{ProblemCode, Severity},
    services::ServiceState,
};

/// How the cluster is, for monitoring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    /// Nothing is wrong.
    Good,
    /// It works, and an operator should look at it.
    Warning,
    /// A service does not run, this node may not act, or its machine is about to be reset.
    Critical,
}

impl Health {
    /// The number that monitoring programs expect.
    #[must_use]
    pub const fn exit_status(self) -> u8 {
        match self {
            Self::Good => 0,
            Self::Warning => 1,
            Self::Critical => 2,
        }
    }

    /// The word in JSON and in the output of `cman check`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Good => "ok",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// The judgement of the cluster by one node.
#[derive(Clone, Debug)]
pub struct Verdict<'a> {
    facts: Facts<'a>,
    /// The severity of the worst problem.
    pub health: Health,
    /// All problems, the most urgent ones first.
    pub problems: Vec<Finding>,
    /// How many more nodes may fail, whichever they are, so that the others still have quorum,
    /// fence the failed nodes, and run each service.
    pub may_fail: usize,
    /// A smallest loss that the cluster would not survive.
    pub weak_point: Loss,
}

impl<'a> Verdict<'a> {
    #[must_use]
    pub fn of(state: &'a ClusterState) -> Self {
        let facts = Facts(state);
        let problems = problems::all(&facts);
        let health = match problems.first().map(|worst| worst.severity) {
            None => Health::Good,
            Some(Severity::Warning) => Health::Warning,
            Some(Severity::Critical) => Health::Critical,
        };

        let weak_point = Loss::smallest(&facts.diagnosis.redundancy);
        // A member that does not respond may be dead already, so no further failure is promised to
        // be harmless.
        let has_late_member = problems.iter().any(|problem| problem.code == ProblemCode::NodeLate);
        let may_fail =
            if health == Health::Critical || has_late_member { 0 } else { weak_point.reserve() };
        Self { facts, health, problems, may_fail, weak_point }
    }

    fn problems_with(&self, code: ProblemCode) -> impl Iterator<Item = &Finding> {
        self.problems.iter().filter(move |problem| problem.code == code)
    }

    /// The problems that are listed below the headline. The headline itself covers the others.
    pub fn troubles(&self) -> impl Iterator<Item = &Finding> {
        let in_headline = [ProblemCode::NoQuorum, ProblemCode::NodeAbsent, ProblemCode::NodeSilent];
        self.problems.iter().filter(move |problem| !in_headline.contains(&problem.code))
    }

    /// How many of the listed problems no operator has planned.
    #[must_use]
    pub fn unplanned_count(&self) -> usize {
        self.troubles().filter(|problem| !problem.code.is_planned()).count()
    }

    /// How the cluster is, in a word or two.
    #[must_use]
    pub fn title(&self) -> &'static str {
        match (self.health, self.problems.first().map(|worst| worst.code)) {
            (Health::Good, _) => "HEALTHY",
            (Health::Warning, Some(code)) if code.is_planned() => "MAINTENANCE",
            (Health::Warning, _) if self.is_only_changing() => "CHANGING",
            (Health::Warning, _) => "DEGRADED",
            (_, Some(ProblemCode::NoQuorum)) => "NO QUORUM",
            (_, Some(ProblemCode::Resetting)) => "RESETTING",
            (_, Some(ProblemCode::ServiceDown)) => "SERVICE DOWN",
            _ => "CRITICAL",
        }
    }

    /// Whether nothing is wrong, except that services are being started, stopped or moved.
    fn is_only_changing(&self) -> bool {
        let count = self.problems_with(ProblemCode::ServiceChanging).count();
        count > 0 && count == self.problems.len()
    }

    /// The sentences that explain the title.
    #[must_use]
    pub fn explanation(&self) -> String {
        if !self.facts.status.quorum.quorate {
            return self.explanation_without_quorum();
        }

        let nodes = self.describe_nodes();
        if let Some(services) = self.describe_down_services() {
            return format!("{services}. {nodes}.");
        }
        // In these cases `may_fail` is only a precaution or is about to change, so it is left out.
        if self.health == Health::Critical
            || !self.late_names().is_empty()
            || self.is_only_changing()
        {
            return format!("{nodes}.");
        }

        let has_absent_node = self.facts.absent().next().is_some();
        // "But there is a problem" only makes sense after "All nodes are up".
        let problems = match self.unplanned_count() {
            count if count == 0 || has_absent_node => String::new(),
            1 => ", but there is a problem".to_owned(),
            count => format!(", but there are {count} problems"),
        };
        format!("{nodes}{problems}. {}.", self.describe_reserve(has_absent_node))
    }

    /// The names of the members that are not responding.
    fn late_names(&self) -> Vec<String> {
        let late = self.problems_with(ProblemCode::NodeLate).filter_map(|problem| problem.node);
        late.map(|node| self.facts.name(node)).collect()
    }

    /// Which nodes are missing, or that all are up.
    fn describe_nodes(&self) -> String {
        let absent = self.facts.absent_names();
        let late = self.late_names();

        if !late.is_empty() {
            // A node that has just been evicted may be in both lists, and is named only once.
            let members = late.iter().filter(|name| !absent.contains(name));
            let silent: Vec<_> = members.chain(&absent).cloned().collect();
            return format!("{} {} not responding", listed(&silent), is_or_are(&silent));
        }
        if !absent.is_empty() {
            let state = if self.were_all_absent_stopped() { "stopped" } else { "down" };
            return format!("{} {} {state}", listed(&absent), is_or_are(&absent));
        }
        match self.facts.nodes.len() {
            1 => format!("{} is up", self.facts.status.node_name),
            2 => "Both nodes are up".to_owned(),
            all => format!("All {all} nodes are up"),
        }
    }

    fn were_all_absent_stopped(&self) -> bool {
        self.facts.absent().all(|node| self.facts.was_stopped(node))
    }

    /// Which services are down; `None` if none is.
    fn describe_down_services(&self) -> Option<String> {
        let problems = self.problems_with(ProblemCode::ServiceDown);
        let down: Vec<_> = problems.filter_map(|problem| problem.service.clone()).collect();
        if down.is_empty() {
            return None;
        }

        let services = || self.facts.services.iter().filter(|service| down.contains(&service.name));
        let state = if services().all(|service| service.state == ServiceState::Interrupted) {
            "interrupted"
        } else if services().any(|service| self.facts.is_unhealthy(service)) {
            "not working"
        } else {
            "not running"
        };
        Some(format!("{} {} {state}", listed(&down), is_or_are(&down)))
    }

    /// How many nodes may fail, or what the next failure stops.
    fn describe_reserve(&self, has_absent_node: bool) -> String {
        let more = if has_absent_node { " more" } else { "" };
        let loss = &self.weak_point;
        let name = |node| self.facts.name(node);
        match (self.may_fail, loss.nodes.iter().next()) {
            (0, _) if loss.ends_quorum => format!("One{more} failure stops the cluster"),
            (0, Some(node)) => format!("A failure of {} {}", name(node), effect(loss, name)),
            // The weak point is an empty set of nodes: some service cannot run even without a
            // failure.
            (0, None) => format!("No node is ready for {}", listed(&loss.stopped)),
            (1, _) => format!("One{more} node may fail"),
            (count, _) => format!("{count}{more} nodes may fail"),
        }
    }

    fn explanation_without_quorum(&self) -> String {
        let own = &self.facts.status.node_name;
        let absent = self.facts.absent_names();
        if absent.is_empty() {
            return format!("{own} cannot run services.");
        }
        if self.facts.waits_for_upgrade() {
            return format!("{own} cannot run services until all nodes have been upgraded.");
        }
        if self.facts.has_other_key() {
            return format!(
                "{own} cannot run services, because another node uses a different key."
            );
        }

        let absent_are = format!("{} {}", listed(&absent), is_or_are(&absent));
        if let Some(arbiter) = self.arbiter_failure() {
            return format!("{arbiter}, and {absent_are} absent, so {own} cannot run services.");
        }
        if self.were_all_absent_stopped() {
            return format!("{absent_are} stopped, so {own} cannot run services.");
        }

        let is_alone = absent.len() + 1 == self.facts.nodes.len();
        let has_seen_others = self.facts.absent().any(|node| node.state != NodeState::NeverSeen);
        if !is_alone {
            format!("{own} cannot run services.")
        } else if has_seen_others {
            format!("{own} is cut off from all other nodes, and cannot run services.")
        } else {
            format!("{own} has found no other node yet, and cannot run services.")
        }
    }

    /// Why this node lacks the vote of the *arbiter*, which is a witness on shared storage or
    /// another quorum device.
    fn arbiter_failure(&self) -> Option<&'static str> {
        let mut own =
            self.problems.iter().filter(|problem| problem.node == Some(self.facts.status.node));
        Some(match own.find(|problem| problem.code.concerns_arbiter())?.code {
            ProblemCode::WitnessDenied => "The witness refuses the keys",
            ProblemCode::WitnessUnreachable => "The witness does not answer",
            ProblemCode::WitnessBehind => "The witness has voted for the other side",
            ProblemCode::WitnessVoteNew => "The vote of the witness does not count yet",
            ProblemCode::DeviceFailing => "The quorum device gives no vote",
            _ => "The witness gives no vote",
        })
    }

    /// One line: the title, the cluster, and the explanation.
    #[must_use]
    pub fn summary(&self) -> String {
        format!("{}: {}: {}", self.title(), self.facts.status.cluster, self.explanation())
    }

    /// With quorum, the votes that provide it. Without quorum, the cause and what helps.
    #[must_use]
    pub fn reason(&self) -> String {
        match self.problems_with(ProblemCode::NoQuorum).next() {
            Some(problem) => format!("Cause: {}.", problem.text),
            None => format!("Quorum: {}", problems::why(&self.facts)),
        }
    }

    /// One line for monitoring: the health, the state of quorum, the absent nodes and the first
    /// problem. Scripts parse this text.
    #[must_use]
    pub fn line(&self) -> String {
        let ClusterState { status, nodes, .. } = self.facts.0;
        let members = nodes.iter().filter(|node| node.state == NodeState::Member).count();
        let reserve = match self.may_fail {
            0 => "no more node".to_owned(),
            1 => "one more node".to_owned(),
            more => format!("{more} more nodes"),
        };
        let quorum = if status.quorum.quorate {
            format!("quorum, {members} of {} nodes are here, {reserve} may fail", nodes.len())
        } else {
            format!("no quorum: {}", problems::why(&self.facts))
        };

        let absent = self.facts.absent_names();
        let mut parts = vec![quorum];
        if !absent.is_empty() {
            parts.push(format!("absent: {}", some(&absent)));
        }
        if let Some(problem) = self.troubles().next() {
            parts.push(problem.text.clone());
        }
        format!("{}: {}: {}", self.health.name().to_uppercase(), status.cluster, parts.join("; "))
    }
}
