//! Decides which loopback addresses a node may have.
//!
//! Many systems map their own host name to a loopback address in `/etc/hosts`. A node that used
//! this address would never meet the other nodes, so it is refused. One loopback network,
//! 127.77.0.0/16, is allowed, so that a whole cluster can be tried out on a single machine.

use core::net::IpAddr;

/// The first two bytes of the loopback addresses for a cluster whose nodes share one machine.
pub const ONE_MACHINE: [u8; 2] = [127, 77];

/// Whether an address is in the network of [`ONE_MACHINE`].
#[must_use]
pub fn is_for_one_machine(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(address) if address.octets().starts_with(&ONE_MACHINE))
}

/// Whether this is a loopback address outside that network.
#[must_use]
pub fn is_refused_loopback(address: IpAddr) -> bool {
    address.is_loopback() && !is_for_one_machine(address)
}
