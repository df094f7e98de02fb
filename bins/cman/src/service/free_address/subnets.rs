//! Finds the subnets to which this machine is directly attached, by reading `/proc/net`.
//!
//! The subnet of a service's new address tells on which interface to look for another user of that
//! address, and whether the address is reserved.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

#[derive(Debug)]
pub(super) struct Subnet {
    pub(super) interface: String,
    /// Any address in it.
    address: IpAddr,
    /// The bits in which its addresses differ.
    host_mask: u128,
}

/// The smallest local subnet that contains `address`.
pub(super) fn smallest_with(address: IpAddr) -> Option<Subnet> {
    let (file, parse): (_, fn(&[&str]) -> _) = match address {
        IpAddr::V4(_) => ("/proc/net/route", parse_ipv4_route),
        IpAddr::V6(_) => ("/proc/net/if_inet6", parse_ipv6_address),
    };
    let text = fs::read_to_string(file).ok()?;
    text.lines()
        .filter_map(|line| parse(&line.split_whitespace().collect::<Vec<_>>()))
        .filter(|subnet| subnet.contains(address))
        .min_by_key(|subnet| subnet.host_mask)
}

/// Parses a line of `/proc/net/route`. Only a route without a gateway describes a local subnet.
fn parse_ipv4_route(fields: &[&str]) -> Option<Subnet> {
    const NO_GATEWAY: &str = "00000000";
    let &[interface, network, NO_GATEWAY, _, _, _, _, mask, ..] = fields else { return None };
    // The kernel prints an address, which is in network byte order, as if it were a native number.
    let parse = |hex| u32::from_str_radix(hex, 16).ok().map(u32::from_be);
    let address = Ipv4Addr::from_bits(parse(network)?).into();
    Some(Subnet { interface: interface.to_owned(), address, host_mask: (!parse(mask)?).into() })
}

/// Parses a line of `/proc/net/if_inet6`.
fn parse_ipv6_address(fields: &[&str]) -> Option<Subnet> {
    let &[address, _, prefix, _, _, interface] = fields else { return None };
    let address = Ipv6Addr::from_bits(u128::from_str_radix(address, 16).ok()?).into();
    let host_mask = u128::MAX.checked_shr(u32::from_str_radix(prefix, 16).ok()?).unwrap_or(0);
    Some(Subnet { interface: interface.to_owned(), address, host_mask })
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

impl Subnet {
    /// Two addresses are in the same subnet if they differ only in the bits of the host mask.
    fn contains(&self, address: IpAddr) -> bool {
        (bits(self.address) ^ bits(address)) <= self.host_mask
    }

    /// Describes an address of this subnet if it is reserved, so that no machine can have it.
    pub(super) fn role_of(&self, address: IpAddr) -> Option<String> {
        let role = match bits(address) & self.host_mask {
            // A subnet of two addresses reserves none.
            _ if self.host_mask <= 1 => return None,
            0 => "network",
            host if host == self.host_mask && address.is_ipv4() => "broadcast",
            _ => return None,
        };
        Some(format!("the {role} address of the subnet on {}", self.interface))
    }
}
