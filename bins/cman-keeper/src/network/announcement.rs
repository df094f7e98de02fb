//! Builds the Ethernet frames that tell the neighbours that an IP address has moved to this node,
//! so that they update their ARP or neighbour caches (KP-03).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const ETHER_TYPE_ARP: u16 = 0x0806;
const ETHER_TYPE_IPV6: u16 = 0x86dd;
const BROADCAST_MAC: [u8; 6] = [0xff; 6];
const ALL_NODES_MAC: [u8; 6] = [0x33, 0x33, 0, 0, 0, 1];

/// The first byte of an IPv6 header, which has the version in its upper half.
const IP_VERSION_6: u8 = 0x60;
/// Receivers ignore neighbour discovery with any other hop limit.
const HOP_LIMIT: u8 = 255;
const ICMPV6: u8 = 58;
const NEIGHBOUR_ADVERTISEMENT: u8 = 136;
const TARGET_MAC_OPTION: u8 = 2;
const ROUTER_FLAG: u8 = 0x80;
const OVERRIDE_FLAG: u8 = 0x20;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

/// An Ethernet frame without its source.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Frame {
    pub(super) to: [u8; 6],
    pub(super) ether_type: u16,
    pub(super) payload: Vec<u8>,
}

/// The frame that announces `address` at `mac`. `is_router` says whether the interface forwards
/// IPv6 packets.
pub(super) fn frame(mac: [u8; 6], address: IpAddr, is_router: bool) -> Frame {
    match address {
        IpAddr::V4(address) => gratuitous_arp(mac, address),
        IpAddr::V6(address) => unsolicited_advertisement(mac, address, is_router),
    }
}

/// An ARP request in which the sender asks for its own address (RFC 5227).
fn gratuitous_arp(mac: [u8; 6], address: Ipv4Addr) -> Frame {
    // The hardware is Ethernet (1), the protocol IPv4 (0x0800), their addresses have 6 and 4 bytes,
    // and the operation is a request (1).
    let request_on_ethernet: &[u8] = &[0, 1, 8, 0, 6, 4, 0, 1];
    let address = address.octets();
    let unknown_target_mac = [0; 6];
    let payload = [request_on_ethernet, &mac, &address, &unknown_target_mac, &address].concat();
    Frame { to: BROADCAST_MAC, ether_type: ETHER_TYPE_ARP, payload }
}

/// A neighbour advertisement to all nodes, which overrides their cached entries (RFC 4861).
fn unsolicited_advertisement(mac: [u8; 6], address: Ipv6Addr, is_router: bool) -> Frame {
    const MESSAGE_BYTES: u8 = 32;
    let address = address.octets();
    let all_nodes = ALL_NODES.octets();

    // A host drops its default route if its gateway advertises itself without the Router flag.
    let flags = if is_router { ROUTER_FLAG | OVERRIDE_FLAG } else { OVERRIDE_FLAG };
    let advertisement: &[u8] = &[NEIGHBOUR_ADVERTISEMENT, 0, 0, 0, flags, 0, 0, 0];
    // The length of an option is given in units of 8 bytes.
    let target_option = [TARGET_MAC_OPTION, 1];
    let mut message = [advertisement, &address, &target_option, &mac].concat();

    // The checksum also covers a pseudo-header with the source, destination, length and protocol.
    let checked = [&address[..], &all_nodes, &[0, MESSAGE_BYTES, 0, ICMPV6], &message].concat();
    message[2..4].copy_from_slice(&checksum(&checked).to_be_bytes());

    let header: &[u8] = &[IP_VERSION_6, 0, 0, 0, 0, MESSAGE_BYTES, ICMPV6, HOP_LIMIT];
    let payload = [header, &address, &all_nodes, &message].concat();
    Frame { to: ALL_NODES_MAC, ether_type: ETHER_TYPE_IPV6, payload }
}

/// The Internet checksum of an even number of bytes (RFC 1071).
fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks().0.iter().map(|&pair| u16::from_be_bytes(pair));
    !words.fold(0, |sum: u16, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}
