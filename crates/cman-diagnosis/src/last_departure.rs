//! Decides whether a node that is shutting down has to wait for the others (LK-17).
//!
//! A node that loses quorum has only seconds to stop its work, such as services and GFS2 mounts,
//! before its watchdog resets it. So if the others would lose quorum when this node leaves, it
//! first tells them to stop their work, and stays until they have done so. They would have to stop
//! a moment later anyway.
//!
//! Each node that begins to leave sends a *notice*, which all members receive in the same order.

use crate::departure::DepartureFacts;
use cman_reports::HolderState;
use cman_service::reports::{self, Report};
use cman_types::NodeSet;
use core::time::Duration;

/// The limit of a wait without progress, such as a change of the members. The wait needs a limit,
/// because another node unmounts GFS2 only if it is shutting down too.
pub const WAIT_MAX: Duration = Duration::from_secs(100);
/// The limit of the whole wait, with or without progress. It is longer than [`WAIT_MAX`], because a
/// large database needs minutes to stop.
pub const WAIT_FOR_STOP_MAX: Duration = Duration::from_secs(600);
/// How long a silent member has to answer again, and a new vote to begin to count, before the node
/// concludes that the quorum will end. Concluding that too soon would stop services without need.
const WAIT_FOR_VOTES_MAX: Duration = Duration::from_secs(10);

/// What a leaving node does next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LastStep {
    /// It leaves.
    Leave,
    /// It waits until its own notice has been delivered. Only then does it know of every node that
    /// has begun to leave before it, and every later one knows of this node.
    AwaitOwnNotice,
    /// The others lack votes for a quorum, but may get them in a moment.
    AwaitVotes,
    /// It tells these nodes that the quorum is ending, and waits until their work has stopped.
    AwaitWorkOf(NodeSet),
}

/// Returns what the leaving node does now. `waited` is the time since it began to wait.
#[must_use]
pub fn next_step(facts: &DepartureFacts<'_>, waited: Duration) -> LastStep {
    let DepartureFacts { status, locks, .. } = *facts;
    let own = status.me.node;
    let units_of_others =
        || reports::all(locks).filter(|report| report.node() != own && has_unit(*report));
    let is_stopping =
        |report: Report<'_>| report.as_holder().is_some_and(|holder| holder.state.is_ending());

    let has_notice = status.departures.begun.contains(own);
    // The notice is not delivered while the coordinator, the node that leads the members, is dead.
    // With the long timeouts of a maintenance, a dead node stays a member for minutes.
    let is_notice_delayed = !has_notice && !facts.waits.silent_members().is_empty();
    // `stable_for` is the time since the members last changed.
    let without_progress = waited.min(status.patience.stable_for);
    // The node gives up after `WAIT_MAX`, unless it has a reason to wait longer: another node is
    // still stopping a service, or the notice is delayed.
    let has_stalled =
        without_progress >= WAIT_MAX && !units_of_others().any(is_stopping) && !is_notice_delayed;
    let has_timed_out = has_stalled || waited >= WAIT_FOR_STOP_MAX;

    // The other nodes that have work to stop: services, or other programs such as GFS2.
    let mut busy: NodeSet = units_of_others().map(Report::node).collect();
    busy.extend(status.departures.with_protected_work.iter().filter(|node| *node != own));
    if busy.is_empty() || !status.quorate || has_timed_out {
        LastStep::Leave
    } else if !has_notice {
        LastStep::AwaitOwnNotice
    } else if facts.have_quorum(&facts.remaining()) {
        // The members that stay and are responding keep their quorum without this node.
        LastStep::Leave
    } else if waited < WAIT_FOR_VOTES_MAX && may_gain_votes(facts) {
        LastStep::AwaitVotes
    } else {
        LastStep::AwaitWorkOf(busy)
    }
}

/// Whether the reporting node runs a systemd unit of a service, or could be given one at any
/// moment. A unit whose stop has already failed (`Stuck`) is not worth waiting for.
fn has_unit(report: Report<'_>) -> bool {
    report.kind().is_unit()
        && match report.as_holder() {
            Some(holder) => !matches!(holder.state, HolderState::Stuck(_)),
            None => report.is_eligible(),
        }
}

/// Whether the members that stay may soon have more votes. One of them may be silent and answer
/// again. Or it may have a new vote, which counts only after a delay: its own vote, or the one that
/// the tie-breaker (the *arbiter*) gives it.
fn may_gain_votes(facts: &DepartureFacts<'_>) -> bool {
    let has_new_vote = |node| {
        facts.waits.delays_own_vote(node)
            || facts.with_device_vote.contains(node) && facts.waits.delays_arbiter(node)
    };
    // `staying` are the other members that are not leaving, and `remaining` are those of them that
    // respond. So the two differ if one is silent.
    let staying = facts.staying();
    staying != facts.remaining() || staying.iter().any(has_new_vote)
}
