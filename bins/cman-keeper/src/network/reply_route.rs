//! The route for replies from an address in whose subnet the node has no address itself (KP-19).
//!
//! A rule sends only the packets from that address to a routing table, whose one route leads to the
//! interface. So all other traffic of the node keeps its routes and its source.

use super::netlink::{Netlink, family, full_prefix};
use netlink_packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL};
use netlink_packet_route::{
    RouteNetlinkMessage::{DelRoute, DelRule, NewRoute, NewRule},
    route::{RouteAttribute, RouteMessage, RouteProtocol, RouteScope, RouteType},
    rule::{RuleAction, RuleAttribute, RuleMessage},
};
use std::{io, net::IpAddr};

/// Just before the main table, so that the rules of the administrator come first.
const PRIORITY: u32 = 32765;

/// Adds what is missing of the route and its rule.
pub(super) fn put(netlink: &mut Netlink, index: u32, ip: IpAddr, prefix: u8) -> io::Result<()> {
    let mut route = route(ip);
    let mut rule = rule(ip);
    route.attributes.push(RouteAttribute::Oif(index));
    rule.header.dst_len = prefix;
    rule.attributes.push(RuleAttribute::Destination(ip));
    for request in [NewRoute(route), NewRule(rule)] {
        match netlink.request(request, NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL, |_| {}) {
            // The periodic readings of the interfaces report one that is down.
            Err(error) if error.kind() == io::ErrorKind::NetworkDown => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            result => result?,
        }
    }
    Ok(())
}

/// Removes both if they exist. A failure is harmless: without the address no packet matches.
pub(super) fn remove(netlink: &mut Netlink, ip: IpAddr) {
    for request in [DelRule(rule(ip)), DelRoute(route(ip))] {
        let _is_absent = netlink.request(request, NLM_F_ACK, |_| {});
    }
}

/// The number follows from the address, so that the next keeper finds the table. It is a hash
/// (FNV-1a) above the numbers that people choose.
fn table(ip: IpAddr) -> u32 {
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    ip.to_string().bytes().fold(0x811c_9dc5, step) | 1 << 31
}

fn route(ip: IpAddr) -> RouteMessage {
    let mut route = RouteMessage::default();
    route.header.address_family = family(ip);
    route.header.kind = RouteType::Unicast;
    route.header.protocol = RouteProtocol::Static;
    route.header.scope = RouteScope::Link;
    route.attributes.push(RouteAttribute::Table(table(ip)));
    route
}

fn rule(ip: IpAddr) -> RuleMessage {
    let mut rule = RuleMessage::default();
    rule.header.family = family(ip);
    rule.header.src_len = full_prefix(ip);
    rule.header.action = RuleAction::ToTable;
    rule.attributes = vec![
        RuleAttribute::Source(ip),
        RuleAttribute::Priority(PRIORITY),
        RuleAttribute::Table(table(ip)),
    ];
    rule
}
