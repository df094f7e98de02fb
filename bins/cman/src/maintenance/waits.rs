//! What other commands say about the waits that a long token causes (MT-06).

use super::POLL_INTERVAL;
use crate::{
    config::explain::timing,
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
    common.connect_if_responsive()?.diagnosis().ok()?
}

fn is_slow(diagnosis: &Diagnosis) -> bool {
    diagnosis.normal_in_ms > 0
        || diagnosis.maintenance.as_ref().is_some_and(|it| it.outage_ms.is_some())
}

fn present_wait(common: &Common) -> Option<Problem> {
    let diagnosis = diagnosis(common)?;
    let is_slow = is_slow(&diagnosis);
    diagnosis.problems.into_iter().find(|problem| match problem.code {
        ProblemCode::NodeLate | ProblemCode::VoteDelayed => true,
        ProblemCode::ViewChangeWaits => is_slow,
        _ => false,
    })
}

/// A caveat for printed failover times while the leases of a longer tolerance are still running.
pub(crate) fn earlier_times(common: &Common) -> Option<String> {
    let left = Duration::from_millis(diagnosis(common)?.normal_in_ms);
    (!left.is_zero()).then(|| slow_failover(left))
}

pub(super) fn slow_failover(left: Duration) -> String {
    format!("The earlier, longer timeouts still slow down a failover for {}.", Span(left))
}

/// The token without a maintenance.
pub(crate) fn usual_token(common: &Common) -> Result<Duration, Failure> {
    let mut daemon = common.connect_admin()?;
    if daemon.diagnosis()?.is_some_and(|it| it.maintenance.is_some()) {
        let config = cman_config::parse("cluster.conf", &daemon.configuration()?)?.config;
        return Ok(timing(&config).usual_token);
    }
    Ok(Duration::from_millis(daemon.status()?.promise.token_ms))
}

/// Returns whether `condition` holds in time. Each long wait is named once, and the `usual` time
/// begins anew after it.
pub(crate) fn until(
    common: &Common,
    usual: Deadline,
    tell: impl Fn(&str),
    mut condition: impl FnMut() -> Result<bool, Failure>,
) -> Result<bool, Failure> {
    let (length, mut deadline, mut named) = (usual.left(), usual, None);
    while !condition()? {
        if let Some(wait) = present_wait(common) {
            if named.replace(wait.code) != Some(wait.code) {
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

/// What an operator has to know who has just fenced the node with this name.
pub(crate) fn after_fencing(common: &Common, name: &str) -> Option<String> {
    let Diagnosis { problems, redundancy, .. } = diagnosis(common).filter(is_slow)?;
    let nodes = common.connect_admin().ok()?.nodes().ok()?.nodes;
    let id = nodes.iter().find(|it| it.name == name && redundancy.members.contains(&it.id))?.id;
    let late = problems.iter().find(|it| it.code == ProblemCode::NodeLate && it.node == Some(id));
    let why = late
        .map_or("the maintenance timeout has to expire first; see `cman status`", |it| &it.text);
    Some(format!("No node takes over yet: {why}."))
}
