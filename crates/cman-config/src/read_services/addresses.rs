//! The addresses of a service: the attribute `address`, and the elements `address`.

use super::{Placed, within_limit};
use crate::{
    code::Code,
    diagnostic::Findings,
    services::{ADDRESSES_MAX, ServiceAddress},
    text::shown,
    value::{children, optional, required},
};
use core::net::IpAddr;
use roxmltree::{Attribute, Node};

/// Linux's limit for the name of an interface, in bytes.
const INTERFACE_NAME_MAX: usize = 15;

/// A code, a message and advice.
type Problem = (Code, String, &'static str);

const FREE_ADDRESS: &str = "write a free address of the network in which clients reach the nodes";

pub(super) fn read(
    service: Node<'_, '_>,
    findings: &mut Findings<'_>,
) -> Vec<Placed<ServiceAddress>> {
    // The interface of the service applies to each address that names none itself.
    let default_interface = interface(service, findings);
    let mut found = Vec::new();
    if let Some(given) = optional(service, "address", findings) {
        let address = short_form(given.value().trim(), default_interface.clone());
        found.extend(placed(&given, address, findings));
    }

    for element in within_limit(children(service, "address"), ADDRESSES_MAX, "addresses", findings)
    {
        let example = "ip=\"...\", with the length of a prefix if it needs one";
        let Some(given) = required(element, "ip", example, findings) else { continue };
        let interface = interface(element, findings).or_else(|| default_interface.clone());
        found.extend(placed(&given, long_form(given.value().trim(), interface), findings));
    }
    found
}

/// Pairs an address with the position of its attribute, or reports its problem.
fn placed(
    given: &Attribute<'_, '_>,
    address: Result<ServiceAddress, Problem>,
    findings: &mut Findings<'_>,
) -> Option<Placed<ServiceAddress>> {
    let span = given.range_value();
    match address {
        Ok(address) => Some((address, span)),
        Err((code, message, help)) => {
            findings.report(code, span, message, help);
            None
        }
    }
}

/// Parses the attribute `address` of a service. This short form has no prefix and no link-local
/// address, which need the element `address`.
fn short_form(text: &str, interface: Option<String>) -> Result<ServiceAddress, Problem> {
    let address = long_form(text, interface)?;
    if address.prefix.is_none() && !is_link_local(address.ip) {
        return Ok(address);
    }
    let message =
        format!("`address` is \"{}\", expected a routable address without a prefix", shown(text));
    Err((Code::BadAddress, message, "write `<address ip=\"...\"/>` within the service instead"))
}

/// Parses the attribute `ip` of an element `address`, which has the form `IP[/PREFIX]`.
fn long_form(text: &str, interface: Option<String>) -> Result<ServiceAddress, Problem> {
    let (ip, prefix) = text.split_once('/').map_or((text, None), |(ip, rest)| (ip, Some(rest)));
    let Ok(ip) = ip.parse().map(|ip: IpAddr| ip.to_canonical()) else {
        let message = format!("`address` is \"{}\", expected an IPv4 or IPv6 address", shown(text));
        let help = if text.contains(['[', '%']) {
            "write the address without brackets and port, and name an interface in `interface`"
        } else {
            "write one address; a host name cannot be used"
        };
        return Err((Code::BadAddress, message, help));
    };

    let is_broadcast = matches!(ip, IpAddr::V4(v4) if v4.is_broadcast());
    if is_broadcast || ip.is_loopback() || ip.is_multicast() || ip.is_unspecified() {
        let message = format!("{ip} cannot move between machines, expected a unicast address");
        return Err((Code::BadService, message, FREE_ADDRESS));
    }
    if is_link_local(ip) && interface.is_none() {
        let message = format!("{ip} is link-local, so its subnet does not identify the interface");
        return Err((Code::BadService, message, "name the interface"));
    }

    let prefix = prefix.map(|text| prefix_length(ip, text)).transpose()?;
    Ok(ServiceAddress { ip, prefix, interface })
}

const fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(v6) if v6.is_unicast_link_local())
}

fn prefix_length(ip: IpAddr, text: &str) -> Result<u8, Problem> {
    let (bits, width): (u128, u8) = match ip {
        IpAddr::V4(v4) => (v4.to_bits().into(), 32),
        IpAddr::V6(v6) => (v6.to_bits(), 128),
    };
    let Some(length) = text.parse::<u8>().ok().filter(|length| (1..=width).contains(length)) else {
        let message = format!(
            "the prefix of {ip} is \"{}\", expected a length from 1 to {width}",
            shown(text)
        );
        return Err((Code::BadAddress, message, "write the length as `ip address` shows it"));
    };

    // The first address of a subnet is reserved, and in IPv4 the last one too. Subnets of one or
    // two addresses are the exception.
    let host_mask = (1_u128 << (width - length)) - 1;
    let host = bits & host_mask;
    if host_mask > 1 && (host == 0 || host == host_mask && ip.is_ipv4()) {
        let message = format!("{ip}/{length} stands for a whole subnet, expected one host in it");
        return Err((Code::BadService, message, FREE_ADDRESS));
    }
    Ok(length)
}

fn interface(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<String> {
    let given = optional(element, "interface", findings)?;
    let name = given.value().trim();
    if name.len() <= INTERFACE_NAME_MAX
        && name.chars().all(|c| c.is_ascii_graphic() && !"/:".contains(c))
    {
        return Some(name.to_owned());
    }
    let message = format!("`interface` is \"{}\", expected the name of an interface", shown(name));
    let help = "write the name as `ip link` shows it, or leave it out: the subnet then decides";
    findings.report(Code::BadService, given.range_value(), message, help);
    None
}
