//! Whether a configuration may follow the one in force (CF-12).

mod dropped_nodes;
mod new_work;
mod refusal;
mod stop_times;
#[cfg(test)]
mod tests;

use cman_config::{Config, Step};
use cman_replicated::locks::ServiceHolders;
use cman_service::{
    drbd,
    reports::{self, Holder, Report},
};
use cman_types::FeatureLevel;
use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

pub use refusal::{Obstacle, Refusal};

/// Addresses, each with the name of its node.
pub type NodeAddresses = BTreeMap<IpAddr, String>;

/// How a configuration has reached a node.
#[derive(Clone, Copy, Debug)]
pub enum Arrival<'a> {
    /// The coordinator proposes it to the members (CF-03).
    Proposed {
        /// Where the work of services may run.
        holders: &'a ServiceHolders,
        /// The addresses that no service may get.
        node_addresses: &'a NodeAddresses,
    },
    /// The node has no quorum, and takes it over from others (CF-06).
    Adopted,
}

/// Decides whether a node on which `old` is in force may store `new`. Each member calls this, so it
/// does not matter which node or release has proposed the change.
///
/// # Errors
/// The first reason against it.
pub fn check_change(old: &Config, new: &Config, arrival: Arrival<'_>) -> Result<(), Refusal> {
    if new.cluster_name != old.cluster_name {
        let (found, expected) = (new.cluster_name.to_string(), old.cluster_name.to_string());
        return Err(Refusal::OtherCluster { found, expected });
    }
    // A configuration that is in force elsewhere must not keep this node out.
    let Arrival::Proposed { holders, node_addresses } = arrival else { return Ok(()) };
    old.check_next_witness(new).map_err(Refusal::OtherDecidingVote)?;
    // CF-16
    if new.has_quorumd && crate::timing(new).is_extended() {
        return Err(Refusal::LongTokenWithDevice);
    }
    // Below this level no service has ever run.
    if old.feature_level >= FeatureLevel::SERVICES {
        new_work::check(old, new, holders)?;
        dropped_nodes::check(old, new, holders)?;
        stop_times::check(old, new, holders)?;
    }
    check_discarded_copies(old, new, holders)?;
    check_units(old, new)?;
    check_source_agents(old, new)?;
    // This comes last, because the address of a service that still stops is on its node, too.
    check_addresses(new, node_addresses)
}

/// A copy that was given up may still be marked as the latest one on its own disk. It is trusted
/// again only after it has been resynchronized, unless the other copy is given up instead (DR-08).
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
        let copies = drbd::copies(service, &holders.listed);
        if is_trusted_again && copies.iter().any(|copy| copy.node == node && !copy.is_in_sync()) {
            let (service, node) = (service.name.clone(), old.node_name(node));
            return Err(Refusal::DiscardedCopy { service, node });
        }
    }
    Ok(())
}

/// Leaves out a unit that is in force already, so that it blocks no other change.
fn check_units(old: &Config, new: &Config) -> Result<(), Refusal> {
    let units = |config: &Config| -> BTreeSet<String> {
        let steps = config.services.iter().flat_map(|service| &service.steps);
        steps.filter_map(|step| step.unit().map(str::to_owned)).collect()
    };
    let own = (&units(new) - &units(old)).into_iter().find(|unit| cman_config::is_own_unit(unit));
    own.map_or(Ok(()), |unit| Err(Refusal::OwnUnit(unit)))
}

/// Leaves out the services that have the agent already, so that they keep running (KP-40).
fn check_source_agents(old: &Config, new: &Config) -> Result<(), Refusal> {
    let users = |config: &Config| -> BTreeSet<String> {
        let services = config.services.iter();
        let users = services.filter(|service| service.steps.iter().any(Step::rewrites_routes));
        users.map(|service| service.name.clone()).collect()
    };
    let added = (&users(new) - &users(old)).pop_first();
    added.map_or(Ok(()), |service| Err(Refusal::SourceAgent { service }))
}

/// The other nodes would send to the holder of the service, so the owner would drop out.
fn check_addresses(new: &Config, owners: &NodeAddresses) -> Result<(), Refusal> {
    let taken = new
        .services
        .iter()
        .find_map(|it| Some((it, it.ips().find_map(|ip| owners.get_key_value(&ip))?)));
    let Some((service, (&address, node))) = taken else { return Ok(()) };
    Err(Refusal::AddressOfNode { service: service.name.clone(), address, node: node.clone() })
}

/// Each grant under which work may be running on a member. After a merge, that includes the holders
/// which are about to give way.
fn held(holders: &ServiceHolders) -> impl Iterator<Item = (Report<'_>, Holder)> {
    reports::all(&holders.listed).filter_map(|report| Some((report, report.as_holder()?)))
}
