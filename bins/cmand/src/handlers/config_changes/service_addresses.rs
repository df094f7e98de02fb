//! Refuses a configuration in which a service has an address of a node. The other nodes would send
//! to the holder of the service, so that node would drop out.

use crate::{blocking::in_thread, context::Context, engine::Snapshot, handlers::status};
use cman_config::{Config, NodeConfig};
use cman_io::{interface::interfaces, resolve::addresses_of_all};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// Addresses, each with the name of its node.
type Owners = BTreeMap<IpAddr, String>;

/// Checks only what is new, so that a conflict in force blocks no other change.
///
/// # Errors
/// A clause with the service, the node and the remedy.
pub(super) async fn check(
    context: &Context,
    now: &Snapshot,
    old: &Config,
    new: &Config,
) -> Result<(), String> {
    if new.services.iter().all(|service| service.address.is_none()) {
        return Ok(());
    }
    let mut owners = in_use(context, now);
    owners.retain(|address, _| old.services.iter().all(|it| it.address != Some(*address)));
    owners.extend(of_new_hosts(old, new).await);
    let taken =
        new.services.iter().find_map(|it| Some((&it.name, owners.get_key_value(&it.address?)?)));
    let Some((service, (address, node))) = taken else { return Ok(()) };
    Err(format!("{address} is the address of {node}; give the service {service} a free one"))
}

/// The addresses of all nodes on the links of the cluster, and all others of this machine.
fn in_use(context: &Context, now: &Snapshot) -> Owners {
    let own = &context.startup.own_node.name;
    let local = interfaces().into_iter().flatten();
    let mut owners: Owners = local.map(|interface| (interface.address, own.clone())).collect();
    for node in status::nodes(context, now).nodes {
        owners.extend(node.addresses.iter().map(|address| (*address, node.name.clone())));
    }
    owners
}

/// The addresses of the host names that the change adds, as far as they resolve.
async fn of_new_hosts(old: &Config, new: &Config) -> Owners {
    let known: BTreeSet<&str> = old.nodes.iter().flat_map(hosts).collect();
    let mut nodes = BTreeMap::new();
    for node in &new.nodes {
        let added = hosts(node).filter(|host| !known.contains(host));
        nodes.extend(added.map(|host| (host.to_owned(), node.name.clone())));
    }
    in_thread(move || {
        let resolved = addresses_of_all(&nodes.keys().map(String::as_str).collect::<Vec<_>>());
        let mut owners = Owners::new();
        for (host, node) in &nodes {
            owners.extend(resolved.get(host).into_iter().flatten().map(|it| (*it, node.clone())));
        }
        owners
    })
    .await
}

fn hosts(node: &NodeConfig) -> impl Iterator<Item = &str> {
    node.further_names.iter().flatten().map(String::as_str).chain([node.host()])
}
