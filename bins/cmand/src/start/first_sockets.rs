//! Opens the UDP sockets with which a node starts.
//!
//! A new version of the configuration may change the port or the multicast group, and this node or
//! others may have missed that change. So the node also listens with the settings of the other
//! versions that it knows, to let such nodes find it (CF-07, CF-09).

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

/// How long to wait for a new address of this machine to become usable.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(5);
const ADDRESS_RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct FirstSockets {
    pub(crate) network: Network,
    /// The other versions of the configuration whose network settings differ from those in use.
    pub(crate) other_configs: Vec<Config>,
}

/// Opens the sockets, and returns them with the problems that do not prevent the start.
///
/// `newer` is the `cluster.conf` that the operator edits, if it is newer than `config`. `earlier`
/// has the versions before `config`. If another program has taken the port of `config`, the node
/// falls back on the network settings of `newer`, and copies them into `config`.
pub(super) fn open(
    config: &mut Config,
    newer: Option<Config>,
    earlier: Vec<Config>,
    interface: &Interface,
) -> Result<(FirstSockets, Vec<UdpError>), UdpError> {
    let (current, problems) = match (open_with_retries(&udp_config(config, interface)), &newer) {
        (Err(error @ UdpError::PortInUse { .. }), Some(newer)) => {
            use_network_of(newer, config);
            let (sockets, mut problems) = open_with_retries(&udp_config(newer, interface))?;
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

/// Retries while the address cannot be bound. The kernel checks a new IPv6 address for duplicates
/// for a second or two before it can be used.
fn open_with_retries(config: &UdpConfig) -> Result<(UdpSockets, Vec<UdpError>), UdpError> {
    let deadline = Instant::now() + ADDRESS_TIMEOUT;
    loop {
        match UdpSockets::open(config) {
            Err(UdpError::NotOurAddress { .. }) if Instant::now() < deadline => {
                thread::sleep(ADDRESS_RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}
