//! Asks the neighbours whether one has an address. The requests have no source address, as those of
//! duplicate address detection, so they change no neighbour's cache.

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
    os::fd::OwnedFd,
    time::{Duration, Instant},
};

/// A request or its answer may be lost.
const ATTEMPTS: usize = 3;
const ANSWER_TIMEOUT: Duration = Duration::from_millis(100);

const ETHERNET_HEADER_BYTES: usize = 14;
const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;
const ICMPV6: u8 = 58;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;

type Mac = [u8; 6];

/// The machine that answers for an address.
pub(super) fn owner(interface: &str, address: IpAddr) -> io::Result<Option<Mac>> {
    let protocol = if address.is_ipv4() { eth::ARP } else { eth::IPV6 };
    let receiver = net::socket_with(
        AddressFamily::PACKET,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(protocol),
    )?;
    let index = netdevice::name_to_index(&receiver, interface)?;
    let own = mac_of(interface).ok_or(io::ErrorKind::Unsupported)?;
    let (to, ether_type, request) = match address {
        IpAddr::V4(address) => {
            let head: &[u8] = &[0, 1, 8, 0, 6, 4, 0, 1];
            ([0xff; 6], ARP, [head, &own, &[0; 10], &address.octets()].concat())
        }
        IpAddr::V6(address) => {
            let [.., a, b, c] = address.octets();
            ([0x33, 0x33, 0xff, a, b, c], IPV6, solicitation(address))
        }
    };
    let sender = EthernetSender::open()?;
    for _ in 0..ATTEMPTS {
        sender.send(index, to, ether_type, &request)?;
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

/// An IPv6 packet to the multicast group that the owner of an address has joined.
fn solicitation(address: Ipv6Addr) -> Vec<u8> {
    const LENGTH: u8 = 24;
    let target = address.octets();
    let mut group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0).octets();
    group[13..].copy_from_slice(&target[13..]);
    let checked = [&group[..], &[0, LENGTH, 0, ICMPV6, SOLICITATION, 0], &target].concat();
    let words = checked.as_chunks().0.iter().map(|&pair| u32::from(u16::from_be_bytes(pair)));
    // A sum in ones' complement is a sum modulo 0xffff.
    let [.., high, low] = (!(words.sum::<u32>() % 0xffff)).to_be_bytes();
    let header: &[u8] = &[0x60, 0, 0, 0, 0, LENGTH, ICMPV6, 255];
    [header, &[0; 16], &group, &[SOLICITATION, 0, high, low, 0, 0, 0, 0], &target].concat()
}

fn wait_for_answer(receiver: &OwnedFd, address: IpAddr) -> io::Result<Option<Mac>> {
    let (began, mut frame) = (Instant::now(), [0; 128]);
    while let Some(left) = ANSWER_TIMEOUT.checked_sub(began.elapsed()).filter(|it| !it.is_zero()) {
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

/// The source of a frame that has the address as its ARP sender, or advertises it.
fn claimant(frame: &[u8], address: IpAddr) -> Option<Mac> {
    let (header, packet) = frame.split_at_checked(ETHERNET_HEADER_BYTES)?;
    let claims = match address {
        IpAddr::V4(address) => packet.get(14..18)? == address.octets(),
        IpAddr::V6(address) => {
            packet.get(48..64)? == address.octets()
                && (packet[6], packet[40]) == (ICMPV6, ADVERTISEMENT)
        }
    };
    header[6..12].try_into().ok().filter(|_| claims)
}
