//! Sends raw Ethernet frames, which the announcements and probes of ARP need.

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use std::{
    io,
    os::fd::{AsRawFd, OwnedFd},
};

/// A packet socket that receives nothing. Closing one takes milliseconds, so keep it.
#[derive(Debug)]
pub struct EthernetSender(OwnedFd);

impl EthernetSender {
    /// Opens the socket.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_RAW`.
    pub fn open() -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        Ok(Self(socket_with(AddressFamily::PACKET, SocketType::DGRAM, flags, None)?))
    }

    /// Sends one frame through the interface with this index. The kernel writes the header.
    ///
    /// # Errors
    /// The interface is gone or down, or its queue is full.
    pub fn send(&self, index: u32, to: [u8; 6], ether_type: u16, payload: &[u8]) -> io::Result<()> {
        let [a, b, c, d, e, f] = to;
        let address = libc::sockaddr_ll {
            sll_family: AddressFamily::PACKET.as_raw(),
            sll_protocol: ether_type.to_be(),
            sll_ifindex: index.cast_signed(),
            sll_hatype: 0,
            sll_pkttype: 0,
            sll_halen: 6,
            sll_addr: [a, b, c, d, e, f, 0, 0],
        };
        let size = libc::socklen_t::try_from(size_of_val(&address)).map_err(io::Error::other)?;
        let socket = self.0.as_raw_fd();
        let data = payload.as_ptr().cast();

        // SAFETY: needed because rustix has no addresses of this family. Both pointers are valid
        // for the given sizes during the call, which only reads.
        let sent = unsafe {
            libc::sendto(socket, data, payload.len(), 0, (&raw const address).cast(), size)
        };
        if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}
