//! Sends requests to the kernel over netlink(7), and reads the replies.
//!
//! This module handles only the framing. The caller encodes the payload of a request, and decodes
//! the payloads of the replies.

use netlink_packet_core::{
    NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkBuffer, NetlinkHeader, NetlinkMessage,
    NetlinkPayload, NetlinkSerializable,
};
use rustix::net::{self, AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType};
use std::{io, os::fd::OwnedFd};

/// The kernel sends no larger datagram unless the reader offers a larger buffer.
const DATAGRAM_BYTES_MAX: usize = 32 * 1024;
/// Each message in a datagram starts at a multiple of this many bytes.
const ALIGNMENT_BYTES: usize = 4;

/// A netlink socket in the network namespace of the thread that opened it.
#[derive(Debug)]
pub struct NetlinkClient {
    socket: OwnedFd,
    /// The number of the latest request. Replies to earlier requests are skipped.
    sequence: u32,
    buffer: Vec<u8>,
}

impl NetlinkClient {
    /// Opens a client for interfaces, addresses, routes and neighbours: see rtnetlink(7).
    pub fn route() -> io::Result<Self> {
        Self::open(None)
    }

    /// Opens a client that lists sockets: see sock_diag(7).
    pub fn sock_diag() -> io::Result<Self> {
        Self::open(Some(net::netlink::SOCK_DIAG))
    }

    fn open(protocol: Option<Protocol>) -> io::Result<Self> {
        let family = AddressFamily::NETLINK;
        let socket = net::socket_with(family, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
        Ok(Self { socket, sequence: 0, buffer: vec![0; DATAGRAM_BYTES_MAX] })
    }

    /// Sends a request, and calls `on_reply` with the payload of each reply. If the kernel refuses
    /// the request, its error is returned.
    ///
    /// `flags` must contain `NLM_F_ACK` or `NLM_F_DUMP`, so that the kernel marks the end of its
    /// replies. The kernel queues them during our own system calls, so this never blocks.
    pub fn request(
        &mut self,
        request: impl NetlinkSerializable,
        flags: u16,
        mut on_reply: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        self.send(request, flags)?;

        loop {
            let (size, _) = net::recv(&self.socket, &mut self.buffer[..], RecvFlags::DONTWAIT)?;
            let mut unread = &self.buffer[..size];
            while !unread.is_empty() {
                let reply = NetlinkBuffer::new_checked(unread).map_err(io::Error::other)?;
                if reply.sequence_number() == self.sequence {
                    match reply.message_type() {
                        NLMSG_DONE | NLMSG_ERROR => return final_result(reply.payload()),
                        _ => on_reply(reply.payload()),
                    }
                }
                let next = (reply.length() as usize).next_multiple_of(ALIGNMENT_BYTES);
                unread = unread.get(next..).unwrap_or_default();
            }
        }
    }

    fn send(&mut self, request: impl NetlinkSerializable, flags: u16) -> io::Result<()> {
        self.sequence = self.sequence.wrapping_add(1);
        let mut header = NetlinkHeader::default();
        header.flags = NLM_F_REQUEST | flags;
        header.sequence_number = self.sequence;
        let mut message = NetlinkMessage::new(header, NetlinkPayload::InnerMessage(request));
        message.finalize();

        let mut bytes = vec![0; message.buffer_len()];
        message.serialize(&mut bytes);
        net::send(&self.socket, &bytes, SendFlags::empty())?;
        Ok(())
    }
}

/// Decodes the last reply to a request. It begins with 0, or with a negated error number.
fn final_result(payload: &[u8]) -> io::Result<()> {
    let code = payload.first_chunk().map_or(0, |word| i32::from_ne_bytes(*word));
    if code < 0 { Err(io::Error::from_raw_os_error(-code)) } else { Ok(()) }
}
