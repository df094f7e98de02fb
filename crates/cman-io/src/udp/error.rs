//! Errors of the UDP sockets, with advice.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

/// The reason why the sockets cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UdpError {
    /// Another program uses the port.
    #[error(
        "UDP port {port} on {ip} is in use; stop the program that has it (shown by: \
         ss -ulpn 'sport = :{port}'), or give the whole cluster another one with \
         <cman port=\"...\">",
        port = .address.port(), ip = .address.ip()
    )]
    PortInUse {
        /// The address and port.
        address: SocketAddr,
    },
    /// This machine no longer has the address.
    #[error("{} is not an address of this machine (any more)", .address.ip())]
    NotOurAddress {
        /// The address and port.
        address: SocketAddr,
    },
    /// Ports below 1024 need a permission.
    #[error("no permission for UDP port {}; use one above 1023, or start as root", .address.port())]
    NotAllowed {
        /// The address and port.
        address: SocketAddr,
    },
    /// Another error.
    #[error("cannot open UDP port {} on {}: {source}", .address.port(), .address.ip())]
    Io {
        /// The address and port.
        address: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
    /// The multicast socket cannot be opened or joined.
    #[error(
        "cannot receive multicast {group} on interface {interface}: {source}; \
         this node goes on by unicast"
    )]
    Group {
        /// The group.
        group: SocketAddr,
        /// The interface's name.
        interface: String,
        /// The error of the system.
        source: io::Error,
    },
    /// The node's address and the group address are of different families.
    #[error(
        "the multicast address {group} and the node's address {own} are of different families; \
         use an address of the same family as the nodes' names"
    )]
    Family {
        /// The node's address.
        own: IpAddr,
        /// The group.
        group: IpAddr,
    },
}
