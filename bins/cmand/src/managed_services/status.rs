//! The states of the services, as this daemon reports them to clients.

use crate::{context::Context, engine::Snapshot};
use cman_ipc::{forecast::ServiceForecast, services::ServiceStatus};
use cman_node::Status;
use cman_service::status::PendingFencings;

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

/// The fencings that need no operator.
pub(crate) fn pending_fencings(context: &Context, status: &Status) -> PendingFencings {
    let config = context.configuration.config();
    let forecasts = context.health.fence_forecasts.get();
    let in_force = context.configuration.state();
    cman_settings::pending_fencings(&config, in_force.fencing(), status, &forecasts)
}
