//! Why a node does not run a service, stops it, or considers it unhealthy.
//!
//! Most reasons are only shown to operators, and are plain text. Each reason on which another
//! program bases a decision has a variant, so that nobody has to recognize a sentence.

use crate::clause;
use core::fmt;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Reason {
    /// Nothing has failed.
    Planned(PlannedStop),
    /// The readiness check has failed in this way (KP-21).
    NotReady(#[serde(serialize_with = "clause")] String),
    /// The first run of the readiness check is taking long, and may still pass.
    AwaitsReadiness,
    /// A unit of the service needs a unit of another service, which does not run on the node
    /// (KP-14).
    MissingService {
        /// Which unit needs which, as a clause.
        #[serde(serialize_with = "clause")]
        need: String,
        /// The name of the other service.
        service: String,
    },
    /// The health check has found that clients reach another instance of the program (KP-49).
    WrongInstance,
    Other(#[serde(serialize_with = "clause")] String),
}

impl Reason {
    /// Whether the reason is that the node's readiness check has not passed.
    #[must_use]
    pub const fn is_about_readiness(&self) -> bool {
        matches!(self, Self::NotReady(_) | Self::AwaitsReadiness)
    }
}

impl From<PlannedStop> for Reason {
    fn from(stop: PlannedStop) -> Self {
        Self::Planned(stop)
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Self::Other(text)
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        Self::Other(text.to_owned())
    }
}

/// A clause for operators.
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Planned(stop) => f.write_str(stop.in_progress()),
            Self::NotReady(how) => write!(f, "not ready: {how}"),
            Self::AwaitsReadiness => f.write_str("not ready: no result yet"),
            Self::MissingService { need, service } => {
                write!(f, "{need}, and the service {service} is not running here")
            }
            Self::WrongInstance => f.write_str(
                "the wrong instance is serving, and any other node would start the old data",
            ),
            Self::Other(text) => f.write_str(text),
        }
    }
}

/// The reasons for which a node stops a service that has not failed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum PlannedStop {
    /// The service is being moved. Its node learns only that it has to give up the lock.
    HandedOver,
    NodeLeaves,
    KeeperEnds,
    Reconfigured,
    Disabled,
    Restarted,
    MaintenanceOver,
    QuorumEnds,
}

impl PlannedStop {
    /// How the status describes the stop.
    const fn in_progress(self) -> &'static str {
        match self {
            Self::HandedOver => "it is handed over",
            Self::NodeLeaves => "the node leaves the cluster",
            Self::KeeperEnds => "cman-services ends",
            Self::Reconfigured => "the configuration has changed",
            Self::Disabled => "the operator has stopped it",
            Self::Restarted => "the operator restarts it",
            Self::MaintenanceOver => "it restarts after the maintenance",
            Self::QuorumEnds => "the cluster is shutting down",
        }
    }

    /// How the history describes the stop.
    #[must_use]
    pub const fn in_history(self) -> &'static str {
        match self {
            Self::HandedOver => "it was handed over",
            Self::NodeLeaves => "its node was shutting down",
            Self::KeeperEnds => "cman-services was stopped",
            Self::Reconfigured => "its configuration was changed",
            Self::Disabled => "an operator stopped it",
            Self::Restarted => "an operator restarted it",
            Self::MaintenanceOver => "it was restarted after a maintenance",
            Self::QuorumEnds => "so many nodes were shutting down that the quorum ended",
        }
    }
}
