//! The reasons for which a node stops a service that has not failed.
//!
//! The node reports the reason as text in its request for the lock of the service (KP-01). Other
//! nodes compare that text with these constants to tell a planned stop from a failure. Released
//! versions send the same words, so they must not change.

use cman_types::lock::NOTE_LEAVING;

/// The service is being moved. The node that runs it learns only that its lock has been revoked.
pub const HANDED_OVER: &str = "it is handed over";
pub(crate) const KEEPER_ENDS: &str = "cman-services ends";
pub(crate) const RECONFIGURED: &str = "the configuration has changed";
pub(crate) const DISABLED: &str = "the operator has stopped it";
pub(crate) const RESTARTED: &str = "the operator restarts it";
pub(crate) const MAINTENANCE_OVER: &str = "it restarts after the maintenance";
pub(crate) const QUORUM_ENDS: &str = "the cluster is shutting down";

/// How the history describes a stop with this reason. `None` if the stop is due to a failure.
pub fn cause(reason: &str) -> Option<&'static str> {
    Some(match reason {
        HANDED_OVER => "it was handed over",
        NOTE_LEAVING => "its node was shutting down",
        KEEPER_ENDS => "cman-services was stopped",
        RECONFIGURED => "its configuration was changed",
        DISABLED => "an operator stopped it",
        RESTARTED => "an operator restarted it",
        MAINTENANCE_OVER => "it was restarted after a maintenance",
        QUORUM_ENDS => "so many nodes were shutting down that the quorum ended",
        _ => return None,
    })
}
