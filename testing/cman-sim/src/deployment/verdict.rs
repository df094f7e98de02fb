//! The last check of a run. If `cman status` promises that one node may fail, a random node dies,
//! and all services must return without an operator.

use cman_verdict::losses::Loss;
use core::time::Duration;

use super::Deployment;
use crate::{coverage::CoveragePoint, violation::Check};

/// Within this time, the faults of the last round have ended, and new votes of a tie-breaker (a
/// witness or a quorum device) have begun to count.
pub(super) const QUIET: Duration = Duration::from_secs(15);
/// Longer than all of these in a row: the detection of the death, the fencing, the time that a
/// service gets to stop, and the wait of a node on which the service has failed before.
const TAKEOVER_MAX: Duration = Duration::from_secs(300);

impl Deployment<'_> {
    pub(super) fn check_verdict(&mut self) -> Check {
        self.pass_quiet_period()?;
        self.recover()?;

        let asked_host = self.draw_host();
        let victim = self.draw_victim();
        // The reserve is the number of nodes that may fail without stopping a service.
        let facts = self.redundancy(asked_host).filter(|facts| Loss::smallest(facts).reserve() > 0);
        let Some(facts) = facts else { return Ok(()) };
        self.world.coverage.count_one(CoveragePoint::PromisedFailures);

        self.kill_machine(victim);
        if self.watch_failover(TAKEOVER_MAX, |this| this.has_taken_over(victim))? {
            return Ok(());
        }
        let node = self.world.hosts[victim].node;
        self.fail("one node may fail", format!("{node:?} could not, despite {facts:?}"))
    }

    /// Whether each living host has quorum without the victim, and each enabled service runs.
    pub(super) fn has_taken_over(&self, victim: usize) -> bool {
        let node = self.world.hosts[victim].node;
        self.living_hosts().into_iter().map(|host| &self.world.hosts[host]).all(|host| {
            let services =
                host.in_force().parsed().into_iter().flat_map(|parsed| &parsed.config.services);
            host.claims_quorum(self.world.now)
                && host.view().is_some_and(|view| view.member_of_node(node).is_none())
                && services.filter(|service| service.enabled).all(|service| self.runs(service))
        })
    }
}
