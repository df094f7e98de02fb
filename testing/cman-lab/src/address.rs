//! The addresses of the nodes in a *lab*, which is a test network made of namespaces.
//!
//! Linux keeps one table of neighbours for all network namespaces together, and drops packets while
//! it is full (`net.ipv4.neigh.default.gc_thresh3`, 1024 by default). A few labs that run at the
//! same time would fill it. So each node gets permanent entries for the others, because those are
//! not counted, never expire and are never resolved again.

use std::fmt::Write;

/// The IPv4 address of a node.
pub(crate) fn ipv4(node: usize) -> String {
    format!("10.77.0.{node}")
}

/// The IPv6 address of a node.
fn ipv6(node: usize) -> String {
    format!("fd77::{node:x}")
}

/// The MAC address of a node, from the locally administered range.
pub(crate) fn hardware(node: usize) -> String {
    format!("02:77:00:00:00:{node:02x}")
}

/// The input of `ip -batch` that sets up the interface of one node, in a lab with `nodes` nodes.
pub(crate) fn script(node: usize, nodes: usize) -> String {
    let own4 = ipv4(node);
    let own6 = ipv6(node);
    let mut script = format!(
        "link set lo up\naddr add {own4}/24 dev eth0\naddr add {own6}/64 dev eth0 nodad\n\
         link set eth0 up\n"
    );

    for other in (1..=nodes).filter(|other| *other != node) {
        let hardware = hardware(other);
        for address in [ipv4(other), ipv6(other)] {
            // This is `replace`, because a running daemon may have caused the entry already.
            _ = writeln!(
                script,
                "neigh replace {address} lladdr {hardware} nud permanent dev eth0"
            );
        }
    }
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_knows_all_others_and_not_itself() {
        let script = script(2, 250);
        assert_eq!(script.lines().filter(|line| line.starts_with("neigh")).count(), 2 * 249);
        assert!(
            script.contains("neigh replace 10.77.0.250 lladdr 02:77:00:00:00:fa nud permanent")
        );
        assert!(script.contains("neigh replace fd77::fa lladdr 02:77:00:00:00:fa nud permanent"));
        assert!(!script.contains("neigh replace fd77::2 "));
    }
}
