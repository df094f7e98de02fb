//! A round in which a program hangs soon after each start, on whichever node it runs.
//!
//! Each restart cures the hang for a while, so cman has to keep restarting the service
//! (INV-SERVED). But each restart also cuts all sessions (INV-NO-HARM). So a node on which the
//! service has failed must wait before it takes the service again, and this *back-off* must grow
//! (KP-17).

use cman_service::check_result::FailureKind;
use core::time::Duration;

use super::{
    Deployment,
    half_broken::{FAILED_CHECKS, Fault, START, STOP, Target, seconds},
};
use crate::{
    coverage::CoveragePoint,
    violation::{Check, Violation},
};

/// The program works for this long after each start, which is enough for its check to pass.
const HANGS_AFTER: Duration = seconds(15);
/// The back-offs of a node after its first failures, as `docs/manual/partial-failures.md` states
/// them.
const BACK_OFFS: [Duration; 5] = [seconds(10), seconds(20), seconds(40), seconds(80), seconds(160)];
/// The longest back-off. Earlier rounds may already have brought a node to it.
pub(super) const BACK_OFF_MAX: Duration = seconds(300);

impl Deployment<'_> {
    /// Runs the round. If no service suits it, `victim` gets a series of ordinary faults instead.
    pub(super) fn hang_some_service(&mut self, victim: usize) -> Check {
        if self.hang_repeatedly()? { Ok(()) } else { self.disturb(victim) }
    }

    /// Runs the round in a healthy cluster. Returns false if the cluster has no suitable service.
    pub(crate) fn hang_repeatedly(&mut self) -> Result<bool, Violation> {
        // This selects a service and gives it a health check. The named fault is not injected.
        let Some(target) = self.prepare_target(Fault::FailingCheck)? else { return Ok(false) };
        self.world.coverage.count_one(CoveragePoint::LastingFaults);
        self.world.log(target.holder, || format!("holds {}, which will hang", target.service.name));
        // An overloaded program stops answering its check, which simulates the hang.
        self.break_on_all_hosts(target.index, FailureKind::Unexplained, |program| {
            program.overloaded_after = Some(HANGS_AFTER);
        });

        self.expect_restarts(&target)?;
        self.repair_parts();
        Ok(true)
    }

    /// Follows the service until one node has gone through all of [`BACK_OFFS`].
    fn expect_restarts(&mut self, target: &Target) -> Check {
        let name = &target.service.name;
        // For each host, when the service has last run there, and how often it has come back.
        let mut last_run = vec![None; self.layout.nodes];
        let mut returns = vec![0; self.layout.nodes];
        let mut holder = target.holder;

        while returns[holder] < BACK_OFFS.len() {
            let starts = self.keepers.starts[target.index];
            let leaves = |this: &Self| this.running_host(&target.service) != Some(holder);
            let is_back = |this: &Self| {
                this.keepers.starts[target.index] > starts
                    && this.running_host(&target.service).is_some()
            };
            // The holder may keep the hanging service for as long as the other nodes are in their
            // back-offs.
            let has_left =
                self.wait_until(HANGS_AFTER + FAILED_CHECKS + BACK_OFF_MAX + STOP, leaves)?;
            let previous_stop = last_run[holder].replace(self.world.now);
            if !has_left || !self.wait_until(STOP + START * 2, is_back)? {
                let what = format!("{name} hangs on host {holder}, and is not restarted");
                return self.fail("served despite a lasting fault", what);
            }

            // A holder that is its own successor waits before the stop instead of after it, for the
            // back-off of its previous failure (KP-27).
            let next = self.running_host(&target.service).unwrap_or(holder);
            let (stop, back_off) = if next == holder {
                (previous_stop, returns[next].checked_sub(1))
            } else {
                (last_run[next], Some(returns[next]))
            };
            holder = next;
            if let Some((stopped_at, back_off)) = stop.zip(back_off) {
                let pause = Duration::from_nanos(self.world.now - stopped_at);
                // The clock that measures the back-off may be a little fast, so allow 2 %.
                if pause < BACK_OFFS[back_off].mul_f64(0.98) {
                    let what = format!("{name} is back on host {holder} after only {pause:?}");
                    return self.fail("no harm", what);
                }
            }
            returns[holder] += usize::from(last_run[holder].is_some());
        }
        Ok(())
    }
}
