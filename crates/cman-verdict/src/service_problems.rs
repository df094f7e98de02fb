//! The problems that follow from the state of a service, worded for the operator.
//!
//! A service has a problem if it is not running well, if a node that should be able to take it over
//! has an *obstacle* that keeps it from doing so, or if it has no standby at all. Each problem
//! comes with an *outlook*, which says whether it will end by itself.

use crate::{
    Facts, Finding,
    finding::{promise, rounded_up, start_promise},
};
use cman_ipc::{
    copies::CopyState,
    problems::{Outlook, Problem, ProblemCode},
    services::{ServiceObstacle, ServiceState, ServiceStatus},
};
use cman_types::NodeId;

/// A problem with the text "service NAME WHAT: WHY".
fn problem(service: &ServiceStatus, code: ProblemCode, what: &str, why: &str) -> Problem {
    let name = &service.name;
    let colon = if why.is_empty() { "" } else { ": " };
    Problem::new(code, format!("service {name} {what}{colon}{why}"))
        .on(service.node)
        .of_service(name)
        .with_outlook(service.outlook)
        .with_command(format!("cman why {name}"))
}

/// The problem of a service that is not simply running or stopped.
pub(crate) fn of_state(facts: &Facts<'_>, service: &ServiceStatus) -> Option<Finding> {
    let place = service.node.map(|node| format!(" on {}", facts.name(node))).unwrap_or_default();
    let in_state =
        |code, state| problem(service, code, &format!("is {state}{place}"), &service.reason);

    // An outage is not over just because a node is trying again. So after a failure, a service that
    // is starting or stopping still counts as down (OU-06).
    let has_failed = facts.open_failure(service).is_some();
    let change_code =
        if has_failed { ProblemCode::ServiceDown } else { ProblemCode::ServiceChanging };

    let problem = match service.state {
        // The order of the arms for `Running` and `Stopped` matters. With an empty `reason`, there
        // is nothing to report. With a reason, a maintenance comes first. Outside of one, a stopped
        // service is no problem, and a running one is unhealthy (the last arm).
        ServiceState::Running | ServiceState::Stopped if service.reason.is_empty() => return None,
        ServiceState::Running | ServiceState::Stopped if facts.is_in_maintenance(service) => {
            let mut alarms = facts.diagnosis.problems.iter();
            let alarm = alarms.find(|alarm| alarm.code == ProblemCode::Maintenance);
            let outlook = alarm.map(|alarm| alarm.outlook).unwrap_or_default();
            let problem =
                in_state(ProblemCode::Maintenance, "in maintenance").with_outlook(outlook);
            // The service has a problem, which the operator's work may have caused. If the cause is
            // another, the operator must know that nothing repairs the service meanwhile.
            let ending = "cman will not restart or move it before the maintenance ends";
            return Some(Finding::with_promise(problem, Some(ending.to_owned())));
        }
        ServiceState::Unknown | ServiceState::Stopped => return None,
        ServiceState::Down | ServiceState::Waiting => {
            return Some(down(facts, service, in_state(ProblemCode::ServiceDown, "down")));
        }
        ServiceState::Interrupted => {
            return Some(down(facts, service, in_state(ProblemCode::ServiceDown, "interrupted")));
        }
        // A service that fails on one node after the other is starting for most of the time. So it
        // counts as down if it is starting while another node has an obstacle.
        ServiceState::Starting => match unintended_obstacles(service).next() {
            Some(obstacle) => {
                let what =
                    format!("is starting{place}, and cannot run on {}", facts.name(obstacle.node));
                problem(service, ProblemCode::ServiceDown, &what, &obstacle.text)
            }
            // The cause of the failure may well make this start fail too. So the closing sentence,
            // the *promise*, only announces another attempt, and not that the service will run.
            None if has_failed => {
                let ending = "If this start fails, cman will try again".to_owned();
                return Some(Finding::with_promise(
                    in_state(change_code, "starting"),
                    Some(ending),
                ));
            }
            None => in_state(change_code, "starting"),
        },
        ServiceState::Stopping => in_state(change_code, "stopping"),
        ServiceState::Running => in_state(ProblemCode::ServiceUnhealthy, "unhealthy"),
    };
    Some(Finding::new(problem))
}

/// Adds what happens next to the problem of a service that is down.
fn down(facts: &Facts<'_>, service: &ServiceStatus, mut problem: Problem) -> Finding {
    let outlook = service.outlook;
    // If no node has the service or would take it, the text says what could change that.
    if service.node.is_none() && service.standby.is_empty() && !outlook.ends_by_itself() {
        if let Some(node) = drained(facts, service) {
            problem = problem.advising("; run", format!("cman node resume {node}"));
        }
        let pauses = service.failures.iter().filter_map(|failure| failure.pause);
        if let Some(left) = pauses.map(|pause| pause.left).min() {
            problem.text.push_str(&format!(". cman will try again within {}", rounded_up(left)));
        }
    }

    let next_node = service.standby.first().map(|node| facts.name(*node));
    Finding::with_promise(problem, start_promise(next_node.as_deref(), outlook))
}

/// One problem for each member that should be able to take a service over, and is not.
pub(crate) fn of_obstacles(facts: &Facts<'_>, service: &ServiceStatus) -> Vec<Finding> {
    let finding = |obstacle: &ServiceObstacle| {
        let node = facts.name(obstacle.node);
        let what = format!("cannot run on {node}");
        let problem = problem(service, ProblemCode::ServiceObstacle, &what, &obstacle.text);
        let outlook = standby_outlook(service, obstacle.node);
        let promise = promise(&format!("{node} will be a standby again"), outlook);
        Finding::with_promise(problem.on(obstacle.node).with_outlook(outlook), promise)
    };

    // With DRBD, each node has its own copy of the data. An alarm about a node's copy already
    // explains its obstacle. But if the state of the copy is unknown, only the obstacle says why,
    // for example that DRBD cannot be brought up.
    let adds_information = |obstacle: &&ServiceObstacle| {
        !has_copy_alarm(facts, service, Some(obstacle.node))
            || service
                .copies
                .iter()
                .any(|copy| copy.node == obstacle.node && copy.state == CopyState::Unknown)
    };
    unintended_obstacles(service).filter(adds_information).map(finding).collect()
}

/// Whether there is an alarm about the service's DRBD copy on `node`, or with `None` on any node.
fn has_copy_alarm(facts: &Facts<'_>, service: &ServiceStatus, node: Option<NodeId>) -> bool {
    facts.diagnosis.problems.iter().any(|alarm| {
        matches!(alarm.code, ProblemCode::CopyOutOfDate | ProblemCode::CopyDiskFailed)
            && alarm.service.as_ref() == Some(&service.name)
            && node.is_none_or(|node| alarm.node == Some(node))
    })
}

/// The obstacles that the operator has not asked for. This is empty for a service that no node
/// holds, because the reason why it is down already names the obstacles that matter.
fn unintended_obstacles(service: &ServiceStatus) -> impl Iterator<Item = &ServiceObstacle> {
    service.obstacles.iter().filter(|obstacle| !obstacle.is_intended && service.node.is_some())
}

/// When a member with an obstacle will be a standby again. After a failure, a node pauses before it
/// offers to take the service again. If the service had run there, the node is a standby when that
/// pause is over. If it did not even start there, the cluster cannot count on the node (KP-17).
fn standby_outlook(service: &ServiceStatus, node: NodeId) -> Outlook {
    let failure = service.failures.iter().find(|failure| failure.node == node);
    match failure.and_then(|failure| failure.pause) {
        Some(pause) if pause.had_run => Outlook::EndsWithin(pause.left),
        _ => Outlook::NeedsAttention,
    }
}

/// The log lines of the failed systemd units that a problem is about.
pub(crate) fn log(facts: &Facts<'_>, problem: &Problem) -> Vec<(NodeId, String)> {
    let (ProblemCode::ServiceDown | ProblemCode::ServiceObstacle, Some(service)) =
        (problem.code, &problem.service)
    else {
        return Vec::new();
    };
    let named = facts.services.iter().filter(|other| other.name == *service);
    named
        .flat_map(|service| &service.failures)
        .filter(|failure| problem.node.is_none_or(|node| node == failure.node))
        .flat_map(|failure| failure.log.iter().map(|line| (failure.node, line.clone())))
        .collect()
}

/// The name of a member that is meant to run a service, but which an operator has drained of its
/// services.
fn drained(facts: &Facts<'_>, service: &ServiceStatus) -> Option<String> {
    let mut hindered = service.obstacles.iter().map(|obstacle| obstacle.node);
    hindered.find(|node| facts.diagnosis.drained.contains(node)).map(|node| facts.name(node))
}

/// The problem of a running service that no other node could take over, unless that is intended, or
/// an alarm about a DRBD copy already says so.
pub(crate) fn no_standby(facts: &Facts<'_>, service: &ServiceStatus) -> Option<Finding> {
    let ServiceStatus { name, state, .. } = service;
    let places = facts.diagnosis.redundancy.services.iter().find(|places| places.name == *name)?;
    let is_running = *state == ServiceState::Running || facts.is_unhealthy(service);
    // A pinned service is restricted to one node on purpose. The candidates include the node that
    // runs the service, so a second one is a standby.
    if !is_running || places.is_pinned || places.candidates.len() > 1 {
        return None;
    }
    if has_copy_alarm(facts, service, None) {
        return None;
    }
    // Right after a move, the former node needs a moment to offer itself again.
    if service.obstacles.iter().any(|obstacle| obstacle.is_passing) {
        let problem =
            problem(service, ProblemCode::ServiceChanging, "is waiting for its standby", "");
        return Some(Finding::new(problem.with_outlook(Outlook::Ends)));
    }

    let (lead, command) = match drained(facts, service) {
        Some(node) => (
            format!("{node} is drained; when it is ready, run"),
            format!("cman node resume {node}"),
        ),
        // Other nodes have offered to take the service over, yet are no candidates. So they could
        // not start it now, which happens while the start has to wait for fencing.
        None if !service.standby.is_empty() => {
            ("the other nodes are waiting for fencing; see".to_owned(), "cman log".to_owned())
        }
        None => ("no other member can run it; see".to_owned(), format!("cman service show {name}")),
    };

    // The problem ends as soon as any node is a standby again. `min` picks the best outlook.
    let obstacles = service.obstacles.iter();
    let outlook = obstacles.map(|obstacle| standby_outlook(service, obstacle.node)).min();
    let problem = Problem::new(ProblemCode::NoStandby, format!("service {name} has no standby: "));
    let problem = problem.on(service.node).of_service(name).advising(&lead, command);
    Some(Finding::new(problem.with_outlook(outlook.unwrap_or_default())))
}
