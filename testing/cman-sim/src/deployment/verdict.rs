//! Checks the promise "One node may fail": a node of a quiet cluster dies, and all services must
//! return without an operator.

use cman_verdict::losses::Loss;
use core::time::Duration;

use super::Deployment;
use crate::{coverage::CoveragePoint, violation::Check};

/// In this time new votes of a device begin to count, and faults of the last round end.
pub(super) const QUIET: Duration = Duration::from_secs(15);
/// Longer than detection, fencing, the stop time of a service and a back-off in a row.
const TAKEOVER_MAX: Duration = Duration::from_secs(300);

impl Deployment<'_> {
    pub(super) fn check_verdict(&mut self) -> Check {
        self.pass_quiet_period()?;
        self.recover()?;
        let (asked, victim) = (self.draw_host(), self.draw_victim());
        let facts = self.redundancy(asked).filter(|it| Loss::smallest(it).reserve() > 0);
        let Some(facts) = facts else { return Ok(()) };
        self.world.coverage.count_one(CoveragePoint::PromisedFailures);
        self.bury(victim);
        if self.watch_failover(TAKEOVER_MAX, |it| it.has_taken_over(victim))? {
            return Ok(());
        }
        let node = self.world.hosts[victim].node;
        self.fail("one node may fail", format!("{node:?} could not, despite {facts:?}"))
    }

    /// Whether each living host has quorum without the victim, and each enabled service runs.
    pub(super) fn has_taken_over(&self, victim: usize) -> bool {
        let node = self.world.hosts[victim].node;
        self.hosts().into_iter().map(|host| &self.world.hosts[host]).all(|host| {
            let services = host.in_force().parsed().into_iter().flat_map(|it| &it.config.services);
            host.claims_quorum(self.world.now)
                && host.view().is_some_and(|view| view.member_of_node(node).is_none())
                && services.filter(|it| it.enabled).all(|service| self.runs(service))
        })
    }
}
