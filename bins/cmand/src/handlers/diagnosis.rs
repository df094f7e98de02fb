//! Collects the alarms of this node, and the facts on which the verdict of clients rests.

use super::{
    departure, fencing_alarms, long_waits::LongWaits, maintenance, quorum_device,
    status::milliseconds, voting, witness,
};
use crate::{
    announcements::AnnouncedProblem, configuration::cluster_keys::ENCRYPTION_IS_OFF,
    context::Context, engine::Snapshot,
};
use cman_config::Config;
use cman_io::clock;
use cman_ipc::{
    diagnosis::{Arbiter, Diagnosis},
    fencing::Standing,
    problems::{Problem, ProblemCode},
};
use cman_node::Status;
use cman_service::{
    drbd,
    reports::{self, Report},
    status::unhealthy_alarms,
    warnings,
};

/// A fault of a large cluster may concern all members. Only the first problems are listed.
const ANNOUNCED_MAX: usize = 16;

pub(super) fn diagnosis(context: &Context, snapshot: &Snapshot) -> Diagnosis {
    let (status, config) = (&snapshot.status, context.configuration.config());
    let mut problems = alarms(context, snapshot);
    let announced = context.announcements.problems(status.me.node, &config);
    let waits = LongWaits::of(context, status);
    let arbiter_works = !waits.delays_witness()
        && !problems.iter().chain(&announced).any(|it| it.code.concerns_arbiter());
    problems.extend(announced.into_iter().take(ANNOUNCED_MAX));
    let (in_force, locks) = (context.configuration.state(), &snapshot.service_holders.listed);
    let failed_starts = reports::all(locks).filter_map(|report| failed_start(report, &config));
    problems.extend(failed_starts.take(ANNOUNCED_MAX));
    let current_locks = cman_settings::current_locks(status, locks);
    problems.extend(unhealthy_alarms(&config, current_locks));
    problems.extend(warnings::alarms(&config, current_locks).into_iter().take(ANNOUNCED_MAX));
    // Without quorum, the other copy may be running the service in another part of the cluster.
    if status.quorate {
        problems.extend(drbd::alarms(&config, current_locks).into_iter().take(ANNOUNCED_MAX));
    }
    let failing_alerts = cman_alert::requests::alarms(&config, current_locks);
    problems.extend(failing_alerts.into_iter().take(ANNOUNCED_MAX));
    Diagnosis {
        problems,
        redundancy: waits.reduce(cman_settings::redundancy(
            &config,
            in_force.fencing(),
            status,
            locks,
            arbiter_works,
        )),
        arbiter: arbiter(status, &config, arbiter_works),
        fenced: status.fencing.with(Standing::Fenced).map(|it| it.node).collect(),
        drained: config.nodes.iter().filter(|node| node.drained).map(|node| node.id).collect(),
        maintenance: maintenance::status(context, status, &config),
        normal_in_ms: milliseconds(waits.normal_in()),
        last_outage: maintenance::last_outage(snapshot),
    }
}

/// A standby whose last start has failed would probably fail again in a failover (KP-17).
fn failed_start(report: Report<'_>, config: &Config) -> Option<Problem> {
    let why = report.failed_start()?;
    let name = report.service();
    let node = config.node(report.node())?;
    let text = format!("the last start of service {name} on {} has failed: {why}", node.name);
    let problem = Problem::new(ProblemCode::ServiceObstacle, text).on(node.id).of_service(name);
    Some(problem.advising("; after the repair, run", format!("cman service start {name}")))
}

fn arbiter(status: &Status, config: &Config, works: bool) -> Option<Arbiter> {
    let witness = config.witness.as_ref().map(|it| it.location.to_string());
    let exists = witness.is_some() || config.quorum_device.is_some() || status.device.is_some();
    let device = status.view_votes.device;
    let votes = status.view_votes.majorities.first().map_or(0, |it| it.device_votes(device));
    let is_ready = works && status.device.as_ref().is_some_and(|it| it.alive && !it.waiting);
    exists.then_some(Arbiter { witness, votes, is_ready })
}

/// The problems that this node sees. The line of `cman check` has only the first one.
pub(super) fn alarms(context: &Context, snapshot: &Snapshot) -> Vec<Problem> {
    let Snapshot { at, status, .. } = snapshot;
    let (health, config) = (&context.health, context.configuration.config());
    let address = context.startup.interface.address;
    let first_link = health.first_link(address, context.multicast_group(), snapshot);
    let local = of_machine(context, snapshot).into_iter().chain(health.alarms(*at, &first_link));
    let unencrypted = || Problem::new(ProblemCode::EncryptionOff, ENCRYPTION_IS_OFF);
    (health.lock_conflicts.alarm(*at).into_iter())
        .chain(voting::alarms(*at, status, &config))
        .chain(LongWaits::of(context, status).alarms(&config))
        .chain(local.map(|problem| problem.on(status.me.node)))
        .chain((!config.encryption).then(unencrypted))
        .chain(witness::alarms(context, status, &config))
        .chain(fencing_alarms::all(context, status, &config))
        .chain(maintenance::alarms(clock::wall(), status, &config))
        .collect()
}

/// The problems that other members see only if this node announces them.
fn of_machine(context: &Context, snapshot: &Snapshot) -> Vec<Problem> {
    let mut problems = context.health.machine_alarms(snapshot.at);
    problems.extend(fencing_alarms::failed_watchdog(context, &context.configuration.config()));
    problems.extend(departure::alarm(context, snapshot));
    problems.extend(context.configuration.alarm());
    problems.extend(context.configuration.overruled_alarm());
    problems.extend(quorum_device::alarm(&snapshot.status, &context.configuration.config()));
    problems
}

/// AN-02
pub(crate) fn to_announce(context: &Context, snapshot: &Snapshot) -> Vec<AnnouncedProblem> {
    of_machine(context, snapshot).into_iter().map(AnnouncedProblem::from).collect()
}
