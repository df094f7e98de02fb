//! Waits until the services are in the state that a command has asked for.
//!
//! A command only changes the configuration or moves a lock. The *keepers*, one program on each
//! node, then start and stop the services. Each keeper requests the lock of each service that is
//! meant for its node, and reports its state in that request. The *holder* of the lock runs the
//! service, and a *candidate* is a node that is willing to. This module follows the reports until
//! the [`Goal`] is reached, until it clearly cannot be reached, or until the command times out.

use super::{Services, listing::Snapshot};
use crate::ui::deadline::{Deadline, timed_out};
use cman_client::{
    Connection,
    ipc::{copies::CopyState, services::ServiceState},
    locks::LockScope,
};
use cman_config::ServiceConfig;
use cman_reports::HolderState;
use cman_service::times::{REQUEST_TIMEOUT, STANDBY_WAIT_MAX};
use cman_tool_support::Failure;
use std::collections::BTreeSet;

/// What a command waits for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Goal<'a> {
    /// The service is running, and is healthy.
    Runs,
    /// The same, after its holder was asked to restart it. If the start fails during a maintenance,
    /// nothing retries it, so the wait ends at once.
    RunsAfterRestart,
    /// The service is running under a later grant of its lock than in this snapshot, so it has been
    /// stopped and started since.
    RunsAnew(&'a Snapshot),
    /// The service has stopped: no node requests its lock any more.
    Gone,
}

impl Services<'_> {
    /// Gives an unhealthy service the time for one more check. An operator starts a service right
    /// after repairing it, when the last result is still from before the repair.
    pub(super) fn wait_for_fresh_check(&self, service: &ServiceConfig) -> Result<(), Failure> {
        let Some(check) = &service.check else { return Ok(()) };
        let Some(mut daemon) = self.daemon()? else { return Ok(()) };
        let mut changes = self.common.watch_locks(LockScope::Services)?;
        let limit = Deadline::after(Some(check.interval + check.timeout)).min(self.deadline);
        while !limit.has_passed() {
            let state = Snapshot::read(&mut daemon)?.holder_state(&service.name);
            if !matches!(state, Some(HolderState::Unhealthy(_))) {
                break;
            }
            changes.wait(limit.left())?;
        }
        Ok(())
    }

    /// Waits until each of these services has reached the goal, and returns the state at that time.
    /// Fails early if the goal is out of reach.
    pub(super) fn wait(
        &self,
        daemon: &mut Connection,
        names: &[&str],
        goal: Goal<'_>,
    ) -> Result<Snapshot, Failure> {
        let mut changes = self.common.watch_locks(LockScope::Services)?;
        let standby_limit = Deadline::after(Some(STANDBY_WAIT_MAX)).min(self.deadline);
        // Set while no node is a candidate.
        let mut candidate_limit = None;
        let mut printed = BTreeSet::new();
        loop {
            let snapshot = Snapshot::read(daemon)?;
            let pending: Vec<_> =
                names.iter().filter(|name| !goal.is_reached(&snapshot, name)).collect();

            if pending.is_empty() {
                // The next command may move a service, so its other nodes get a moment to report.
                let have_reported = names.iter().all(|name| have_all_reported(&snapshot, name));
                if have_reported || standby_limit.has_passed() {
                    return Ok(snapshot);
                }
                candidate_limit = None;
                changes.wait(standby_limit.left())?;
                continue;
            }

            // A candidate may need a while to show up, so the lack of one is tolerated for a time.
            let are_stopped = pending.iter().all(|name| is_stopped(&snapshot, name));
            if are_stopped || pending.iter().all(|name| has_no_candidate(&snapshot, name)) {
                candidate_limit.get_or_insert_with(|| Deadline::after(Some(REQUEST_TIMEOUT)));
            } else {
                candidate_limit = None;
            }
            let lacks_candidates = candidate_limit.is_some_and(Deadline::has_passed);
            let sentences = pending.iter().map(|name| snapshot.row(name).sentence() + ".");
            let sentences = sentences.collect::<Vec<_>>().join(" ");
            if lacks_candidates && are_stopped {
                return Err(Failure::new(sentences, "Another command has stopped or removed it."));
            }
            if lacks_candidates || pending.iter().all(|name| has_failed(&snapshot, name, goal)) {
                return Err(Failure::new(sentences, goal.advice()));
            }
            if self.deadline.has_passed() {
                return Err(timed_out(format!("Timed out. {sentences}"), goal.advice()));
            }

            // Each reason for a delay is printed only once.
            let delayed = pending.iter().filter(|name| is_delayed(&snapshot, name));
            let news = delayed.map(|name| format!("{}. Waiting.", snapshot.row(name).sentence()));
            self.tell(news.filter(|sentence| printed.insert(sentence.clone())));
            changes.wait(candidate_limit.unwrap_or(self.deadline).min(self.deadline).left())?;
        }
    }
}

impl Goal<'_> {
    /// What the operator can do if the goal is missed.
    const fn advice(self) -> &'static str {
        match self {
            Self::RunsAfterRestart => {
                "To find the cause, read `journalctl -u cman-services` and the journal of the \
                 service's unit on its node."
            }
            Self::Runs | Self::RunsAnew(_) | Self::Gone => {
                "The change has been saved, and the nodes keep trying. See `cman service list`, \
                 and `journalctl -u cman-services` on the nodes."
            }
        }
    }

    pub(super) fn is_reached(self, snapshot: &Snapshot, name: &str) -> bool {
        // Each new grant of the lock has a greater token.
        let token = |snapshot: &Snapshot| snapshot.holder(name).map(|holder| holder.token);
        match self {
            Self::Runs | Self::RunsAfterRestart => {
                snapshot.holder_state(name) == Some(HolderState::Running)
                    && snapshot.status(name).state == ServiceState::Running
            }
            Self::RunsAnew(before) => {
                token(snapshot) > token(before) && Self::Runs.is_reached(snapshot, name)
            }
            Self::Gone => snapshot.is_quorate && snapshot.reports(name).is_empty(),
        }
    }
}

pub(super) fn has_no_candidate(snapshot: &Snapshot, name: &str) -> bool {
    let status = snapshot.status(name);
    // A copy that is catching up will make its node a candidate.
    let is_catching_up = status.copies.iter().any(|copy| copy.state == CopyState::Resynchronizing);
    status.state == ServiceState::Down
        && status.node.is_none()
        && status.standby.is_empty()
        && !is_catching_up
}

/// Whether the configuration does not want the service to run, and all nodes have followed it.
fn is_stopped(snapshot: &Snapshot, name: &str) -> bool {
    snapshot.status(name).state == ServiceState::Stopped && Goal::Gone.is_reached(snapshot, name)
}

/// Whether the holder reports a problem that is worth telling the waiting operator about.
fn is_delayed(snapshot: &Snapshot, name: &str) -> bool {
    matches!(
        snapshot.holder_state(name),
        Some(
            HolderState::NotUp(_)
                | HolderState::Unhealthy(_)
                | HolderState::StopDelayed(_)
                | HolderState::Unattended(_)
        )
    )
}

/// Whether further waiting is pointless: the holder cannot stop the service, its restart has
/// failed, or no node is left that might run it in good health.
fn has_failed(snapshot: &Snapshot, name: &str, goal: Goal<'_>) -> bool {
    // A standby is a candidate that does not hold the lock.
    let has_no_standby =
        snapshot.status(name).standby.is_empty() && have_all_reported(snapshot, name);
    match snapshot.holder_state(name) {
        Some(HolderState::Stuck(_)) => true,
        Some(HolderState::Paused(_)) => matches!(goal, Goal::RunsAfterRestart),
        Some(HolderState::Unhealthy(_)) => {
            // The service may still move to a node on which it has not failed yet. And bad health
            // does not keep it from stopping.
            let has_untried_node = snapshot.reports(name).untried().next().is_some();
            !has_untried_node && have_all_reported(snapshot, name) && !matches!(goal, Goal::Gone)
        }
        _ => has_no_standby && has_no_candidate(snapshot, name),
    }
}

/// Whether each member for which a service is meant has reported on it. The status lists an
/// *obstacle* for each such member that is not a candidate, either because it declines or because
/// it has not reported yet. So all have reported if each node with an obstacle has a report in
/// which it declines.
fn have_all_reported(snapshot: &Snapshot, name: &str) -> bool {
    let reports = snapshot.reports(name);
    let declines =
        |node| reports.iter().any(|report| report.node() == node && !report.is_eligible());
    snapshot.status(name).obstacles.iter().all(|obstacle| declines(obstacle.node))
}
