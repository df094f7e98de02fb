//! Puts a service that was just added or started on the first of its preferred nodes that can run
//! it.
//!
//! A service runs on the node that wins its lock. The preferred nodes get a head start in that race
//! (KP-01), which is usually enough. But a busy node can be late all the same, and the lock then
//! goes to another node. The command corrects that afterwards with an ordinary move.

use super::{Goal, Services, find, listing::Snapshot};
use crate::{ui::Answer, ui::deadline::Deadline};
use cman_client::locks::LockScope;
use cman_service::{
    placement::{Placement, placement},
    times::REQUEST_TIMEOUT,
};
use cman_tool_support::Failure;
use std::time::Instant;

impl Services<'_> {
    /// Waits until a service that was new or stopped is running on the best node that can run it.
    pub(super) fn conclude_start(&self, answer: Answer, name: &str) -> Result<Answer, Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(answer) };
        let config = self.configuration()?;
        let service = find(&config, name)?;

        let mut changes = self.common.watch_locks(LockScope::Services)?;
        let began = Instant::now();
        let mut snapshot = self.wait(&mut daemon, &[name], Goal::Runs)?;
        let report_limit = Deadline::after(Some(REQUEST_TIMEOUT));
        // A move is a stop and a second start, so it is assumed to take twice as long as this
        // start. It is skipped if less time is left, so that it does not turn this success into a
        // timeout.
        let time_for_move = 2 * began.elapsed();

        // Each node gets one chance, so that the service does not keep moving to one that fails.
        let mut passed_over = Vec::new();
        while !self.deadline.has_passed() {
            let is_available = |node| snapshot.is_member(node) && !passed_over.contains(&node);
            match placement(service.preferred_nodes(), &snapshot.reports(name), is_available) {
                Placement::Stay => break,
                // A better node has not said yet whether it can run the service.
                Placement::WaitFor(node) if report_limit.has_passed() => {
                    let target = snapshot.name(node);
                    self.tell([format!("The preferred node {target} is not ready to run {name}.")]);
                    passed_over.push(node);
                }
                Placement::WaitFor(_) => {
                    changes.wait(report_limit.min(self.deadline).left())?;
                }
                Placement::MoveTo(node)
                    if self.deadline.left().is_some_and(|left| left < time_for_move) =>
                {
                    let target = snapshot.name(node);
                    self.tell([format!(
                        "There is no time left to move {name} to its preferred node. To move it, \
                         run `cman service move {name} {target}`."
                    )]);
                    break;
                }
                Placement::MoveTo(node) => {
                    passed_over.push(node);
                    let target = snapshot.name(node);
                    self.tell([format!(
                        "Service {name} started before its preferred node {target} was ready. \
                         Moving it there."
                    )]);
                    // The command still succeeds if the service ends up running elsewhere.
                    if let Err(failure) = self.hand_over(&mut daemon, &config, service, Some(node))
                    {
                        self.tell([failure.sentence, failure.advice]);
                    }
                }
            }
            snapshot = Snapshot::read(&mut daemon)?;
            if !Goal::Runs.is_reached(&snapshot, name) {
                snapshot = self.wait(&mut daemon, &[name], Goal::Runs)?;
            }
        }
        Ok(snapshot.report(answer, &[name]))
    }
}
