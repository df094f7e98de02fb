//! Routes the replies from a service address whose subnet the node has no route to (KP-19).
//!
//! If the node has no address of its own in that subnet, the kernel does not know that clients
//! there are on the same link. So a policy rule sends the packets from the service address into
//! that subnet to a separate routing table, whose only route leads to the interface. All other
//! traffic of the node keeps its routes and its source address.

use super::netlink::{Netlink, family, full_prefix};
use netlink_packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL};
use netlink_packet_route::{
    RouteNetlinkMessage::{DelRoute, DelRule, NewRoute, NewRule},
    route::{RouteAttribute, RouteMessage, RouteProtocol, RouteScope, RouteType},
    rule::{RuleAction, RuleAttribute, RuleMessage},
};
use std::{io, net::IpAddr};

/// The priority of the rule: just before the main table, so that the administrator's rules come
/// first.
const PRIORITY: u32 = 32765;

/// Adds the route and the rule for `ip` on the interface `index`, unless they already exist.
pub(super) fn put(netlink: &mut Netlink, index: u32, ip: IpAddr, prefix: u8) -> io::Result<()> {
    let mut route = route(ip);
    let mut rule = rule(ip);
    route.attributes.push(RouteAttribute::Oif(index));
    rule.header.dst_len = prefix;
    rule.attributes.push(RuleAttribute::Destination(ip));

    for request in [NewRoute(route), NewRule(rule)] {
        match netlink.request(request, NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL, |_| {}) {
            // An interface that is down is reported elsewhere, by the periodic check.
            Err(error) if error.kind() == io::ErrorKind::NetworkDown => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            result => result?,
        }
    }
    Ok(())
}

/// Removes the rule and the route. A failure is harmless, because no packet matches the rule once
/// the address is gone.
pub(super) fn remove(netlink: &mut Netlink, ip: IpAddr) {
    for request in [DelRule(rule(ip)), DelRoute(route(ip))] {
        let _is_absent = netlink.request(request, NLM_F_ACK, |_| {});
    }
}

/// The number of the routing table for an address. It is a hash of the address, so that this
/// program can find the table again after a crash.
fn table(ip: IpAddr) -> u32 {
    const FNV_OFFSET_BASIS: u32 = 0x811c_9dc5;
    const FNV_PRIME: u32 = 0x0100_0193;
    /// Keeps the number above those that administrators choose.
    const HIGH_BIT: u32 = 1 << 31;

    let fnv_1a = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(FNV_PRIME);
    ip.to_string().bytes().fold(FNV_OFFSET_BASIS, fnv_1a) | HIGH_BIT
}

/// The default route of the table for `ip`, without its interface.
fn route(ip: IpAddr) -> RouteMessage {
    let mut route = RouteMessage::default();
    route.header.address_family = family(ip);
    route.header.kind = RouteType::Unicast;
    route.header.protocol = RouteProtocol::Static;
    route.header.scope = RouteScope::Link;
    route.attributes.push(RouteAttribute::Table(table(ip)));
    route
}

/// The rule that sends packets from `ip` to its table, without the destination subnet.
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
