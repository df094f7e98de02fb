//! The states of the services, as this daemon reports them to clients.

use crate::{context::Context, engine::Snapshot};
use cman_ipc::services::ServiceStatus;

/// All services, in the order of the configuration.
pub(crate) fn all(context: &Context, snapshot: &Snapshot) -> Vec<ServiceStatus> {
    let config = context.configuration.config();
    context.health.missing_requests.observe(&config, snapshot);
    let expected = context.health.missing_requests.expected();
    let locks = &snapshot.service_holders.listed;
    cman_settings::service_statuses(&config, &snapshot.status, locks, &expected)
}
