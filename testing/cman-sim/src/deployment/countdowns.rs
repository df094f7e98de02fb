//! Checks what `cman status` says during a failover in which no further fault occurs.
//!
//! While a service waits to be started, the status may show a countdown, such as "starts in 7 s".
//! The wait must end within every time that was announced. And the status must not ask for an
//! operator while the failover is proceeding by itself.

use cman_ipc::{fencing::FenceWait, problems::Outlook, services::ServiceState};
use cman_node::Status;
use cman_types::Epoch;
use core::time::Duration;
use std::collections::BTreeMap;

use super::{Deployment, POLL_INTERVAL};
use crate::{
    clock::{Real, nanos},
    coverage::CoveragePoint,
    scenarios::helpers::status,
    violation::{Check, Violation},
};

/// One wait of a service, as one host sees it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Wait {
    host: usize,
    service: String,
    /// A node that joins or fails restarts the delays, so each view has its own wait.
    view: Option<Epoch>,
}

/// The earliest end that has been announced for each wait.
type Deadlines = BTreeMap<Wait, Real>;

impl Deployment<'_> {
    /// Lets time pass until `is_over`, but no longer than `most`, and checks the status on every
    /// host meanwhile. Returns whether `is_over` holds.
    pub(super) fn watch_failover(
        &mut self,
        most: Duration,
        is_over: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let end = self.world.now + nanos(most);
        let mut deadlines = Deadlines::new();
        while self.world.now < end && !is_over(self) {
            let earlier = core::mem::take(&mut deadlines);
            for host in self.living_hosts() {
                self.check_countdowns(host, &earlier, &mut deadlines)?;
            }
            self.run_for(POLL_INTERVAL)?;
        }
        Ok(is_over(self))
    }

    /// Checks the waits that a host shows against the `earlier` deadlines, and enters those that
    /// are still in progress into `deadlines`. A host without quorum enters none, so its waits
    /// begin anew.
    fn check_countdowns(
        &mut self,
        host: usize,
        earlier: &Deadlines,
        deadlines: &mut Deadlines,
    ) -> Check {
        let Some(own) = status(self.world, host).filter(|own| own.quorate) else {
            return Ok(());
        };
        if self.has_failed_fencing(host, &own) {
            return Ok(());
        }

        let now = self.world.now;
        let view = own.view.as_ref().map(|view| view.id.epoch);
        for service in self.shown_services(host) {
            // A service waits for a failover only if it runs nowhere, and a node could take it.
            if service.node.is_some() || service.standby.is_empty() {
                continue;
            }

            let wait = Wait { host, service: service.name, view };
            let announced = match service.outlook {
                Outlook::EndsWithin(left) => Some(now + nanos(left)),
                // The status asks for an operator, although the failover needs none.
                Outlook::NeedsAttention if service.state == ServiceState::Down => {
                    return self
                        .fail("no needless advice", format!("{wait:?}: {}", service.reason));
                }
                Outlook::Ends | Outlook::NeedsAttention => None,
            };

            // A later announcement must not postpone the end, so the earliest one counts.
            let known = earlier.get(&wait).copied();
            let Some(deadline) = known.into_iter().chain(announced).min() else { continue };
            if now > deadline {
                return self
                    .fail("countdowns hold", format!("{wait:?} is overdue: {}", service.reason));
            }
            if known.is_none() {
                self.world.coverage.count_one(CoveragePoint::Countdowns);
            }
            deadlines.insert(wait, deadline);
        }
        Ok(())
    }

    /// Whether all fence methods have failed for some node. That is a further fault, after which
    /// the status rightly asks for help (`docs/manual/alarms.md`, "fencing-failed").
    fn has_failed_fencing(&self, host: usize, own: &Status) -> bool {
        let forecasts = self.keepers.machines.forecasts(host);
        own.nodes.iter().any(|node| node.fencing_failure.is_some())
            || forecasts.iter().any(|forecast| forecast.wait == FenceWait::Retry)
    }
}
