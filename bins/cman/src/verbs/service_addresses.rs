//! Normalizes the `--address` of a service.
//!
//! The configuration writes an address as `IP[/PREFIX][@INTERFACE]`. People also type the spellings
//! that they know from other programs: with brackets, with a netmask, or with the interface as
//! `%eth0` or `dev eth0`.

use std::net::{IpAddr, Ipv4Addr};

/// Rewrites an address as `IP[/PREFIX][@INTERFACE]`. Text that is not understood is returned as it
/// is, so that the validation of the configuration can explain the problem.
pub(super) fn normalize(typed: &str) -> String {
    rewrite(typed).unwrap_or_else(|| typed.to_owned())
}

fn rewrite(typed: &str) -> Option<String> {
    let mut text = typed.trim().replacen(" dev ", "@", 1);
    if let Some((inside, rest)) = text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        // Only a prefix or an interface may follow the brackets. Otherwise `[fd77::50]:80` would
        // turn into `fd77::50:80`, which is valid, but another address.
        if !rest.is_empty() && !rest.starts_with(['/', '%', '@']) {
            return None;
        }
        text = [inside, rest].concat();
    }

    let (address, interface) = match text.split_once(['%', '@']) {
        None => (text.clone(), None),
        // RFC 4007 writes `fe80::50%eth0/64`, and many people write `fe80::50/64%eth0`. In both
        // cases, `address` gets the IP address with its prefix.
        Some((address, rest)) => match rest.split_once('/') {
            Some((interface, prefix)) => (format!("{address}/{prefix}"), Some(interface)),
            None => (address.to_owned(), Some(rest)),
        },
    };
    let (ip, prefix) = match address.split_once('/') {
        Some((ip, prefix)) => (ip, Some(prefix)),
        None => (address.as_str(), None),
    };
    let is_ipv4 = ip.parse::<IpAddr>().ok()?.is_ipv4();

    let mut result = ip.to_owned();
    if let Some(prefix) = prefix {
        result += &match mask_length(prefix) {
            Some(length) if is_ipv4 => format!("/{length}"),
            _ => format!("/{prefix}"),
        };
    }
    if let Some(interface) = interface {
        result += &format!("@{interface}");
    }
    Some(result)
}

/// The length of the prefix that a netmask such as 255.255.255.0 stands for.
fn mask_length(text: &str) -> Option<u32> {
    let bits = text.parse::<Ipv4Addr>().ok()?.to_bits();
    (bits.leading_ones() == bits.count_ones()).then_some(bits.count_ones())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_spellings_are_normalized() {
        for (typed, meant) in [
            ("fe80::50%eth0", "fe80::50@eth0"),
            ("fe80::50%eth0/64", "fe80::50/64@eth0"),
            ("fe80::50/64%eth0", "fe80::50/64@eth0"),
            ("[fe80::50%eth0.7]/64", "fe80::50/64@eth0.7"),
            ("[fd77::50]", "fd77::50"),
            ("[fd77::50]/64", "fd77::50/64"),
            ("10.77.0.50/255.255.254.0", "10.77.0.50/23"),
            ("10.77.0.50/24 dev eth1", "10.77.0.50/24@eth1"),
        ] {
            assert_eq!(normalize(typed), meant);
        }
    }

    #[test]
    fn normalized_and_invalid_addresses_are_left_unchanged() {
        for kept in ["10.77.0.50/24@eth1", "[fd77::50]:80", "10.77.0.50/255.0.255.0", "db%eth0"] {
            assert_eq!(normalize(kept), kept);
        }
    }
}
