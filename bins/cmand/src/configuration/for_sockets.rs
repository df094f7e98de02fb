//! Derives the settings of the UDP sockets from a configuration.

use cman_config::Config;
use cman_io::{
    interface::Interface,
    udp::{NETWORK_CONTROL, UdpConfig},
};

pub(crate) fn udp_config(config: &Config, interface: &Interface) -> UdpConfig {
    UdpConfig {
        interface: interface.clone(),
        port: config.port,
        group: config.multicast_group(interface.address),
        ttl: config.multicast_ttl,
        dscp: config.dscp.unwrap_or(NETWORK_CONTROL),
    }
}
