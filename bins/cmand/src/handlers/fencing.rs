//! Returns what is known about the fencing of nodes.

pub(super) use crate::configuration::node_name as name;
use crate::{client_queue::error_replies::error_reply, context::Context, engine::FencingStep};
use cman_config::Config;
use cman_ipc::{
    ErrorCode, Reply,
    classic::{FenceStatus, FencingState, OpenFencing},
    event::{FencingChange, FencingEvent},
    fencing::{CheckResult, FencingStatus, Standing},
    nodes::Fenced,
};
use cman_node::{FenceProgress, FenceRecord, NodeStatus, Status};
use cman_settings::guard_ms;
use cman_types::NodeId;

/// The reason for a loss if only the daemon of the node has ended.
const DAEMON_ENDED: &str = "ended";

/// The reply to a request for the last fencing of a node.
pub(super) fn last_fencing(config: &Config, node: NodeId, record: Option<FenceRecord>) -> Reply {
    match config.node(node) {
        Some(_) => Reply::Fence(record.map(fence_status).unwrap_or_default()),
        None => {
            let text = format!("there is no node {node} in the configuration");
            error_reply(ErrorCode::NotFound, text, "see `cman node list`")
        }
    }
}

/// The state of fencing, with what depends on the configuration and on past events.
pub(super) fn state(context: &Context, status: Status) -> FencingStatus {
    let Status { fencing: mut state, nodes, .. } = status;
    for node in &mut state.nodes {
        let past = context.events.membership_log().membership(node.node);
        node.is_restarting = past.and_then(|past| past.left_reason()) == Some(DAEMON_ENDED);
    }
    let config = context.configuration.config();
    let in_force = context.configuration.state();
    let fencing = in_force.fencing();
    let fences_unknown = !state.is_settled && fencing.automatic.is_some_and(|it| it.fences_unknown);
    for node in &mut state.nodes {
        let id = node.node;
        let Some(details) = nodes.iter().find(|details| details.id == id) else { continue };
        node.guard_ms = guard_ms(details, &config);
        node.is_awaited = match node.standing {
            Standing::Lost => {
                in_force.can_fence(id) || config.node(id).is_some_and(|it| !it.votes_only)
            }
            Standing::Unknown => fences_unknown && in_force.can_fence(id),
            Standing::Member if id == state.node && fencing.is_unfenced_at_start(id) => {
                let service = details.presence.service.as_ref();
                node.is_awaited
                    || service.is_none_or(|it| CheckResult::from_report(it).needs_unfencing())
            }
            _ => node.is_awaited,
        };
    }
    state
}

/// The nodes that have to be fenced.
pub(super) fn open_fencings(status: &Status, config: &Config) -> Vec<OpenFencing> {
    let open = |node: &NodeStatus| {
        let fencing = open_fencing(node.id, node.fencing.as_ref()?);
        let failure = node.fencing_failure.as_ref().map(|work| open_fencing(node.id, work).problem);
        Some(OpenFencing {
            guard_ms: guard_ms(node, config),
            problem: failure.unwrap_or_default(),
            ..fencing
        })
    };
    status.nodes.iter().filter_map(open).collect()
}

pub(super) fn open_fencing(node: NodeId, work: &FenceProgress) -> OpenFencing {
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

/// The event for clients. `None` if a node has to be fenced for which the configuration has no
/// method, or if that is not for this node to say.
pub(crate) fn event(context: &Context, node: NodeId, step: FencingStep) -> Option<FencingEvent> {
    let config = context.configuration.config();
    let may_fence = context.lease_is_valid() || config.two_node;
    let (change, text) = match step {
        FencingStep::Open(work) => {
            let open = open_fencing(node, &work);
            let change = match open.state {
                FencingState::Requested
                    if !may_fence || !context.configuration.state().can_fence(node) =>
                {
                    return None;
                }
                FencingState::Requested => FencingChange::Requested,
                FencingState::Running => FencingChange::Running,
                FencingState::Failed => FencingChange::Failed,
            };
            (change, sentence(context, &open, &config))
        }
        FencingStep::Done(record) => {
            let agent = String::from_utf8_lossy(&record.agent).into_owned();
            (FencingChange::Done, format!("{} was fenced by {agent}", name(node, &config)))
        }
    };
    Some(FencingEvent { node, change, text })
}

/// What happens to a node that has to be fenced.
pub(super) fn sentence(context: &Context, open: &OpenFencing, config: &Config) -> String {
    let node = name(open.node, config);
    let by = open.by.map(|by| name(by, config)).unwrap_or_default();
    // The history may show an earlier fencing, so explain why that one is not enough.
    let cause = match context.events.membership_log().membership(open.node) {
        Some(_) => "",
        None => ", because it may have been running while this node was down",
    };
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
        let record = FenceRecord { at: 1_000_000_000, agent, fenced: true };
        let shown = shown_fencing(&record).unwrap();
        assert_eq!((shown.at, &*shown.by), (1_000_000_000_000_000_000, "fence_apc\u{fffd}"));
        let before = FenceRecord { fenced: false, ..record };
        assert_eq!(shown_fencing(&before), None);
        let status = fence_status(before);
        assert_eq!((status.at, status.fenced), (1_000_000_000, false), "but answered");
    }
}
