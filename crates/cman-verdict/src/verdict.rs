//! How the cluster is, for people and for monitoring.

use crate::{
    Facts, Finding,
    losses::Loss,
    problems,
    words::{effect, is_or_are, listed, some},
};
use cman_ipc::{
    nodes::NodeState,
    problems::{ProblemCode, Severity},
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

    /// The word in JSON and in the line of `check`.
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
    /// How many more nodes may fail, whichever they are: the others then have quorum, fence them,
    /// and run each service.
    pub may_fail: usize,
    /// A smallest loss that the cluster would not survive.
    pub weak_point: Loss,
}

impl<'a> Verdict<'a> {
    /// Judges the cluster.
    #[must_use]
    pub fn of(facts: Facts<'a>) -> Self {
        let problems = problems::all(&facts);
        let health = match problems.first().map(|worst| worst.severity) {
            None => Health::Good,
            Some(Severity::Warning) => Health::Warning,
            Some(Severity::Critical) => Health::Critical,
        };
        let weak_point = Loss::smallest(&facts.diagnosis.redundancy);
        let is_in_doubt = problems.iter().any(|it| it.code == ProblemCode::NodeLate);
        let may_fail =
            if health == Health::Critical || is_in_doubt { 0 } else { weak_point.reserve() };
        Self { facts, health, problems, may_fail, weak_point }
    }

    fn with(&self, code: ProblemCode) -> impl Iterator<Item = &Finding> {
        self.problems.iter().filter(move |problem| problem.code == code)
    }

    /// The problems that are listed below the headline, which states the others in full.
    pub fn troubles(&self) -> impl Iterator<Item = &Finding> {
        let in_headline = [ProblemCode::NoQuorum, ProblemCode::NodeAbsent, ProblemCode::NodeSilent];
        self.problems.iter().filter(move |problem| !in_headline.contains(&problem.code))
    }

    /// How many of these no operator has planned.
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
            (Health::Warning, _) => "DEGRADED",
            (_, Some(ProblemCode::NoQuorum)) => "NO QUORUM",
            (_, Some(ProblemCode::Resetting)) => "RESETTING",
            (_, Some(ProblemCode::ServiceDown)) => "SERVICE DOWN",
            _ => "CRITICAL",
        }
    }

    /// The sentences that explain the title.
    #[must_use]
    pub fn explanation(&self) -> String {
        let Facts { status, nodes, .. } = self.facts;
        if !status.quorum.quorate {
            return self.without_quorum();
        }
        let absent = self.facts.absent_names();
        let late = self.with(ProblemCode::NodeLate).filter_map(|it| it.node);
        let late: Vec<_> = late.map(|node| self.facts.name(node)).collect();
        let nodes = match nodes.len() {
            _ if !late.is_empty() => {
                // A node that has just been removed may still be reported as late.
                let members = late.iter().filter(|name| !absent.contains(name));
                let silent: Vec<_> = members.chain(&absent).cloned().collect();
                format!("{} {} not responding", listed(&silent), is_or_are(&silent))
            }
            _ if !absent.is_empty() => {
                let states = self.facts.absent().map(|node| self.facts.absence(node));
                let state = states.reduce(|a, b| if a == b { a } else { "down" }).unwrap_or("down");
                format!("{} {} {state}", listed(&absent), is_or_are(&absent))
            }
            1 => format!("{} is up", status.node_name),
            2 => "Both nodes are up".to_owned(),
            all => format!("All {all} nodes are up"),
        };
        let down: Vec<_> =
            self.with(ProblemCode::ServiceDown).filter_map(|it| it.service.clone()).collect();
        if !down.is_empty() {
            let any_still_runs =
                self.facts.services.iter().any(|service| {
                    down.contains(&service.name) && self.facts.is_unhealthy(service)
                });
            let state = if any_still_runs { "not working" } else { "not running" };
            return format!("{} {} {state}. {nodes}.", listed(&down), is_or_are(&down));
        }
        if self.health == Health::Critical || !late.is_empty() {
            return format!("{nodes}.");
        }
        let problems = match self.unplanned_count() {
            count if count == 0 || !absent.is_empty() => String::new(),
            1 => ", but there is a problem".to_owned(),
            count => format!(", but there are {count} problems"),
        };
        format!(
            "{nodes}{problems}. {}.",
            self.reserve(if absent.is_empty() { "" } else { " more" })
        )
    }

    /// How many nodes may fail, or what the next failure stops.
    fn reserve(&self, more: &str) -> String {
        let (loss, name) = (&self.weak_point, |node| self.facts.name(node));
        match (self.may_fail, loss.nodes.iter().next()) {
            (0, _) if loss.ends_quorum => format!("One{more} failure stops the cluster"),
            (0, Some(node)) => format!("A failure of {} {}", name(node), effect(loss, name)),
            (0, None) => format!("No node is ready for {}", listed(&loss.stopped)),
            (1, _) => format!("One{more} node may fail"),
            (count, _) => format!("{count}{more} nodes may fail"),
        }
    }

    fn without_quorum(&self) -> String {
        let (own, absent) = (&self.facts.status.node_name, self.facts.absent_names());
        if absent.is_empty() {
            return format!("{own} cannot run services.");
        }
        if self.facts.has_other_key() {
            return format!(
                "{own} cannot run services, because another node uses a different key."
            );
        }
        if let Some(arbiter) = self.arbiter_failure() {
            let (nodes, are) = (listed(&absent), is_or_are(&absent));
            return format!("{arbiter}, and {nodes} {are} absent, so {own} cannot run services.");
        }
        if self.facts.absent().all(|node| self.facts.was_stopped(node)) {
            let (nodes, are) = (listed(&absent), is_or_are(&absent));
            return format!("{nodes} {are} stopped, so {own} cannot run services.");
        }
        let has_lost = self.facts.absent().any(|node| node.state != NodeState::NeverSeen);
        match (absent.len() + 1 == self.facts.nodes.len(), has_lost) {
            (true, true) => {
                format!("{own} is cut off from all other nodes, and cannot run services.")
            }
            (true, false) => format!("{own} has found no other node yet, and cannot run services."),
            (false, _) => format!("{own} cannot run services."),
        }
    }

    /// Why this node lacks the vote of the witness or the quorum device.
    fn arbiter_failure(&self) -> Option<&'static str> {
        let mut own = self.problems.iter().filter(|it| it.node == Some(self.facts.status.node));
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

    /// The votes that give this node its quorum; without quorum, why, and what helps.
    #[must_use]
    pub fn reason(&self) -> String {
        match self.with(ProblemCode::NoQuorum).next() {
            Some(problem) => format!("Cause: {}.", problem.text),
            None => format!("Quorum: {}", problems::why(&self.facts)),
        }
    }

    /// The state of quorum with the absent nodes and the first problem. Scripts read these words.
    #[must_use]
    pub fn line(&self) -> String {
        let Facts { status, nodes, .. } = self.facts;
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
        let absent = (!absent.is_empty()).then(|| format!("absent: {}", some(&absent)));
        let trouble = self.troubles().next().map(|problem| problem.text.clone());
        let parts: Vec<_> = [quorum].into_iter().chain(absent).chain(trouble).collect();
        format!("{}: {}: {}", self.health.name().to_uppercase(), status.cluster, parts.join("; "))
    }
}
