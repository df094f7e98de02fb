//! Collects all problems of a cluster, as one node sees it, and words them for the operator.
//!
//! The daemon reports some problems itself, as *alarms*. The others are derived here from the state
//! of quorum, nodes and network paths, and in `service_problems.rs` from the state of services.
//! Each problem becomes a [`Finding`], which adds an *outlook*: whether it will end by itself.

use crate::{
    Facts, Finding,
    finding::promise,
    service_problems,
    words::{is_or_are, listed},
};
use cman_ipc::{
    NetworkPath, NodeStatus,
    problems::{Outlook, Problem, ProblemCode, confirm_off},
    status::{HoldDown, State},
};
use cman_types::NodeId;
use core::{cmp::Reverse, time::Duration};

/// A network path is a problem if it loses more than this share of its probes. With several links,
/// the daemon also avoids such a path.
const LOSS_PERCENT_MAX: u8 = 12;

/// All problems, the most urgent ones first.
pub(crate) fn all(facts: &Facts<'_>) -> Vec<Finding> {
    let mut problems = Vec::from_iter(no_quorum(facts));
    problems.extend(facts.absent().map(|node| Finding::new(absent(facts, node))));
    problems.extend(facts.diagnosis.problems.iter().cloned().map(Finding::new));

    // While a member does not respond, all paths to it fail. That is no fault of the network.
    let is_of_silent = |path: &Problem| path.node.is_some_and(|node| facts.is_silent(node));
    problems
        .extend(of_paths(facts).into_iter().filter(|path| !is_of_silent(path)).map(Finding::new));

    for service in &facts.services {
        problems.extend(service_problems::of_state(facts, service));
        problems.extend(service_problems::of_obstacles(facts, service));
    }

    // A node without quorum cannot judge the redundancy, and a single member cannot have any.
    if facts.status.quorum.quorate && facts.diagnosis.redundancy.members.len() > 1 {
        for service in &facts.services {
            problems.extend(service_problems::no_standby(facts, service));
        }
        problems.extend(not_fenceable(facts).map(Finding::new));
    }

    for finding in &mut problems {
        finding.log = service_problems::log(facts, finding);
    }

    // The order matters, because `cman check` shows only the first problem. Within a severity,
    // planned states come last. An unhealthy service comes first, because it is the only warning
    // that the users of the service notice.
    problems.sort_by_key(|problem| {
        let is_unhealthy_service = problem.code == ProblemCode::ServiceUnhealthy;
        (Reverse(problem.severity), problem.code.is_planned(), !is_unhealthy_service)
    });
    problems
}

/// Why this node has quorum or not, as a clause.
pub(crate) fn why<'a>(facts: &'a Facts<'_>) -> &'a str {
    if facts.waits_for_upgrade() {
        return "the nodes run incompatible releases of cman; upgrade the remaining nodes, and \
                restart cman there";
    }
    match (facts.status.quorum.why.as_str(), facts.status.state) {
        ("", State::Joining) => "this node is looking for the others",
        ("", _) => "no reason is known",
        (why, _) => why,
    }
}

fn no_quorum(facts: &Facts<'_>) -> Option<Finding> {
    if facts.status.quorum.quorate {
        return None;
    }
    let own = Some(facts.status.node);
    let outlook = facts.diagnosis.quorum_outlook;
    let without_advice = |text: String| {
        let problem = Problem::new(ProblemCode::NoQuorum, text).on(own);
        Finding::with_promise(problem.with_outlook(outlook), promise("Quorum will return", outlook))
    };

    // The other nodes are running, so `confirm-off` would be wrong.
    if facts.waits_for_upgrade() {
        let problem = Problem::new(ProblemCode::NoQuorum, why(facts)).on(own);
        return Some(Finding::new(problem));
    }

    // The usual advice is `confirm-off`, with which the operator declares that the absent nodes are
    // off. That does not help while this node is only waiting for a vote to count.
    let mut alarms = facts.diagnosis.problems.iter();
    let vote_delay =
        alarms.find(|alarm| alarm.code == ProblemCode::VoteDelayed && alarm.node == own);
    if let Some(delay) = vote_delay {
        return Some(without_advice(format!("{}; {}", why(facts), delay.text)));
    }

    // If the encryption keys differ, the absent nodes may well be running, and `confirm-off` would
    // cause a split brain.
    if facts.has_other_key() {
        let text = "the packets of another node are encrypted with a different key. If the key was \
                    replaced while a node was off, or restored from a backup, copy the key file of \
                    an up-to-date node to that machine, and restart cman there";
        return Some(Finding::new(Problem::new(ProblemCode::NoQuorum, text).on(own)));
    }

    let text = format!("{}{}", why(facts), describe_absent_nodes(facts));
    let absent = facts.absent_names();
    // The advice is also left out if no node is absent, or if quorum will return by itself. And a
    // node without a view, an agreed list of members, has just started, and has not had the time to
    // find the others.
    if absent.is_empty() || outlook.ends_by_itself() || facts.status.view.is_none() {
        return Some(without_advice(text));
    }

    let (them, they_are) = if absent.len() == 1 { ("it", "it is") } else { ("them", "they are") };
    let advice = format!(
        ". Start {them}, or repair the network. If that is impossible and {they_are} certainly \
         off, run"
    );
    let problem = Problem::new(ProblemCode::NoQuorum, text).on(own);
    Some(Finding::new(problem.advising(&advice, confirm_off(&absent))))
}

/// Sentences to append to a text, such as `. n2 is fenced. n3 and n4 are stopped`.
fn describe_absent_nodes(facts: &Facts<'_>) -> String {
    const FENCED: &str = "fenced";
    const STOPPED: &str = "stopped";
    const UNREACHABLE: &str = "unreachable, and may still be running";
    let state_of = |node: &NodeStatus| {
        if facts.diagnosis.fenced.contains(&node.id) {
            FENCED
        } else if facts.was_stopped(node) {
            STOPPED
        } else {
            UNREACHABLE
        }
    };

    let mut text = String::new();
    for state in [FENCED, STOPPED, UNREACHABLE] {
        let nodes = facts.absent().filter(|node| state_of(node) == state);
        let names: Vec<_> = nodes.map(|node| node.name.clone()).collect();
        if !names.is_empty() {
            text.push_str(&format!(". {} {} {state}", listed(&names), is_or_are(&names)));
        }
    }
    text
}

fn absent(facts: &Facts<'_>, node: &NodeStatus) -> Problem {
    let NodeStatus { id, name, .. } = node;
    // A node without quorum may itself be cut off, so it does not claim that another one is "down".
    let state = if facts.was_stopped(node) {
        "stopped"
    } else if facts.status.quorum.quorate {
        "down"
    } else {
        "unreachable"
    };
    Problem::new(ProblemCode::NodeAbsent, format!("{name} is {state}"))
        .on(*id)
        .with_command(format!("cman why {name}"))
}

/// The problems of the network paths from this node, and of nodes that may not rejoin yet.
fn of_paths(facts: &Facts<'_>) -> Vec<Problem> {
    let impaired_path = |node: NodeId, text: String| {
        Problem::new(ProblemCode::PathImpaired, text).on(node).advising("; see", "cman links")
    };

    let mut findings = Vec::new();
    for path in &facts.status.path_troubles {
        findings
            .push(impaired_path(path.node, format!("{}: {}", facts.name(path.node), path.text)));
    }
    for &NetworkPath { link, node, loss, up, .. } in &facts.paths {
        if up && loss > LOSS_PERCENT_MAX {
            let text = format!("link {link} loses {loss} % of the probes to {}", facts.name(node));
            findings.push(impaired_path(node, text));
        }
    }
    for delay in &facts.status.hold_downs {
        let text = rejoin_delay(delay, &facts.name(delay.node));
        let problem = Problem::new(ProblemCode::RejoinDelayed, text).on(delay.node);
        let outlook = Outlook::EndsWithin(Duration::from_millis(delay.left_ms));
        findings.push(problem.with_outlook(outlook));
    }
    findings
}

/// Why the node with this name does not become a member yet.
#[must_use]
pub fn rejoin_delay(delay: &HoldDown, name: &str) -> String {
    let seconds = delay.left_ms.div_ceil(1000);
    format!("the rejoin of {name} is delayed for another {seconds} s: {}", delay.why)
}

/// The members that would need fencing, and cannot be fenced automatically. They get one problem
/// together, because they mostly share the cause. A member whose watchdog program is missing is
/// left out, because it has an alarm of its own.
fn not_fenceable(facts: &Facts<'_>) -> Option<Problem> {
    let redundancy = &facts.diagnosis.redundancy;
    let nodes = redundancy.need_fencing.iter().copied().filter(|node| {
        !redundancy.fenceable.contains(node) && !facts.reports(ProblemCode::GuardMissing, *node)
    });
    let first = nodes.clone().next()?;
    let names = listed(&nodes.map(|node| facts.name(node)).collect::<Vec<_>>());
    let text =
        format!("the cluster cannot fence {names} by itself, so a failure there needs an operator");
    Some(
        Problem::new(ProblemCode::NotFenceable, text)
            .on(first)
            .advising("; see", "cman fence list"),
    )
}
