//! The alarms that follow from what the keepers and the senders of alerts have published.

use crate::{Observations, current_locks};
use cman_config::Config;
use cman_ipc::problems::{Problem, ProblemCode};
use cman_service::{
    drbd,
    reports::{self, Report},
    status::unhealthy_alarms,
    warnings,
};
use cman_verdict::alerts;

/// A fault of a large cluster may concern all members. Only the first alarms of a kind are listed.
const KIND_MAX: usize = 16;

pub(crate) fn all(seen: &Observations<'_>) -> Vec<Problem> {
    let Observations { config, status, locks, .. } = *seen;
    let failed_starts = reports::all(locks).filter_map(|report| failed_start(report, config));
    let mut problems: Vec<_> = failed_starts.take(KIND_MAX).collect();
    let locks = current_locks(status, locks);
    problems.extend(unhealthy_alarms(config, locks));
    problems.extend(warnings::alarms(config, locks).into_iter().take(KIND_MAX));
    // Without quorum, the other copy may be running the service in another part of the cluster.
    if status.quorate {
        problems.extend(drbd::alarms(config, locks).into_iter().take(KIND_MAX));
    }
    problems.extend(alerts::requests::alarms(config, locks).into_iter().take(KIND_MAX));
    problems.extend(idle_commands(config).take(KIND_MAX));
    problems
}

/// Earlier releases stored only the first line of a script, which always succeeds.
fn idle_commands(config: &Config) -> impl Iterator<Item = Problem> {
    let is_idle = |command: &str| {
        command.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'))
    };
    let of_alert = config.alert.iter().filter(move |alert| is_idle(&alert.command)).map(|_| {
        let text = "the alert command is only a comment, so no alert is sent";
        Problem::new(ProblemCode::AlertFailing, text)
            .advising("; replace it with", "cman alert set")
    });
    let commands = config.services.iter().flat_map(|service| {
        let check = service.check.as_ref().and_then(|check| check.command.as_ref());
        let ready = service.ready.as_ref().map(|ready| &ready.command);
        [("check", check), ("ready", ready)].map(|(option, text)| (&service.name, option, text))
    });
    let idle = commands.filter(move |(.., command)| command.is_some_and(|it| is_idle(it)));
    of_alert.chain(idle.map(|(name, option, _)| {
        let text = format!("the {option} command of {name} is only a comment, so it always passes");
        let problem = Problem::new(ProblemCode::ServiceAtRisk, text).of_service(name);
        problem.advising("; replace it with", format!("cman service set {name} --{option}"))
    }))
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
