//! Puts a service that was just added or started on the first of its nodes that can run it.
//!
//! The keepers give the preferred nodes a head start (KP-01), which is usually enough. But a busy
//! node can miss it, and the lock then goes to another one. The command corrects that with an
//! ordinary move, which the keepers of all releases understand.

use super::{Goal, Services, find, listing::Snapshot};
use crate::ui::Answer;
use cman_cli::Failure;
use cman_service::{
    placement::{Placement, placement},
    times::{POLL_INTERVAL, REQUEST_TIMEOUT},
};
use std::time::Instant;

impl Services<'_> {
    /// Waits until a service that ran nowhere is running on the best node that can run it.
    pub(super) fn conclude_start(&self, answer: Answer, name: &str) -> Result<Answer, Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(answer) };
        let config = self.configuration()?;
        let service = find(&config, name)?;
        let mut now = self.wait(&mut daemon, &[name], Goal::Runs)?;
        let running_since = Instant::now();

        // Each node gets one chance, so that the service does not keep moving to one that fails.
        let mut passed_over = Vec::new();
        while !self.deadline.has_passed() {
            let is_available = |node| now.is_member(node) && !passed_over.contains(&node);
            match placement(&service.nodes, &now.reports(name), is_available) {
                Placement::Stay => break,
                Placement::WaitFor(node) if running_since.elapsed() >= REQUEST_TIMEOUT => {
                    passed_over.push(node);
                }
                Placement::WaitFor(_) => self.deadline.sleep(POLL_INTERVAL),
                Placement::MoveTo(node) => {
                    passed_over.push(node);
                    let target = now.name(node);
                    self.tell([format!(
                        "Service {name} started before its preferred node {target} was ready. \
                         Moving it there."
                    )]);
                    // The command still succeeds if the service ends up running elsewhere.
                    if let Err(failure) = self.hand_over(&mut daemon, &config, service, Some(node))
                    {
                        self.tell([failure.sentence]);
                    }
                }
            }
            now = Snapshot::read(&mut daemon)?;
            if !Goal::Runs.is_reached(&now, name) {
                now = self.wait(&mut daemon, &[name], Goal::Runs)?;
            }
        }
        Ok(now.report(answer, &[name]))
    }
}
