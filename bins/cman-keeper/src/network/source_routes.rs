//! Makes the address of a service the source of outgoing connections (KP-40).
//!
//! The node's own routes are never changed, because the kernel deletes an IPv4 route together with
//! the source address that it names. Instead, each route gets a *copy* that names the address and
//! takes precedence. If this program dies, the address expires, and only the copies go with it.
//!
//! The copies have to be in the main table. In any other one the kernel would leave them in place,
//! and connections would then fail for lack of their source address.

use super::netlink::{LIFETIME, Netlink, family, shares_prefix};
use netlink_packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, Parseable};
use netlink_packet_route::{
    RouteNetlinkMessage::{DelRoute, GetRoute, NewRoute},
    route::{
        RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteProtocol,
        RouteType,
    },
};
use rustix::io::Errno;
use std::{collections::BTreeMap, io, net::IpAddr};

/// Marks the copies, so that `ip route` shows them with `proto 203`. No routing daemon is
/// registered for this number.
const PROTOCOL: RouteProtocol = RouteProtocol::Other(203);

/// A route of the main table, with only those attributes that a copy needs.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Route {
    header: RouteHeader,
    destination: Option<IpAddr>,
    /// `None` for a route with several next hops.
    interface: Option<u32>,
    source: Option<IpAddr>,
    metric: u32,
    /// The gateway, and settings such as the MTU.
    path: Vec<RouteAttribute>,
}

/// Creates and renews the copies for the address `ip` on an interface, and removes outdated ones.
pub(super) fn put(netlink: &mut Netlink, index: u32, ip: IpAddr) -> io::Result<()> {
    let routes = main_table(netlink, ip)?;
    let wanted = copies(&routes, index, ip);
    for route in &routes {
        if route.is_copy_for(ip) && !wanted.contains(route) {
            delete(netlink, route);
        }
    }

    // An IPv6 copy expires unless it is added again.
    for copy in wanted.iter().filter(|copy| ip.is_ipv6() || !routes.contains(copy)) {
        let mut message = copy.to_message();
        if ip.is_ipv6() {
            message.attributes.push(RouteAttribute::Expires(LIFETIME));
        }
        // With `NLM_F_CREATE` but no `NLM_F_APPEND`, an IPv4 route is inserted before the others
        // with its metric.
        let result = netlink.request(NewRoute(message), NLM_F_ACK | NLM_F_CREATE, |_| {});
        match result.as_ref().err().and_then(Errno::from_io_error) {
            // The interface or the gateway has just gone, and the original route with it.
            Some(Errno::NETDOWN | Errno::NETUNREACH | Errno::HOSTUNREACH) => {}
            Some(Errno::EXIST) => {}
            _ => result?,
        }
    }
    Ok(())
}

/// Removes the copies for an address. A failure is harmless, because they also end by themselves.
pub(super) fn remove(netlink: &mut Netlink, ip: IpAddr) {
    for route in main_table(netlink, ip).unwrap_or_default() {
        if route.is_copy_for(ip) {
            delete(netlink, &route);
        }
    }
}

fn delete(netlink: &mut Netlink, route: &Route) {
    let _is_absent = netlink.request(DelRoute(route.to_message()), NLM_F_ACK, |_| {});
}

/// The routes of the main table in the family of `ip`. Routes to the same destination are listed in
/// the order of precedence.
fn main_table(netlink: &mut Netlink, ip: IpAddr) -> io::Result<Vec<Route>> {
    let mut request = RouteMessage::default();
    request.header.address_family = family(ip);
    let mut routes = Vec::new();
    netlink
        .request(GetRoute(request), NLM_F_DUMP, |payload| routes.extend(Route::parse(payload)))?;
    Ok(routes)
}

/// The copies that `ip` needs: those of the routes through its interface that lead to a gateway or
/// to its own subnet. Other subnets on the same link are left out, because their hosts might have
/// no route back to `ip`.
fn copies(routes: &[Route], index: u32, ip: IpAddr) -> Vec<Route> {
    // Only the best route to each destination is copied, so that no traffic changes its path.
    let mut best = BTreeMap::new();
    for route in routes.iter().filter(|route| route.header.protocol != PROTOCOL) {
        best.entry((route.destination, route.header.destination_prefix_length)).or_insert(route);
    }

    let copy = |route: &Route| {
        let prefix = route.header.destination_prefix_length;
        let is_suitable = route.header.kind == RouteType::Unicast
            && route.interface == Some(index)
            && (route.has_gateway()
                || route.destination.is_none_or(|subnet| shares_prefix(subnet, ip, prefix)));
        if !is_suitable {
            return None;
        }

        // The copy gets the next lower metric. It then takes precedence, and is not affected by a
        // command that replaces the original. If there is no lower metric, an IPv4 copy shares that
        // of the original. An IPv6 route gets no copy then, because IPv6 does not allow a shared
        // metric, and reads 0 as its default of 1024.
        let metric = match ip {
            IpAddr::V4(_) => route.metric.saturating_sub(1),
            IpAddr::V6(_) => route.metric.checked_sub(1).filter(|metric| *metric > 0)?,
        };
        let header = RouteHeader { protocol: PROTOCOL, ..route.header.clone() };
        Some(Route { header, source: Some(ip), metric, ..route.clone() })
    };
    best.into_values().filter_map(copy).collect()
}

impl Route {
    /// `None` for a route that does not apply to all packets to its destination.
    fn parse(payload: &[u8]) -> Option<Self> {
        let RouteMessage { mut header, attributes, .. } = RouteMessage::parse(payload).ok()?;
        if header.table != RouteHeader::RT_TABLE_MAIN
            || header.tos != 0
            || header.source_prefix_length != 0
            || header.flags.contains(RouteFlags::Cloned)
        {
            return None;
        }

        // The other flags describe a state, and the kernel refuses them in a request.
        header.flags &= RouteFlags::Onlink;
        let mut route = Self {
            header,
            destination: None,
            interface: None,
            source: None,
            metric: 0,
            path: Vec::new(),
        };
        for attribute in attributes {
            match attribute {
                RouteAttribute::Destination(address) => route.destination = ip_of(&address),
                RouteAttribute::PrefSource(address) => route.source = ip_of(&address),
                RouteAttribute::Oif(index) => route.interface = Some(index),
                RouteAttribute::Priority(metric) => route.metric = metric,
                RouteAttribute::Gateway(_)
                | RouteAttribute::Via(_)
                | RouteAttribute::Metrics(_)
                | RouteAttribute::EncapType(_)
                | RouteAttribute::Encap(_) => route.path.push(attribute),
                _ => {}
            }
        }
        Some(route)
    }

    fn to_message(&self) -> RouteMessage {
        let mut message = RouteMessage::default();
        message.header = self.header.clone();
        message.attributes.clone_from(&self.path);
        let attributes = [
            self.destination.map(|ip| RouteAttribute::Destination(ip.into())),
            self.source.map(|ip| RouteAttribute::PrefSource(ip.into())),
            self.interface.map(RouteAttribute::Oif),
            Some(RouteAttribute::Priority(self.metric)),
        ];
        message.attributes.extend(attributes.into_iter().flatten());
        message
    }

    fn has_gateway(&self) -> bool {
        let is_gateway = |attribute: &RouteAttribute| {
            matches!(attribute, RouteAttribute::Gateway(_) | RouteAttribute::Via(_))
        };
        self.path.iter().any(is_gateway)
    }

    /// Whether this route is a copy that belongs to `ip`. When an IPv6 address is removed, the
    /// kernel keeps its copies and only clears their source. Such orphans count as copies of any
    /// address, so that they are cleaned up.
    fn is_copy_for(&self, ip: IpAddr) -> bool {
        self.header.protocol == PROTOCOL && self.source.is_none_or(|source| source == ip)
    }
}

const fn ip_of(address: &RouteAddress) -> Option<IpAddr> {
    match *address {
        RouteAddress::Inet(ip) => Some(IpAddr::V4(ip)),
        RouteAddress::Inet6(ip) => Some(IpAddr::V6(ip)),
        _ => None,
    }
}
