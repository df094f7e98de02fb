//! Takes this node out of the cluster when it keeps a service from running elsewhere (LK-16). That
//! is the case if it cannot stop the service. It is also the case if it cannot write its state
//! directory, because members have to record the start of a service with fencing on their disks.
//!
//! Several nodes may have such a reason at once, and quorum could be lost if all of them left. So
//! they take turns, which they coordinate through *notices* that all members see.
//! [`DepartureFacts`] decides on each step, and this module carries it out.

use super::shutdown;
use crate::{context::Context, engine::Snapshot};
use cman_config::Config;
use cman_diagnosis::LongWaits;
use cman_diagnosis::departure::{DepartureFacts, DepartureStep, Reason, is_in_question};
use cman_ipc::{
    corosync::{device_flag, device_key},
    paths::GUARDED_SERVICE_PREFIX,
    problems::Problem,
};
use cman_node::{Command, DepartureNotice};
use cman_types::NodeId;
use cman_witness_log::Report;
use std::{sync::Arc, time::Duration};
use tokio::{task::JoinHandle, time::sleep};

/// The pause after an attempt that the programs on this node have refused.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The values for `is_given` in [`set_notice`].
pub(super) const GIVE: bool = true;
const WITHDRAW: bool = false;

#[derive(Debug, Default)]
pub(crate) struct DepartureWatch {
    /// The task that carries out the latest step.
    step: Option<JoinHandle<()>>,
}

impl DepartureWatch {
    /// Begins the next step of a departure, if one is due.
    pub(crate) fn check(&mut self, context: &Arc<Context>, snapshot: &Snapshot) {
        publish_protected_work(context, snapshot);

        let is_busy = self.step.as_ref().is_some_and(|step| !step.is_finished());
        // A forced departure cannot be called off, so the node keeps its turn until it is gone.
        if is_busy || context.events.shutdown.is_forced() {
            return;
        }
        if let Some(step) = if_considering_departure(context, snapshot, |facts| facts.next_step()) {
            self.step = Some(tokio::spawn(take_step(Arc::clone(context), step)));
        }
    }
}

/// The alarm of a node that stays although it cannot stop a service. There is none once the node is
/// certain to leave.
pub(super) fn alarm(context: &Context, snapshot: &Snapshot) -> Option<Problem> {
    let alarm = if_considering_departure(context, snapshot, |facts| facts.alarm());
    if context.events.shutdown.is_forced() { None } else { alarm }
}

async fn take_step(context: Arc<Context>, step: DepartureStep) {
    match step {
        DepartureStep::AskForTurn => {
            set_notice(&context, DepartureNotice::WantsToLeave, GIVE).await
        }
        DepartureStep::GiveUpTurn => {
            set_notice(&context, DepartureNotice::WantsToLeave, WITHDRAW).await
        }
        DepartureStep::Leave(Reason::FailedStop(service)) => {
            tracing::warn!(
                "service {service} cannot be stopped, so this node is dropping out of the cluster \
                 in order to be fenced"
            );
            announce_reason(&context, Some(format!("it could not stop {service}"))).await;
            shutdown::drop_out(&context).await;
        }
        DepartureStep::Leave(Reason::StateDirectory) => {
            tracing::warn!(
                "a service cannot start on another node, because this node cannot write {}; it \
                 leaves the cluster until that directory works again",
                context.startup.state_dir
            );
            let reason =
                format!("it cannot write its state directory {}", context.startup.state_dir);
            announce_reason(&context, Some(reason)).await;
            shutdown::give_way(Arc::clone(&context)).await;
            // `give_way` marks a departure as forced when it begins. So if it is not marked now,
            // programs on this node have refused it.
            if !context.events.shutdown.is_forced() {
                announce_reason(&context, None).await;
                set_notice(&context, DepartureNotice::WantsToLeave, WITHDRAW).await;
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Tells the other nodes why this one leaves. They would otherwise assume that an operator stopped
/// it.
async fn announce_reason(context: &Context, reason: Option<String>) {
    let own = context.startup.own_node.id;
    context
        .announcements
        .announce(own, &context.engine, |announcement| announcement.withdrawal = reason)
        .await;
}

/// Tells the other nodes whether this one has *protected work*: lockspaces of the kernel's lock
/// manager (DLM), or programs for which the watchdog would reset the machine without quorum.
/// Another node whose shutdown would end the quorum waits until such work has stopped (LK-17).
fn publish_protected_work(context: &Arc<Context>, snapshot: &Snapshot) {
    // The guard is the program that operates the watchdog.
    let mut programs = context.health.guard.get().into_iter().flat_map(|guard| guard.programs);
    // Services are left out, because the other nodes can tell from the locks of the services where
    // they run.
    let has_work = !snapshot.lockspaces.is_empty()
        || programs.any(|program| !program.starts_with(GUARDED_SERVICE_PREFIX));
    let status = &snapshot.status;
    if has_work != status.departures.with_protected_work.contains(status.me.node) {
        let context = Arc::clone(context);
        tokio::spawn(async move {
            set_notice(&context, DepartureNotice::HasProtectedWork, has_work).await;
        });
    }
}

pub(super) async fn set_notice(context: &Context, notice: DepartureNotice, is_given: bool) {
    // A failure is ignored, because the next check finds the same step still due.
    let command = Command::SetDepartureNotice { notice, is_given };
    let _ignored = context.engine.run_command(command).await;
}

/// Calls `decide` with the present facts, unless this node has no reason to think about leaving.
fn if_considering_departure<T>(
    context: &Context,
    snapshot: &Snapshot,
    decide: impl FnOnce(&DepartureFacts<'_>) -> Option<T>,
) -> Option<T> {
    let config = context.configuration.config();
    if !is_in_question(&config, &snapshot.status, &snapshot.service_holders.listed) {
        return None;
    }
    with_facts(context, snapshot, decide)
}

/// Calls `decide` with the present facts. The configuration is locked meanwhile.
pub(super) fn with_facts<T>(
    context: &Context,
    snapshot: &Snapshot,
    decide: impl FnOnce(&DepartureFacts<'_>) -> T,
) -> T {
    let config = &context.configuration.config();
    let status = &snapshot.status;
    let locks = &snapshot.service_holders.listed;
    let waits = LongWaits::of(status, &context.announcements.for_diagnosis());
    let members = status.view.iter().flat_map(|view| view.nodes());
    let with_device_vote = members.filter(|node| has_device_vote(context, config, *node)).collect();

    let in_force = context.configuration.state();
    let fencing = in_force.fencing();
    decide(&DepartureFacts { config, fencing, status, locks, waits, with_device_vote })
}

/// Whether the member `node` could go on without this one, thanks to the vote of a quorum device (a
/// voter that is not a node). If that device is a *witness* on shared storage, its report on `node`
/// must also show no problem that prevents a takeover.
fn has_device_vote(context: &Context, config: &Config, node: NodeId) -> bool {
    let flags = context.key_map.number(&device_key::flags(node)).unwrap_or(0);
    let extra_info = context.key_map.device_extra_info(node);
    let report =
        config.witness.as_ref().and_then(|witness| Report::decode(&extra_info, &witness.id));
    let problem = report.and_then(|report| report.problem);
    flags & u64::from(device_flag::CAST_VOTE) != 0
        && !problem.is_some_and(|problem| problem.kind.prevents_takeover())
}
