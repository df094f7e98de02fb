//! Finds out which node of a configuration this machine is.

use cman_config::{Config, NodeConfig, OwnNode};
use cman_io::resolve::own_interface;
use std::time::Duration;

/// How long a command waits for a node's name to resolve to an address of this machine.
pub(super) const OWN_NAME_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The node that the daemon chooses by default: the node with this machine's host name, or else the
/// only node that has an address of this machine.
pub(super) fn find(config: &Config) -> Option<&NodeConfig> {
    if let OwnNode::Is(node) = config.node_of_host(&host_name()) {
        return Some(node);
    }

    // Each name gets one attempt to resolve. A loopback address says nothing, because every machine
    // has it.
    let is_here = |node: &&NodeConfig| {
        let interface = own_interface(node.host(), None, Duration::ZERO, |_| ());
        interface.is_ok_and(|interface| !interface.address.is_loopback())
    };
    let mut here = config.nodes.iter().filter(is_here);
    let first = here.next()?;
    if here.next().is_some() { None } else { Some(first) }
}
