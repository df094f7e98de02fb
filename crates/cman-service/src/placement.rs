//! Decides whether a service that has just started should move to a node that the operator prefers
//! (KP-01).
//!
//! Whichever node asks first gets the lock of a new service, and becomes its *holder*. A preferred
//! node may be slower, for example because of its readiness check. So the command that has started
//! the service reads what the nodes report, and corrects the placement.

use crate::reports::{Reports, Role};
use cman_reports::Reason;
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

/// Examines the nodes that come before the holder in `preference`, in that order. It skips those
/// for which `is_available` is false.
pub fn placement(
    preference: &[NodeId],
    reports: &Reports<'_>,
    is_available: impl Fn(NodeId) -> bool,
) -> Placement {
    let Some(holder) = reports.holder() else { return Placement::Stay };
    let preferred = preference.iter().copied().take_while(|node| *node != holder.node);
    for node in preferred.filter(|node| is_available(*node)) {
        // A node without a report may not have made its request yet.
        let Some(report) = reports.of_node(node) else { return Placement::WaitFor(node) };
        // The node cannot run the service. A readiness check that has not passed is handled below.
        if matches!(report.role(), Role::Obstacle(_) | Role::ForeignUse(_))
            && !report.is_not_ready()
        {
            continue;
        }

        // There are two reasons to wait. The first readiness check of this node may still pass. Or
        // the service's systemd unit is running on some node without the lock. That node then
        // *occupies* the lock until the unit has stopped, so a move would stop the service and
        // start it nowhere.
        if reports.occupier().is_some() || report.role() == Role::Obstacle(Reason::AwaitsReadiness)
        {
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
    use cman_ipc::locks::ListedLock;
    use cman_reports::{
        Candidacy, HolderState,
        ServiceReport::{self, Candidate, Holder, Obstacle, Occupied},
    };
    use cman_types::lock::{LockKind, LockName};

    /// The order of preference is n1, n2, n3 (KP-01).
    #[test]
    fn a_service_goes_to_the_first_node_that_can_run_it() {
        let [n1, n2, n3] = [1, 2, 3].map(|id| NodeId::new(id).unwrap());
        let healthy = Candidacy::default;
        let failed = Candidacy { failed_start: Some("bad".into()), ..healthy() };
        let last_resort = Candidacy { is_last_resort: true, ..healthy() };
        // Only the holder has a fencing token.
        let listed = |node, report: ServiceReport, token| {
            let terms = report.to_request(LockName::of_service("web").unwrap(), LockKind::Unit, 0);
            ListedLock { node, terms, token, hindrance: None }
        };
        let fencing_token = 1;

        // n3 runs the service, and n2 is a healthy standby. The cases differ in what n1 reports.
        for (report_of_n1, expected) in [
            // n1 can run the service.
            (Some(Candidate(healthy())), Placement::MoveTo(n1)),
            // n1 has not reported yet.
            (None, Placement::WaitFor(n1)),
            // Its readiness check is still running.
            (Some(Obstacle(Reason::AwaitsReadiness)), Placement::WaitFor(n1)),
            // It is stopping a unit that was started by hand.
            (Some(Occupied(HolderState::Stopping("stray".into()))), Placement::WaitFor(n1)),
            // Its readiness check has failed.
            (Some(Obstacle(Reason::NotReady("status 1".into()))), Placement::MoveTo(n2)),
            // The operator keeps services away from it.
            (Some(Obstacle("drained".into())), Placement::MoveTo(n2)),
            // Its last start has failed.
            (Some(Candidate(failed)), Placement::MoveTo(n2)),
            // It is not ready, and would take the service only if no other node did.
            (Some(Candidate(last_resort)), Placement::MoveTo(n2)),
        ] {
            let mut locks = vec![
                listed(n3, Holder(HolderState::Running), Some(fencing_token)),
                listed(n2, Candidate(healthy()), None),
            ];
            locks.extend(report_of_n1.map(|report| listed(n1, report, None)));

            let reports = Reports::of("web", &locks);
            assert_eq!(placement(&[n1, n2, n3], &reports, |_| true), expected);
            // A holder that is not in the list comes after all nodes that are.
            assert_eq!(placement(&[n1, n2], &reports, |_| true), expected);
            // The service stays if the only preferred node is unavailable, or if there is none.
            assert_eq!(placement(&[n1, n3, n2], &reports, |node| node != n1), Placement::Stay);
            assert_eq!(placement(&[], &reports, |_| true), Placement::Stay);
        }
    }
}
