//! Finds out which configured node this machine is, and which interface has its address.
//!
//! A node has a name, and optionally an `address` attribute. [`NodeConfig::host`] is that address,
//! or else the name. A cluster may use several networks, called *links*; this file deals with the
//! first.

use super::{args::Args, last_interface};
use crate::start_error::StartError;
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
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// How long a node with several links waits for the first link before it starts without it.
const FIRST_LINK_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two checks whether the machine has an address.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Finds the node by the name on the command line, or else by the host name. If the host name
/// matches no node or several, the addresses of this machine decide.
pub(super) fn find(args: &Args, config: &Config) -> Result<NodeConfig, StartError> {
    let host = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    let name = args.name.clone().unwrap_or_else(host);
    let by_name = config.node_of_host(&name);
    let by_address = match &by_name {
        OwnNode::Is(node) => return Ok((*node).clone()),
        // A name on the command line must match, so the addresses are not tried.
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
            Err(StartError::SeveralNodes { path, name, nodes: join_names(nodes) })
        }
        (OwnNode::Unknown, _) => Err(StartError::NotANode {
            path,
            name,
            nodes: join_names(config.nodes.iter().collect()),
        }),
    }
}

fn join_names(nodes: Vec<&NodeConfig>) -> String {
    nodes.into_iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ")
}

/// Finds the node that has an address of this machine. It tries the addresses in the file first,
/// which needs no name service, and then resolves the host of each node. Finally it resolves the
/// names even of the nodes that have an `address`, in case this machine has moved to a new address.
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

/// The addresses of this machine. During a boot, this waits for one that is not a loopback address.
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

/// Finds the interface with the address of this node, and waits for it if necessary. `on_wait` is
/// called once, with the reason for such a wait.
pub(super) fn interface(
    config: &Config,
    own: &NodeConfig,
    state_dir: &Path,
    on_wait: impl Fn(&str),
) -> Result<Interface, StartError> {
    if let Some(interface) = interface_after_move(config, own, state_dir) {
        tracing::warn!(
            "this machine no longer has the address {}, so it uses {}, the address of its name",
            own.host(),
            interface.address
        );
        return Ok(interface);
    }

    let has_further_links = own.further_names.iter().any(Option::is_some);
    let timeout = if has_further_links { FIRST_LINK_TIMEOUT } else { OWN_NAME_TIMEOUT };
    let mut warned = false;
    // The argument, if any, is an address of the preferred family: IPv4 or IPv6.
    let mut find_interface = |same_family_as| {
        own_interface(own.host(), same_family_as, timeout, |error: &ResolveError| {
            if !std::mem::replace(&mut warned, true) {
                let limit = timeout.as_secs();
                let reason = explain(own, error);
                tracing::warn!("{reason}; trying again for {limit} s");
                on_wait(&reason);
            }
        })
    };
    let found = match find_interface(config.multicast) {
        Err(ResolveError::NotHere { addresses, .. })
            if has_further_links && !addresses.is_empty() =>
        {
            tracing::warn!("the first link is down; this node starts with the others");
            return Ok(Interface::absent(addresses[0]));
        }
        found => found.map_err(|error| StartError::NoAddress(explain(own, &error)))?,
    };

    // A configured multicast address fixes the family. Otherwise, if the name has addresses of both
    // families, the node must choose the family that all nodes have.
    if config.multicast.is_some() || !has_other_family(own, &found) {
        return Ok(found);
    }
    let resolved_nodes = resolve_nodes(config);
    let addresses: Vec<_> = resolved_nodes.into_iter().map(|(_, addresses)| addresses).collect();
    // Only the family of this address matters. It selects the interface below.
    let of_common_family: IpAddr = match Family::of_all(&addresses) {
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
    Ok(find_interface(Some(of_common_family))?)
}

/// If this machine no longer has its configured `address`, returns the interface with the address
/// that the node's name resolves to (CF-17).
fn interface_after_move(config: &Config, own: &NodeConfig, state_dir: &Path) -> Option<Interface> {
    let written = own.written_address()?;
    let find_now = |name| own_interface(name, Some(written), Duration::ZERO, |_| ()).ok();
    if find_now(own.host()).is_some() {
        return None;
    }
    let moved = find_now(&own.name)?;

    // The machine need not have moved. The `address` attributes may put the cluster on a private
    // network whose interface is merely late, while the names resolve to a public one. A daemon
    // that started there would never find the other nodes. So the name is trusted only if this is
    // the only node, if its address has replaced the configured one, or if some node's name
    // resolves to that node's configured address.
    let may_move = config.nodes.len() == 1
        || last_interface::was_readdressed(state_dir, &moved)
        || config.follows_names(&addresses_of_all(&config.names_of_nodes()));
    if may_move && Family::of(moved.address) == Family::of(written) { Some(moved) } else { None }
}

/// Says why the machine has no address for its node, and what to do.
fn explain(own: &NodeConfig, error: &ResolveError) -> String {
    match (&own.address, error) {
        (Some(address), ResolveError::NotHere { .. }) => format!(
            "the configuration gives {} the address {address}, but no interface that is up has it; \
             bring the network up, or correct `address` with `cman config edit` on a running node \
             and invite this one again; if no node is running, correct it in the file of each \
             node, and raise `config_version` there",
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
    let is_other_family = |address: &IpAddr| address.is_ipv4() != found.address.is_ipv4();
    let is_local = |address: &IpAddr| {
        let local = interfaces().unwrap_or_default();
        local.iter().any(|interface| interface.up && interface.address == *address)
    };
    let addresses = addresses_of(own.host(), NAMES_TIMEOUT).unwrap_or_default();
    addresses
        .iter()
        .any(|address| is_other_family(address) && !address.is_loopback() && is_local(address))
}
