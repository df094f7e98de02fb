//! A minimal `ping` on a raw socket: sends one ICMP echo request, and waits for a reply.

use cman_io::clock;
use cman_types::Instant;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    net::{
        AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, connect, ipproto, recv, send,
        socket_with,
    },
};
use std::{io, net::SocketAddr, os::fd::OwnedFd};

/// The types of the request and of its reply.
const ECHO_V4: (u8, u8) = (8, 0);
const ECHO_V6: (u8, u8) = (128, 129);
/// Enough for the longest IPv4 header and an echo reply.
const PACKET_BYTES_MAX: usize = 128;

/// A socket that receives only what one address sends.
pub(crate) struct Ping {
    socket: OwnedFd,
    target: SocketAddr,
}

impl Ping {
    /// Needs `CAP_NET_RAW`. The unprivileged kind of socket depends on a sysctl that several
    /// distributions leave off.
    pub(crate) fn open(target: SocketAddr) -> io::Result<Self> {
        let (family, protocol) = match target {
            SocketAddr::V4(_) => (AddressFamily::INET, ipproto::ICMP),
            SocketAddr::V6(_) => (AddressFamily::INET6, ipproto::ICMPV6),
        };
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        Ok(Self { socket: socket_with(family, SocketType::RAW, flags, Some(protocol))?, target })
    }

    /// Whether a reply arrives in time. A late reply to an earlier request is just as good.
    pub(crate) fn is_answered(&self, deadline: Instant) -> bool {
        let (request_type, reply_type) = if self.target.is_ipv4() { ECHO_V4 } else { ECHO_V6 };
        // Without a route, one of these fails.
        let sent = connect(&self.socket, &self.target)
            .and_then(|()| send(&self.socket, &echo_request(request_type), SendFlags::empty()));
        if sent.is_err() {
            return false;
        }
        let mut packet = [0; PACKET_BYTES_MAX];
        while clock::now() < deadline {
            let timeout = Timespec::try_from(deadline.since(clock::now())).unwrap_or_default();
            _ = poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(&timeout));
            match recv(&self.socket, &mut packet, RecvFlags::empty()) {
                Ok((length, _)) if self.type_of(&packet[..length]) == Some(reply_type) => {
                    return true;
                }
                Ok(_) | Err(Errno::AGAIN | Errno::INTR) => {}
                Err(_) => return false,
            }
        }
        false
    }

    /// The ICMP type of a packet. Only IPv4 delivers the IP header too. The low four bits of its
    /// first byte are its length, in words of four bytes.
    fn type_of(&self, packet: &[u8]) -> Option<u8> {
        let header_bytes =
            if self.target.is_ipv4() { usize::from(packet.first()? & 0x0f) * 4 } else { 0 };
        packet.get(header_bytes).copied()
    }
}

/// Type, code, checksum, identifier and sequence number. For IPv6 the kernel replaces the checksum.
fn echo_request(kind: u8) -> [u8; 8] {
    const IDENTIFIER: [u8; 2] = *b"cm";
    // The checksum is the complement of the sum of all 16-bit words. Only two of them are not zero.
    // Their sum cannot overflow, so it has no carry to fold in.
    let sum = u16::from_be_bytes([kind, 0]) + u16::from_be_bytes(IDENTIFIER);
    let [high, low] = (!sum).to_be_bytes();
    [kind, 0, high, low, IDENTIFIER[0], IDENTIFIER[1], 0, 0]
}
