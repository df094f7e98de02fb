//! Opens UDP sockets with the options that the daemon needs.

use super::{UdpConfig, UdpError};
use crate::interface::Interface;
use rustix::{
    io::Errno,
    net::{
        AddressFamily, SocketFlags, SocketType, bind, ipproto, socket_with, sockopt,
        sockopt::{Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery},
    },
};
use std::{
    ffi::c_int,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    os::fd::{AsRawFd, OwnedFd},
};

/// The buffer size in bytes. The kernel doubles it for its own bookkeeping.
const BUFFER_BYTES: usize = 4 << 20;

/// Opens the socket that sends all datagrams of one port, and receives unicast. This fails if the
/// port is in use, unless it is only used by [`listen_by_other_family`].
pub(crate) fn open_unicast(own: SocketAddr, config: &UdpConfig) -> Result<OwnedFd, UdpError> {
    let fd = open(own, &config.interface).map_err(|error| classify(own, error))?;
    set_multicast_options(&fd, own, config).map_err(|error| classify(own, error.into()))?;
    Ok(fd)
}

/// The socket that receives multicast on the interface with the own address. Several nodes on one
/// machine may share the address; each receives a copy.
pub(crate) fn open_group(group: SocketAddr, interface: &Interface) -> io::Result<OwnedFd> {
    let fd = new_socket(group)?;
    sockopt::set_socket_reuseaddr(&fd, true)?;
    bind(&fd, &interface.scope(group))?;
    grow_buffers(&fd);
    match group.ip() {
        IpAddr::V4(v4) => {
            let any = Ipv4Addr::UNSPECIFIED;
            sockopt::set_ip_add_membership_with_ifindex(&fd, &v4, &any, interface.index)?;
        }
        IpAddr::V6(v6) => sockopt::set_ipv6_add_membership(&fd, &v6, interface.index)?,
    }
    only_own_memberships(&fd, group.ip());
    Ok(fd)
}

/// Sets whether other nodes on this machine receive the multicasts of `fd`.
pub(crate) fn set_multicast_loop(fd: &OwnedFd, own: IpAddr, value: bool) -> io::Result<()> {
    match own {
        IpAddr::V4(_) => sockopt::set_ip_multicast_loop(fd, value)?,
        IpAddr::V6(_) => sockopt::set_ipv6_multicast_loop(fd, value)?,
    }
    Ok(())
}

fn open(own: SocketAddr, interface: &Interface) -> io::Result<OwnedFd> {
    let fd = new_socket(own)?;
    if interface.is_absent() {
        match own {
            SocketAddr::V4(_) => sockopt::set_ip_freebind(&fd, true)?,
            SocketAddr::V6(_) => sockopt::set_ipv6_freebind(&fd, true)?,
        }
    }
    let address = interface.scope(own);
    match bind(&fd, &address) {
        Err(Errno::ADDRINUSE) => {
            // A socket from `listen_by_other_family` may have the port. It allows reuse, so allow
            // that here too, but only for this call, so that no second daemon can bind the port.
            sockopt::set_socket_reuseaddr(&fd, true)?;
            bind(&fd, &address)?;
            sockopt::set_socket_reuseaddr(&fd, false)?;
        }
        result => result?,
    }
    grow_buffers(&fd);
    Ok(fd)
}

/// Opens a socket for `port` on all IPv6 addresses if `own` is an IPv4 address, and the other way
/// round. The daemon uses it to detect nodes whose names resolve to the wrong family. It does not
/// keep another cman daemon from using the port.
///
/// # Errors
/// Another program uses the port, or the system does not have the other family.
pub fn listen_by_other_family(own: IpAddr, port: u16) -> io::Result<UdpSocket> {
    let any: IpAddr =
        if own.is_ipv4() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let address = SocketAddr::new(any, port);
    let fd = new_socket(address)?;
    sockopt::set_socket_reuseaddr(&fd, true)?;
    bind(&fd, &address)?;
    Ok(fd.into())
}

fn new_socket(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let fd = socket_with(family, SocketType::DGRAM, flags, Some(ipproto::UDP))?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&fd, true)?;
    }
    // If the kernel cannot deliver several datagrams at once, the socket receives them one by one.
    let _too_old = set_option(&fd, libc::SOL_UDP, libc::UDP_GRO, 1);
    Ok(fd)
}

/// Buffers datagrams while the daemon is not scheduled. Without the permission the daemon gets the
/// system's limit, which is not an error.
fn grow_buffers(fd: &OwnedFd) {
    if sockopt::set_socket_recv_buffer_size_force(fd, BUFFER_BYTES).is_err() {
        let _limited = sockopt::set_socket_recv_buffer_size(fd, BUFFER_BYTES);
    }
    if sockopt::set_socket_send_buffer_size_force(fd, BUFFER_BYTES).is_err() {
        let _limited = sockopt::set_socket_send_buffer_size(fd, BUFFER_BYTES);
    }
}

/// Selects the interface for outgoing multicasts.
pub(crate) fn set_multicast_interface(
    fd: &OwnedFd,
    own: IpAddr,
    interface: &Interface,
) -> rustix::io::Result<()> {
    let any = Ipv4Addr::UNSPECIFIED;
    match own {
        IpAddr::V4(_) => sockopt::set_ip_multicast_if_with_ifindex(fd, &any, &any, interface.index),
        IpAddr::V6(_) => sockopt::set_ipv6_multicast_if(fd, interface.index),
    }
}

/// Sets the interface and the TTL of multicasts, and the DSCP of all datagrams where that is
/// allowed. Own multicasts are not looped back until another node on this machine needs them.
///
/// Datagrams that exceed the path MTU (tunnels) are fragmented: a node whose heartbeats pass while
/// its longer messages are lost is worse than a slightly higher loss. With IPv4, routers do that,
/// and the path MTU of ICMP messages, which anybody can forge, is ignored.
pub(crate) fn set_multicast_options(
    fd: &OwnedFd,
    own: SocketAddr,
    UdpConfig { interface, ttl, dscp, .. }: &UdpConfig,
) -> rustix::io::Result<()> {
    set_multicast_interface(fd, own.ip(), interface)?;
    // The two lowest bits of this byte are used for congestion notification (ECN).
    let class = dscp << 2;
    if own.is_ipv4() {
        sockopt::set_ip_multicast_ttl(fd, u32::from(*ttl))?;
        sockopt::set_ip_multicast_loop(fd, false)?;
        sockopt::set_ip_mtu_discover(fd, Ipv4PathMtuDiscovery::OMIT)?;
        let _not_allowed = sockopt::set_ip_tos(fd, class);
    } else {
        sockopt::set_ipv6_multicast_hops(fd, u32::from(*ttl))?;
        sockopt::set_ipv6_multicast_loop(fd, false)?;
        sockopt::set_ipv6_mtu_discover(fd, Ipv6PathMtuDiscovery::WANT)?;
        let _not_allowed = sockopt::set_ipv6_tclass(fd, u32::from(class));
    }
    Ok(())
}

/// Without this option a multicast socket also receives from interfaces on which *another* process
/// joined the group.
fn only_own_memberships(fd: &OwnedFd, group: IpAddr) {
    const IPV6_MULTICAST_ALL: c_int = 29;
    let (level, name) = match group {
        IpAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_MULTICAST_ALL),
        IpAddr::V6(_) => (libc::IPPROTO_IPV6, IPV6_MULTICAST_ALL),
    };
    // An old kernel refuses the option; the socket then receives more, and the excess is dropped.
    let _unknown = set_option(fd, level, name, 0);
}

/// Sets an option that rustix does not know.
pub(super) fn set_option(
    fd: &OwnedFd,
    level: c_int,
    name: c_int,
    value: usize,
) -> rustix::io::Result<()> {
    let value = c_int::try_from(value).map_err(|_| Errno::INVAL)?;
    let size = u32::try_from(size_of_val(&value)).map_err(|_| Errno::INVAL)?;
    let raw = fd.as_raw_fd();
    let value = (&raw const value).cast();
    // SAFETY: needed because no safe wrapper knows these options. The descriptor is open, and the
    // kernel reads `size` bytes of a live integer.
    let result = unsafe { libc::setsockopt(raw, level, name, value, size) };
    if result == 0 { Ok(()) } else { Err(last_error()) }
}

pub(super) fn last_error() -> Errno {
    Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO)
}

fn classify(address: SocketAddr, error: io::Error) -> UdpError {
    match Errno::from_io_error(&error) {
        Some(Errno::ADDRINUSE) => UdpError::PortInUse { address },
        Some(Errno::ADDRNOTAVAIL) => UdpError::NotOurAddress { address },
        Some(Errno::ACCESS) => UdpError::NotAllowed { address },
        _ => UdpError::Io { address, source: error },
    }
}
