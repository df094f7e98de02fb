//! Finds the IP addresses of the nodes, so that a new configuration can be refused if it gives one
//! of them to a service.

use crate::{blocking::in_thread, context::Context, engine::Snapshot, handlers::status};
use cman_config::{Config, NodeConfig};
use cman_io::{interface::interfaces, resolve::addresses_of_all};
use cman_node_config::NodeAddresses;
use std::collections::{BTreeMap, BTreeSet};

/// Maps each address to the name of its node. An address that a service already has in the `old`
/// configuration is left out, so that an existing conflict does not block unrelated changes.
pub(super) async fn find(
    context: &Context,
    snapshot: &Snapshot,
    old: &Config,
    new: &Config,
) -> NodeAddresses {
    // Without addresses of services there can be no conflict, so no names need to be resolved.
    if new.services.iter().all(|service| service.addresses.is_empty()) {
        return NodeAddresses::new();
    }

    let mut owners = in_use(context, snapshot);
    owners.retain(|address, _| {
        old.services.iter().all(|service| service.ips().all(|ip| ip != *address))
    });
    owners.extend(of_new_hosts(old, new).await);
    owners
}

/// The addresses of all nodes on the networks of the cluster, and all other addresses of this
/// machine.
fn in_use(context: &Context, snapshot: &Snapshot) -> NodeAddresses {
    let own = &context.startup.own_node.name;
    let local = interfaces().into_iter().flatten();
    let mut owners: NodeAddresses =
        local.map(|interface| (interface.address, own.clone())).collect();
    for node in status::nodes(context, snapshot).nodes {
        owners.extend(node.addresses.iter().map(|address| (*address, node.name.clone())));
    }
    owners
}

/// The addresses of the host names that the change adds, as far as they resolve.
async fn of_new_hosts(old: &Config, new: &Config) -> NodeAddresses {
    let known: BTreeSet<&str> = old.nodes.iter().flat_map(hosts).collect();
    let mut node_of_host = BTreeMap::new();
    for node in &new.nodes {
        let added = hosts(node).filter(|host| !known.contains(host));
        node_of_host.extend(added.map(|host| (host.to_owned(), node.name.clone())));
    }

    in_thread(move || {
        let resolved =
            addresses_of_all(&node_of_host.keys().map(String::as_str).collect::<Vec<_>>());
        let mut owners = NodeAddresses::new();
        for (host, node) in &node_of_host {
            owners.extend(
                resolved.get(host).into_iter().flatten().map(|address| (*address, node.clone())),
            );
        }
        owners
    })
    .await
}

/// The host names of a node on all networks of the cluster.
fn hosts(node: &NodeConfig) -> impl Iterator<Item = &str> {
    node.further_names.iter().flatten().map(String::as_str).chain([node.host()])
}
