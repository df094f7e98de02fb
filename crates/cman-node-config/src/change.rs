//! Decides whether a new configuration may replace the one in force (CF-12).
//!
//! Both configurations are valid by themselves. The checks here refuse changes that would be unsafe
//! in the cluster's present state, above all changes that could let a service run on two nodes at
//! once.
//!
//! A service runs on the node that holds its cluster-wide lock, the *holder*. Its *work* is what
//! runs under that lock: its IP addresses and its *steps*, such as mounts and systemd units.

mod databases;
mod dropped_nodes;
mod new_work;
mod refusal;
mod stop_times;
#[cfg(test)]
mod tests;

use cman_config::{Config, Step};
use cman_replicated::locks::ServiceHolders;
use cman_service::{
    copies,
    reports::{self, Holder, Report},
};
use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

pub use refusal::{Obstacle, Refusal};

/// The IP addresses of the nodes, each with the name of its node.
pub type NodeAddresses = BTreeMap<IpAddr, String>;

/// How a configuration has reached a node.
#[derive(Clone, Copy, Debug)]
pub enum Arrival<'a> {
    /// The coordinator of the cluster proposes it to the members, any of which may refuse it
    /// (CF-03).
    Proposed {
        /// Where the work of services may run.
        holders: &'a ServiceHolders,
        /// The addresses that no service may get.
        node_addresses: &'a NodeAddresses,
    },
    /// The node has no quorum, and adopts the configuration that other nodes already use (CF-06).
    Adopted,
}

/// Decides whether a node on which `old` is in force may store `new`, and returns the first reason
/// against it. Each member calls this, so it does not matter which node or release has proposed the
/// change.
pub fn check_change(old: &Config, new: &Config, arrival: Arrival<'_>) -> Result<(), Refusal> {
    if new.cluster_name != old.cluster_name {
        return Err(Refusal::OtherCluster {
            found: new.cluster_name.to_string(),
            expected: old.cluster_name.to_string(),
        });
    }
    // An adopted configuration is already in force elsewhere. Refusing it would only keep this node
    // out of the cluster.
    let Arrival::Proposed { holders, node_addresses } = arrival else { return Ok(()) };

    // The witness is a tie-breaker on shared storage, and not every change of it is safe in one
    // step.
    old.check_next_witness(new).map_err(Refusal::OtherDecidingVote)?;
    // A maintenance can lengthen the timeouts. A quorum device, an external tie-breaker, keeps no
    // record of the timeouts, so its vote cannot help while the members switch between the normal
    // and the longer ones. If a node died during such a maintenance, a lone survivor could never
    // end the maintenance (CF-16).
    if new.has_quorumd && crate::timing(new).is_extended() {
        return Err(Refusal::LongTokenWithDevice);
    }

    new_work::check(old, new, holders)?;
    dropped_nodes::check(old, new, holders)?;
    stop_times::check(old, new, holders)?;
    check_discarded_copies(old, new, holders)?;
    databases::check(old, new, holders)?;
    check_units(old, new)?;
    check_source_agents(old, new)?;

    // The address of a service that is still stopping looks like an address of its node. This check
    // comes last, so that `new_work::check` refuses such a case first, with better advice.
    check_addresses(new, node_addresses)
}

/// Refuses to trust a discarded DRBD copy again before it has been resynchronized (DR-08).
///
/// DRBD keeps a copy of a service's data on each of two nodes. After the operator has given a copy
/// up, the metadata of that copy may still claim that it is the latest. Only the attribute
/// `discarded_copy` keeps the service from starting on that outdated data. The attribute may still
/// be moved to the other copy.
fn check_discarded_copies(
    old: &Config,
    new: &Config,
    holders: &ServiceHolders,
) -> Result<(), Refusal> {
    for service in &old.services {
        let Some(node) = service.discarded_copy else { continue };
        let is_trusted_again = new.services.iter().any(|later| {
            later.drbd() == service.drbd()
                && later.nodes.contains(&node)
                && later.discarded_copy.is_none()
        });
        let copies = copies::of(service, &holders.listed);
        if is_trusted_again && copies.iter().any(|copy| copy.node == node && !copy.is_in_sync()) {
            let service = service.name.clone();
            let node = old.node_name(node);
            return Err(Refusal::DiscardedCopy { service, node });
        }
    }
    Ok(())
}

/// Refuses to make one of cman's own systemd units a step of a service. A unit that `old` already
/// has is accepted, so that it does not block unrelated changes.
fn check_units(old: &Config, new: &Config) -> Result<(), Refusal> {
    let units = |config: &Config| -> BTreeSet<String> {
        let steps = config.services.iter().flat_map(|service| &service.steps);
        steps.filter_map(|step| step.unit().map(str::to_owned)).collect()
    };
    match units(new).difference(&units(old)).find(|unit| cman_config::is_own_unit(unit)) {
        Some(unit) => Err(Refusal::OwnUnit(unit.clone())),
        None => Ok(()),
    }
}

/// Refuses to give a service the agent `IPsrcaddr`, which can leave a node without routes. Services
/// that already have the agent may keep it (KP-40).
fn check_source_agents(old: &Config, new: &Config) -> Result<(), Refusal> {
    let users = |config: &Config| -> BTreeSet<String> {
        let services = config.services.iter();
        let users = services.filter(|service| service.steps.iter().any(Step::rewrites_routes));
        users.map(|service| service.name.clone()).collect()
    };
    match users(new).difference(&users(old)).next() {
        Some(service) => Err(Refusal::SourceAgent { service: service.clone() }),
        None => Ok(()),
    }
}

/// Refuses a service that uses the address of a node. Traffic for that node would go to the
/// service's holder, so the node would drop out of the cluster.
fn check_addresses(new: &Config, node_addresses: &NodeAddresses) -> Result<(), Refusal> {
    for service in &new.services {
        for address in service.ips() {
            if let Some(node) = node_addresses.get(&address) {
                let service = service.name.clone();
                return Err(Refusal::AddressOfNode { service, address, node: node.clone() });
            }
        }
    }
    Ok(())
}

/// Every service lock that a member holds, as the member's report about the service and the holder.
/// After two partitions have merged, this includes holders that are about to lose their lock.
fn held_locks(holders: &ServiceHolders) -> impl Iterator<Item = (Report<'_>, Holder)> {
    reports::all(&holders.listed).filter_map(|report| Some((report, report.as_holder()?)))
}
