//! The problems that follow from the state of nodes, paths and services.

use crate::{
    Facts, Finding,
    finding::promise,
    service_problems,
    words::{is_or_are, listed},
};
use cman_ipc::{
    NetworkPath, NodeStatus,
    copies::CopyState,
    forecast::Outlook,
    problems::{Problem, ProblemCode, confirm_off},
    status::{HoldDown, State},
};
use core::{cmp::Reverse, time::Duration};

/// A path that loses more is a problem. With several links, the daemon avoids it, too.
const LOSS_PERCENT_MAX: u8 = 12;

/// These and the alarms of the daemon, the most urgent ones first.
pub(crate) fn all(facts: &Facts<'_>) -> Vec<Finding> {
    let mut problems = Vec::from_iter(no_quorum(facts));
    problems.extend(facts.absent().map(|node| Finding::lasting(absent(facts, node))));
    problems.extend(unresponsive(facts));
    problems.extend(facts.diagnosis.problems.iter().map(|alarm| of_alarm(facts, alarm)));
    // All paths to a late member fail, and nobody relays for it.
    if problems.iter().all(|problem| problem.code != ProblemCode::NodeLate) {
        problems.extend(of_paths(facts));
    }
    for service in facts.services {
        problems.extend(service_problems::of_state(facts, service));
        problems.extend(service_problems::of_obstacles(facts, service));
    }
    // Without quorum the others decide, and one node has no partner that could take over.
    if facts.status.quorum.quorate && facts.diagnosis.redundancy.members.len() > 1 {
        let services = facts.services.iter();
        problems
            .extend(services.filter_map(|service| service_problems::no_standby(facts, service)));
        problems.extend(not_fenceable(facts).map(Finding::lasting));
    }
    for finding in &mut problems {
        finding.log = service_problems::log(facts, finding);
    }
    // `check` shows only the first. Of all warnings, clients notice only an unhealthy service.
    problems.sort_by_key(|it| {
        (Reverse(it.severity), it.code.is_planned(), it.code != ProblemCode::ServiceUnhealthy)
    });
    problems
}

fn of_alarm(facts: &Facts<'_>, alarm: &Problem) -> Finding {
    // One node can have a copy that is catching up, and another service's copy that is not.
    let copy = alarm.service.as_ref().zip(alarm.node);
    let copy = copy.and_then(|(service, node)| service_problems::copy_state(facts, service, node));
    let is_catching_up =
        alarm.code == ProblemCode::CopyOutOfDate && copy == Some(CopyState::Resynchronizing);
    let outlook = if is_catching_up {
        Outlook::Ends
    } else {
        facts.forecast.of_alarm(alarm.code, alarm.node)
    };
    Finding::new(alarm.clone(), outlook)
}

/// Why this node has quorum or not, as a clause.
pub(crate) fn why<'a>(facts: &Facts<'a>) -> &'a str {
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
    let outlook = facts.forecast.quorum;
    let without_advice = |text: String| {
        let problem = Problem::new(ProblemCode::NoQuorum, text).on(own);
        Finding::with_promise(problem, outlook, promise("Quorum will return", outlook))
    };
    // `confirm-off` does not shorten this wait.
    let mut problems = facts.diagnosis.problems.iter();
    if let Some(wait) = problems.find(|it| it.code == ProblemCode::VoteDelayed && it.node == own) {
        return Some(without_advice(format!("{}; {}", why(facts), wait.text)));
    }
    // The absent nodes may well be running then, so `confirm-off` would cause a split brain.
    if facts.has_other_key() {
        let text = "the packets of another node are encrypted with a different key. If the key was \
                    replaced while a node was off, or restored from a backup, copy the key file of \
                    an up-to-date node to that machine, and restart cman there";
        return Some(Finding::lasting(Problem::new(ProblemCode::NoQuorum, text).on(own)));
    }
    let [fenced, stopped, unreachable] =
        ["fenced", "stopped", "unreachable, and may still be running"];
    let state_of = |node: &NodeStatus| match node {
        _ if facts.diagnosis.fenced.contains(&node.id) => fenced,
        _ if facts.was_stopped(node) => stopped,
        _ => unreachable,
    };
    let mut text = why(facts).to_owned();
    for state in [fenced, stopped, unreachable] {
        let those = facts.absent().filter(|node| state_of(node) == state);
        let names: Vec<_> = those.map(|node| node.name.clone()).collect();
        if !names.is_empty() {
            text.push_str(&format!(". {} {} {state}", listed(&names), is_or_are(&names)));
        }
    }
    let absent = facts.absent_names();
    // A node that has just started has not had the time to find the others.
    if absent.is_empty() || outlook.ends_by_itself() || facts.status.view.is_none() {
        return Some(without_advice(text));
    }
    let (them, they_are) = if absent.len() == 1 { ("it", "it is") } else { ("them", "they are") };
    let advice = format!(
        ". Start {them}, or repair the network. If that is impossible and {they_are} certainly \
         off, run"
    );
    let problem = Problem::new(ProblemCode::NoQuorum, text).on(own);
    Some(Finding::lasting(problem.advising(&advice, confirm_off(&absent))))
}

/// The members that are being removed. With a long token, the daemon has an alarm for them.
fn unresponsive(facts: &Facts<'_>) -> impl Iterator<Item = Finding> {
    let nodes = facts.forecast.unresponsive.iter().copied();
    nodes.filter(|node| !facts.reports(ProblemCode::NodeLate, *node)).map(|node| {
        let text = format!("{} is not responding, and is being evicted", facts.name(node));
        Finding::new(Problem::new(ProblemCode::NodeLate, text).on(node), Outlook::Ends)
    })
}

fn absent(facts: &Facts<'_>, node: &NodeStatus) -> Problem {
    let NodeStatus { id, name, .. } = node;
    let state = if facts.status.quorum.quorate || facts.was_stopped(node) {
        facts.absence(node)
    } else {
        "unreachable"
    };
    Problem::new(ProblemCode::NodeAbsent, format!("{name} is {state}"))
        .on(*id)
        .with_command(format!("cman why {name}"))
}

fn of_paths(facts: &Facts<'_>) -> Vec<Finding> {
    let broken = facts.status.path_troubles.iter();
    let broken = broken.map(|it| (it.node, format!("{}: {}", facts.name(it.node), it.text)));
    let lossy = facts.paths.iter().filter(|path| path.up && path.loss > LOSS_PERCENT_MAX);
    let lossy = lossy.map(|&NetworkPath { link, node, loss, .. }| {
        (node, format!("link {link} loses {loss} % of the probes to {}", facts.name(node)))
    });
    let impaired = broken.chain(lossy).map(|(node, text)| {
        Problem::new(ProblemCode::PathImpaired, text).on(node).advising("; see", "cman links")
    });
    let delayed = facts.status.hold_downs.iter().map(|held| {
        let text = rejoin_delay(held, &facts.name(held.node));
        let outlook = Outlook::EndsWithin(Duration::from_millis(held.left_ms));
        Finding::new(Problem::new(ProblemCode::RejoinDelayed, text).on(held.node), outlook)
    });
    impaired.map(Finding::lasting).chain(delayed).collect()
}

/// Why the node with this name does not become a member yet.
#[must_use]
pub fn rejoin_delay(held: &HoldDown, name: &str) -> String {
    let seconds = held.left_ms.div_ceil(1000);
    format!("the rejoin of {name} is delayed for another {seconds} s: {}", held.why)
}

/// One problem for all such members, because they mostly share the cause.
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
