//! Collects what this daemon knows about the cluster and its own machine. [`cman_diagnosis`]
//! derives the status and the alarms from these observations.

use super::departure;
use crate::{configuration::cluster_keys::ENCRYPTION_IS_OFF, context::Context, engine::Snapshot};
use cman_config::Config;
use cman_diagnosis::announcement::AnnouncedProblem;
use cman_diagnosis::{Machine, Observations, alarms};
use cman_io::clock;
use cman_ipc::problems::{Problem, ProblemCode};
use cman_witness_log::Report;

/// Calls `judge` with everything that this daemon knows at the moment of the snapshot. The
/// configuration is locked meanwhile.
pub(crate) fn observe<T>(
    context: &Context,
    snapshot: &Snapshot,
    judge: impl FnOnce(&Observations<'_>) -> T,
) -> T {
    let Snapshot { at, status, service_holders, .. } = snapshot;
    let config = context.configuration.config();
    let health = &context.health;
    let machine = machine(context, snapshot, &config);
    // Each member requests the locks of the services that it may run. Note which requests are
    // missing, and since when.
    health.missing_requests.observe(&config, snapshot);

    let members = status.view.iter().flat_map(|view| view.nodes());
    // The witness is a tie-breaker on shared storage. Its program on each node stores a report as
    // the extra info of the quorum device.
    let witness_report = |node| {
        let id = &config.witness.as_ref()?.id;
        Some((node, Report::decode(&context.key_map.device_extra_info(node), id)?))
    };
    let nodes = status.nodes.iter().map(|node| node.id);
    let membership = |node: &_| context.events.membership_log().membership(*node);
    let fell_silent = |node: &_| membership(node).is_some_and(|last| last.ended_in_silence());

    let in_force = context.configuration.state();
    judge(&Observations {
        at: *at,
        // The time on the wall clock at the moment of the snapshot.
        wall: clock::wall().saturating_sub(clock::now().since(*at)),
        config: &config,
        fencing: in_force.fencing(),
        status,
        locks: &service_holders.listed,
        expected_requests: health.missing_requests.expected(),
        seen_nodes: nodes.clone().filter(|node| membership(node).is_some()).collect(),
        silent_nodes: nodes.filter(fell_silent).collect(),
        withdrawals: context.announcements.withdrawals(),
        announced: context.announcements.for_diagnosis(),
        witness_reports: members.filter_map(witness_report).collect(),
        fence_forecasts: health.fence_forecasts.get(),
        machine,
    })
}

/// The state of this machine, with all its problems.
fn machine(context: &Context, snapshot: &Snapshot, config: &Config) -> Machine {
    let health = &context.health;
    let at = snapshot.at;
    let address = context.startup.interface.address;
    let first_link = health.first_link(address, context.multicast_group(), snapshot);
    let local =
        hidden_problems(context, snapshot).into_iter().chain(health.alarms(at, &first_link));
    let mut problems: Vec<_> = local.map(|problem| problem.on(snapshot.status.me.node)).collect();
    problems.extend(context.events.job_alarms(config));
    if !config.encryption {
        problems.push(Problem::new(ProblemCode::EncryptionOff, ENCRYPTION_IS_OFF));
    }

    // An *overlap* is a time in which a service or program ran on two nodes.
    let overlap_log = context.overlaps.log();
    let mut overlaps = overlap_log.alarms(config);
    overlaps.extend(health.lock_conflicts.alarm(at, &overlap_log));
    Machine {
        overlaps,
        problems,
        is_resetting: health.guard.get().is_some_and(|guard| guard.resets),
        has_unproven_watchdog: health.guard.doubt().is_some(),
    }
}

/// The problems that other members see only if this node announces them.
fn hidden_problems(context: &Context, snapshot: &Snapshot) -> Vec<Problem> {
    let config = context.configuration.config();
    let failed_watchdog = context.health.failed_watchdog.lock().clone();

    let mut problems = context.health.machine_alarms(snapshot.at);
    problems
        .extend(failed_watchdog.and_then(|why| alarms::fencing::failed_watchdog(&why, &config)));
    problems.extend(context.health.guard.doubt().and_then(|why| {
        let in_force = context.configuration.state();
        let own = config.node(snapshot.status.me.node)?;
        alarms::fencing::unproven_watchdog(&why, own, in_force.fencing())
    }));
    problems.extend(context.health.past_lock_conflicts.alarm(snapshot.at, &context.overlaps.log()));
    problems.extend(departure::alarm(context, snapshot));
    problems.extend(context.configuration.alarm());
    problems.extend(context.configuration.overruled_alarm());
    problems.extend(alarms::votes::failing_device(&snapshot.status, &config));
    problems
}

/// The problems that this daemon announces to the other members (AN-02).
pub(crate) fn to_announce(context: &Context, snapshot: &Snapshot) -> Vec<AnnouncedProblem> {
    // A missing vote of the witness comes first, because an announcement has room for only a few
    // problems.
    let config = context.configuration.config();
    let vote = alarms::witness::missing_vote(&snapshot.status, &config);
    // After a power cut of all nodes, only this one knows which of its runs were lost.
    let mut lost_runs = context.events.job_alarms(&config);
    lost_runs.retain(|alarm| alarm.node == Some(snapshot.status.me.node));
    let problems = vote.into_iter().chain(hidden_problems(context, snapshot)).chain(lost_runs);
    problems.map(AnnouncedProblem::from).collect()
}
