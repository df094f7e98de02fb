//! Lists the network interfaces of this machine and their addresses.

use cman_types::address::is_for_one_machine;
use nix::{
    ifaddrs::{InterfaceAddress, getifaddrs},
    net::if_::{InterfaceFlags, if_nametoindex},
};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6},
};

/// One address of one interface of this machine or network namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    /// The name, as `ip link` shows it.
    pub name: String,
    /// The interface number. The kernel never uses a number twice at the same time.
    pub index: u32,
    /// One of the addresses.
    pub address: IpAddr,
    /// Whether the interface supports multicast (flag `MULTICAST`).
    pub multicast: bool,
    /// Whether the interface is up.
    pub up: bool,
    /// Whether the interface is up and has a carrier (flag `RUNNING`).
    pub running: bool,
}

impl Interface {
    /// A placeholder for an address that no interface has yet.
    #[must_use]
    pub const fn absent(address: IpAddr) -> Self {
        let name = String::new();
        Self { name, index: 0, address, multicast: false, up: false, running: false }
    }

    /// Adds the index of this interface to a link-local IPv6 address or multicast group, because
    /// such an address is ambiguous without it. Other addresses are returned as they are.
    #[must_use]
    pub const fn scope(&self, address: SocketAddr) -> SocketAddr {
        match address {
            SocketAddr::V6(v6) if is_limited_to_one_link(v6.ip()) => {
                SocketAddr::V6(SocketAddrV6::new(*v6.ip(), v6.port(), 0, self.index))
            }
            other => other,
        }
    }

    /// Returns this interface if it has the address. The loopback interface lists only 127.0.0.1,
    /// but also has the other addresses that the nodes of a cluster on one machine use.
    #[must_use]
    pub fn with(&self, address: IpAddr) -> Option<Self> {
        let is_implied = self.address == Ipv4Addr::LOCALHOST && is_for_one_machine(address);
        (self.address == address || is_implied).then(|| Self { address, ..self.clone() })
    }

    /// Whether this is the placeholder from [`Self::absent`].
    #[must_use]
    pub const fn is_absent(&self) -> bool {
        self.index == 0
    }
}

const fn is_limited_to_one_link(address: &Ipv6Addr) -> bool {
    // The low four bits of the first segment are the scope of a multicast address (RFC 4291).
    const SCOPE_BITS: u16 = 0xf;
    const LINK_LOCAL_SCOPE: u16 = 2;
    address.is_unicast_link_local()
        || address.is_multicast() && address.segments()[0] & SCOPE_BITS <= LINK_LOCAL_SCOPE
}

/// Lists every address of every interface.
///
/// # Errors
/// Fails when the system refuses.
pub fn interfaces() -> io::Result<Vec<Interface>> {
    Ok(getifaddrs()?.filter_map(read_entry).collect())
}

/// Returns the interface that has `address`, or `None`.
///
/// # Errors
/// Fails when the system refuses.
pub fn interface_of(address: IpAddr) -> io::Result<Option<Interface>> {
    Ok(interfaces()?.iter().find_map(|interface| interface.with(address)))
}

/// Converts an entry of the list. Returns `None` unless it has an IPv4 or IPv6 address.
fn read_entry(entry: InterfaceAddress) -> Option<Interface> {
    let socket_address = entry.address?;
    let address = match socket_address.as_sockaddr_in() {
        Some(v4) => IpAddr::V4(v4.ip()),
        None => IpAddr::V6(socket_address.as_sockaddr_in6()?.ip()),
    };
    Some(Interface {
        // An interface that has disappeared since it was listed counts as absent.
        index: if_nametoindex(entry.interface_name.as_str()).unwrap_or(0),
        name: entry.interface_name,
        address,
        multicast: entry.flags.contains(InterfaceFlags::IFF_MULTICAST),
        up: entry.flags.contains(InterfaceFlags::IFF_UP),
        running: entry.flags.contains(InterfaceFlags::IFF_RUNNING),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loopback_interface_is_found_by_its_address() {
        let Some(lo) = interface_of(Ipv4Addr::LOCALHOST.into()).unwrap() else {
            return; // A namespace whose loopback is down.
        };
        assert_eq!(lo.name, "lo");
        assert_ne!(lo.index, 0);
    }

    #[test]
    fn a_foreign_address_is_on_no_interface() {
        assert_eq!(interface_of(Ipv4Addr::new(198, 51, 100, 77).into()).unwrap(), None);
    }
}
