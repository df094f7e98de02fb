//! Services: addresses and steps that run on one node at a time.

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
/// The last entry of `nodes` that admits all other nodes.
pub const OTHER_NODES: &str = "*";

/// The most addresses of one service.
pub const ADDRESSES_MAX: usize = 32;
/// The names of the units that the keeper generates begin with this.
pub const GENERATED_PREFIX: &str = "cman-service-";

/// One service. It has at least one address or step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceConfig {
    /// Its name, which is also usable as the name of a file.
    pub name: String,
    /// The addresses that move with it.
    pub addresses: Vec<ServiceAddress>,
    /// Whether the addresses come after the steps, and go before them.
    pub address_last: bool,
    /// Whether outgoing connections of its node use the addresses as their source.
    pub address_source: bool,
    /// They start in this order, and stop in reverse.
    pub steps: Vec<Step>,
    /// The nodes that are named for it, the best one first.
    pub nodes: Vec<NodeId>,
    /// Whether nodes that are not named may run it.
    pub admits_others: bool,
    /// The order of preference that cman has chosen to spread services over the nodes. It counts
    /// only while `nodes` is empty.
    pub spread_order: Vec<NodeId>,
    /// The node whose copy of the DRBD resource an operator has given up. That node may believe
    /// that it has the latest data, so it does not start the service on its own (DR-08).
    pub discarded_copy: Option<NodeId>,
    /// How its health is checked.
    pub check: Option<ServiceCheck>,
    /// What makes a node a candidate.
    pub ready: Option<ReadyCheck>,
    /// Whether a successor waits until a lost node is fenced. Only a service with steps does.
    pub fencing: bool,
    /// Its unit has ended this long after its node has lost the lock, and a successor waits for
    /// that (LK-12). Only a unit without fencing has more than [`cman_types::lock::STOP_TIME`].
    pub stop_time: Duration,
    /// The time after which a stop is ended by force, if the operator has set one.
    pub stop_timeout: Option<Duration>,
    /// How long a read from one of its disks may hang before the storage counts as failed.
    pub storage_timeout: Duration,
    /// Whether it returns to a better node.
    pub failback: bool,
    /// Whether it is to run.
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
    /// The address itself.
    pub ip: IpAddr,
    /// The length of the prefix of its subnet.
    pub prefix: Option<u8>,
    /// By default the interface with an address of the same subnet.
    pub interface: Option<String>,
}

impl fmt::Display for ServiceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.ip)?;
        self.prefix.map_or(Ok(()), |prefix| write!(f, "/{prefix}"))?;
        self.interface.as_ref().map_or(Ok(()), |interface| write!(f, "@{interface}"))
    }
}

impl ServiceConfig {
    /// Its addresses, without prefixes and interfaces.
    pub fn ips(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.iter().map(|address| address.ip)
    }

    /// The unit that stands for all steps: the only one, or a generated target.
    #[must_use]
    pub fn unit(&self) -> Option<String> {
        match self.steps.as_slice() {
            [] => None,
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

    /// The node with the other copy of its DRBD resource; `None` if `node` has no copy.
    #[must_use]
    pub fn partner_of(&self, node: NodeId) -> Option<NodeId> {
        self.drbd().filter(|_| self.nodes.contains(&node))?;
        self.nodes.iter().copied().find(|other| *other != node)
    }

    /// Whether two services have an address or a step in common.
    #[must_use]
    pub fn shares_work_with(&self, other: &Self) -> bool {
        self.ips().any(|ip| other.ips().any(|it| it == ip))
            || self.steps.iter().any(|step| other.steps.iter().any(|it| it.overlaps(step)))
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
        named.or_else(|| (self.admits_others && !node.votes_only).then_some(preferred.len()))
    }

    /// Whether a node is one of the service's nodes. An [obstacle](Self::obstacle) may still keep
    /// it from running the service.
    #[must_use]
    pub fn is_meant_for(&self, node: &NodeConfig) -> bool {
        self.rank(node).is_some()
    }

    /// Why a node with a rank must not run the service at present.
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
