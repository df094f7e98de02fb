//! The frames that make neighbours send to the new holder of an address (KP-03).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;
const ICMPV6: u8 = 58;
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

/// `is_router`: whether the interface forwards IPv6 packets.
pub(super) fn frame(mac: [u8; 6], address: IpAddr, is_router: bool) -> Frame {
    match address {
        IpAddr::V4(address) => gratuitous_arp(mac, address),
        IpAddr::V6(address) => unsolicited_advertisement(mac, address, is_router),
    }
}

/// RFC 5227: a request for the own address.
fn gratuitous_arp(mac: [u8; 6], address: Ipv4Addr) -> Frame {
    let request_on_ethernet: &[u8] = &[0, 1, 8, 0, 6, 4, 0, 1];
    let address = address.octets();
    let payload = [request_on_ethernet, &mac, &address, &[0; 6], &address].concat();
    Frame { to: [0xff; 6], ether_type: ARP, payload }
}

/// RFC 4861: an advertisement to all nodes that overrides what they have stored.
fn unsolicited_advertisement(mac: [u8; 6], address: Ipv6Addr, is_router: bool) -> Frame {
    const LENGTH: u8 = 32;
    let address = address.octets();
    let all_nodes = ALL_NODES.octets();
    // A host drops its default route if its gateway advertises itself without the Router flag.
    let flags = if is_router { ROUTER_FLAG | OVERRIDE_FLAG } else { OVERRIDE_FLAG };
    let advertisement: &[u8] = &[136, 0, 0, 0, flags, 0, 0, 0];
    let target_option = [2, 1];
    let mut message = [advertisement, &address, &target_option, &mac].concat();
    let checked = [&address[..], &all_nodes, &[0, LENGTH, 0, ICMPV6], &message].concat();
    message[2..4].copy_from_slice(&checksum(&checked).to_be_bytes());
    let header: &[u8] = &[0x60, 0, 0, 0, 0, LENGTH, ICMPV6, 255];
    let payload = [header, &address, &all_nodes, &message].concat();
    Frame { to: [0x33, 0x33, 0, 0, 0, 1], ether_type: IPV6, payload }
}

/// RFC 1071, for an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks().0.iter().map(|&pair| u16::from_be_bytes(pair));
    !words.fold(0, |sum: u16, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}
