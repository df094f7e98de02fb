//! Finds out which of the configured nodes this machine is, by its host name or its addresses, and
//! chooses the IP version that all nodes can use.

use crate::config::{Config, NodeConfig, comparable};
use cman_types::NodeId;
use core::net::IpAddr;

/// The nodes that this machine may be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnNode<'c> {
    /// Exactly this node matches.
    Is(&'c NodeConfig),
    /// Two or more nodes match equally well.
    OneOf(Vec<&'c NodeConfig>),
    /// No node matches.
    Unknown,
}

impl<'c> OwnNode<'c> {
    pub(crate) fn of(fitting: impl Iterator<Item = &'c NodeConfig>) -> Self {
        let fitting: Vec<_> = fitting.collect();
        match fitting.as_slice() {
            [] => Self::Unknown,
            [node] => Self::Is(node),
            _ => Self::OneOf(fitting),
        }
    }
}

impl Config {
    /// Finds the node for a host name. Case is ignored, and an IP address matches only the same
    /// address, in any notation. The first of these rules that matches decides:
    ///
    /// 1. The node has exactly this name.
    /// 2. Its name is a shorter form of `host`, such as `n1` or `n1.lab` for `n1.lab.example`. The
    ///    longest such name wins.
    /// 3. Its name is a longer form of `host`, such as `n1.lab` for `n1`.
    /// 4. Its name differs from `host` only in the domain, such as `n1.east` for `n1.west`.
    #[must_use]
    pub fn node_of_host(&self, host: &str) -> OwnNode<'_> {
        let wanted = comparable(host);
        if let Some(exact) = self.nodes.iter().find(|node| comparable(&node.name) == wanted) {
            return OwnNode::Is(exact);
        }
        if is_address(host) {
            return OwnNode::Unknown;
        }

        let names = || self.nodes.iter().filter(|node| !is_address(&node.name));
        let shorter = names().filter(|node| is_short_form_of(&node.name, host));
        if let Some(node) = shorter.max_by_key(|node| node.name.len()) {
            return OwnNode::Is(node);
        }
        match OwnNode::of(names().filter(|node| is_short_form_of(host, &node.name))) {
            OwnNode::Unknown => {}
            found => return found,
        }

        let label = first_label(host);
        let same_label =
            |name: &str| !label.is_empty() && first_label(name).eq_ignore_ascii_case(label);
        OwnNode::of(names().filter(|node| same_label(&node.name)))
    }

    /// The node whose address or name is an address of this machine, or resolves to one. `own` are
    /// the addresses of this machine, and `resolved` are those of the nodes, as far as their names
    /// resolve. An address that every machine has, such as 127.0.0.1, does not count.
    #[must_use]
    pub fn node_of_addresses(
        &self,
        own: &[IpAddr],
        resolved: &[(NodeId, Vec<IpAddr>)],
    ) -> OwnNode<'_> {
        let is_own = |address: &IpAddr| {
            let address = address.to_canonical();
            !address.is_loopback() && own.iter().any(|own| own.to_canonical() == address)
        };
        let resolves_here = |node: &NodeConfig| {
            let mut addresses = resolved.iter().filter(|(id, _)| *id == node.id);
            addresses.any(|(_, addresses)| addresses.iter().any(is_own))
        };
        let is_here = |node: &&NodeConfig| match node.host().parse::<IpAddr>() {
            Ok(address) => is_own(&address),
            Err(_) => resolves_here(node),
        };
        OwnNode::of(self.nodes.iter().filter(is_here))
    }
}

/// A version of the Internet Protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Family {
    V4,
    V6,
}

impl Family {
    /// The family of an address.
    #[must_use]
    pub const fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    /// Chooses the IP version for the cluster, given the addresses of each node. IPv6 is preferred
    /// if every node has such an address. The result is `None` if no version is common to all
    /// nodes. It does not depend on the order of the addresses, so all nodes choose the same.
    #[must_use]
    pub fn of_all(nodes: &[Vec<IpAddr>]) -> Option<Self> {
        let has = |addresses: &Vec<IpAddr>, family| {
            let mut usable = addresses.iter().filter(|address| !is_local(**address));
            usable.any(|address| Self::of(*address) == family)
        };
        [Self::V6, Self::V4]
            .into_iter()
            .find(|&family| nodes.iter().all(|addresses| has(addresses, family)))
    }
}

impl core::fmt::Display for Family {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.pad(match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        })
    }
}

/// Whether an address is a loopback or link-local address, which does not identify a machine.
fn is_local(address: IpAddr) -> bool {
    address.is_loopback()
        || match address {
            IpAddr::V4(v4) => v4.is_link_local(),
            IpAddr::V6(v6) => v6.is_unicast_link_local(),
        }
}

/// Whether `name` is an IP address rather than a host name.
fn is_address(name: &str) -> bool {
    name.parse::<IpAddr>().is_ok()
}

/// A name without its domain.
#[must_use]
pub fn first_label(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

/// Whether `long` is `short` followed by a dot and a domain.
fn is_short_form_of(short: &str, long: &str) -> bool {
    let Some((head, tail)) = long.split_at_checked(short.len()) else { return false };
    !short.is_empty() && head.eq_ignore_ascii_case(short) && tail.starts_with('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_NODE: [u32; 0] = [];

    /// Returns a cluster whose nodes have these names, and the ids 1, 2, 3 and so on.
    fn cluster(names: &[&str]) -> Config {
        let nodes: Vec<(u32, &str)> = (1..).zip(names.iter().copied()).collect();
        let text = crate::template("alpha", &nodes, None);
        crate::parse("cluster.conf", text.as_bytes()).unwrap().config
    }

    fn ids(found: &OwnNode<'_>) -> Vec<u32> {
        match found {
            OwnNode::Is(node) => vec![node.id.get()],
            OwnNode::OneOf(nodes) => nodes.iter().map(|node| node.id.get()).collect(),
            OwnNode::Unknown => vec![],
        }
    }

    fn of_host(config: &Config, host: &str) -> Vec<u32> {
        ids(&config.node_of_host(host))
    }

    fn addresses(texts: &[&str]) -> Vec<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn hosts_are_found_with_and_without_domain() {
        let config = cluster(&["n1.lab.example", "n2", "N2.lab", "n3.x", "n3.y", "10.0.0.4"]);
        assert_eq!(of_host(&config, "n1.lab.example"), [1]);
        assert_eq!(of_host(&config, "n1"), [1]);
        assert_eq!(of_host(&config, "n1.lab"), [1]);
        assert_eq!(of_host(&config, "N1.LAB.EXAMPLE"), [1]);
        assert_eq!(of_host(&config, "n"), NO_NODE);
        assert_eq!(of_host(&config, "n2"), [2]);
        // Both `n2` and `N2.lab` are shorter forms, and the longer of them wins.
        assert_eq!(of_host(&config, "n2.lab.example"), [3]);
        assert_eq!(of_host(&config, "n2.elsewhere"), [2]);
        assert_eq!(of_host(&config, "n3.y"), [5]);
    }

    #[test]
    fn names_that_differ_in_the_domain_are_one_host() {
        let config = cluster(&["n1.cluster", "n2.cluster", "n3.east", "n3.west"]);
        assert_eq!(of_host(&config, "n1.example"), [1]);
        assert_eq!(of_host(&config, "N2.example.org"), [2]);
        assert_eq!(of_host(&config, "n4.example"), NO_NODE);
    }

    #[test]
    fn all_that_fit_equally_well_are_listed() {
        let config = cluster(&["n1", "n3.east", "n3.west"]);
        assert_eq!(of_host(&config, "n3"), [2, 3]);
        assert_eq!(of_host(&config, "n3.north"), [2, 3]);
    }

    #[test]
    fn addresses_only_match_whole() {
        let config = cluster(&["10.0.0.4", "node", "2001:db8:0::3"]);
        let hosts = cluster(&["10.0.0.9.lab"]);
        assert_eq!(of_host(&hosts, "10.0.0.9"), NO_NODE, "an address is no host name");
        assert_eq!(of_host(&config, "2001:DB8::3"), [3]);
        assert_eq!(of_host(&config, "10.0.0.4"), [1]);
        for nothing in ["10", "10.0.0.4.example", ""] {
            assert_eq!(of_host(&config, nothing), NO_NODE, "{nothing}");
        }
    }

    #[test]
    fn a_family_is_chosen_that_every_node_has() {
        let chosen = |nodes: &[&[&str]]| {
            let nodes: Vec<_> = nodes.iter().map(|texts| addresses(texts)).collect();
            Family::of_all(&nodes)
        };
        let (v4, v6) = ("10.0.0.1", "2001:db8::1");
        assert_eq!(chosen(&[&[v4, v6], &[v6, v4]]), Some(Family::V6));
        assert_eq!(chosen(&[&[v4, v6], &[v4]]), Some(Family::V4));
        assert_eq!(chosen(&[&[v4], &[v6]]), None);
        // Link-local and loopback addresses do not count.
        assert_eq!(chosen(&[&[v4, "fe80::1"], &[v4, v6]]), Some(Family::V4));
        assert_eq!(chosen(&[&["127.0.1.1", v6], &[v4, v6]]), Some(Family::V6));
    }

    #[test]
    fn a_machine_is_found_by_its_addresses() {
        let config = cluster(&["10.1.0.11", "10.1.0.12", "n3-hb", "n4-hb"]);
        let id = |id| NodeId::new(id).unwrap();
        let resolved = [
            (id(3), addresses(&["10.2.0.3", "2001:db8::3"])),
            (id(4), addresses(&["127.0.1.1", "10.2.0.4"])),
        ];
        let found = |own: &[&str]| ids(&config.node_of_addresses(&addresses(own), &resolved));
        assert_eq!(found(&["127.0.0.1", "10.1.0.12"]), [2]);
        assert_eq!(found(&["127.0.0.1", "2001:db8::3"]), [3]);
        assert_eq!(found(&["127.0.0.1", "::ffff:10.2.0.4"]), [4]);
        // The name of node 4 resolves to 127.0.1.1, but every machine has that address.
        assert_eq!(found(&["127.0.1.1", "10.9.9.9"]), NO_NODE);
        assert_eq!(found(&["10.1.0.11", "10.2.0.3"]), [1, 3]);
    }

    #[test]
    fn the_attribute_address_takes_precedence_over_the_name() {
        let text = "<cluster name=\"a\" config_version=\"1\"><clusternodes><clusternode \
                    name=\"10.1.0.11\" nodeid=\"1\" address=\"10.2.0.1\"/></clusternodes>\
                    </cluster>";
        let config = crate::parse("cluster.conf", text.as_bytes()).unwrap().config;
        let found = |own: &str| ids(&config.node_of_addresses(&addresses(&[own]), &[]));
        assert_eq!((found("10.2.0.1"), found("10.1.0.11")), (vec![1], vec![]));
    }
}
