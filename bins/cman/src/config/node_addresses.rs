//! Resolves the names of nodes when they enter the configuration, so that their addresses can be
//! written there. A boot then needs neither a name server nor `/etc/hosts` (CF-17).

use cman_config::{Config, Family, NodeConfig};
use cman_edit::NewAddress;
use cman_io::{interface::interfaces, resolve::addresses_of_all};
use cman_verdict::words::listed;
use std::{collections::BTreeMap, net::IpAddr};

/// The addresses of the nodes of a new cluster, by name. They are those that the daemons would
/// choose. A node is left out if its name does not resolve, or is an address itself.
pub(crate) fn of_new_cluster(names: &[String]) -> BTreeMap<String, IpAddr> {
    let mut resolved = addresses_of_all(&names.iter().map(String::as_str).collect::<Vec<_>>());
    for addresses in resolved.values_mut() {
        addresses.retain(is_reachable);
    }
    resolved.retain(|_, addresses| !addresses.is_empty());

    // All nodes must use the same family: IPv4 or IPv6.
    let family = Family::of_all(&resolved.values().cloned().collect::<Vec<_>>());
    let with_address = |name: &String| Some((name.clone(), choose(name, &resolved, family?)?));
    names.iter().filter_map(with_address).collect()
}

/// The address to write for a node that is added to a cluster. There is none if the cluster finds
/// all its nodes by their names, because its owner may rely on that.
pub(crate) fn of_new_node(config: &Config, name: &str) -> Option<IpAddr> {
    let family = Family::of(config.nodes.iter().find_map(NodeConfig::written_address)?);
    choose(name, &addresses_of_all(&[name]), family)
}

/// The address of the machine that replaces the node `old_name`. Normally it inherits the old
/// address. It gets the address of `new_name` instead if all of these are true:
///
/// - The new name is a different one.
/// - The old node has an IP address in its attribute `address`.
/// - The addresses in the configuration just repeat what the names resolve to, rather than putting
///   the cluster on a separate network.
pub(crate) fn of_replacement(config: &Config, old_name: &str, new_name: &str) -> NewAddress {
    let has_written_address = |node: &NodeConfig| {
        node.name == old_name && node.address.is_some() && node.written_address().is_some()
    };
    if !new_name.eq_ignore_ascii_case(old_name)
        && config.nodes.iter().any(has_written_address)
        && config.follows_names(&addresses_of_all(&config.names_of_nodes()))
    {
        NewAddress::OfName(of_new_node(config, new_name))
    } else {
        NewAddress::Inherited
    }
}

/// The new addresses of the nodes, by name, when a backup of the configuration is restored. There
/// are none if this machine still has one of the addresses in the backup. A rebuilt site often has
/// the old names, but a new network.
pub(crate) fn of_restored_cluster(config: &Config) -> BTreeMap<String, IpAddr> {
    let own: Vec<IpAddr> = interfaces().into_iter().flatten().map(|own| own.address).collect();
    let mut written = config.nodes.iter().filter_map(NodeConfig::written_address);
    if written.any(|address| own.contains(&address)) {
        return BTreeMap::new();
    }

    let resolved = addresses_of_all(&config.names_of_nodes());
    let new_address = |node: &NodeConfig| {
        let old = node.written_address()?;
        let new = choose(&node.name, &resolved, Family::of(old))?;
        (new != old).then(|| (node.name.clone(), new))
    };
    config.nodes.iter().filter_map(new_address).collect()
}

/// The first address of `name` in this family that other machines can reach.
fn choose(name: &str, resolved: &BTreeMap<String, Vec<IpAddr>>, family: Family) -> Option<IpAddr> {
    if !is_host_name(name) {
        return None;
    }
    let mut addresses = resolved.get(name)?.iter().copied().filter(is_reachable);
    addresses.find(|address| Family::of(*address) == family)
}

/// Whether other machines can use this address without knowing an interface.
fn is_reachable(address: &IpAddr) -> bool {
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    !is_link_local && !cman_types::address::is_refused_loopback(*address)
}

/// Whether this has to be resolved. A text with a colon is an IPv6 address, even if it does not
/// parse because it names a zone, as in `fe80::1%eth0`.
fn is_host_name(name: &str) -> bool {
    !name.contains(':') && name.parse::<IpAddr>().is_err()
}

/// Advises to write IP addresses in place of the names that the daemons have to resolve when they
/// start. An `<altname>` is the name of a node on a further link (network).
pub(crate) fn advice(config: &Config) -> Vec<String> {
    let hosts = config.nodes.iter().map(NodeConfig::host);
    let hosts: Vec<_> = hosts.filter(|host| is_host_name(host)).map(str::to_owned).collect();
    let altnames = config.nodes.iter().flat_map(|node| node.further_names.iter().flatten());
    let altnames: Vec<_> = altnames.filter(|name| is_host_name(name)).cloned().collect();

    let mut advice = Vec::new();
    if !hosts.is_empty() {
        advice.push(format!(
            "note: the file has no IP address for {}. Such a node cannot start if the name server \
             is down, or if a boot rewrites /etc/hosts. Run `cman config edit`, and add \
             address=\"IP\" to its `<clusternode>`; `cman node list` prints the addresses in \
             use. No restart is needed.",
            listed(&hosts)
        ));
    }
    if !altnames.is_empty() {
        advice.push(format!(
            "note: a link stays down after a boot for as long as its `<altname>` does not resolve. \
             Write IP addresses in place of {}.",
            listed(&altnames)
        ));
    }
    advice
}
