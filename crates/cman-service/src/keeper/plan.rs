//! What the configuration says about one service on one node.
//!
//! The settings come in two parts. The [`Work`] defines what runs, and cannot change while the
//! service is running. The [`Plan`] has the settings that can.

use crate::{copies::Pair, postgresql::Replication};
use cman_config::{
    Parsed, ReadyCheck, ServiceAddress, ServiceCheck, ServiceConfig, Step,
    service_settings::{STORAGE_TIMEOUT, Value},
};
use cman_reports::Reason;
use cman_types::{NodeId, lock::LockKind};
use core::time::Duration;

/// During a maintenance, failures cause no failover. Normally a new configuration ends it. If none
/// arrives by the deadline, the *keeper*, the program that runs the services, ends it by itself.
/// But the operator may have announced a network outage, which could be delaying that
/// configuration. So the keeper first waits for the announced length of the outage times this
/// factor (KP-25).
const MAINTENANCE_OVERRUN_FACTOR: u32 = 5;

/// What runs on the node that holds the lock of a service. If this changes in the configuration,
/// the service is stopped by its old definition, and a new one takes its place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Work {
    pub name: String,
    pub addresses: Vec<ServiceAddress>,
    /// Whether the addresses are added after the steps have started, rather than before.
    pub address_last: bool,
    /// Whether outgoing connections use the addresses as their source.
    pub address_source: bool,
    /// The DRBD resources, mounts, systemd units and OCF agents, in the order in which they start.
    pub steps: Vec<Step>,
    /// The systemd unit that starts the service; `None` if the service has only addresses, or
    /// PostgreSQL.
    pub unit: Option<String>,
    /// Whether the next holder waits until a node that has lost the lock is fenced.
    pub fencing: bool,
    /// Without fencing, how long the next holder waits for the work to end.
    pub stop_time: Duration,
}

impl Work {
    /// The work of a configured service.
    pub fn of(config: &ServiceConfig) -> Self {
        Self {
            name: config.name.clone(),
            addresses: config.addresses.clone(),
            address_last: config.address_last,
            address_source: config.address_source,
            steps: config.steps.clone(),
            unit: config.unit(),
            fencing: config.fencing,
            stop_time: config.stop_time,
        }
    }

    /// The name of its DRBD resource, if it has one.
    pub fn drbd(&self) -> Option<&str> {
        self.steps.iter().find_map(Step::drbd)
    }

    /// Its replicated instance of PostgreSQL, if it has one.
    pub fn postgresql(&self) -> Option<&str> {
        self.steps.iter().find_map(Step::postgresql)
    }

    /// Whether the interface of an address may be missing until the steps have started, because one
    /// of them may be what creates it (KP-20).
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

    /// Whether the two share a name, an address, a step or a unit, so that they cannot exist on a
    /// node at the same time.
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
    /// The place of this node in the order of preference. The lowest rank is the most preferred.
    pub rank: u32,
    /// Why the configuration keeps the service from this node.
    pub obstacle: Option<Reason>,
    /// The health check, which runs only where the service runs.
    pub check: Option<ServiceCheck>,
    /// Whether this node takes the service back from a less preferred one.
    pub failback: bool,
    /// The readiness check, which must pass for this node to be eligible for the service.
    pub ready: Option<ReadyCheck>,
    /// The latest end of the maintenance that covers the service, in seconds since 1970.
    pub maintenance_until: Option<u64>,
    /// How long the keeper waits for a disk and for a stop.
    pub limits: TimeLimits,
    /// The two nodes of a service with replicated data.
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
    /// The plan for the node `own`; `None` if the configuration does not let the service run there.
    pub fn of(service: &ServiceConfig, parsed: &Parsed, own: NodeId) -> Option<Self> {
        let node = parsed.config.node(own)?;
        let maintenance_until = match &parsed.config.maintenance {
            Some(maintenance) if maintenance.covers(&service.name) => {
                let overrun = maintenance.outage().unwrap_or_default() * MAINTENANCE_OVERRUN_FACTOR;
                Some(maintenance.until + overrun.as_secs())
            }
            _ => None,
        };

        Some(Self {
            is_enabled: service.enabled,
            rank: u32::try_from(service.rank(node)?).unwrap_or(u32::MAX),
            obstacle: service.obstacle(node, &parsed.fencing).map(Reason::from),
            check: service.check.clone(),
            // Only a node that the operator has listed for the service takes it back.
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
                replication: Replication::of(service, &parsed.config, partner),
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
