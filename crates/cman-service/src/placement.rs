//! Decides whether a service that has just started should move to a node that the operator prefers
//! (KP-01).
//!
//! Whichever node asks first gets the lock of a new service, and becomes its *holder*. A preferred
//! node may be slower, for example because of its readiness check. So the command that has started
//! the service reads what the nodes report, and corrects the placement.

use crate::reports::{Reports, Role};
use cman_types::NodeId;

/// What the command that has started a service does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Placement {
    /// None of the nodes that are preferred over the holder can run the service.
    Stay,
    /// It is too early to tell whether this preferred node can run it.
    WaitFor(NodeId),
    /// This is the first node that can run it.
    MoveTo(NodeId),
}

/// Examines the nodes that come before the holder in `preference`, as far as they are available.
pub fn placement(
    preference: &[NodeId],
    reports: &Reports<'_>,
    is_available: impl Fn(NodeId) -> bool,
) -> Placement {
    let Some(holder) = reports.holder() else { return Placement::Stay };
    let preferred = preference.iter().copied().take_while(|node| *node != holder.node);
    for node in preferred.filter(|node| is_available(*node)) {
        let Some(report) = reports.of_node(node) else { return Placement::WaitFor(node) };
        if matches!(report.role(), Role::Obstacle(_) | Role::ForeignUse(_)) {
            continue;
        }
        // A node on which the unit runs without the lock *occupies* the lock, so that no node can
        // get it. A move would then stop the service, and start it nowhere.
        if reports.occupier().is_some() || report.awaits_readiness_result() {
            return Placement::WaitFor(node);
        }
        if report.role() == Role::Candidate && report.failed_start().is_none() {
            return Placement::MoveTo(node);
        }
    }
    Placement::Stay
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::{
        LAST_RESORT_RANK, NO_RESULT_YET, candidate_terms, not_ready_note, obstacle_terms,
        occupying_terms,
    };
    use cman_ipc::locks::ListedLock;
    use cman_types::{
        holder_state::HolderState,
        lock::{LockKind, LockName},
    };

    /// KP-01
    #[test]
    fn a_service_goes_to_the_first_node_that_can_run_it() {
        let [n1, n2, n3] = [1, 2, 3].map(|id| NodeId::new(id).unwrap());
        let lock = || LockName::of_service("web").unwrap();
        let candidate = |rank, state| candidate_terms(lock(), LockKind::Unit, rank, &state);
        let obstacle = |note| obstacle_terms(lock(), LockKind::Unit, 0, note);
        let listed = |node, terms, token| ListedLock { node, terms, token, hindrance: None };
        // n3 runs the service, and n2 is a healthy standby. The cases differ in what n1 reports.
        for (request_of_n1, expected) in [
            (Some(candidate(0, HolderState::Starting)), Placement::MoveTo(n1)),
            (None, Placement::WaitFor(n1)),
            (Some(obstacle(not_ready_note(NO_RESULT_YET))), Placement::WaitFor(n1)),
            (Some(occupying_terms(lock(), "stopping: stray".into())), Placement::WaitFor(n1)),
            (Some(obstacle(not_ready_note("status 1"))), Placement::MoveTo(n2)),
            (Some(obstacle("drained".into())), Placement::MoveTo(n2)),
            (Some(candidate(0, HolderState::StartFailed("bad".into()))), Placement::MoveTo(n2)),
            (Some(candidate(LAST_RESORT_RANK, HolderState::Starting)), Placement::MoveTo(n2)),
        ] {
            let mut locks = vec![
                listed(n3, candidate(2, HolderState::Running), Some(1)),
                listed(n2, candidate(1, HolderState::Starting), None),
            ];
            locks.extend(request_of_n1.map(|terms| listed(n1, terms, None)));

            let reports = Reports::of("web", &locks);
            assert_eq!(placement(&[n1, n2, n3], &reports, |_| true), expected);
            // A holder that is not in the list comes after all nodes that are.
            assert_eq!(placement(&[n1, n2], &reports, |_| true), expected);
            assert_eq!(placement(&[n1, n3, n2], &reports, |node| node != n1), Placement::Stay);
            assert_eq!(placement(&[], &reports, |_| true), Placement::Stay);
        }
    }
}
