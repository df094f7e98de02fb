//! Finds the changes of a configuration that take effect only when this node restarts.
//!
//! A daemon keeps the name and the address with which it started. Every other permitted change
//! takes effect while it runs, including new names and addresses of other nodes.

use cman_config::Config;
use cman_types::NodeId;
use std::net::IpAddr;

/// Returns one clause for each such change from `old` to `new`. `own_address` is the address that
/// this node is using.
pub(super) fn restart_reasons(
    own_node: NodeId,
    own_address: IpAddr,
    old: &Config,
    new: &Config,
) -> Vec<String> {
    let Some((old, new)) = old.node(own_node).zip(new.node(own_node)) else { return Vec::new() };
    let mut clauses = Vec::new();
    if old.name != new.name {
        clauses.push(format!("the name of this node is {}, was {}", new.name, old.name));
    }

    // The *host* of a node is its `address`, or else its name. A new host needs a restart, with two
    // exceptions. If it is only the name, that change is reported above. And if the new `address`
    // is the one that the node already uses, nothing changes.
    let host_is_name = old.address.is_none() && new.address.is_none();
    let is_in_use = new.written_address() == Some(own_address);
    if old.host() != new.host() && !host_is_name && !is_in_use {
        clauses.push(format!(
            "this node uses {own_address}, but its `address` is {} (correct that if the machine \
             is not to get it)",
            new.host()
        ));
    }
    clauses
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `cluster` has attributes of `<cluster>`, and `inside` has further elements. Each node is
    /// given by its id, name and votes.
    fn config(cluster: &str, inside: &str, nodes: &[(u32, &str, u32)]) -> Config {
        let nodes: String = nodes
            .iter()
            .map(|(id, name, votes)| {
                format!("<clusternode nodeid=\"{id}\" name=\"{name}\" votes=\"{votes}\"/>")
            })
            .collect();
        let text = format!(
            "<cluster name=\"alpha\" {cluster}>{inside}<clusternodes>{nodes}</clusternodes>\
             </cluster>"
        );
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
    }

    const OWN_ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const THREE_NODES: [(u32, &str, u32); 3] = [(1, "n1", 1), (2, "n2", 1), (3, "n3", 1)];

    #[test]
    fn only_the_renamed_node_needs_a_restart_after_many_changes() {
        let old = config("config_version=\"1\"", "", &THREE_NODES);
        // Many settings change, n1 gets another vote, n2 is renamed, and n4 replaces n3.
        let inside = "<cman shutdown_timeout=\"9\" wait_for_all=\"1\" port=\"6809\" \
             transport=\"udpu\" cluster_id=\"7\"/><totem token=\"700\"/>";
        let new = [(1, "n1", 2), (2, "m2", 3), (4, "n4", 1)];
        let new = config("config_version=\"2\"", inside, &new);

        let [one, two] = [1, 2].map(|id| NodeId::new(id).unwrap());
        assert_eq!(restart_reasons(one, OWN_ADDRESS, &old, &new), [""; 0]);
        assert_eq!(
            restart_reasons(two, OWN_ADDRESS, &old, &new),
            ["the name of this node is m2, was n2"]
        );
    }
}
