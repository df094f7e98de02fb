//! Explains the long waits that a maintenance causes in other commands, so that they do not look
//! like a hang (MT-06).
//!
//! A maintenance can raise the *token timeout*, after which a silent node counts as dead, to many
//! minutes. The cluster then takes that long to remove a dead node, or to count a new vote.

use super::POLL_INTERVAL;
use crate::{
    config::failover_times::timing,
    ui::{Common, deadline::Deadline},
};
use cman_client::ipc::{
    diagnosis::Diagnosis,
    problems::{Problem, ProblemCode},
};
use cman_tool_support::Failure;
use cman_types::Span;
use core::time::Duration;

fn diagnosis(common: &Common) -> Option<Diagnosis> {
    common.connect_if_responsive()?.diagnosis().ok()
}

/// Whether longer timeouts than usual are in force, or still have an effect.
fn has_long_timeouts(diagnosis: &Diagnosis) -> bool {
    diagnosis.normal_in_ms > 0
        || diagnosis.maintenance.as_ref().is_some_and(|maintenance| maintenance.outage_ms.is_some())
}

/// What the cluster is waiting for at the moment, if that can take long.
fn present_wait(common: &Common) -> Option<Problem> {
    let diagnosis = diagnosis(common)?;
    let has_long_timeouts = has_long_timeouts(&diagnosis);
    diagnosis.problems.into_iter().find(|problem| match problem.code {
        // A member has been silent for unusually long, or a new vote does not count yet.
        ProblemCode::NodeLate | ProblemCode::VoteDelayed => true,
        // A change of the membership is slow only under long timeouts.
        ProblemCode::ViewChangeWaits => has_long_timeouts,
        _ => false,
    })
}

/// A caveat for printed failover times while earlier, longer timeouts still have an effect.
pub(crate) fn earlier_times(common: &Common) -> Option<String> {
    let left = Duration::from_millis(diagnosis(common)?.normal_in_ms);
    (!left.is_zero()).then(|| slow_failover(left))
}

pub(super) fn slow_failover(left: Duration) -> String {
    format!("The earlier, longer timeouts still slow down a failover for {}.", Span(left))
}

/// The token timeout that the cluster has when there is no maintenance.
pub(crate) fn usual_token(common: &Common) -> Result<Duration, Failure> {
    let mut daemon = common.connect_admin()?;
    if daemon.diagnosis()?.maintenance.is_some() {
        let config = cman_config::parse("cluster.conf", &daemon.configuration()?)?.config;
        return Ok(timing(&config).usual_token);
    }
    Ok(Duration::from_millis(daemon.status()?.promise.token_ms))
}

/// Waits until `condition` holds, and returns `false` if that takes too long.
///
/// `usual` is the deadline under normal timeouts. While the cluster itself is in a long wait,
/// `tell` reports that wait once, and the deadline keeps starting over.
pub(crate) fn until(
    common: &Common,
    usual: Deadline,
    tell: impl Fn(&str),
    mut condition: impl FnMut() -> Result<bool, Failure>,
) -> Result<bool, Failure> {
    let length = usual.left();
    let mut deadline = usual;
    let mut last_reported = None;

    while !condition()? {
        if let Some(wait) = present_wait(common) {
            if last_reported != Some(wait.code) {
                last_reported = Some(wait.code);
                tell(&format!("Waiting: {}.", wait.text));
            }
            deadline = Deadline::after(length);
        } else if deadline.has_passed() {
            return Ok(false);
        }
        deadline.sleep(POLL_INTERVAL);
    }
    Ok(true)
}

/// A note for an operator who has just fenced the node `name`. Under long timeouts, the node still
/// counts as a member for a while, so its services do not move yet.
pub(crate) fn after_fencing(common: &Common, name: &str) -> Option<String> {
    let Diagnosis { problems, redundancy, .. } = diagnosis(common).filter(has_long_timeouts)?;
    let nodes = common.connect_admin().ok()?.nodes().ok()?.nodes;
    let member =
        nodes.iter().find(|node| node.name == name && redundancy.members.contains(&node.id))?;

    let is_about_member = |problem: &&Problem| {
        problem.code == ProblemCode::NodeLate && problem.node == Some(member.id)
    };
    let why = match problems.iter().find(is_about_member) {
        Some(problem) => &problem.text,
        None => "the maintenance timeout has to expire first; see `cman status`",
    };
    Some(format!("No node takes over yet: {why}."))
}
