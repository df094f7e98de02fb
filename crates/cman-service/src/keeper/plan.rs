//! What the configuration says about one service on one node.

use crate::drbd::Pair;
use cman_config::{
    Parsed, ReadyCheck, ServiceAddress, ServiceCheck, ServiceConfig, Step,
    service_settings::{STORAGE_TIMEOUT, Value},
};
use cman_types::{NodeId, lock::LockKind};
use core::time::Duration;

/// What a service does on its node. A service whose work changes ends, and a new one begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Work {
    pub name: String,
    pub addresses: Vec<ServiceAddress>,
    pub address_last: bool,
    pub address_source: bool,
    pub steps: Vec<Step>,
    pub unit: Option<String>,
    pub fencing: bool,
    pub stop_time: Duration,
}

impl Work {
    /// The work of a configured service.
    pub fn of(config: &ServiceConfig) -> Self {
        let ServiceConfig { name, addresses, address_last, steps, fencing, stop_time, .. } =
            config.clone();
        let address_source = config.address_source;
        let unit = config.unit();
        Self { name, addresses, address_last, address_source, steps, unit, fencing, stop_time }
    }

    /// The name of its DRBD resource, if it has one.
    pub fn drbd(&self) -> Option<&str> {
        self.steps.iter().find_map(Step::drbd)
    }

    /// Whether the interface of an address may be missing until the steps have started (KP-20).
    pub fn may_create_interface_of(&self, address: &ServiceAddress) -> bool {
        let has_program =
            self.steps.iter().any(|step| matches!(step, Step::Unit(_) | Step::Agent(_)));
        self.address_last && has_program && address.interface.is_some()
    }

    /// The kind of its lock.
    pub const fn kind(&self) -> LockKind {
        match self.unit {
            None => LockKind::Address,
            Some(_) if self.fencing => LockKind::FencedUnit,
            Some(_) => LockKind::Unit,
        }
    }

    /// Whether the two cannot exist on a node at the same time.
    pub fn overlaps(&self, other: &Self) -> bool {
        let shares_address = self
            .addresses
            .iter()
            .any(|ours| other.addresses.iter().any(|theirs| theirs.ip == ours.ip));
        let shares_step =
            self.steps.iter().any(|ours| other.steps.iter().any(|theirs| theirs.overlaps(ours)));
        let shares_unit = self.unit.is_some() && self.unit == other.unit;
        self.name == other.name || shares_address || shares_step || shares_unit
    }
}

/// The settings that can change while a service runs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Plan {
    /// Whether the service is to run.
    pub is_enabled: bool,
    /// The place of this node in the order of preference.
    pub rank: u32,
    /// Why the configuration keeps the service from this node.
    pub obstacle: Option<&'static str>,
    /// The health check.
    pub check: Option<ServiceCheck>,
    /// Whether the service returns to this node from a worse one.
    pub failback: bool,
    /// The check that makes this node a candidate.
    pub ready: Option<ReadyCheck>,
    /// The latest end of the maintenance that covers the service, in seconds since 1970.
    pub maintenance_until: Option<u64>,
    /// How long the keeper waits for a disk and for a stop.
    pub limits: TimeLimits,
    /// The two nodes of a service that uses DRBD.
    pub pair: Option<Pair>,
}

/// The time limits that an operator can set for a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeLimits {
    /// How long reads from a disk may hang.
    pub storage_timeout: Duration,
    /// How long any stop may take before the units are killed.
    pub stop_timeout: Option<Duration>,
    /// How long an interruption of the network may make the check or the interface fail.
    pub tolerance: Duration,
}

impl Default for TimeLimits {
    fn default() -> Self {
        let Some(Value::Time(storage_timeout)) = STORAGE_TIMEOUT.default else {
            unreachable!("the table of settings has a default for storage_timeout");
        };
        Self { storage_timeout, stop_timeout: None, tolerance: Duration::ZERO }
    }
}

impl Plan {
    /// `None` if the service is not meant for this node.
    pub fn of(service: &ServiceConfig, parsed: &Parsed, own: NodeId) -> Option<Self> {
        let node = parsed.config.node(own)?;
        let maintenance_until = match &parsed.config.maintenance {
            Some(maintenance) if maintenance.covers(&service.name) => {
                // Normally a new configuration ends the maintenance. This deadline is the fallback,
                // and leaves room for an outage that delays that configuration (KP-25).
                Some(maintenance.until + (maintenance.outage().unwrap_or_default() * 5).as_secs())
            }
            _ => None,
        };
        Some(Self {
            is_enabled: service.enabled,
            rank: u32::try_from(service.rank(node)?).unwrap_or(u32::MAX),
            obstacle: service.obstacle(node, &parsed.fencing),
            check: service.check.clone(),
            failback: service.failback && service.nodes.contains(&own),
            ready: service.ready.clone(),
            maintenance_until,
            limits: TimeLimits {
                storage_timeout: service.storage_timeout,
                stop_timeout: service.stop_timeout,
                tolerance: parsed.config.timeouts().tolerance_of_services(),
            },
            pair: service.partner_of(own).map(|partner| Pair {
                own,
                partner,
                partner_name: parsed.config.node_name(partner),
                discarded: service.discarded_copy,
            }),
        })
    }
}

/// Whether a service still belongs on this node, and if not, why.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every service has a plan")]
pub(super) enum Assignment {
    Planned(Plan),
    /// The configuration does not have this work for this node, or has not been read yet.
    Unassigned,
    /// The keeper is shutting down.
    KeeperEnds,
}

impl Assignment {
    pub(super) const fn plan(&self) -> Option<&Plan> {
        match self {
            Self::Planned(plan) => Some(plan),
            Self::Unassigned | Self::KeeperEnds => None,
        }
    }

    /// The plan, unless the operator has stopped the service.
    pub(super) fn enabled_plan(&self) -> Option<&Plan> {
        self.plan().filter(|plan| plan.is_enabled)
    }

    pub(super) fn tolerance(&self) -> Duration {
        self.plan().map_or(Duration::ZERO, |plan| plan.limits.tolerance)
    }

    pub(super) fn health_check(&self) -> Option<&ServiceCheck> {
        self.plan()?.check.as_ref()
    }
}
