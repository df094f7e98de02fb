//! Finds out why a service has stopped working, and how long that went unnoticed (OU-02).
//!
//! The result goes into the record of the outage. It says whether the outage was planned or a
//! failure, and lets the record begin at the last sign of health. This node may itself have missed
//! the event, because it had no quorum or its daemon was not running. [`Sight`] tells these cases
//! apart.

use super::follower::Moment;
use crate::Observations;
use cman_ipc::{
    fencing::Standing,
    outages::{OutageKind, Sight},
    services::{ServiceState, ServiceStatus},
};
use cman_reports::{HolderState, PlannedStop, Reason};
use cman_service::{
    details::{self, Interruption},
    reports::{Holder, Report, Reports, Role},
};
use cman_types::NodeId;
use core::time::Duration;

#[derive(Debug)]
pub(super) struct Cause {
    pub(super) kind: OutageKind,
    /// A clause with the names of the nodes.
    pub(super) text: String,
    /// For how long the service had not been working when this became known.
    pub(super) unnoticed: Duration,
}

impl Cause {
    fn new(kind: OutageKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into(), unnoticed: Duration::ZERO }
    }

    fn failure(text: impl Into<String>, unnoticed: Duration) -> Self {
        Self { unnoticed, ..Self::new(OutageKind::Failure, text) }
    }

    fn planned(text: impl Into<String>, unnoticed: Duration) -> Self {
        Self { unnoticed, ..Self::new(OutageKind::Planned, text) }
    }

    fn of_planned_stop(stop: PlannedStop) -> Self {
        Self::new(OutageKind::Planned, stop.in_history())
    }

    fn crash(node: &str) -> Self {
        Self::new(OutageKind::Failure, format!("its program crashed on {node}"))
    }

    /// A crash is noticed at once, whereas a check has to fail several times.
    fn quick_restart(node: &str, unnoticed: Duration) -> Self {
        if unnoticed.is_zero() {
            return Self::crash(node);
        }
        Self::new(OutageKind::Failure, format!("its check failed on {node}"))
    }

    pub(super) fn quorum_loss() -> Self {
        Self::new(OutageKind::Failure, "a node failed, and quorum was lost")
    }

    pub(super) fn handed_over() -> Self {
        Self::of_planned_stop(PlannedStop::HandedOver)
    }

    pub(super) fn stopped(service: &ServiceStatus) -> Self {
        Self::new(OutageKind::Stopped, &service.reason)
    }
}

/// Why the service no longer works on `node`. `None` if that node has released the service, and has
/// not given a reason yet.
pub(super) fn of_interruption(
    moment: &Moment<'_>,
    service: &ServiceStatus,
    node: NodeId,
) -> Option<Cause> {
    let Observations { config, status, .. } = *moment.seen;
    let name = config.node_name(node);

    // For how long this node could not observe the services.
    let blind_for = match moment.sight {
        Sight::Direct => Duration::ZERO,
        _ => Duration::from_nanos(moment.now().saturating_sub(moment.observed_at)),
    };
    // This node keeps its quorum until its lease expires, even if it hears nothing. So another node
    // may have failed a whole lease before the gap began.
    let is_own_service = node == status.me.node;
    let unheard_for = if blind_for.is_zero() || is_own_service {
        blind_for
    } else {
        blind_for + status.timing.lease
    };

    let member = status.nodes.iter().find(|other| other.id == node && other.member.is_some());
    let standing = status.fencing.of(node).map(|fencing| fencing.standing);
    let has_left = member.map_or(standing == Some(Standing::Left), |member| member.leaving);

    // Several explanations may apply, and the first one wins.
    let cause = if service.state == ServiceState::Stopped {
        Cause::stopped(service)
    } else if moment.sight == Sight::AfterRestart {
        // This daemon assumes that all nodes were down. If some kept running, their record of the
        // outage will replace this guess. If `node` was fenced, it has failed, even though this
        // daemon was shut down cleanly.
        if moment.was_shut_down && standing != Some(Standing::Fenced) {
            Cause::planned("the whole cluster was shut down", blind_for)
        } else {
            Cause::failure("the whole cluster was down, as after a power cut", blind_for)
        }
    } else if let Some(why) = moment.seen.withdrawals.get(&node) {
        Cause::failure(format!("{name} left the cluster because {why}"), blind_for)
    } else if has_left {
        Cause::planned(format!("cman was stopped on {name}"), blind_for)
    } else if member.is_none() && moment.seen.silent_nodes.contains(node) {
        let unnoticed = detection_time(moment.seen).max(unheard_for);
        Cause::failure(format!("{name} stopped responding"), unnoticed)
    } else if member.is_none() {
        Cause::failure(format!("{name} dropped out of the cluster"), blind_for)
    } else if moment.sight == Sight::AfterQuorumLoss {
        Cause::failure("quorum was lost", unheard_for)
    } else if config.node(node).is_some_and(|node| node.drained) {
        Cause::new(OutageKind::Planned, format!("{name} was drained"))
    } else {
        on_healthy_member(moment.seen, service, node)?
    };
    Some(cause)
}

/// Why the service has stopped on `node`, although nothing has happened to that node itself.
fn on_healthy_member(
    seen: &Observations<'_>,
    service: &ServiceStatus,
    node: NodeId,
) -> Option<Cause> {
    let name = seen.config.node_name(node);
    let interruption = details::interruption(&service.name, node, seen.locks);
    let configured = seen.config.services.iter().find(|other| other.name == service.name);
    // The *steps* of a service are its systemd units, mounts and the like, but not its addresses.
    let has_program = configured.is_none_or(|configured| !configured.steps.is_empty());

    let unnoticed = match interruption {
        Some(Interruption::Failure { unnoticed }) => unnoticed,
        _ => Duration::ZERO,
    };

    let cause = match reported_by(seen, service, node) {
        Some(cause) => cause,
        // The node has released the service, and may report why in a moment.
        None if service.node != Some(node) => return None,
        // In the remaining cases, the service is already starting or running there again.
        None if interruption == Some(Interruption::Requested) => {
            Cause::new(OutageKind::Planned, format!("it was restarted or changed on {name}"))
        }
        // A service that is only an address cannot crash, so it has quickly moved away and back.
        None if interruption.is_none() && !has_program => Cause::handed_over(),
        None => Cause::quick_restart(&name, unnoticed),
    };
    Some(Cause { unnoticed, ..cause })
}

/// What has gone wrong on a node that was starting the service, if anything.
pub(super) fn of_failed_start(
    seen: &Observations<'_>,
    service: &ServiceStatus,
    node: NodeId,
) -> Option<Cause> {
    let name = seen.config.node_name(node);
    let is_gone = seen
        .status
        .fencing
        .of(node)
        .is_some_and(|fencing| matches!(fencing.standing, Standing::Lost | Standing::Fenced));
    if is_gone {
        return Some(Cause::new(
            OutageKind::Failure,
            format!("{name} failed while it was starting"),
        ));
    }

    let has_crashed = service.node == Some(node)
        && matches!(
            details::interruption(&service.name, node, seen.locks),
            Some(Interruption::Failure { .. })
        );
    let cause =
        reported_by(seen, service, node).or_else(|| has_crashed.then(|| Cause::crash(&name)));
    cause.filter(|cause| cause.kind == OutageKind::Failure)
}

/// Why a service is down and cannot start. `None` if it is not down, or only because operators have
/// stopped or drained all nodes that could run it.
pub(super) fn of_hindrance(service: &ServiceStatus) -> Option<Cause> {
    // Some node holds the service, is waiting to take it, or is kept from it by a fault.
    let is_unintended = service.node.is_some()
        || !service.standby.is_empty()
        || service.obstacles.iter().any(|obstacle| !obstacle.is_intended);
    (service.state == ServiceState::Down && is_unintended)
        .then(|| Cause::new(OutageKind::Failure, &service.reason))
}

/// Why the service does not run on `node`, according to that node.
fn reported_by(seen: &Observations<'_>, service: &ServiceStatus, node: NodeId) -> Option<Cause> {
    let text = if service.node == Some(node) && !service.reason.is_empty() {
        &service.reason
    } else {
        // The stop was too quick to be seen. After a failure the node backs off, and reports why.
        let obstacle = service.obstacles.iter().find(|obstacle| obstacle.node == node)?;
        if obstacle.is_intended {
            return None;
        }
        &obstacle.text
    };

    let reason = match Reports::of(&service.name, seen.locks).of_node(node).map(Report::role) {
        Some(Role::Holder(Holder { state: HolderState::Stopping(reason), .. }))
        | Some(Role::Obstacle(reason)) => Some(reason),
        _ => None,
    };
    Some(match reason {
        Some(Reason::Planned(stop)) => Cause::of_planned_stop(stop),
        _ => Cause::new(OutageKind::Failure, text),
    })
}

/// How long a node has been silent when the others remove it. Only the node that leads the members
/// measures that, so it is derived from the timeouts, which all members know.
fn detection_time(&Observations { config, status, .. }: &Observations<'_>) -> Duration {
    let members = status.nodes.iter().filter(|node| node.member.is_some());
    let votes: u32 = members.map(|node| node.votes).sum();
    let timing = cman_node_config::timing(config);
    // If the remaining members need the vote of the witness, a tie-breaker on shared storage, they
    // also have to wait for that vote. Otherwise they wait only for the timeout of a silent member.
    if config.voting_witness().is_some() && votes < status.needed {
        timing.view_by_witness(config.device_poll)
    } else {
        timing.token
    }
}
