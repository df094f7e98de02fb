//! Asks the machines on an Ethernet link whether one of them has a given IP address.
//!
//! It sends an ARP request for IPv4, and a neighbour solicitation for IPv6. As in duplicate address
//! detection, the requests have no source address, so they change no neighbour's cache.

use cman_io::ethernet::EthernetSender;
use rustix::{
    io::Errno,
    net::{
        self, AddressFamily, RecvFlags, SocketFlags, SocketType, eth, netdevice,
        sockopt::{Timeout, set_socket_timeout},
    },
};
use std::{
    fs, io,
    net::{IpAddr, Ipv6Addr},
    ops::Range,
    os::fd::OwnedFd,
    time::{Duration, Instant},
};

/// A request or its answer may be lost.
const ATTEMPTS: usize = 3;
const ANSWER_TIMEOUT: Duration = Duration::from_millis(100);

const ETHERNET_HEADER_BYTES: usize = 14;
const ETHERNET_SOURCE: Range<usize> = 6..12;
const BROADCAST_MAC: Mac = [0xff; 6];

// Types of Ethernet frames.
const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;

/// Hardware type Ethernet, protocol IPv4, the lengths of their addresses, and operation "request".
const ARP_REQUEST_HEADER: &[u8] = &[0, 1, 8, 0, 6, 4, 0, 1];

// The protocol number of ICMPv6, and two of its message types.
const ICMPV6: u8 = 58;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;

// Positions in an answer, counted from the end of the Ethernet header.
const ARP_SENDER_IP: Range<usize> = 14..18;
const IPV6_NEXT_HEADER: usize = 6;
const ICMPV6_TYPE: usize = 40;
const ADVERTISEMENT_TARGET: Range<usize> = 48..64;

type Mac = [u8; 6];

/// Returns the MAC address of the machine that answers for `address`, if any does.
pub(super) fn owner(interface: &str, address: IpAddr) -> io::Result<Option<Mac>> {
    let protocol = if address.is_ipv4() { eth::ARP } else { eth::IPV6 };
    let receiver = net::socket_with(
        AddressFamily::PACKET,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(protocol),
    )?;
    let index = netdevice::name_to_index(&receiver, interface)?;
    let own_mac = mac_of(interface).ok_or(io::ErrorKind::Unsupported)?;

    let (destination, ether_type, request) = match address {
        IpAddr::V4(address) => {
            // The sender's IP address and the target's MAC address are zero.
            let request =
                [ARP_REQUEST_HEADER, &own_mac, &[0; 4], &[0; 6], &address.octets()].concat();
            (BROADCAST_MAC, ARP, request)
        }
        IpAddr::V6(address) => {
            // This is the MAC address of the solicited-node multicast group.
            let [.., a, b, c] = address.octets();
            ([0x33, 0x33, 0xff, a, b, c], IPV6, solicitation(address))
        }
    };

    let sender = EthernetSender::open()?;
    for _ in 0..ATTEMPTS {
        sender.send(index, destination, ether_type, &request)?;
        if let Some(owner) = wait_for_answer(&receiver, address)? {
            return Ok(Some(owner));
        }
    }
    Ok(None)
}

fn mac_of(interface: &str) -> Option<Mac> {
    let text = fs::read_to_string(format!("/sys/class/net/{interface}/address")).ok()?;
    let bytes = text.trim().split(':').map(|byte| u8::from_str_radix(byte, 16).ok());
    bytes.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// Builds the IPv6 packet of a neighbour solicitation (RFC 4861). It goes to the solicited-node
/// multicast group, which the owner of `address` has joined.
fn solicitation(address: Ipv6Addr) -> Vec<u8> {
    const PAYLOAD_BYTES: u8 = 24;
    const VERSION_6: u8 = 0x60;
    const HOP_LIMIT: u8 = 255;

    // The address of the group ends with the last three bytes of the target.
    let target = address.octets();
    let mut group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0).octets();
    group[13..].copy_from_slice(&target[13..]);

    // The checksum covers a pseudo-header and the message. Their words that are zero are left out.
    let summed = [&group[..], &[0, PAYLOAD_BYTES, 0, ICMPV6, SOLICITATION, 0], &target].concat();
    let words = summed.as_chunks().0.iter().map(|&pair| u32::from(u16::from_be_bytes(pair)));
    // A sum in ones' complement is a sum modulo 0xffff.
    let [.., checksum_high, checksum_low] = (!(words.sum::<u32>() % 0xffff)).to_be_bytes();

    // The zeros are the traffic class, the flow label, and the high byte of the payload length.
    let ip_header: &[u8] = &[VERSION_6, 0, 0, 0, 0, PAYLOAD_BYTES, ICMPV6, HOP_LIMIT];
    let source = Ipv6Addr::UNSPECIFIED.octets();
    // The zeros are the code, and four reserved bytes.
    let icmp_header = [SOLICITATION, 0, checksum_high, checksum_low, 0, 0, 0, 0];
    [ip_header, &source, &group, &icmp_header, &target].concat()
}

fn wait_for_answer(receiver: &OwnedFd, address: IpAddr) -> io::Result<Option<Mac>> {
    let began = Instant::now();
    // The buffer holds all fields that are examined. The rest of a longer frame is dropped.
    let mut frame = [0; 128];
    while let Some(left) =
        ANSWER_TIMEOUT.checked_sub(began.elapsed()).filter(|left| !left.is_zero())
    {
        set_socket_timeout(receiver, Timeout::Recv, Some(left))?;
        let size = match net::recv(receiver, &mut frame[..], RecvFlags::empty()) {
            Err(Errno::AGAIN | Errno::INTR) => continue,
            received => received?.0,
        };
        if let Some(owner) = claimant(&frame[..size], address) {
            return Ok(Some(owner));
        }
    }
    Ok(None)
}

/// Returns the source of a frame if the frame claims `address`: as the sender of an ARP packet, or
/// as the target of a neighbour advertisement.
fn claimant(frame: &[u8], address: IpAddr) -> Option<Mac> {
    let (header, packet) = frame.split_at_checked(ETHERNET_HEADER_BYTES)?;
    let claims = match address {
        IpAddr::V4(address) => packet.get(ARP_SENDER_IP)? == address.octets(),
        IpAddr::V6(address) => {
            packet.get(ADVERTISEMENT_TARGET)? == address.octets()
                && packet[IPV6_NEXT_HEADER] == ICMPV6
                && packet[ICMPV6_TYPE] == ADVERTISEMENT
        }
    };
    if claims { header[ETHERNET_SOURCE].try_into().ok() } else { None }
}
