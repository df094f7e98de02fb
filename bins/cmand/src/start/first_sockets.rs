//! The sockets with which a node starts: those of its configuration, and those by which members
//! with another one may look for it (CF-07, CF-09).

use crate::{
    configuration::{for_sockets::udp_config, selection::use_network_of},
    engine::network::Network,
};
use cman_config::Config;
use cman_io::{
    interface::Interface,
    udp::{UdpConfig, UdpError, UdpSockets},
};
use std::{
    thread,
    time::{Duration, Instant},
};

/// A new address of this machine is usable after this time at the latest.
const ADDRESS_CHECKED_AFTER: Duration = Duration::from_secs(5);
const ADDRESS_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The sockets, and for which nodes they are.
#[derive(Debug)]
pub(crate) struct FirstSockets {
    pub(crate) network: Network,
    /// The configurations with another network, by which members may look for this node.
    pub(crate) other_configs: Vec<Config>,
}

/// Opens the sockets. `newer`: the operator's file, if the cluster may have agreed on it meanwhile.
/// `earlier`: versions that absent nodes may still have. If another program has the port by now,
/// the node uses that of the newer file. Returns problems that do not prevent the start.
///
/// # Errors
/// The node could reach nobody.
pub(super) fn open(
    config: &mut Config,
    newer: Option<Config>,
    earlier: Vec<Config>,
    interface: &Interface,
) -> Result<(FirstSockets, Vec<UdpError>), UdpError> {
    let (current, problems) = match (open_patiently(&udp_config(config, interface)), &newer) {
        (Err(error @ UdpError::PortInUse { .. }), Some(newer)) => {
            use_network_of(newer, config);
            let (sockets, mut problems) = open_patiently(&udp_config(newer, interface))?;
            problems.push(error);
            (sockets, problems)
        }
        (result, _) => result?,
    };
    let is_other = |other: &Config| !udp_config(other, interface).is_same_network(current.config());
    let other_configs: Vec<_> = newer.into_iter().chain(earlier).filter(is_other).collect();
    let mut network = Network::new(current);
    for other in &other_configs {
        if let Err(error) = network.open_other(&udp_config(other, interface)) {
            tracing::info!("nodes with another configuration do not find this one: {error}");
        }
    }
    Ok((FirstSockets { network, other_configs }, problems))
}

/// The system checks a new IPv6 address for a second or two before it can be used.
fn open_patiently(config: &UdpConfig) -> Result<(UdpSockets, Vec<UdpError>), UdpError> {
    let deadline = Instant::now() + ADDRESS_CHECKED_AFTER;
    loop {
        match UdpSockets::open(config) {
            Err(UdpError::NotOurAddress { .. }) if Instant::now() < deadline => {
                thread::sleep(ADDRESS_AGAIN_AFTER);
            }
            result => return result,
        }
    }
}
