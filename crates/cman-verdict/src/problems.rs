//! The problems that follow from the state of nodes, paths and services.

use crate::{
    Facts,
    words::{is_or_are, listed},
};
use cman_ipc::{
    NetworkPath, NodeStatus,
    problems::{Problem, ProblemCode, confirm_off},
    services::{ServiceState, ServiceStatus},
    status::{HoldDown, State},
};
use cman_types::text::one_line;
use core::cmp::Reverse;

/// A path that loses more is a problem. With several links, the daemon avoids it, too.
const LOSS_PERCENT_MAX: u8 = 12;

/// These and the alarms of the daemon, the most urgent ones first.
pub(crate) fn all(facts: &Facts<'_>) -> Vec<Problem> {
    let mut problems = Vec::from_iter(no_quorum(facts));
    problems.extend(facts.absent().map(|node| absent(facts, node)));
    problems.extend(facts.diagnosis.problems.iter().cloned());
    // All paths to a late member fail, and nobody relays for it.
    if problems.iter().all(|problem| problem.code != ProblemCode::NodeLate) {
        problems.extend(of_paths(facts));
    }
    problems.extend(facts.services.iter().flat_map(|service| of_service(facts, service)));
    // Without quorum the others decide, and one node has no partner that could take over.
    if facts.status.quorum.quorate && facts.diagnosis.redundancy.members.len() > 1 {
        problems.extend(facts.services.iter().filter_map(|service| no_standby(facts, service)));
        problems.extend(not_fenceable(facts));
    }
    // Programs may choose a part of a text.
    problems.iter_mut().for_each(|problem| problem.text = one_line(&problem.text));
    // `check` shows only the first. Of all warnings, clients notice only an unhealthy service.
    problems.sort_by_key(|it| {
        (Reverse(it.severity), it.code.is_planned(), it.code != ProblemCode::ServiceUnhealthy)
    });
    problems
}

/// Why this node has quorum or not, as a clause.
pub(crate) fn why<'a>(facts: &Facts<'a>) -> &'a str {
    match (facts.status.quorum.why.as_str(), facts.status.state) {
        ("", State::Joining) => "this node looks for the others",
        ("", _) => "no reason is known",
        (why, _) => why,
    }
}

fn no_quorum(facts: &Facts<'_>) -> Option<Problem> {
    if facts.status.quorum.quorate {
        return None;
    }
    // No declaration shortens this wait.
    let own = Some(facts.status.node);
    let mut problems = facts.diagnosis.problems.iter();
    if let Some(wait) = problems.find(|it| it.code == ProblemCode::VoteDelayed && it.node == own) {
        let text = format!("{}; {}", why(facts), wait.text);
        return Some(Problem::new(ProblemCode::NoQuorum, text).on(own));
    }
    let names = |is_fenced: bool| -> Vec<String> {
        let those =
            facts.absent().filter(|it| facts.diagnosis.fenced.contains(&it.id) == is_fenced);
        those.map(|node| node.name.clone()).collect()
    };
    let mut text = why(facts).to_owned();
    for (names, state) in
        [(names(true), "fenced"), (names(false), "unreachable, and may still be running")]
    {
        if !names.is_empty() {
            text.push_str(&format!(". {} {} {state}", listed(&names), is_or_are(&names)));
        }
    }
    let problem = Problem::new(ProblemCode::NoQuorum, text).on(facts.status.node);
    Some(match facts.absent_names().as_slice() {
        [] => problem,
        one @ [_] => problem.advising(". If it is certainly off, run", confirm_off(one)),
        all => problem.advising(". If they are certainly off, run", confirm_off(all)),
    })
}

fn absent(facts: &Facts<'_>, NodeStatus { id, name, .. }: &NodeStatus) -> Problem {
    let state = if facts.status.quorum.quorate { "down" } else { "unreachable" };
    Problem::new(ProblemCode::NodeAbsent, format!("{name} is {state}"))
        .on(*id)
        .with_command(format!("cman why {name}"))
}

fn of_paths(facts: &Facts<'_>) -> Vec<Problem> {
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
        Problem::new(ProblemCode::RejoinDelayed, rejoin_delay(held, &facts.name(held.node)))
            .on(held.node)
    });
    impaired.chain(delayed).collect()
}

/// Why the node with this name does not become a member yet.
#[must_use]
pub fn rejoin_delay(held: &HoldDown, name: &str) -> String {
    let seconds = held.left_ms.div_ceil(1000);
    format!("the rejoin of {name} is delayed for another {seconds} s: {}", held.why)
}

fn of_service(facts: &Facts<'_>, service: &ServiceStatus) -> Vec<Problem> {
    let problem = |code, node, what: String, why: &str| {
        let (name, colon) = (&service.name, if why.is_empty() { "" } else { ": " });
        Problem::new(code, format!("service {name} {what}{colon}{why}"))
            .on(node)
            .of_service(name)
            .with_command(format!("cman why {name}"))
    };
    let of_holder = |code, state: &str| {
        let what = service.node.map(|node| format!("is {state} on {}", facts.name(node)));
        problem(
            code,
            service.node,
            what.unwrap_or_else(|| "runs nowhere".to_owned()),
            &service.reason,
        )
    };
    // The reason of a service without a holder has the obstacles that matter.
    let unwanted = service.obstacles.iter().filter(|it| !it.is_intended && service.node.is_some());
    let own = match service.state {
        ServiceState::Running | ServiceState::Stopped if facts.is_left_alone(service) => {
            (!service.reason.is_empty()).then(|| of_holder(ProblemCode::Maintenance, "left alone"))
        }
        ServiceState::Unknown | ServiceState::Stopped => None,
        ServiceState::Down | ServiceState::Waiting => {
            let down = of_holder(ProblemCode::ServiceDown, "down");
            let lacks_node = service.node.is_none() && service.standby.is_empty();
            Some(match drained(facts, service).filter(|_| lacks_node) {
                Some(node) => down.advising("; run", format!("cman node resume {node}")),
                None => down,
            })
        }
        // A service that fails on one node after the other is starting for most of the time.
        ServiceState::Starting => Some(match unwanted.clone().next() {
            Some(failed) => {
                let what =
                    format!("has not started yet, and cannot run on {}", facts.name(failed.node));
                problem(ProblemCode::ServiceDown, service.node, what, &failed.text)
            }
            None => of_holder(ProblemCode::ServiceChanging, "starting"),
        }),
        ServiceState::Stopping => Some(of_holder(ProblemCode::ServiceChanging, "stopping")),
        ServiceState::Running => facts
            .is_unhealthy(service)
            .then(|| of_holder(ProblemCode::ServiceUnhealthy, "unhealthy")),
    };
    let obstacles = unwanted.map(|it| {
        let what = format!("cannot run on {}", facts.name(it.node));
        problem(ProblemCode::ServiceObstacle, Some(it.node), what, &it.text)
    });
    own.into_iter().chain(obstacles).collect()
}

/// The name of a member that is meant to run a service, and is drained.
fn drained(facts: &Facts<'_>, service: &ServiceStatus) -> Option<String> {
    let mut hindered = service.obstacles.iter().map(|it| it.node);
    hindered.find(|node| facts.diagnosis.drained.contains(node)).map(|node| facts.name(node))
}

fn no_standby(facts: &Facts<'_>, service: &ServiceStatus) -> Option<Problem> {
    let ServiceStatus { name, state, .. } = service;
    let places = facts.diagnosis.redundancy.services.iter().find(|it| it.name == *name)?;
    let is_running = *state == ServiceState::Running || facts.is_unhealthy(service);
    if !is_running || places.is_pinned || places.candidates.len() > 1 {
        return None;
    }
    let (lead, command) = match drained(facts, service) {
        Some(node) => (
            format!("{node} is drained; when it is ready, run"),
            format!("cman node resume {node}"),
        ),
        None if !service.standby.is_empty() => {
            ("the others wait for a fencing; see".to_owned(), "cman log".to_owned())
        }
        None => ("no other member can run it; see".to_owned(), format!("cman service show {name}")),
    };
    let problem = Problem::new(ProblemCode::NoStandby, format!("service {name} has no standby: "));
    Some(problem.on(service.node).of_service(name).advising(&lead, command))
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
