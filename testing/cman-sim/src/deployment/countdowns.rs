//! Checks what the status says during a failover in which no further fault occurs: each countdown
//! holds, and no node asks for an operator while the fencing is taking its course.

use cman_ipc::{fencing::FenceWait, forecast::Outlook, services::ServiceState};
use cman_node::Status;
use cman_types::Epoch;
use core::time::Duration;
use std::collections::BTreeMap;

use super::{Deployment, GLANCE};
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
    /// A node that joins or fails starts the delays anew, and so does a loss of quorum.
    view: Option<Epoch>,
}

/// The earliest end that has been announced for each wait.
type Deadlines = BTreeMap<Wait, Real>;

impl Deployment<'_> {
    /// Like [`Self::wait`], but reads the status on every host meanwhile.
    pub(super) fn watch_failover(
        &mut self,
        most: Duration,
        is_over: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let end = self.world.now + nanos(most);
        let mut deadlines = Deadlines::new();
        while self.world.now < end && !is_over(self) {
            let earlier = core::mem::take(&mut deadlines);
            for host in self.hosts() {
                self.check_countdowns(host, &earlier, &mut deadlines)?;
            }
            self.pass(GLANCE)?;
        }
        Ok(is_over(self))
    }

    /// Checks the waits that a host shows, and carries their deadlines over.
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
        let (services, forecasts) = self.shown_services(host);
        for (service, forecast) in services.into_iter().zip(forecasts) {
            if service.node.is_some() || service.standby.is_empty() {
                continue;
            }
            let wait = Wait { host, service: service.name, view };
            let announced = match forecast.outlook {
                Outlook::EndsWithin(left) => Some(now + nanos(left)),
                Outlook::NeedsAttention if service.state == ServiceState::Down => {
                    return self
                        .fail("no needless advice", format!("{wait:?}: {}", service.reason));
                }
                Outlook::Ends | Outlook::NeedsAttention => None,
            };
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

    /// A failure of all methods is a new fault, after which the status rightly asks for help.
    fn has_failed_fencing(&self, host: usize, own: &Status) -> bool {
        let forecasts = self.keepers.machines.forecasts(host);
        own.nodes.iter().any(|node| node.fencing_failure.is_some())
            || forecasts.iter().any(|forecast| forecast.wait == FenceWait::Retry)
    }
}
