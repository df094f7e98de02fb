//! The alarms about services and alerts.
//!
//! The *keeper* is the program that runs the services of a node. The keepers, and the programs that
//! send alerts, publish their problems as requests in the cluster's lock table. So every node can
//! raise these alarms from its own copy of that table.

use crate::{Observations, current_locks};
use cman_config::Config;
use cman_ipc::problems::{Problem, ProblemCode};
use cman_service::{
    copies, details,
    reports::{self, Report},
    status::unhealthy_alarms,
};
use cman_verdict::alerts;

/// A fault of a large cluster may concern all members. Only the first alarms of a kind are listed.
const ALARMS_PER_KIND_MAX: usize = 16;

pub(crate) fn all(seen: &Observations<'_>) -> Vec<Problem> {
    let Observations { config, status, locks, .. } = *seen;
    let failed_starts = reports::all(locks).filter_map(|report| failed_start(report, config));
    let mut problems: Vec<_> = failed_starts.take(ALARMS_PER_KIND_MAX).collect();

    // While the members wait for a silent node, the table may be out of date. It then counts as
    // empty.
    let locks = current_locks(status, locks);
    problems.extend(unhealthy_alarms(config, locks));
    problems.extend(details::warning_alarms(config, locks).into_iter().take(ALARMS_PER_KIND_MAX));
    // Some services keep a copy of their data on each of two nodes. A node without quorum cannot
    // judge these copies, because the other node may be running the service in another partition.
    if status.quorate {
        problems.extend(copies::alarms(config, locks).into_iter().take(ALARMS_PER_KIND_MAX));
    }
    problems.extend(alerts::requests::alarms(config, locks).into_iter().take(ALARMS_PER_KIND_MAX));
    problems.extend(empty_commands(config).into_iter().take(ALARMS_PER_KIND_MAX));
    problems
}

/// The alarms about configured commands that do nothing, and therefore always succeed. Earlier
/// releases stored only the first line of a script, which usually is `#!/bin/sh`.
fn empty_commands(config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    if config.alert.as_ref().is_some_and(|alert| has_only_comments(&alert.command)) {
        let text = "the alert command is only a comment, so no alert is sent";
        let problem = Problem::new(ProblemCode::AlertFailing, text);
        problems.push(problem.advising("; replace it with", "cman alert set"));
    }

    for service in &config.services {
        let name = &service.name;
        let check = service.check.as_ref().and_then(|check| check.command.as_ref());
        let ready = service.ready.as_ref().map(|ready| &ready.command);
        for (option, command) in [("check", check), ("ready", ready)] {
            if command.is_some_and(|command| has_only_comments(command)) {
                let text = format!(
                    "the {option} command of {name} is only a comment, so it always passes"
                );
                let problem = Problem::new(ProblemCode::ServiceAtRisk, text).of_service(name);
                let repair = format!("cman service set {name} --{option}");
                problems.push(problem.advising("; replace it with", repair));
            }
        }
    }
    problems
}

fn has_only_comments(script: &str) -> bool {
    script.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'))
}

/// A standby whose last start has failed would probably fail again in a failover (KP-17).
fn failed_start(report: Report<'_>, config: &Config) -> Option<Problem> {
    let why = report.failed_start()?;
    let name = report.service();
    let node = config.node(report.node())?;
    let text = format!("the last start of service {name} on {} has failed: {why}", node.name);
    let problem = Problem::new(ProblemCode::ServiceObstacle, text).on(node.id).of_service(name);
    Some(problem.advising(
        "; only a start there can prove the repair, as with",
        format!("cman service move {name} {}", node.name),
    ))
}
