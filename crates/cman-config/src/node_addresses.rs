//! Recognises machines that have moved to new IP addresses (CF-17).
//!
//! A node may have an `address` in the file besides its name. If the name now resolves to a
//! different address, the machine may have moved.

use crate::{
    config::{Config, NodeConfig},
    own_node::OwnNode,
};
use core::net::IpAddr;
use std::collections::BTreeMap;

impl NodeConfig {
    /// The IP address of the node on the first link, if the file has it. Otherwise the daemons
    /// have to resolve a name.
    #[must_use]
    pub fn written_address(&self) -> Option<IpAddr> {
        self.host().parse().ok()
    }
}

impl Config {
    /// Whether the cluster runs on the network to which the names of its nodes lead. `resolved`
    /// has the addresses of the names that resolve.
    ///
    /// The attribute `address` has two uses. It may just save the daemons from resolving the name,
    /// and then a name with a new address means that the machine has moved. Or it may put the
    /// cluster on a network of its own, and then the names say nothing about that network. The
    /// first use is assumed if the name of any node still resolves to its written address.
    #[must_use]
    pub fn follows_names(&self, resolved: &BTreeMap<String, Vec<IpAddr>>) -> bool {
        self.nodes.iter().any(|node| {
            let of_name = resolved.get(&node.name).map_or(&[][..], Vec::as_slice);
            node.written_address().is_some_and(|written| of_name.contains(&written))
        })
    }

    /// Finds the node of a machine that has none of the addresses in the file any more. `own` has
    /// the machine's addresses, and `resolved` the addresses of the names that resolve.
    #[must_use]
    pub fn node_of_moved_machine(
        &self,
        own: &[IpAddr],
        resolved: &BTreeMap<String, Vec<IpAddr>>,
    ) -> OwnNode<'_> {
        let is_own = |address: &IpAddr| !address.is_loopback() && own.contains(address);
        let leads_here = |node: &&NodeConfig| {
            resolved.get(&node.name).is_some_and(|addresses| addresses.iter().any(is_own))
        };
        OwnNode::of(self.nodes.iter().filter(leads_here))
    }

    /// The names of all nodes.
    #[must_use]
    pub fn names_of_nodes(&self) -> Vec<&str> {
        self.nodes.iter().map(|node| node.name.as_str()).collect()
    }
}
