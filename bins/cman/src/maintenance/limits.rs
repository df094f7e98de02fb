//! The exceptions to what `cman maintenance begin` promises.

use super::diagnosis;
use crate::{config::explain::timing, locks::job_mark::LockNote};
use cman_cli::Failure;
use cman_client::{
    Connection,
    ipc::{diagnosis::MaintenanceStatus, problems::ProblemCode},
};
use cman_config::{Config, Covered};
use cman_types::{Span, lock::STOP_TIME};
use cman_verdict::words::listed;
use core::time::Duration;

/// `WatchdogSec` of `cman.service`.
const DAEMON_WATCHDOG: Duration = Duration::from_secs(30);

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
    if earlier_leases > config.token_in_force() {
        let left = Span(earlier_leases);
        limits.push(format!("The earlier, longer timeouts still slow down a failover for {left}."));
    }
    if let Some(whole) = config.maintenance.as_ref().filter(|it| it.services == Covered::All) {
        limits.extend(whole.token.is_none().then(|| ALONE.to_owned()));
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
    limits.extend(of_freezes(config, &jobs.collect::<Vec<_>>(), outage));
    Ok(limits)
}

/// A snapshot may freeze the processes of a machine while its timers run on.
fn of_freezes(config: &Config, jobs: &[String], outage: Duration) -> Vec<String> {
    let unfenced = config.services.iter().filter(|it| it.unit().is_some() && !it.fencing);
    let unfenced: Vec<_> = unfenced.map(|service| service.name.clone()).collect();
    let ends = |what, names: &[String]| {
        (!names.is_empty()).then(|| (STOP_TIME, format!("{what} {}", listed(names))))
    };
    let limits = [
        ends("ends its `cman run` jobs, currently", jobs),
        // KP-13
        ends("stops its services, because there is no fencing for", &unfenced),
        config.guard.as_ref().map(|it| (it.timeout, "is reset by its watchdog".to_owned())),
        Some((DAEMON_WATCHDOG, "restarts its daemon".to_owned())),
    ];
    let shorter = limits.into_iter().flatten().filter(|(limit, _)| *limit < outage);
    shorter
        .map(|(limit, effect)| format!("If a machine is paused for {}, it {effect}.", Span(limit)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(elements: &str, jobs: &[String], outage_s: u64) -> Vec<String> {
        let text = format!(
            "<cluster name='a' config_version='1' feature_level='3'><clusternodes>\
             <clusternode name='n1' nodeid='1'/></clusternodes>{elements}</cluster>"
        );
        let config = cman_config::parse("", text.as_bytes()).unwrap().config;
        of_freezes(&config, jobs, Duration::from_secs(outage_s))
    }

    #[test]
    fn only_limits_below_the_outage_are_named() {
        assert_eq!(named("", &[], 30), [""; 0]);
        let all = "<guard/><services><service name='web' unit='nginx' fencing='off'/></services>";
        let sentences = named(all, &["backup".to_owned()], 31);
        let last_words: Vec<_> = sentences.iter().filter_map(|it| it.rsplit(' ').next()).collect();
        assert_eq!(last_words, ["backup.", "web.", "watchdog.", "daemon."]);
    }

    #[test]
    fn the_unit_has_the_time_that_is_named() {
        let unit = include_str!("../../../../packaging/cman.service");
        assert!(unit.contains(&format!("\nWatchdogSec={}\n", DAEMON_WATCHDOG.as_secs())));
    }
}
