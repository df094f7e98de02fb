//! Lists the network interfaces of this machine and their addresses.

use cman_types::address::is_for_one_machine;
use std::{
    ffi::CStr,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6},
    ptr,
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
    let mut head: *mut libc::ifaddrs = ptr::null_mut();
    // SAFETY: needed because no safe wrapper exists. The call writes one pointer to a list, which
    // `List` frees.
    let result = unsafe { libc::getifaddrs(&raw mut head) };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    let list = List(head);

    let mut found = Vec::new();
    let mut next = list.0;
    while !next.is_null() {
        // SAFETY: not null, and an element of the list that `list` keeps alive.
        let entry = unsafe { &*next };
        found.extend(read_entry(entry));
        next = entry.ifa_next;
    }
    Ok(found)
}

/// Returns the interface that has `address`, or `None`.
///
/// # Errors
/// Fails when the system refuses.
pub fn interface_of(address: IpAddr) -> io::Result<Option<Interface>> {
    Ok(interfaces()?.iter().find_map(|interface| interface.with(address)))
}

/// Owns the list that getifaddrs(3) allocated.
struct List(*mut libc::ifaddrs);

impl Drop for List {
    fn drop(&mut self) {
        // SAFETY: allocated by getifaddrs, and freed only here.
        unsafe { libc::freeifaddrs(self.0) };
    }
}

/// Converts an entry of the list. Returns `None` unless it has an IPv4 or IPv6 address.
fn read_entry(entry: &libc::ifaddrs) -> Option<Interface> {
    let address = read_address(entry.ifa_addr)?;
    // SAFETY: the kernel's list names every entry with a string that ends in zero.
    let name = unsafe { CStr::from_ptr(entry.ifa_name) };
    // SAFETY: as above; the call only reads the name.
    let index = unsafe { libc::if_nametoindex(entry.ifa_name) };
    let has = |flag: libc::c_int| u32::try_from(flag).is_ok_and(|f| entry.ifa_flags & f != 0);
    Some(Interface {
        name: name.to_string_lossy().into_owned(),
        index,
        address,
        multicast: has(libc::IFF_MULTICAST),
        up: has(libc::IFF_UP),
        running: has(libc::IFF_RUNNING),
    })
}

fn read_address(address: *const libc::sockaddr) -> Option<IpAddr> {
    if address.is_null() {
        return None;
    }
    // SAFETY: not null, and every socket address begins with its family.
    let family = unsafe { (*address).sa_family };
    match libc::c_int::from(family) {
        libc::AF_INET => {
            // SAFETY: the family is that of an IPv4 socket address. The read is unaligned, because
            // the alignment is not guaranteed.
            let v4 = unsafe { ptr::read_unaligned(address.cast::<libc::sockaddr_in>()) };
            Some(Ipv4Addr::from(u32::from_be(v4.sin_addr.s_addr)).into())
        }
        libc::AF_INET6 => {
            // SAFETY: the family is that of an IPv6 socket address. The read is unaligned, because
            // the alignment is not guaranteed.
            let v6 = unsafe { ptr::read_unaligned(address.cast::<libc::sockaddr_in6>()) };
            Some(Ipv6Addr::from(v6.sin6_addr.s6_addr).into())
        }
        _ => None,
    }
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
