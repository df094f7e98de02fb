//! Returns what is known about the fencing of nodes.

use crate::{client_queue::error_replies::error_reply, context::Context, engine::FencingStep};
use cman_config::Config;
use cman_ipc::{
    ErrorCode, Reply,
    classic::{FenceStatus, FencingState, OpenFencing},
    event::{FencingChange, FencingEvent},
    nodes::Fenced,
    status::GUARD_NOTE,
};
use cman_node::{FenceRecord, FenceWork, NodeStatus, Status};
use cman_types::NodeId;
use std::fs;

const UNGUARDED: &str = "nothing resets this machine when it loses its quorum: start \
                         cman-guard.service, whose log says what is wrong";
const BOTH_ACT: &str = "two nodes that lose each other both act, because the cluster fences \
                        neither by itself; see cman-two-nodes(7)";

/// The reply to a request for the last fencing of a node.
pub(super) fn last_fencing(status: Status, node: NodeId) -> Reply {
    match status.nodes.into_iter().find(|found| found.id == node) {
        Some(found) => Reply::Fence(found.fenced.map(fence_status).unwrap_or_default()),
        None => {
            let text = format!("there is no node {node} in the configuration");
            error_reply(ErrorCode::NotFound, text, "see `cman_tool nodes`")
        }
    }
}

/// The nodes that have to be fenced.
pub(super) fn open_fencings(status: &Status) -> Vec<OpenFencing> {
    let open = |node: &NodeStatus| {
        let fencing = open_fencing(node.id, node.fencing.as_ref()?);
        let failure = node.fencing_failure.as_ref().map(|work| open_fencing(node.id, work).problem);
        Some(OpenFencing {
            guard_ms: node.guard_ms,
            problem: failure.unwrap_or_default(),
            ..fencing
        })
    };
    status.nodes.iter().filter_map(open).collect()
}

fn open_fencing(node: NodeId, work: &FenceWork) -> OpenFencing {
    let (state, by, problem) = match work {
        FenceWork::Requested => (FencingState::Requested, None, String::new()),
        FenceWork::Running { by, .. } => (FencingState::Running, Some(by.node), String::new()),
        FenceWork::Failed { by, problem } => {
            let problem = String::from_utf8_lossy(problem).into_owned();
            (FencingState::Failed, Some(*by), problem)
        }
    };
    OpenFencing { node, state, by, problem, guard_ms: None }
}

/// The event for clients. `None` if a node has to be fenced for which the configuration has no
/// method.
pub(crate) fn event(context: &Context, node: NodeId, step: FencingStep) -> Option<FencingEvent> {
    let config = context.configuration.config();
    let (change, text) = match step {
        FencingStep::Open(work) => {
            let open = open_fencing(node, &work);
            let change = match open.state {
                FencingState::Requested if !context.configuration.state().can_fence(node) => {
                    return None;
                }
                FencingState::Requested => FencingChange::Requested,
                FencingState::Running => FencingChange::Running,
                FencingState::Failed => FencingChange::Failed,
            };
            (change, sentence(&open, &config))
        }
        FencingStep::Done(record) => {
            let agent = String::from_utf8_lossy(&record.agent).into_owned();
            (FencingChange::Done, format!("{} was fenced by {agent}", name(node, &config)))
        }
    };
    Some(FencingEvent { node, change, text })
}

/// What the guard of this node does, and what it cannot do.
pub(crate) fn guard_note(status: &Status, config: &Config) -> Option<String> {
    let guard = config.guard.as_ref()?;
    let within = f64::from(own(status)?.guard_ms?) / 1e3;
    let device = guard.watchdog.file_name()?.to_str()?;
    let device = if device == "watchdog" { "watchdog0" } else { device };
    let driver = fs::read_to_string(format!("/sys/class/watchdog/{device}/identity"));
    let driver = driver.as_deref().map_or("unknown driver", str::trim);
    let hung = if driver == "Software Watchdog" { " or its kernel hangs" } else { "" };
    Some(format!(
        "{GUARD_NOTE} {} ({driver}) within {within:.1} s without quorum, unless it is a paused \
         virtual machine{hung}",
        guard.watchdog.display()
    ))
}

fn own(status: &Status) -> Option<&NodeStatus> {
    status.nodes.iter().find(|node| node.id == status.me.node)
}

/// A sentence for each open fencing that the cluster works on, and for each missing protection.
pub(crate) fn alarms(context: &Context, status: &Status, config: &Config) -> Vec<String> {
    let is_automatic = |node| context.configuration.state().fences_automatically(node);
    let open = status.nodes.iter().filter_map(|node| {
        let work = node.fencing_failure.as_ref().or(node.fencing.as_ref())?;
        let is_shown = *work != FenceWork::Requested || is_automatic(node.id);
        is_shown.then(|| sentence(&open_fencing(node.id, work), config))
    });
    let is_unguarded =
        own(status).is_some_and(|own| own.member.is_some() && own.guard_ms.is_none());
    let unguarded = (config.guard.is_some() && is_unguarded).then(|| UNGUARDED.to_owned());
    let both_act = (config.two_node && !config.survivor_acts).then(|| BOTH_ACT.to_owned());
    open.chain(waits_for_other(status, config)).chain(unguarded).chain(both_act).collect()
}

/// What one of two nodes waits for after it has started alone.
fn waits_for_other(status: &Status, config: &Config) -> Option<String> {
    let waits = config.two_node && status.waiting_for_all;
    let other = status.nodes.iter().find(|node| waits && node.member.is_none())?;
    let other = name(other.id, config);
    let command = if config.survivor_acts {
        format!("fence_node --ack {other}")
    } else {
        "cman_tool expected -e 1".to_owned()
    };
    Some(format!(
        "this node waits for {other}, which may act alone. If {other} is certainly off, run \
         `{command}`"
    ))
}

/// What happens to a node that has to be fenced.
fn sentence(open: &OpenFencing, config: &Config) -> String {
    let node = name(open.node, config);
    let by = open.by.map(|by| name(by, config)).unwrap_or_default();
    match open.state {
        FencingState::Requested => format!("{node} has to be fenced"),
        FencingState::Running => format!("{by} fences {node}, which was lost"),
        FencingState::Failed => format!(
            "{by} could not fence {node}: {}; its log says why. If {node} is certainly off, run \
             `fence_node --ack {node}`",
            open.problem
        ),
    }
}

fn name(node: NodeId, config: &Config) -> String {
    config.node(node).map_or_else(|| format!("node {node}"), |node| node.name.clone())
}

fn fence_status(record: FenceRecord) -> FenceStatus {
    let FenceRecord { at, agent, fenced, .. } = record;
    FenceStatus { at, fenced, agent: agent.to_vec() }
}

/// The fencing that tools show. `None` after the node went down again (FR-04).
pub(crate) fn shown_fencing(record: &FenceRecord) -> Option<Fenced> {
    let at = record.at.saturating_mul(1_000_000_000);
    let by = String::from_utf8_lossy(&record.agent).into_owned();
    record.fenced.then_some(Fenced { at, by })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    /// FR-04.
    #[test]
    fn fencing_before_the_last_failure_is_hidden() {
        let agent = Bytes::from_static(b"fence_apc\xff");
        let record = FenceRecord { at: 1_000_000_000, agent, fenced: true, while_up: false };
        let shown = shown_fencing(&record).unwrap();
        assert_eq!((shown.at, &*shown.by), (1_000_000_000_000_000_000, "fence_apc\u{fffd}"));
        let before = FenceRecord { fenced: false, ..record };
        assert_eq!(shown_fencing(&before), None);
        let status = fence_status(before);
        assert_eq!((status.at, status.fenced), (1_000_000_000, false), "but answered");
    }
}
