//! The caveats that `cman maintenance begin` prints. The command promises that an outage of a
//! certain length does no harm, but some clusters have exceptions to that.

use super::waits::slow_failover;
use crate::{
    config::{failover_times::timing, tolerance::pause_limits},
    locks::job_mark::is_job,
};
use cman_client::{
    Connection,
    ipc::{diagnosis::MaintenanceStatus, problems::ProblemCode},
};
use cman_config::{Config, Covered};
use cman_tool_support::Failure;
use cman_types::Span;
use cman_verdict::words::listed;
use core::time::Duration;

/// The process group that Pacemaker's controllers join. If it exists, Pacemaker is running.
const PACEMAKER_GROUP: &str = "crmd";

const PACEMAKER: &str = "Pacemaker's monitors have their own time limits. To suspend them, run \
                         `pcs property set maintenance-mode=true`, and undo that afterwards.";
const ALONE: &str = "This node is the only member and does not need the network, so the timeouts \
                     are unchanged. Repeat the command if another node joins. Add --outage if \
                     this machine will be paused.";
const WITNESS: &str = "The members need the witness for their quorum, so its storage must stay \
                       reachable during the outage.";

/// Returns a sentence for each caveat that applies to this cluster.
pub(super) fn that_apply(
    daemon: &mut Connection,
    config: &Config,
    status: &MaintenanceStatus,
) -> Result<Vec<String>, Failure> {
    let mut limits = Vec::new();
    let diagnosis = daemon.diagnosis()?;
    for problem in &diagnosis.problems {
        if problem.code == ProblemCode::VoteDelayed {
            limits.push(format!("Do not stop any node yet: {}.", problem.text));
        }
    }

    // A node may act until its lease ends. An earlier maintenance may have granted leases that
    // outlast even the new `token` timeout, after which a silent node counts as dead.
    let earlier_leases = Duration::from_millis(diagnosis.normal_in_ms);
    if earlier_leases > timing(config).token {
        limits.push(slow_failover(earlier_leases));
    }

    if let Some(maintenance) = &config.maintenance
        && maintenance.services == Covered::All
    {
        // A maintenance of all services announces an outage by default. If it has none, that is
        // because this node is the only member.
        if maintenance.outage().is_none() {
            limits.push(ALONE.to_owned());
        }
        if status.needs_witness {
            limits.push(WITNESS.to_owned());
        }
    }

    // The remaining caveats apply only if an outage has been announced.
    let Some(outage) = status.outage_ms.map(Duration::from_millis) else { return Ok(limits) };
    if diagnosis.redundancy.members.len() == 1 {
        let wait = Span(timing(config).lease);
        limits.push(format!("If this node restarts, it has no quorum for about {wait}."));
    }
    if daemon.groups()?.iter().any(|entry| entry.group.to_string() == PACEMAKER_GROUP) {
        limits.push(PACEMAKER.to_owned());
    }
    limits.extend(pause_limits(config, describe_jobs(daemon)?, outage));
    Ok(limits)
}

/// Names the running `cman run` jobs, if there are any. Each of them holds a lock, so its request
/// has a token.
fn describe_jobs(daemon: &mut Connection) -> Result<Option<String>, Failure> {
    let held = daemon.locks()?.into_iter().filter(|lock| lock.token.is_some());
    let of_jobs = held.filter(is_job);
    let names: Vec<_> = of_jobs.map(|lock| lock.terms.name.to_string()).collect();
    if names.is_empty() {
        return Ok(None);
    }
    Ok(Some(format!("its `cman run` jobs, currently {}", listed(&names))))
}
