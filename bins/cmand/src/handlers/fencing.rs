//! Builds the replies, events and status notes about fencing.
//!
//! A *lost* node has dropped out without leaving cleanly, and has to be fenced. An *unknown* node
//! has not been a member since the cluster started. A node can be fenced by a device, or by its own
//! *guard*, which is the program that lets the watchdog reset a machine without quorum.

use crate::{clients::queue::error_replies::error_reply, context::Context, engine::FencingStep};
use cman_config::{Config, Evidence};
use cman_diagnosis::{
    alarms::fencing::{open_fencing, sentence},
    guard_ms,
};
use cman_ipc::{
    ErrorCode, Reply,
    classic::{FenceStatus, FencingState, OpenFencing},
    event::{FencingChange, FencingEvent},
    fencing::{CheckResult, FencingStatus, Standing},
    status::GUARD_NOTE,
};
use cman_node::{FenceRecord, NodeStatus, Status};
use cman_types::NodeId;

/// The reason with which a node leaves if its daemon has ended while its machine keeps running.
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

/// The fencing status from the cluster protocol, completed with what only the daemon knows: which
/// nodes are restarting, how long their guards take, and for which nodes programs have to wait.
pub(super) fn state(context: &Context, status: Status) -> FencingStatus {
    let Status { fencing: mut state, nodes: node_details, .. } = status;
    for node in &mut state.nodes {
        let past = context.events.membership_log().membership(node.node);
        node.is_restarting = past.and_then(|past| past.left_reason()) == Some(DAEMON_ENDED);
    }

    let config = context.configuration.config();
    let in_force = context.configuration.state();
    let fencing = in_force.fencing();
    // Unknown nodes matter only until the cluster has decided which of them to fence, which is
    // called *settling*.
    let fences_unknown =
        !state.is_settled && fencing.automatic.is_some_and(|automatic| automatic.fences_unknown);
    for node in &mut state.nodes {
        let id = node.node;
        let Some(details) = node_details.iter().find(|details| details.id == id) else { continue };
        node.guard_ms = guard_ms(details, &config);
        node.is_awaited = match node.standing {
            // A node that only votes runs no work, so nothing waits for it unless it can be fenced.
            Standing::Lost => {
                in_force.can_fence(id) || config.node(id).is_some_and(|lost| !lost.votes_only)
            }
            Standing::Unknown => fences_unknown && in_force.can_fence(id),
            // This is the local node, and it has to be *unfenced* when it starts, which restores
            // its access to storage. Programs wait until its *fence service*, the program that runs
            // the fence agents, reports that this is done.
            Standing::Member if id == state.node && fencing.is_unfenced_at_start(id) => {
                let service = details.presence.service.as_ref();
                node.is_awaited
                    || service
                        .is_none_or(|report| CheckResult::from_report(report).needs_unfencing())
            }
            _ => node.is_awaited,
        };
    }
    state
}

/// The nodes that have to be fenced.
pub(super) fn open_fencings(status: &Status, config: &Config) -> Vec<OpenFencing> {
    // Each entry has the present state of the fencing, and the problem of its last failed attempt.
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

/// The event that tells clients of a step in the fencing of a node. A mere request for fencing has
/// no event if this node may not fence, or if the configuration has no method for the victim.
pub(crate) fn event(context: &Context, node: NodeId, step: FencingStep) -> Option<FencingEvent> {
    let config = context.configuration.config();
    // Fencing needs quorum, which a valid lease shows. Only in a `two_node` cluster may a node
    // fence without it.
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
            let was_seen = context.events.membership_log().membership(node).is_some();
            (change, sentence(&open, was_seen, &config))
        }
        FencingStep::Done(record) => {
            let agent = String::from_utf8_lossy(&record.agent).into_owned();
            (FencingChange::Done, format!("{} was fenced by {agent}", config.node_name(node)))
        }
    };
    Some(FencingEvent { node, change, text })
}

fn fence_status(record: FenceRecord) -> FenceStatus {
    let FenceRecord { at, agent, fenced, .. } = record;
    FenceStatus { at, fenced, agent: agent.to_vec() }
}

/// Says how soon the guard resets this machine without quorum.
pub(super) fn guard_note(context: &Context, status: &Status, config: &Config) -> Option<String> {
    let settings = config.guard.as_ref()?;
    let device = settings.watchdog.display();
    let own = status.nodes.iter().find(|node| node.id == status.me.node)?;
    let seconds = f64::from(guard_ms(own, config)?) / 1e3;

    let guard = context.health.guard.get();
    let driver = guard.as_ref().map_or("unknown driver", |guard| &guard.driver);
    let risk =
        if settings.evidence == Evidence::Waived { ", on trust (`risk_data_loss`)" } else { "" };
    let programs = match guard.as_ref().map(|guard| guard.programs.as_slice()) {
        None => String::new(),
        Some([]) => "; no protected program runs".to_owned(),
        Some(programs) => format!("; protected programs that run: {}", programs.join(", ")),
    };
    Some(format!(
        "{GUARD_NOTE} {device} ({driver}) within {seconds:.1} s without quorum{risk}{programs}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use cman_diagnosis::replies::shown_fencing;

    /// If a node has been lost again, its earlier fencing no longer says that it is fenced (FR-04).
    #[test]
    fn fencing_before_the_last_failure_is_hidden() {
        let agent = Bytes::from_static(b"fence_apc\xff");
        let record =
            FenceRecord { seen_in: Default::default(), at: 1_000_000_000, agent, fenced: true };
        // The record has the time in seconds, and the shown fencing in nanoseconds. The invalid
        // byte in the name is replaced.
        let shown = shown_fencing(&record).unwrap();
        assert_eq!((shown.at, &*shown.by), (1_000_000_000_000_000_000, "fence_apc\u{fffd}"));

        let before = FenceRecord { fenced: false, ..record };
        assert_eq!(shown_fencing(&before), None);
        let status = fence_status(before);
        assert_eq!(
            (status.at, status.fenced),
            (1_000_000_000, false),
            "a request still returns its time"
        );
    }
}
