//! The exceptions to what `cman maintenance begin` promises.

use super::{diagnosis, waits::slow_failover};
use crate::{
    config::{explain::timing, tolerance::pause_limits},
    locks::job_mark::LockNote,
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

/// The group of Pacemaker's controllers.
const PACEMAKER_GROUP: &str = "crmd";

const PACEMAKER: &str = "Pacemaker's monitors have their own time limits. To suspend them, run \
                         `pcs property set maintenance-mode=true`, and undo that afterwards.";
const ALONE: &str = "This node is the only member and does not need the network, so the timeouts \
                     are unchanged. Repeat the command if another node joins. Add --outage if \
                     this machine will be paused.";
const WITNESS: &str = "The members need the witness for their quorum, so its storage must stay \
                       reachable during the outage.";

/// A sentence for each limit that this cluster has during the maintenance.
pub(super) fn that_apply(
    daemon: &mut Connection,
    config: &Config,
    status: &MaintenanceStatus,
) -> Result<Vec<String>, Failure> {
    let mut limits = Vec::new();
    let diagnosis = diagnosis(daemon)?;
    let delayed = diagnosis.problems.iter().filter(|it| it.code == ProblemCode::VoteDelayed);
    limits.extend(delayed.map(|it| format!("Do not stop any node yet: {}.", it.text)));
    let earlier_leases = Duration::from_millis(diagnosis.normal_in_ms);
    if earlier_leases > timing(config).token {
        limits.push(slow_failover(earlier_leases));
    }
    if let Some(whole) = config.maintenance.as_ref().filter(|it| it.services == Covered::All) {
        limits.extend(whole.outage().is_none().then(|| ALONE.to_owned()));
        limits.extend(status.needs_witness.then(|| WITNESS.to_owned()));
    }
    let Some(outage) = status.outage_ms.map(Duration::from_millis) else { return Ok(limits) };
    let has_pacemaker = daemon.groups()?.iter().any(|it| it.group.to_string() == PACEMAKER_GROUP);
    let held = daemon.locks()?.into_iter().filter(|lock| lock.token.is_some());
    let jobs = held.filter(|lock| LockNote::of(lock).is_job).map(|it| it.terms.name.to_string());
    if diagnosis.redundancy.members.len() == 1 {
        let wait = Span(timing(config).lease);
        limits.push(format!("If this node restarts, it has no quorum for about {wait}."));
    }
    limits.extend(has_pacemaker.then(|| PACEMAKER.to_owned()));
    let jobs: Vec<_> = jobs.collect();
    let jobs =
        (!jobs.is_empty()).then(|| format!("its `cman run` jobs, currently {}", listed(&jobs)));
    limits.extend(pause_limits(config, jobs, outage));
    Ok(limits)
}
