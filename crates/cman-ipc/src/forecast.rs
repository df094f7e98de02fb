//! The daemon's prediction of which problems will end by themselves, and when.
//!
//! With it, tools can tell an operator whether to wait or to act, for example during a failover.

use crate::{
    copies::DataCopy, diagnosis::Diagnosis, ids, problems::ProblemCode, services::ServiceStatus,
};
use cman_types::NodeId;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Whether a problem will end by itself, provided that no new fault occurs. A worse outlook is
/// greater, so the maximum of several waits is the outlook for all of them together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum Outlook {
    /// It ends by itself within this time.
    EndsWithin(Duration),
    /// It ends by itself, but cman cannot tell when.
    Ends,
    /// It may last until an operator acts.
    #[default]
    NeedsAttention,
}

impl Outlook {
    /// Whether the problem needs no operator.
    #[must_use]
    pub const fn ends_by_itself(self) -> bool {
        !matches!(self, Self::NeedsAttention)
    }

    /// The longest time that is left, if that is known.
    #[must_use]
    pub fn ends_in_ms(self) -> Option<u64> {
        let Self::EndsWithin(left) = self else { return None };
        left.as_millis().try_into().ok()
    }
}

/// The problems, the services and their forecast. All are from the same instant, so they agree
/// even in the middle of a failover.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Assessment {
    /// The alarms, and what the members depend on.
    pub diagnosis: Diagnosis,
    /// The services, in the order of the configuration.
    pub services: Vec<ServiceStatus>,
    /// What will happen next.
    pub forecast: Forecast,
}

/// What the cluster is going to do without an operator.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Forecast {
    /// The alarms that end by themselves.
    pub alarms: Vec<AlarmForecast>,
    /// If this node has no quorum, whether it will get it.
    pub quorum: Outlook,
    /// The members that have stopped responding, and are being removed.
    #[serde(with = "ids::nodes")]
    pub unresponsive: Vec<NodeId>,
    /// One entry for each service.
    pub services: Vec<ServiceForecast>,
}

impl Forecast {
    /// The outlook for an alarm of the [`Diagnosis`].
    #[must_use]
    pub fn of_alarm(&self, code: ProblemCode, node: Option<NodeId>) -> Outlook {
        let alarm = self.alarms.iter().find(|alarm| (alarm.code, alarm.node) == (code, node));
        alarm.map(|alarm| alarm.outlook).unwrap_or_default()
    }

    /// The entry of the service with this name.
    #[must_use]
    pub fn of_service(&self, name: &str) -> Option<&ServiceForecast> {
        self.services.iter().find(|service| service.name == name)
    }
}

/// When an alarm ends.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AlarmForecast {
    /// The kind of the alarm.
    pub code: ProblemCode,
    /// The node that it concerns.
    #[serde(with = "ids::maybe_node")]
    pub node: Option<NodeId>,
    /// When it ends.
    pub outlook: Outlook,
}

/// What happens next to a service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceForecast {
    /// Its name.
    pub name: String,
    /// When its wait, start or stop ends. A wait ends when a node begins to start the service.
    pub outlook: Outlook,
    /// The members on which it has recently failed.
    pub failures: Vec<ServiceFailure>,
    /// The two copies of its data if it uses DRBD, and otherwise none.
    pub copies: Vec<DataCopy>,
}

/// A recent failure of a service on one member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceFailure {
    /// The member.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Set while that failure is the only thing that keeps the member from running the service.
    pub pause: Option<RetryPause>,
    /// The last lines that the failed unit has logged, oldest first.
    pub log: Vec<String>,
}

/// The back-off during which a node does not try to run a service again that has failed on it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct RetryPause {
    /// The longest time that is left.
    pub left: Duration,
    /// Whether the service had come up there. If not, the next attempt will probably fail too.
    pub had_run: bool,
}
