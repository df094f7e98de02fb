//! The state of a service on the node that holds its lock, and so runs it (KP-01).

use crate::{Reason, clause};
use core::fmt;
use serde::{Deserialize, Serialize};

/// The strings are explanations for operators.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum HolderState {
    /// The service is being started, or its health check has not passed yet.
    Starting,
    /// The node has only just got the lock, and its previous start has failed in this way.
    StartFailed(#[serde(serialize_with = "clause")] String),
    /// The service has not come up in time, or does not stay up.
    NotUp(#[serde(serialize_with = "clause")] String),
    /// The service has started, and is healthy.
    Running,
    /// The service is running, but a check fails, or its disk or its interface has a problem.
    Unhealthy(Reason),
    /// The service has a problem, but the operator has announced a maintenance, during which cman
    /// does not intervene (KP-24).
    Unattended(#[serde(serialize_with = "clause")] String),
    /// These systemd units have ended during a maintenance, and are started after it (KP-25).
    Paused(Vec<String>),
    /// The service is being stopped. The node then releases the lock.
    Stopping(Reason),
    /// The stop is taking long. The string says what it is waiting for.
    StopDelayed(#[serde(serialize_with = "clause")] String),
    /// The stop has failed. The string says what is still running or mounted.
    Stuck(#[serde(serialize_with = "clause")] String),
}

impl HolderState {
    /// Whether a start or a stop is overdue, so that nobody can say when the service will be back.
    #[must_use]
    pub const fn is_down(&self) -> bool {
        matches!(self, Self::NotUp(_) | Self::StopDelayed(_) | Self::Stuck(_))
    }

    /// Whether the node is stopping the service, or trying to.
    #[must_use]
    pub const fn is_ending(&self) -> bool {
        matches!(self, Self::Stopping(_) | Self::StopDelayed(_) | Self::Stuck(_))
    }

    /// Returns the explanation that is shown beside the state. It is empty if there is none.
    #[must_use]
    pub fn reason(&self) -> String {
        match self {
            Self::Starting | Self::StartFailed(_) | Self::Running => String::new(),
            Self::NotUp(text) | Self::Unattended(text) => text.clone(),
            Self::Unhealthy(reason) | Self::Stopping(reason) => reason.to_string(),
            Self::Paused(units) => {
                let verb = if units.len() == 1 { "is" } else { "are" };
                format!("{} {verb} stopped", units.join(", "))
            }
            Self::StopDelayed(text) => format!("it is slow to stop: {text}"),
            Self::Stuck(_) => self.to_string(),
        }
    }
}

/// The state with its explanation, as `cman lock list` shows it. A healthy service needs no words.
impl fmt::Display for HolderState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => f.write_str("starting"),
            Self::StartFailed(text) => write!(f, "failed before: {text}"),
            Self::NotUp(text) => write!(f, "not up: {text}"),
            Self::Running => Ok(()),
            Self::Unhealthy(reason) => write!(f, "unhealthy: {reason}"),
            Self::Unattended(text) => write!(f, "in maintenance: {text}"),
            Self::Paused(units) => write!(f, "paused: {}", units.join(", ")),
            Self::Stopping(reason) => write!(f, "stopping: {reason}"),
            Self::StopDelayed(text) => write!(f, "slow to stop: {text}"),
            Self::Stuck(text) => write!(f, "cannot stop: {text}"),
        }
    }
}
