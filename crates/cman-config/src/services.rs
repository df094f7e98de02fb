//! Services: an address, a systemd unit or both, which run on one node at a time.

use crate::{config::NodeConfig, fencing::Fencing};
use cman_types::NodeId;
use core::{net::IpAddr, time::Duration};

/// The most services of a cluster.
pub const SERVICES_MAX: usize = 256;
/// The longest name of a service, in bytes.
pub const SERVICE_NAME_MAX: usize = 64;
/// The last entry of `nodes` that admits all other nodes.
pub const OTHER_NODES: &str = "*";

/// Attributes of a service, each with the one without which it has no effect.
pub const SERVICE_NEEDS: [(&str, &str); 7] = [
    ("interface", "address"),
    ("fencing", "unit"),
    ("failback", "nodes"),
    ("check_interval", "check"),
    ("check_timeout", "check"),
    ("check_grace", "check"),
    ("stop_time", "unit"),
];

/// One service. It has an address or a unit, or both.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceConfig {
    /// Its name, which is also usable as the name of a file.
    pub name: String,
    /// The address that moves with it.
    pub address: Option<IpAddr>,
    /// The interface for the address; by default the one with an address of the same subnet.
    pub interface: Option<String>,
    /// The systemd unit, with its suffix.
    pub unit: Option<String>,
    /// The nodes that are named for it, the best one first.
    pub nodes: Vec<NodeId>,
    /// Whether nodes that are not named may run it.
    pub admits_others: bool,
    /// How its health is checked.
    pub check: Option<ServiceCheck>,
    /// Whether a successor waits until a lost node is fenced. Only a service with a unit does.
    pub fencing: bool,
    /// Its unit has ended this long after its node has lost the lock, and a successor waits for
    /// that (LK-12). Only a unit without fencing has more than [`cman_types::lock::STOP_TIME`].
    pub stop_time: Duration,
    /// Whether it returns to a better node.
    pub failback: bool,
    /// Whether it is to run.
    pub enabled: bool,
}

/// The health check of a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceCheck {
    /// A command line for `/bin/sh`. The status 0 means healthy.
    pub command: String,
    /// The time between the end of one run and the next one.
    pub interval: Duration,
    /// A run that takes longer has failed.
    pub timeout: Duration,
    /// For this time after a start, failed runs do not count. The first pass ends it.
    pub grace: Duration,
}

impl ServiceConfig {
    /// Whether two services have the same address or the same unit.
    #[must_use]
    pub fn shares_work_with(&self, other: &Self) -> bool {
        self.address.is_some() && self.address == other.address
            || self.unit.is_some() && self.unit == other.unit
    }

    /// The place of a node in the order of preference, from 0. `None` if the service is not meant
    /// for that node.
    #[must_use]
    pub fn rank(&self, node: &NodeConfig) -> Option<usize> {
        let named = self.nodes.iter().position(|&id| id == node.id);
        named.or_else(|| (self.admits_others && !node.votes_only).then_some(self.nodes.len()))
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
