//! What passes between the shell and the decisions.

use cman_config::{Parsed, ServiceCheck, ServiceConfig};
use cman_types::{Instant, NodeId, lock::LockKind};
use std::net::IpAddr;

/// What a service does on its node. A service whose work changes ends, and a new one begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Work {
    pub(crate) name: String,
    pub(crate) address: Option<IpAddr>,
    pub(crate) interface: Option<String>,
    pub(crate) unit: Option<String>,
    pub(crate) fencing: bool,
}

impl Work {
    pub(crate) fn of(config: &ServiceConfig) -> Self {
        let ServiceConfig { name, address, interface, unit, fencing, .. } = config.clone();
        Self { name, address, interface, unit, fencing }
    }

    pub(crate) const fn kind(&self) -> LockKind {
        match self.unit {
            None => LockKind::Address,
            Some(_) if self.fencing => LockKind::FencedUnit,
            Some(_) => LockKind::Unit,
        }
    }

    /// Whether the two cannot exist on a node at the same time.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.name == other.name
            || self.address.is_some() && self.address == other.address
            || self.unit.is_some() && self.unit == other.unit
    }
}

/// The settings that can change while a service runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Plan {
    pub(crate) is_enabled: bool,
    pub(crate) rank: u32,
    /// Why the configuration keeps the service from this node.
    pub(crate) obstacle: Option<&'static str>,
    pub(crate) check: Option<ServiceCheck>,
    pub(crate) failback: bool,
}

impl Plan {
    /// `None` if the service is not meant for this node.
    pub(crate) fn of(service: &ServiceConfig, parsed: &Parsed, own: NodeId) -> Option<Self> {
        let node = parsed.config.node(own)?;
        Some(Self {
            is_enabled: service.enabled,
            rank: u32::try_from(service.rank(node)?).unwrap_or(u32::MAX),
            obstacle: service.obstacle(node, &parsed.fencing),
            check: service.check.clone(),
            failback: service.failback && service.nodes.contains(&own),
        })
    }
}

/// What systemd says about a unit. The texts are clauses for the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum UnitState {
    /// It runs, or systemd is starting, stopping or restarting it.
    Up,
    /// It is down or a part has failed, and another part runs.
    PartlyUp(String),
    Down(String),
    /// It does not exist, or cannot be started.
    Unusable(String),
}

impl UnitState {
    pub(crate) const fn problem(&self) -> Option<&String> {
        match self {
            Self::Up => None,
            Self::PartlyUp(problem) | Self::Down(problem) | Self::Unusable(problem) => {
                Some(problem)
            }
        }
    }

    pub(crate) const fn runs_anything(&self) -> bool {
        matches!(self, Self::Up | Self::PartlyUp(_))
    }
}

/// What has happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Input {
    Planned(Option<Plan>),
    KeeperEnds,
    Connected,
    /// The connection has ended, and the request with it.
    Disconnected,
    Granted,
    Refused,
    /// The lease page showed the grant after the clock had shown the time of this input.
    Holds,
    Revoked,
    Lost,
    /// Nodes have joined the view.
    Merged,
    /// Why the address cannot be on this node, if it cannot.
    Network(Option<String>),
    /// The state of the unit at `at` or later.
    Unit {
        state: UnitState,
        at: Instant,
    },
    AddressFailed(String),
    Started(Result<(), String>),
    Stopped(Result<(), String>),
    Checked(Result<(), String>),
}

/// What the shell does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Request {
        rank: u32,
        is_candidate: bool,
        note: String,
    },
    /// A request that keeps the lock from all nodes, with this note.
    Occupy(String),
    Describe(String),
    /// Ends the request. Its further events are not passed on.
    Release,
    /// Moves the lock here if its holder is a worse node.
    Failback,
    /// Adds the address, or renews its lifetime.
    PutAddress,
    Announce,
    RemoveAddress,
    /// Records the unit, and starts it. [`Input::Started`] follows.
    StartUnit,
    /// Cancels a start, and stops the unit. [`Input::Stopped`] follows.
    StopUnit,
    KillUnit,
    /// Removes the record of the unit.
    ForgetUnit,
    /// [`Input::Checked`] follows, unless the check is cancelled.
    RunCheck(ServiceCheck),
    CancelCheck,
    EndMembership,
    Log(String),
}
