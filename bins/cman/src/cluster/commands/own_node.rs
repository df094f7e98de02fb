//! Which node of a configuration this machine is.

use cman_config::{Config, NodeConfig, OwnNode};
use cman_io::resolve::own_interface;
use std::time::Duration;

/// The time limit for the address of a node on this machine. The daemon waits longer.
pub(super) const OWN_NAME_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The node that the daemon takes by default: the one with the name of this host, or else the only
/// one with an address of this machine.
pub(super) fn find(config: &Config) -> Option<&NodeConfig> {
    if let OwnNode::Is(node) = config.node_of_host(&host_name()) {
        return Some(node);
    }
    let is_here = |node: &&NodeConfig| {
        let interface = own_interface(node.host(), None, Duration::ZERO, |_| ());
        interface.is_ok_and(|interface| !interface.address.is_loopback())
    };
    let mut here = config.nodes.iter().filter(is_here);
    here.next().filter(|_| here.next().is_none())
}
