//! The alarms about fencing: which lost nodes still have to be fenced, and which members could not
//! be fenced if they were lost (FR-12).
//!
//! A node is fenced either by a *fence device*, such as a power switch, or by its own *guard*. The
//! guard is a program that promises to stop the node's work after a loss of quorum, by a watchdog
//! reset if necessary. The *fence service* of a member is the program that fences other nodes. A
//! node that is fenced only at its storage keeps running, and has to be *unfenced* to get access
//! again.

use crate::{Observations, guard_ms};
use cman_config::{Config, Fencing, GUARD_AGENT, NodeConfig, ServiceConfig};
use cman_ipc::{
    classic::{FencingState, OpenFencing},
    fencing::FenceWait,
    problems::{Problem, ProblemCode, confirm_off},
    status::RESET_ALARM,
};
use cman_node::{FenceProgress, NodeStatus, Status};
use cman_replicated::fencing::Mark;
use cman_service::status::PendingFencing;
use cman_types::{NodeId, Span};
use std::time::Duration;

/// A fault of a large cluster may concern all members. Only the first ones are named.
const MEMBER_ALARMS_MAX: usize = 8;

const IF_OFF: &str = ". If it is certainly off, run";
const START_GUARD: &str = "systemctl start cman-guard";
const UNGUARDED: &str = "nothing resets this machine if it loses quorum: start \
                         cman-guard.service, and read its log if that fails";
const SPLIT_BRAIN_RISK: &str = "if the two nodes lose contact, both stay active (split brain), \
                                because automatic fencing is not set up; see cman-two-nodes(7)";

/// Returns an alarm for each fencing that is not complete, and for each missing protection.
pub(super) fn all(seen: &Observations<'_>) -> Vec<Problem> {
    let Observations { config, fencing, status, .. } = *seen;
    let mut alarms = Vec::new();
    if seen.machine.is_resetting {
        alarms.push(Problem::new(ProblemCode::Resetting, RESET_ALARM).on(status.me.node));
    }
    alarms.extend(open_fencing_alarms(seen));
    alarms.extend(waits_for_other(status, config));
    alarms.extend(blocked_starts(status, config));

    // This node learns about the guards and fence services of the others in the state transfer that
    // follows each change of the members.
    if status.fencing.is_synced {
        alarms.extend(member_alarms(seen));
    }

    if config.two_node && !config.survivor_acts {
        alarms.push(Problem::new(ProblemCode::PairUnfenced, SPLIT_BRAIN_RISK));
    }
    alarms.extend(unprotected_addresses(config, fencing));
    alarms
}

/// The alarms about members that could not be fenced, or could not fence others.
fn member_alarms(seen: &Observations<'_>) -> Vec<Problem> {
    let Observations { config, fencing, status, .. } = *seen;
    let has_automatic_fencing = config.nodes.iter().any(|node| is_automatic(fencing, node.id));
    // These nodes have an alarm of their own about their watchdog. Starting the guard would not
    // help there, so they must not get that advice as well.
    let mut with_useless_watchdog: Vec<NodeId> = seen
        .problems_of_others()
        .chain(seen.machine.problems.iter().cloned())
        .filter(|problem| {
            matches!(problem.code, ProblemCode::GuardMissing | ProblemCode::WatchdogUnproven)
        })
        .filter_map(|problem| problem.node)
        .collect();
    // That also holds if nothing relies on the watchdog of this node, so that it has no alarm.
    if seen.machine.has_unproven_watchdog {
        with_useless_watchdog.push(status.me.node);
    }

    let of_member = |node: &NodeStatus| {
        let mut alarms = Vec::new();
        alarms.extend(survived(node, config, fencing));
        if !with_useless_watchdog.contains(&node.id) {
            alarms.extend(unguarded(node, status, config, fencing));
        }
        // A node that is fenced at the storage needs its fence service to unfence it at each start.
        let needs_service = has_automatic_fencing || fencing.is_unfenced_at_start(node.id);
        alarms.extend(failing_fence_service(node, config, needs_service));
        let id = node.id;
        alarms.into_iter().map(move |alarm| alarm.on(id))
    };
    let members = status.nodes.iter().filter(|node| node.member.is_some());
    members.flat_map(of_member).take(MEMBER_ALARMS_MAX).collect()
}

/// Whether the cluster fences this node by itself when it is lost.
fn is_automatic(fencing: &Fencing, node: NodeId) -> bool {
    fencing.automatic.is_some() && !fencing.methods(node).is_empty()
}

/// In a pair that is fenced only at the storage, the loser of a split keeps running, and keeps its
/// IP addresses. Returns an alarm for each service that has such an address.
fn unprotected_addresses(config: &Config, fencing: &Fencing) -> Vec<Problem> {
    let fences_storage = config.nodes.iter().any(|node| fencing.is_unfenced_at_start(node.id));
    if !config.two_node || !fences_storage {
        return Vec::new();
    }

    let exposed =
        config.services.iter().filter(|service| service.enabled && service.ips().next().is_some());
    let alarm = |ServiceConfig { name, .. }: &ServiceConfig| {
        let text = format!(
            "service {name} is at risk: both nodes can have its address after a network split, \
             because fencing only cuts off their storage; add a power switch or a witness"
        );
        Problem::new(ProblemCode::ServiceAtRisk, text).of_service(name)
    };
    exposed.take(MEMBER_ALARMS_MAX).map(alarm).collect()
}

/// The alarm of a node whose watchdog has failed its last test. Its guard then does not promise to
/// stop the node (FR-21). `None` if the cluster uses no guard.
#[must_use]
pub fn failed_watchdog(failure: &str, config: &Config) -> Option<Problem> {
    config.guard.as_ref()?;
    let text = format!(
        "the watchdog has failed its test, so it does not count as fencing ({failure}); repair it, \
         and repeat `cman fence watchdog --test`"
    );
    Some(Problem::new(ProblemCode::GuardMissing, text).with_command("cman-guard --test-result"))
}

/// The alarm of a node whose watchdog does not count as fencing for lack of evidence (FR-21).
/// `None` if nothing relies on it.
#[must_use]
pub fn unproven_watchdog(why: &str, node: &NodeConfig, fencing: &Fencing) -> Option<Problem> {
    let text = format!("the watchdog does not count as fencing, because {why}");
    fencing.relies_on_guard(node).then(|| Problem::new(ProblemCode::WatchdogUnproven, text))
}

/// The alarms about the nodes that still have to be fenced. A node without quorum reports only that
/// it is cut off, except in a `two_node` cluster.
fn open_fencing_alarms(seen: &Observations<'_>) -> Vec<Problem> {
    let Observations { config, status, .. } = *seen;
    let pending = seen.pending_fencings(&seen.silent_members(&seen.long_waits()));
    let mut alarms = status
        .nodes
        .iter()
        .filter_map(|node| open_fencing_alarm(seen, node, pending.get(&node.id)));
    if status.quorate || config.two_node {
        return alarms.collect();
    }
    if alarms.next().is_none() {
        return Vec::new();
    }
    // This node has no quorum. The nodes that it has lost are probably the healthy ones, so nobody
    // should be advised to switch them off.
    let own = status.me.node;
    let name = config.node_name(own);
    let text = format!("{name} is cut off, and cannot tell whether other nodes are still working");
    vec![Problem::new(ProblemCode::FencingOpen, text).on(own)]
}

/// The alarm about one node. `pending` is set if its fencing should succeed without an operator.
fn open_fencing_alarm(
    seen: &Observations<'_>,
    node: &NodeStatus,
    pending: Option<&PendingFencing>,
) -> Option<Problem> {
    let Observations { config, fencing, .. } = *seen;
    // `fencing_failure` is the last attempt that has failed. It is shown even while the next one is
    // running, unless that one is expected to succeed.
    let progress = match &node.fencing_failure {
        Some(failure) if pending.is_none() => failure,
        _ => node.fencing.as_ref()?,
    };
    // cman does not fence this node by itself, so an open request alone raises no alarm.
    if *progress == FenceProgress::Requested && !is_automatic(fencing, node.id) {
        return None;
    }

    let was_seen = seen.seen_nodes.contains(node.id);
    let mut text = sentence(&open_fencing(node.id, progress), was_seen, config);
    let command = confirm_off(&[config.node_name(node.id)]);
    let problem = match (progress, pending) {
        (FenceProgress::Failed { .. }, _) => {
            Problem::new(ProblemCode::FencingFailed, text).with_command(command)
        }
        (_, Some(pending)) => {
            if let Some(FenceWait::Join { left_ms }) = pending.wait {
                let left = Span(Duration::from_secs(left_ms.div_ceil(1000)));
                text.push_str(&format!("; it has {left} left to rejoin"));
            }
            Problem::new(ProblemCode::FencingOpen, text)
        }
        (_, None) => Problem::new(ProblemCode::FencingOpen, text).advising(IF_OFF, command),
    };
    Some(problem.on(node.id))
}

/// The alarms about two situations in which no service with fencing can start until an operator
/// acts: a machine that was replaced or removed may still be running (FR-16), or a member cannot
/// store the state of fencing on its disk (FR-18).
fn blocked_starts(status: &Status, config: &Config) -> impl Iterator<Item = Problem> {
    let former = status.former_machines.iter().map(|node| {
        let text = format!(
            "the machine that used to have node id {node} may still be running a service, so no \
             service that needs fencing can start"
        );
        Problem::new(ProblemCode::FormerMachine, text)
            .advising(IF_OFF, format!("cman node confirm-off --former {node}"))
    });

    // While a member is silent, acknowledgements are missing anyway. So they indicate a broken disk
    // only if all members respond.
    let do_all_respond = status.quorate
        && status.patience.late.is_empty()
        && status.patience.unresponsive.is_empty();
    let awaited: &[NodeId] = if do_all_respond { &status.awaited_disks } else { &[] };
    let disks = awaited.iter().map(|node| {
        let text = format!(
            "{} cannot write its state directory, so services that need fencing cannot start \
             here: repair its disk, or run `systemctl stop cman` there",
            config.node_name(*node)
        );
        Problem::new(ProblemCode::DiskAwaited, text).on(*node)
    });
    former.chain(disks).take(MEMBER_ALARMS_MAX)
}

/// The alarm about a member that is still running after it was fenced.
fn survived(node: &NodeStatus, config: &Config, fencing: &Fencing) -> Option<Problem> {
    if node.presence.mark != Some(Mark::Survived) {
        return None;
    }
    let name = config.node_name(node.id);
    let text = match node.fenced.as_ref().map(|record| String::from_utf8_lossy(&record.agent)) {
        Some(agent) if crate::has_useless_device(node, fencing) => {
            let text = format!(
                "{name} was fenced by {agent}, but still runs: its fence device does not work"
            );
            let problem = Problem::new(ProblemCode::FencingSurvived, text);
            return Some(
                problem.advising(". Repair it, and try", format!("cman fence now {name}")),
            );
        }
        // A guard that has stopped the programs leaves the machine running, which is not a fault.
        Some(agent) if agent == GUARD_AGENT => return None,
        Some(agent) => format!(
            "{name} was fenced by {agent}, but still runs: it has no storage, or its fence device \
             does not work. Restart {name}"
        ),
        None => {
            format!(
                "{name} returned after an attempt to fence it, and may have no storage. \
                 Restart {name}"
            )
        }
    };
    let problem = Problem::new(ProblemCode::FencingSurvived, text);
    Some(problem.advising(", or on that node run", format!("cman fence unfence {name}")))
}

/// The alarm about a member that should have a working guard, and does not.
fn unguarded(
    node: &NodeStatus,
    status: &Status,
    config: &Config,
    fencing: &Fencing,
) -> Option<Problem> {
    // The guard of this node has made a promise that counts.
    if guard_ms(node, config).is_some() {
        return None;
    }
    let name = config.node_name(node.id);
    let problem =
        |text: String, command| Problem::new(ProblemCode::GuardMissing, text).with_command(command);

    let is_fenced_by_guard = fencing.devices(node.id).any(|device| device.agent() == GUARD_AGENT);
    if config.guard.is_none() {
        let text = format!("{name} relies on a guard, but cluster.conf has no `<guard/>`");
        return is_fenced_by_guard.then(|| problem(text, "cman fence watchdog"));
    }

    // A guard is running there, but its promise does not count.
    if node.presence.guard.is_some() {
        let text = format!(
            "the guard of {name} is not using the current configuration, so it does not count \
             as fencing: see `journalctl -u cman-guard` there"
        );
        return Some(problem(text, "journalctl -u cman-guard"));
    }

    if node.id == status.me.node {
        return Some(problem(UNGUARDED.to_owned(), START_GUARD));
    }

    let is_needed = fencing.relies_on_guard(config.node(node.id)?);
    let text =
        format!("{name} has no guard, so it cannot be fenced: start cman-guard.service there");
    is_needed.then(|| problem(text, START_GUARD))
}

/// The alarm about a member whose fence service is missing, or reports a problem.
fn failing_fence_service(node: &NodeStatus, config: &Config, is_needed: bool) -> Option<Problem> {
    let name = || config.node_name(node.id);
    // The value is `None` if the fence service is not running, and empty if it has no problem.
    let (text, command) = match node.presence.service.as_deref() {
        None if is_needed => (
            format!("{} cannot fence other nodes: start cman-fence.service there", name()),
            "systemctl start cman-fence",
        ),
        None | Some([]) => return None,
        Some(problem) => (
            format!("{} reports that {}", name(), String::from_utf8_lossy(problem)),
            "journalctl -u cman-fence",
        ),
    };
    Some(Problem::new(ProblemCode::FencerFailing, text).with_command(command))
}

/// One node of a pair that has started alone has no quorum until it has seen its partner. Returns
/// the alarm about this wait.
fn waits_for_other(status: &Status, config: &Config) -> Option<Problem> {
    if !config.two_node || !status.waiting_for_all {
        return None;
    }
    let id = status.nodes.iter().find(|node| node.member.is_none())?.id;
    let other = config.node_name(id);
    let text = format!(
        "this node is waiting for {other}, which may be running alone. Start {other}, or if it is \
         certainly off"
    );
    Some(
        Problem::new(ProblemCode::WaitsForPartner, text)
            .on(id)
            .advising(", run", confirm_off(&[other])),
    )
}

/// The progress of a fencing, as clients get it.
#[must_use]
pub fn open_fencing(node: NodeId, work: &FenceProgress) -> OpenFencing {
    let (state, by, problem) = match work {
        FenceProgress::Requested => (FencingState::Requested, None, String::new()),
        FenceProgress::Running { by, .. } => (FencingState::Running, Some(by.node), String::new()),
        FenceProgress::Failed { by, problem } => {
            let problem = String::from_utf8_lossy(problem).into_owned();
            (FencingState::Failed, Some(*by), problem)
        }
    };
    OpenFencing { node, state, by, problem, guard_ms: None }
}

/// Describes the state of a fencing for operators. `was_seen` tells whether the node has been a
/// member since this daemon started.
#[must_use]
pub fn sentence(open: &OpenFencing, was_seen: bool, config: &Config) -> String {
    let node = config.node_name(open.node);
    let by = open.by.map(|by| config.node_name(by)).unwrap_or_default();
    // The history may show an earlier fencing, so explain why that one is not enough.
    let cause =
        if was_seen { "" } else { ", because it may have been running while this node was down" };
    match open.state {
        FencingState::Requested => format!("{node} has to be fenced{cause}"),
        FencingState::Running => format!("{by} is fencing {node}{cause}"),
        FencingState::Failed => format!(
            "{by} could not fence {node}: {}. Repair the fencing, or switch {node} off and then \
             run `cman node confirm-off {node}`",
            open.problem
        ),
    }
}
