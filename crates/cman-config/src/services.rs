//! The configuration of services.
//!
//! A service runs on one node at a time. It consists of IP addresses and *steps*, such as mounts
//! and systemd units. The node that runs it holds the service's lock in the cluster.

mod setting;
mod setting_order;
pub mod settings;

use crate::{config::NodeConfig, fencing::Fencing, steps::Step};
use cman_types::NodeId;
use core::{fmt, net::IpAddr, time::Duration};

/// The most services of a cluster.
pub const SERVICES_MAX: usize = 256;
/// The longest name of a service, in bytes.
pub const SERVICE_NAME_MAX: usize = 64;
/// As the last entry of the attribute `nodes`, this admits all nodes that the list does not name.
pub const OTHER_NODES: &str = "*";

/// The most addresses of one service.
pub const ADDRESSES_MAX: usize = 32;
/// The prefix of the systemd units that cman generates for services.
pub const GENERATED_PREFIX: &str = "cman-service-";

/// One service. It has at least one address or step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceConfig {
    /// Its name, which is also usable as the name of a file.
    pub name: String,
    /// The addresses that move with it.
    pub addresses: Vec<ServiceAddress>,
    /// Whether the addresses are added after the steps have started, and removed before they stop.
    pub address_last: bool,
    /// Whether outgoing connections of its node use the addresses as their source.
    pub address_source: bool,
    /// The steps start in this order, and stop in reverse.
    pub steps: Vec<Step>,
    /// The nodes that are named for it, the best one first.
    pub nodes: Vec<NodeId>,
    /// Whether nodes that are not in `nodes` may run it.
    pub admits_others: bool,
    /// The order of preference that cman has chosen to spread services over the nodes. It counts
    /// only while `nodes` is empty.
    pub spread_order: Vec<NodeId>,
    /// The node whose copy of the DRBD resource an operator has given up. That node may believe
    /// that it has the latest data, so it does not start the service on its own (DR-08).
    pub discarded_copy: Option<NodeId>,
    /// Only a copy of its PostgreSQL data with this number may be used. The number rises when an
    /// operator chooses one of the copies (PG-08). It is 0 in any other service.
    pub generation: u64,
    /// The password with which its two instances of PostgreSQL log in to each other.
    pub replication_password: String,
    /// How its health is checked.
    pub check: Option<ServiceCheck>,
    /// The check that a node must pass to be a candidate for a failover.
    pub ready: Option<ReadyCheck>,
    /// Whether a failover waits until the lost node is fenced. This is false for a service that has
    /// only addresses.
    pub fencing: bool,
    /// The time within which a node stops the service after losing its lock. A failover waits for
    /// this time (LK-12). It is [`cman_types::lock::STOP_TIME`], unless fencing is off.
    pub stop_time: Duration,
    /// The time after which a stop is ended by force, if the operator has set one.
    pub stop_timeout: Option<Duration>,
    /// How long a read from one of its disks may hang before the storage counts as failed.
    pub storage_timeout: Duration,
    /// Whether it moves back when a more preferred node becomes available.
    pub failback: bool,
    /// This is false while the operator has stopped the service.
    pub enabled: bool,
}

/// The health check of a service. It has a command, a port or both, and passes if all of them do.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ServiceCheck {
    /// A command line for `/bin/sh`. The status 0 means healthy.
    pub command: Option<String>,
    /// A TCP port that must accept connections on each address of the service, or on the local
    /// host if the service has no address.
    pub port: Option<u16>,
    /// The time between the end of one run and the next one.
    pub interval: Duration,
    /// A run that takes longer has failed.
    pub timeout: Duration,
    /// For this time after a start, failed runs do not count. The first pass ends it.
    pub grace: Duration,
}

/// A check that each node runs, whether it has the service or not.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ReadyCheck {
    /// A command line for `/bin/sh`. The status 0 means ready.
    pub command: String,
    /// The time between the end of one run and the next one.
    pub interval: Duration,
    /// A run that takes longer has failed.
    pub timeout: Duration,
    /// Whether the service stops when no node is ready.
    pub is_required: bool,
}

/// An address of a service. It is displayed as `IP[/PREFIX][@INTERFACE]`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ServiceAddress {
    pub ip: IpAddr,
    /// The length of the prefix of its subnet.
    pub prefix: Option<u8>,
    /// Without a name, the interface with an address in the same subnet is used.
    pub interface: Option<String>,
}

impl fmt::Display for ServiceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.ip)?;
        if let Some(prefix) = self.prefix {
            write!(f, "/{prefix}")?;
        }
        if let Some(interface) = &self.interface {
            write!(f, "@{interface}")?;
        }
        Ok(())
    }
}

impl ServiceConfig {
    /// Its addresses, without prefixes and interfaces.
    pub fn ips(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.iter().map(|address| address.ip)
    }

    /// The systemd unit that starts all steps. If the only step is a unit, it is that unit.
    /// Otherwise it is a generated target. PostgreSQL needs none, because it runs on both nodes.
    #[must_use]
    pub fn unit(&self) -> Option<String> {
        match self.steps.as_slice() {
            [] | [Step::Postgresql(_)] => None,
            [Step::Unit(unit)] => Some(unit.clone()),
            _ => Some(Self::target_of(&self.name)),
        }
    }

    /// The generated target that starts all steps of the service with this name.
    #[must_use]
    pub fn target_of(name: &str) -> String {
        format!("{GENERATED_PREFIX}{name}.target")
    }

    /// The DRBD resource that holds its data, if it has one.
    #[must_use]
    pub fn drbd(&self) -> Option<&str> {
        self.steps.iter().find_map(Step::drbd)
    }

    /// Its replicated instance of PostgreSQL, if it has one.
    #[must_use]
    pub fn postgresql(&self) -> Option<&str> {
        self.steps.iter().find_map(Step::postgresql)
    }

    /// Whether each of its two nodes has a copy of its data.
    #[must_use]
    pub fn has_copies(&self) -> bool {
        self.drbd().is_some() || self.postgresql().is_some()
    }

    /// Returns the node that has the other copy of its data, or `None` if `node` has no copy.
    #[must_use]
    pub fn partner_of(&self, node: NodeId) -> Option<NodeId> {
        if !self.has_copies() || !self.nodes.contains(&node) {
            return None;
        }
        self.nodes.iter().copied().find(|other| *other != node)
    }

    /// Whether two services have an address or a step in common.
    #[must_use]
    pub fn shares_work_with(&self, other: &Self) -> bool {
        self.ips().any(|ip| other.ips().any(|other_ip| other_ip == ip))
            || self
                .steps
                .iter()
                .any(|step| other.steps.iter().any(|other_step| other_step.overlaps(step)))
    }

    /// The nodes that it prefers over all others, the best one first.
    #[must_use]
    pub fn preferred_nodes(&self) -> &[NodeId] {
        if self.nodes.is_empty() { &self.spread_order } else { &self.nodes }
    }

    /// The devices that it mounts, except for those of DRBD.
    pub fn shared_disks(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| match step {
            Step::Mount(mount) if !mount.device.starts_with("/dev/drbd") => {
                Some(mount.device.as_str())
            }
            _ => None,
        })
    }

    /// Whether it uses DRBD and mounts nothing else, so that each node has a copy of its own.
    #[must_use]
    pub fn has_only_replicated_data(&self) -> bool {
        self.drbd().is_some() && self.shared_disks().next().is_none()
    }

    /// The place of a node in the order of preference, from 0. `None` if the service is not meant
    /// for that node.
    #[must_use]
    pub fn rank(&self, node: &NodeConfig) -> Option<usize> {
        let preferred = self.preferred_nodes();
        let named = preferred.iter().position(|&id| id == node.id);
        // A node with `votes_only` is in the cluster only for its vote.
        if named.is_none() && self.admits_others && !node.votes_only {
            // All unnamed nodes share the last place.
            return Some(preferred.len());
        }
        named
    }

    /// Whether a node is one of the service's nodes. An [obstacle](Self::obstacle) may still keep
    /// it from running the service.
    #[must_use]
    pub fn is_meant_for(&self, node: &NodeConfig) -> bool {
        self.rank(node).is_some()
    }

    /// Returns the reason why one of the service's nodes must not run it at present, if any.
    #[must_use]
    pub fn obstacle(&self, node: &NodeConfig, fencing: &Fencing) -> Option<&'static str> {
        if node.drained {
            Some("drained")
        } else if self.fencing && fencing.devices(node.id).next().is_none() {
            Some("the node has no fence method")
        } else {
            None
        }
    }
}
