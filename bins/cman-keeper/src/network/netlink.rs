//! Reads network interfaces, and adds and removes their addresses, through rtnetlink(7). An
//! interface is called a *link* there, and `index` is its number.

use cman_io::netlink::NetlinkClient;
use netlink_packet_core::{
    NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_REPLACE, NlasIterator, Parseable,
};
use netlink_packet_route::{
    AddressFamily, RouteNetlinkMessage,
    address::{AddressAttribute, AddressFlags, AddressMessage, CacheInfo},
    link::{LinkAttribute, LinkFlags, LinkHeader, LinkLayerType, LinkMessage},
};
use rustix::{
    io::Errno,
    net::{self, RecvFlags, SocketFlags, SocketType, netlink::SocketAddrNetlink},
};
use std::{collections::BTreeSet, io, net::IpAddr, os::fd::OwnedFd};

/// The seconds after which the kernel removes an address that is not renewed. This takes the
/// address away even if this program, the *keeper*, has died (KP-02).
pub(super) const LIFETIME: u32 = 2;

const LINK_HEADER_BYTES: usize = 16;
const RTMGRP_LINK: u32 = 1;
const MESSAGE_HEADER_BYTES: usize = 16;
const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;

/// An address that an interface has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Assigned {
    pub(crate) index: u32,
    pub(crate) address: IpAddr,
    pub(crate) prefix: u8,
    /// Whether a keeper has added it, judging by its host prefix (/32 or /128) and short lifetime.
    pub(crate) is_of_keeper: bool,
}

impl Assigned {
    /// Whether this is an address of the node itself, whose subnet contains `ip`.
    pub(super) fn covers(&self, ip: IpAddr) -> bool {
        !self.is_of_keeper && shares_prefix(self.address, ip, self.prefix)
    }
}

/// Whether two addresses are in one subnet with this length of the prefix.
pub(super) fn shares_prefix(a: IpAddr, b: IpAddr, prefix: u8) -> bool {
    let common = match (a, b) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        _ => return false,
    };
    common >= prefix.into()
}

/// An interface.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) name: String,
    pub(crate) has_carrier: bool,
    /// `None` if it is not an Ethernet interface.
    pub(crate) mac: Option<[u8; 6]>,
}

/// How an interface is identified in a lookup.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum LinkKey {
    Index(u32),
    Name(String),
}

/// A socket that is notified of every change of an interface. Unlike polling, it also sees a change
/// that is undone at once.
#[derive(Debug)]
pub(crate) struct LinkChanges(OwnedFd);

impl LinkChanges {
    pub(crate) fn open() -> io::Result<Self> {
        let family = net::AddressFamily::NETLINK;
        let socket = net::socket_with(family, SocketType::RAW, SocketFlags::CLOEXEC, None)?;
        net::bind(&socket, &SocketAddrNetlink::new(0, RTMGRP_LINK))?;
        Ok(Self(socket))
    }

    /// The indices of the interfaces that have changed; `None` if notices were lost.
    pub(crate) fn take(&self) -> Option<BTreeSet<u32>> {
        let mut indices = BTreeSet::new();
        // The index is in the headers, so the rest of each notice is discarded.
        let mut headers = [0; MESSAGE_HEADER_BYTES + LINK_HEADER_BYTES];
        loop {
            match net::recv(&self.0, &mut headers, RecvFlags::DONTWAIT) {
                Ok(_) => {
                    indices.insert(LinkHeader::parse(&headers[MESSAGE_HEADER_BYTES..]).ok()?.index)
                }
                Err(Errno::AGAIN) => return Some(indices),
                Err(_) => return None,
            };
        }
    }
}

#[derive(Debug)]
pub(crate) struct Netlink(NetlinkClient);

impl Netlink {
    pub(crate) fn open() -> io::Result<Self> {
        NetlinkClient::route().map(Self)
    }

    pub(crate) fn addresses(&mut self) -> io::Result<Vec<Assigned>> {
        let mut found = Vec::new();
        let request = RouteNetlinkMessage::GetAddress(AddressMessage::default());
        self.request(request, NLM_F_DUMP, |payload| found.extend(parse_address(payload)))?;
        Ok(found)
    }

    /// `None` if there is no such interface.
    pub(crate) fn link(&mut self, key: &LinkKey) -> io::Result<Option<Link>> {
        let mut request = LinkMessage::default();
        let mut found = None;
        match key {
            LinkKey::Index(index) => request.header.index = *index,
            LinkKey::Name(name) => request.attributes.push(LinkAttribute::IfName(name.clone())),
        }
        let request = RouteNetlinkMessage::GetLink(request);
        ignore_absent(self.request(request, NLM_F_ACK, |payload| found = parse_link(payload)))?;
        Ok(found)
    }

    /// Adds an address, or renews its lifetime. The kernel does not choose it as the source of
    /// outgoing connections, because it has no subnet and, for IPv6, a preferred lifetime of zero.
    pub(crate) fn put(&mut self, index: u32, address: IpAddr) -> io::Result<()> {
        let mut request = address_message(index, address);
        let mut lifetime = CacheInfo::default();
        lifetime.ifa_valid = LIFETIME;
        if address.is_ipv4() {
            lifetime.ifa_preferred = LIFETIME;
        } else {
            // Duplicate address detection would delay the address, and a single address needs no
            // prefix route.
            let flags = AddressFlags::Nodad | AddressFlags::Noprefixroute;
            request.attributes.push(AddressAttribute::Flags(flags));
        }
        request.attributes.push(AddressAttribute::CacheInfo(lifetime));

        let flags = NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE;
        self.request(RouteNetlinkMessage::NewAddress(request), flags, |_| {})
    }

    /// Removes an address of a keeper, if it is there.
    pub(crate) fn remove(&mut self, index: u32, address: IpAddr) -> io::Result<()> {
        let request = RouteNetlinkMessage::DelAddress(address_message(index, address));
        ignore_absent(self.request(request, NLM_F_ACK, |_| {}))
    }

    /// See [`NetlinkClient::request`].
    pub(super) fn request(
        &mut self,
        request: RouteNetlinkMessage,
        flags: u16,
        on_reply: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        self.0.request(request, flags, on_reply)
    }
}

/// Treats a missing interface or address as success.
fn ignore_absent(result: io::Result<()>) -> io::Result<()> {
    match result.as_ref().err().and_then(Errno::from_io_error) {
        Some(Errno::NODEV | Errno::NXIO | Errno::ADDRNOTAVAIL) => Ok(()),
        _ => result,
    }
}

pub(super) const fn family(address: IpAddr) -> AddressFamily {
    if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 }
}

pub(super) const fn full_prefix(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

fn address_message(index: u32, address: IpAddr) -> AddressMessage {
    let mut message = AddressMessage::default();
    message.header.family = family(address);
    message.header.index = index;
    message.header.prefix_len = full_prefix(address);
    message.attributes = vec![AddressAttribute::Local(address), AddressAttribute::Address(address)];
    message
}

fn parse_address(payload: &[u8]) -> Option<Assigned> {
    let message = AddressMessage::parse(payload).ok()?;
    let mut local = None;
    let mut peer = None;
    let mut has_short_lifetime = false;
    for attribute in message.attributes {
        match attribute {
            AddressAttribute::Local(address) => local = Some(address),
            AddressAttribute::Address(address) => peer = Some(address),
            AddressAttribute::CacheInfo(lifetime) => {
                has_short_lifetime = lifetime.ifa_valid <= LIFETIME
            }
            _ => {}
        }
    }

    // On a point-to-point link, `Address` is the other end and `Local` this one. Otherwise `Local`
    // is the same address, or is missing.
    let address = local.or(peer)?;
    let index = message.header.index;
    let prefix = message.header.prefix_len;
    Some(Assigned {
        index,
        address,
        prefix,
        is_of_keeper: has_short_lifetime && prefix == full_prefix(address),
    })
}

/// Parses the description of an interface. Only the two attributes that are needed are decoded,
/// because the others change with each release of the kernel.
fn parse_link(payload: &[u8]) -> Option<Link> {
    let header = LinkHeader::parse(payload).ok()?;
    let has_carrier = header.flags.contains(LinkFlags::Up | LinkFlags::LowerUp);
    let mut link = Link { index: header.index, name: String::new(), has_carrier, mac: None };

    for attribute in NlasIterator::new(payload.get(LINK_HEADER_BYTES..)?).map_while(Result::ok) {
        let value = attribute.value();
        match attribute.kind() {
            IFLA_IFNAME => link.name = String::from_utf8_lossy(value).replace('\0', ""),
            IFLA_ADDRESS if header.link_layer_type == LinkLayerType::Ether => {
                link.mac = value.try_into().ok();
            }
            _ => {}
        }
    }
    Some(link)
}
