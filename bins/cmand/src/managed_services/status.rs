//! The states of the services, as this daemon reports them to clients.

use crate::{context::Context, engine::Snapshot, handlers::forecast::pending_fencings};
use cman_ipc::{forecast::ServiceForecast, services::ServiceStatus};

/// All services, in the order of the configuration.
pub(crate) fn all(context: &Context, snapshot: &Snapshot) -> Vec<ServiceStatus> {
    assess(context, snapshot).0
}

/// The same, together with what happens next to each.
pub(crate) fn assess(
    context: &Context,
    snapshot: &Snapshot,
) -> (Vec<ServiceStatus>, Vec<ServiceForecast>) {
    let config = context.configuration.config();
    context.health.missing_requests.observe(&config, snapshot);
    let expected = context.health.missing_requests.expected();
    let locks = &snapshot.service_holders.listed;
    let fencings = pending_fencings(context, &snapshot.status);
    cman_settings::assess_services(&config, &snapshot.status, locks, &expected, &fencings)
}
