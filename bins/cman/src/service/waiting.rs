//! Waits until the keepers have followed a command.

use super::{Services, listing::Snapshot};
use crate::ui::deadline::{Deadline, timed_out};
use cman_client::{Connection, ipc::services::ServiceState};
use cman_config::ServiceConfig;
use cman_service::times::{REQUEST_TIMEOUT, STANDBY_WAIT_MAX};
use cman_tool_support::Failure;
use cman_types::holder_state::HolderState;
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// The pause between two questions to the daemon doubles from the first to the second.
const POLL_MIN: Duration = Duration::from_millis(5);
pub(super) const POLL_MAX: Duration = Duration::from_millis(100);

/// What a command waits for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Goal<'a> {
    Runs,
    /// It runs, after its holder was asked to start it. During a maintenance nothing would retry a
    /// start that has failed.
    RunsAfterRestart,
    /// It runs under a later grant than it does here.
    RunsAnew(&'a Snapshot),
    /// No node has a request for it.
    Gone,
}

impl Services<'_> {
    /// Gives an unhealthy service the time for one more check. An operator starts a service right
    /// after repairing it, when the last result is still from before the repair.
    pub(super) fn wait_for_fresh_check(&self, service: &ServiceConfig) -> Result<(), Failure> {
        let Some(check) = &service.check else { return Ok(()) };
        let Some(mut daemon) = self.daemon()? else { return Ok(()) };
        let next_result = Deadline::after(Some(check.interval + check.timeout));
        while !next_result.has_passed() && !self.deadline.has_passed() {
            let state = Snapshot::read(&mut daemon)?.holder_state(&service.name);
            if !matches!(state, Some(HolderState::Unhealthy(_))) {
                break;
            }
            self.deadline.sleep(POLL_MAX);
        }
        Ok(())
    }

    /// Waits until each service has reached the goal, or is not expected to.
    pub(super) fn wait(
        &self,
        daemon: &mut Connection,
        names: &[&str],
        goal: Goal<'_>,
    ) -> Result<Snapshot, Failure> {
        let began = Instant::now();
        let (mut pause, mut active_at, mut told) = (POLL_MIN, began, BTreeSet::new());
        loop {
            let now = Snapshot::read(daemon)?;
            let missed: Vec<_> = names.iter().filter(|name| !goal.is_reached(&now, name)).collect();
            // The next command may move the service, so the other nodes get a moment to be ready.
            let is_over = began.elapsed() > STANDBY_WAIT_MAX || self.deadline.has_passed();
            let is_complete = names.iter().all(|name| have_all_answered(&now, name));
            if missed.is_empty() && (is_complete || is_over) {
                return Ok(now);
            }
            if missed.is_empty() {
                self.deadline.sleep(pause);
                continue;
            }
            if !missed.iter().all(|name| has_no_candidate(&now, name)) {
                active_at = Instant::now();
            }
            let is_late = active_at.elapsed() > REQUEST_TIMEOUT;
            let sentences = missed.iter().map(|name| now.row(name).sentence() + ".");
            let sentences = sentences.collect::<Vec<_>>().join(" ");
            if is_late || missed.iter().all(|name| has_failed(&now, name, goal)) {
                return Err(Failure::new(sentences, goal.advice()));
            }
            if self.deadline.has_passed() {
                return Err(timed_out(format!("Timed out. {sentences}"), goal.advice()));
            }
            let delayed = missed.iter().filter(|name| is_delayed(&now, name));
            let news = delayed.map(|name| format!("{}. Waiting.", now.row(name).sentence()));
            self.tell(news.filter(|sentence| told.insert(sentence.clone())));
            self.deadline.sleep(pause);
            pause = (pause * 2).min(POLL_MAX);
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

    pub(super) fn is_reached(self, now: &Snapshot, name: &str) -> bool {
        let token = |snapshot: &Snapshot| snapshot.holder(name).map(|holder| holder.token);
        match self {
            Self::Runs | Self::RunsAfterRestart => {
                now.holder_state(name) == Some(HolderState::Running)
                    && now.status(name).state == ServiceState::Running
            }
            Self::RunsAnew(before) => {
                token(now) > token(before) && Self::Runs.is_reached(now, name)
            }
            Self::Gone => now.is_quorate && now.reports(name).is_empty(),
        }
    }
}

pub(super) fn has_no_candidate(now: &Snapshot, name: &str) -> bool {
    let status = now.status(name);
    status.state == ServiceState::Down && status.node.is_none() && status.standby.is_empty()
}

fn is_delayed(now: &Snapshot, name: &str) -> bool {
    matches!(
        now.holder_state(name),
        Some(
            HolderState::NotUp(_)
                | HolderState::Unhealthy(_)
                | HolderState::StopDelayed(_)
                | HolderState::Unattended(_)
        )
    )
}

/// Whether its holder cannot stop it, or no node is left that could run it well.
fn has_failed(now: &Snapshot, name: &str, goal: Goal<'_>) -> bool {
    let is_last = now.status(name).standby.is_empty() && have_all_answered(now, name);
    match now.holder_state(name) {
        Some(HolderState::Stuck(_)) => true,
        Some(HolderState::Paused(_)) => matches!(goal, Goal::RunsAfterRestart),
        Some(HolderState::Unhealthy(_)) => {
            let has_untried_node = now.reports(name).untried().next().is_some();
            !has_untried_node && have_all_answered(now, name) && !matches!(goal, Goal::Gone)
        }
        _ => is_last && has_no_candidate(now, name),
    }
}

/// Whether each member for which a service is meant has a request for it.
fn have_all_answered(now: &Snapshot, name: &str) -> bool {
    let reports = now.reports(name);
    let declines =
        |node| reports.iter().any(|report| report.node() == node && !report.is_eligible());
    now.status(name).obstacles.iter().all(|obstacle| declines(obstacle.node))
}
