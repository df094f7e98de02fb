//! Which loopback addresses a node may have.

use core::net::IpAddr;

/// The first two bytes of the loopback addresses for a cluster whose nodes share one machine.
pub const ONE_MACHINE: [u8; 2] = [127, 77];

/// Whether an address is in the network of [`ONE_MACHINE`].
#[must_use]
pub fn is_for_one_machine(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(address) if address.octets().starts_with(&ONE_MACHINE))
}

/// Whether this is any other loopback address. A node gets one by mistake, mostly from a hosts
/// file, and then never meets the others.
#[must_use]
pub fn is_refused_loopback(address: IpAddr) -> bool {
    address.is_loopback() && !is_for_one_machine(address)
}
