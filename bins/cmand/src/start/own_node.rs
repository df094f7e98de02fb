//! Finds out which configured node this machine is, and the interface with its address.

use crate::{start::args::Args, start_error::StartError};
use cman_config::{Config, Family, NodeConfig, OwnNode};
use cman_io::{
    interface::{Interface, interfaces},
    resolve::{
        NAMES_TIMEOUT, OWN_NAME_TIMEOUT, ResolveError, addresses_of, addresses_of_all,
        own_interface,
    },
};
use cman_types::NodeId;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    thread,
    time::{Duration, Instant},
};

/// With several links, the first one may be dead for this time before the node starts without it.
const FIRST_LINK_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two checks whether the machine has an address.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Finds the node by the host name, or by the name that the command line gives. If no host name
/// fits, the addresses of this machine decide.
///
/// # Errors
/// No node fits, or several fit equally well.
pub(super) fn find(args: &Args, config: &Config) -> Result<NodeConfig, StartError> {
    let host = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    let name = args.name.clone().unwrap_or_else(host);
    let by_name = config.node_of_host(&name);
    let by_address = match &by_name {
        OwnNode::Is(node) => return Ok((*node).clone()),
        _ if args.name.is_some() => OwnNode::Unknown,
        OwnNode::OneOf(_) | OwnNode::Unknown => node_of_addresses(config),
    };
    let path = args.config.clone();
    match (by_address, by_name) {
        (OwnNode::Is(node), _) => {
            tracing::info!(
                "this machine is node {}: its host name {name} is not in {}, but the name of the \
                 node is one of its addresses, or resolves to one",
                node.name,
                path.display()
            );
            Ok(node.clone())
        }
        (OwnNode::OneOf(nodes), _) | (OwnNode::Unknown, OwnNode::OneOf(nodes)) => {
            Err(StartError::SeveralNodes { path, name, nodes: list(nodes) })
        }
        (OwnNode::Unknown, _) => {
            Err(StartError::NotANode { path, name, nodes: list(config.nodes.iter().collect()) })
        }
    }
}

fn list(nodes: Vec<&NodeConfig>) -> String {
    nodes.into_iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ")
}

/// Compares the addresses of this machine with those of the nodes. The name service is queried only
/// if no node is named by an address of this machine.
fn node_of_addresses(config: &Config) -> OwnNode<'_> {
    let own = own_addresses();
    let mut found = config.node_of_addresses(&own, &[]);
    if found == OwnNode::Unknown {
        found = config.node_of_addresses(&own, &resolve_nodes(config));
    }
    if found == OwnNode::Unknown {
        found = config.node_of_moved_machine(&own, &addresses_of_all(&config.names_of_nodes()));
    }
    found
}

/// The addresses of this machine. A machine that boots may have none for some time.
fn own_addresses() -> Vec<IpAddr> {
    let deadline = Instant::now() + OWN_NAME_TIMEOUT;
    loop {
        let own = interfaces().unwrap_or_default().into_iter().filter(|interface| interface.up);
        let own: Vec<IpAddr> = own.map(|interface| interface.address).collect();
        if own.iter().any(|address| !address.is_loopback()) || Instant::now() >= deadline {
            return own;
        }
        thread::sleep(ADDRESS_CHECK_INTERVAL);
    }
}

fn resolve_nodes(config: &Config) -> Vec<(NodeId, Vec<IpAddr>)> {
    let names: Vec<&str> = config.nodes.iter().map(|node| node.host()).collect();
    let resolved = addresses_of_all(&names);
    let of_node = |node: &NodeConfig| Some((node.id, resolved.get(node.host())?.clone()));
    config.nodes.iter().filter_map(of_node).collect()
}

/// Finds the interface with the address of the own node. If its name has addresses of both
/// families, the node uses the one that all nodes can use. `on_wait` is told why it takes long.
///
/// # Errors
/// The name does not resolve, or no interface has its address.
pub(super) fn interface(
    config: &Config,
    own: &NodeConfig,
    on_wait: impl Fn(&str),
) -> Result<Interface, StartError> {
    if let Some(interface) = after_move(config, own) {
        tracing::warn!(
            "this machine no longer has the address {}, so it uses {}, the address of its name",
            own.host(),
            interface.address
        );
        return Ok(interface);
    }

    let has_others = own.further_names.iter().any(Option::is_some);
    let timeout = if has_others { FIRST_LINK_TIMEOUT } else { OWN_NAME_TIMEOUT };
    let mut warned = false;
    let mut find = |like| {
        own_interface(own.host(), like, timeout, |error: &ResolveError| {
            if !std::mem::replace(&mut warned, true) {
                let limit = timeout.as_secs();
                let reason = explain(own, error);
                tracing::warn!("{reason}; trying again for {limit} s");
                on_wait(&reason);
            }
        })
    };
    let found = match find(config.multicast) {
        Err(ResolveError::NotHere { addresses, .. }) if has_others && !addresses.is_empty() => {
            tracing::warn!("the first link is down; this node starts with the others");
            return Ok(Interface::absent(addresses[0]));
        }
        found => found.map_err(|error| StartError::NoAddress(explain(own, &error)))?,
    };
    if config.multicast.is_some() || !has_other_family(own, &found) {
        return Ok(found);
    }
    let names = resolve_nodes(config);
    let addresses: Vec<_> = names.into_iter().map(|(_, addresses)| addresses).collect();
    let like: IpAddr = match Family::of_all(&addresses) {
        Some(family) if family == Family::of(found.address) => return Ok(found),
        Some(Family::V4) => Ipv4Addr::UNSPECIFIED.into(),
        Some(Family::V6) => Ipv6Addr::UNSPECIFIED.into(),
        None => {
            tracing::warn!(
                "some nodes have only IPv4 addresses and some only IPv6 addresses, so they cannot \
                 reach each other; give all names addresses of one family"
            );
            return Ok(found);
        }
    };
    Ok(find(Some(like))?)
}

/// The interface with the new address of a machine that no longer has the one in the configuration,
/// if the name of its node leads there (CF-17).
fn after_move(config: &Config, own: &NodeConfig) -> Option<Interface> {
    let written = own.written_address()?;
    let find_now = |name| own_interface(name, Some(written), Duration::ZERO, |_| ()).ok();
    if find_now(own.host()).is_some() {
        return None;
    }
    let moved = find_now(&own.name)?;

    // If the cluster has a network of its own, its interface may merely be late. A daemon that
    // started on another one would never find the other nodes.
    let is_alone = config.nodes.len() == 1;
    let may_move = is_alone || config.follows_names(&addresses_of_all(&config.names_of_nodes()));
    (may_move && Family::of(moved.address) == Family::of(written)).then_some(moved)
}

/// Says why the machine has no address for its node, and what to do.
fn explain(own: &NodeConfig, error: &ResolveError) -> String {
    match (&own.address, error) {
        (Some(address), ResolveError::NotHere { .. }) => format!(
            "the configuration gives {} the address {address}, but no interface that is up has it; \
             bring the network up, or correct `address` with `cman config edit` on a running node \
             and invite this one again; edit the file here only if no node is running",
            own.name
        ),
        (None, ResolveError::Loopback { .. } | ResolveError::Unknown { .. }) => {
            format!("{error}; `cman config check` explains how to start without resolving names")
        }
        _ => error.to_string(),
    }
}

/// Whether the name of the node also has an address of the other family on this machine.
fn has_other_family(own: &NodeConfig, found: &Interface) -> bool {
    let others = |address: &IpAddr| address.is_ipv4() != found.address.is_ipv4();
    let here = || interfaces().unwrap_or_default();
    let is_here = |address: &IpAddr| here().iter().any(|i| i.up && i.address == *address);
    let addresses = addresses_of(own.host(), NAMES_TIMEOUT).unwrap_or_default();
    addresses.iter().any(|address| others(address) && !address.is_loopback() && is_here(address))
}
