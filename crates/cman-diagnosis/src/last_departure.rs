//! Decides whether a node that is shutting down has to wait for the others (LK-17).
//!
//! A node that loses quorum has only seconds to stop its protected work before its watchdog resets
//! it. So if the quorum ends with a departure, the leaving node first lets the others stop that
//! work in peace. They would have to stop it a moment later anyway.

use cman_ipc::locks::ListedLock;
use cman_node::Status;
use cman_service::reports::{self, Report};
use cman_types::{NodeSet, holder_state::HolderState};
use core::time::Duration;

/// How long the other nodes may take without a sign of progress. They may not be shutting down at
/// all, and nothing tells them to unmount GFS2 then.
pub const WAIT_MAX: Duration = Duration::from_secs(100);
/// How long they may take in all, while a service is stopping. A large database needs minutes.
pub const WAIT_FOR_STOP_MAX: Duration = Duration::from_secs(600);

/// What a leaving node does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LastStep {
    /// It leaves.
    Leave,
    /// It waits until its own notice has been delivered. Only then does it know of every node that
    /// has begun to leave before it, and every later one knows of this node.
    AwaitOwnNotice,
    /// It tells these nodes that the quorum is ending, and waits until their work has stopped.
    AwaitWorkOf(NodeSet),
}

/// `locks` are the requests of all members for services, and `waited` is the time since the node
/// began to wait. `has_device_vote` is whether a witness or quorum device votes for any member.
#[must_use]
pub fn next_step(
    status: &Status,
    locks: &[ListedLock],
    has_device_vote: bool,
    waited: Duration,
) -> LastStep {
    let own = status.me.node;
    let units = || reports::all(locks).filter(|report| report.node() != own && has_unit(*report));
    let is_stopping =
        |report: Report<'_>| report.as_holder().is_some_and(|holder| holder.state.is_ending());
    let limit = if units().any(is_stopping) { WAIT_FOR_STOP_MAX } else { WAIT_MAX };

    let mut busy: NodeSet = units().map(Report::node).collect();
    busy.extend(status.departures.with_protected_work.iter().filter(|node| *node != own));
    if busy.is_empty() || !status.quorate || waited >= limit {
        LastStep::Leave
    } else if !status.departures.begun.contains(own) {
        LastStep::AwaitOwnNotice
    } else if would_keep_quorum(status, has_device_vote) {
        LastStep::Leave
    } else {
        LastStep::AwaitWorkOf(busy)
    }
}

/// Whether a unit runs under this request and may yet stop, or could start at any moment.
fn has_unit(report: Report<'_>) -> bool {
    report.kind().is_unit()
        && match report.as_holder() {
            Some(holder) => !matches!(holder.state, HolderState::Stuck(_)),
            None => report.is_eligible(),
        }
}

/// In case of doubt the answer is yes, because a wrong no would stop services without need.
fn would_keep_quorum(status: &Status, has_device_vote: bool) -> bool {
    let members = status.nodes.iter().filter(|node| node.member.is_some() && !node.leaving);
    let staying =
        members.map(|node| node.id).collect::<NodeSet>().without(&status.departures.begun);
    let device_votes = status.device.as_ref().map_or(1, |device| device.votes);
    !staying.is_empty()
        && status.view_votes.is_majority(&staying, if has_device_vote { device_votes } else { 0 })
}
