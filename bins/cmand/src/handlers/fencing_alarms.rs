//! What the status says about fencing: what is open, and what would not work (FR-12).

use super::fencing::{guard_ms, name, open_fencing, sentence};
use crate::context::Context;
use cman_config::{Config, Fencing, GUARD_AGENT};
use cman_ipc::status::{GUARD_NOTE, LEVEL_NOTE, RESET_ALARM};
use cman_node::{FenceWork, NodeStatus, Status};
use cman_replicated::fencing::Mark;
use cman_types::FeatureLevel;

/// A fault of a large cluster may concern all members. Only the first ones are named.
const MEMBER_ALARMS_MAX: usize = 8;

const UNGUARDED: &str = "nothing resets this machine when it loses its quorum: start \
                         cman-guard.service, whose log says what is wrong";
const BOTH_ACT: &str = "two nodes that lose each other both act, because the cluster fences \
                        neither by itself; see cman-two-nodes(7)";

/// A sentence for each open fencing that the cluster works on, and for each missing protection.
pub(super) fn all(context: &Context, status: &Status, config: &Config) -> Vec<String> {
    let resets = context.health.guard.get().is_some_and(|guard| guard.resets);
    let mut alarms = Vec::from_iter(resets.then(|| RESET_ALARM.to_owned()));
    alarms.extend(open(context, status, config));
    alarms.extend(waits_for_other(status, config));
    alarms.extend(held_back(status, config));
    let in_force = context.configuration.state();
    let fencing = in_force.fencing();
    let needs_service = config.nodes.iter().any(|node| in_force.fences_automatically(node.id));
    let of_member = |node: &NodeStatus| {
        let needs_service = needs_service || fencing.is_unfenced_at_start(node.id);
        [
            survived(node, config),
            unguarded(node, status, config, fencing),
            service(node, config, needs_service),
        ]
    };
    let members =
        status.nodes.iter().filter(|node| node.member.is_some() && status.fencing.is_synced);
    alarms.extend(members.flat_map(of_member).flatten().take(MEMBER_ALARMS_MAX));
    alarms.extend((config.two_node && !config.survivor_acts).then(|| BOTH_ACT.to_owned()));
    alarms
}

/// The open fencings. The nodes that a part without quorum has lost are probably the healthy ones.
fn open(context: &Context, status: &Status, config: &Config) -> Vec<String> {
    let is_automatic = |node| context.configuration.state().fences_automatically(node);
    let open = status.nodes.iter().filter_map(|node| {
        let work = node.fencing_failure.as_ref().or(node.fencing.as_ref())?;
        let is_shown = *work != FenceWork::Requested || is_automatic(node.id);
        let mut text = is_shown.then(|| sentence(context, &open_fencing(node.id, work), config))?;
        if *work == FenceWork::Requested {
            text.push_str(&format!(
                ", which waits for post_join_delay after a join. If it is certainly off, run \
                 `cman fence confirm {}`",
                name(node.id, config)
            ));
        }
        Some(text)
    });
    if status.quorate || config.two_node {
        return open.collect();
    }
    let own = name(status.me.node, config);
    open.take(1).map(|_| format!("{own} is cut off; the others probably go on")).collect()
}

/// What keeps fenced services from starting until an operator acts (FR-16, FR-18).
fn held_back(status: &Status, config: &Config) -> impl Iterator<Item = String> {
    let former = status.former_machines.iter().map(|node| {
        format!(
            "the machine that was node {node} before may still run a fenced service, so none \
             starts. If it is certainly off, run `cman fence confirm --former {node}`"
        )
    });
    let disks = status.awaited_disks.iter().map(|node| {
        format!(
            "{} cannot write its state directory, so no fenced service starts here: repair its \
             disk, or run `systemctl stop cman` there",
            name(*node, config)
        )
    });
    former.chain(disks).take(MEMBER_ALARMS_MAX)
}

/// A guard that has stopped the programs leaves the machine running, which is no fault.
fn survived(node: &NodeStatus, config: &Config) -> Option<String> {
    let record = node.fenced.as_ref().filter(|_| node.presence.mark == Some(Mark::Survived))?;
    let (name, agent) = (name(node.id, config), String::from_utf8_lossy(&record.agent));
    (agent != GUARD_AGENT).then(|| {
        format!(
            "{name} was fenced by {agent}, but still runs: it has no storage, or its fence device \
             does not work. Restart {name}, or run `cman fence unfence {name}`"
        )
    })
}

fn unguarded(
    node: &NodeStatus,
    status: &Status,
    config: &Config,
    fencing: &Fencing,
) -> Option<String> {
    if guard_ms(node, config).is_some() {
        return None;
    }
    let name = name(node.id, config);
    let has_agent = fencing.devices(node.id).any(|device| device.agent() == GUARD_AGENT);
    if config.guard.is_none() {
        return has_agent
            .then(|| format!("{name} relies on a guard, but cluster.conf has no `<guard/>`"));
    }
    if node.presence.guard.is_some() {
        return Some(format!(
            "the guard of {name} does not follow the configuration in force, so no node relies on \
             it: see `journalctl -u cman-guard` there"
        ));
    }
    if node.id == status.me.node {
        return Some(UNGUARDED.to_owned());
    }
    // Pacemaker may use the guard of a node that has no method.
    let has_nothing_else = fencing.methods(node.id).is_empty() && !config.node(node.id)?.votes_only;
    (has_agent || has_nothing_else).then(|| {
        format!("{name} has no guard, so it cannot be fenced: start cman-guard.service there")
    })
}

fn service(node: &NodeStatus, config: &Config, is_needed: bool) -> Option<String> {
    let name = || name(node.id, config);
    match node.presence.service.as_deref() {
        None if is_needed => {
            Some(format!("{} fences no node: start cman-fence.service there", name()))
        }
        None | Some([]) => None,
        Some(problem) => {
            Some(format!("{} reports that {}", name(), String::from_utf8_lossy(problem)))
        }
    }
}

/// What one of two nodes waits for after it has started alone.
fn waits_for_other(status: &Status, config: &Config) -> Option<String> {
    let waits = config.two_node && status.waiting_for_all;
    let other = status.nodes.iter().find(|node| waits && node.member.is_none())?;
    let other = name(other.id, config);
    let command = if config.survivor_acts {
        format!("cman fence confirm {other}")
    } else {
        "cman quorum expect 1".to_owned()
    };
    Some(format!(
        "this node waits for {other}, which may act alone. If {other} is certainly off, run \
         `{command}`"
    ))
}

/// The advice to raise the feature level, where fenced services gain by it.
pub(super) fn level_note(config: &Config) -> Option<String> {
    let is_needed = config.services.iter().any(|service| service.fencing);
    (is_needed && config.feature_level < FeatureLevel::THIRD).then(|| LEVEL_NOTE.to_owned())
}

/// What the guard of this node does, and what it cannot do.
pub(super) fn guard_note(context: &Context, status: &Status, config: &Config) -> Option<String> {
    let device = config.guard.as_ref()?.watchdog.display();
    let own = status.nodes.iter().find(|node| node.id == status.me.node)?;
    let within = f64::from(guard_ms(own, config)?) / 1e3;
    let guard = context.health.guard.get();
    let driver = guard.as_ref().map_or("unknown driver", |guard| &guard.driver);
    let hung = if driver == "Software Watchdog" { " or its kernel hangs" } else { "" };
    let programs = match guard.as_ref().map(|guard| guard.programs.as_slice()) {
        None => String::new(),
        Some([]) => "; no protected program runs".to_owned(),
        Some(programs) => format!("; protected programs that run: {}", programs.join(", ")),
    };
    Some(format!(
        "{GUARD_NOTE} {device} ({driver}) within {within:.1} s without quorum, unless it is a \
         paused virtual machine{hung}{programs}"
    ))
}
