//! Adds the IP addresses of services to network interfaces, announces them, and removes them again.
//!
//! An address is added with a lifetime of a few seconds and renewed regularly, so that the kernel
//! removes it if this program, the *keeper*, dies. Unless the configuration names an interface, the
//! address goes to the one in whose subnet it lies. As in netlink, an interface is called a *link*,
//! and `index` is its number.

mod announcement;
mod netlink;
mod reply_route;
mod source_routes;

use cman_config::ServiceAddress;
use cman_io::ethernet::EthernetSender;
use cman_service::{Work, repetitions::Repetitions};
use netlink::{Assigned, Link, LinkChanges, LinkKey, Netlink, full_prefix};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fs, io,
    net::IpAddr,
};

/// The state of the machine's interfaces, and of the addresses that this keeper has added to them.
#[derive(Debug)]
pub(crate) struct Network {
    netlink: Netlink,
    changes: LinkChanges,
    /// The socket for announcements, which is opened when it is first needed.
    sender: Option<EthernetSender>,
    /// The addresses of this machine at the last refresh.
    addresses: Vec<Assigned>,
    /// The interfaces that were looked up since the last refresh. `None` if one does not exist.
    links: BTreeMap<LinkKey, Option<Link>>,
    /// The addresses that this keeper has added, each with its interface.
    placed: BTreeMap<ServiceAddress, Link>,
    /// The added addresses that have to be announced again.
    changed: BTreeSet<ServiceAddress>,
    /// The hardware address with which each added address was last announced.
    announced: BTreeMap<ServiceAddress, [u8; 6]>,
    /// The announcements that are waiting to be repeated.
    pub(crate) repetitions: Repetitions,
    /// The added addresses whose last renewal has failed, and why.
    failed_renewals: BTreeMap<ServiceAddress, String>,
    /// The added addresses that are the source of outgoing connections. An interface has at most
    /// one for each family, and the first one keeps that role until it is removed.
    sources: BTreeSet<ServiceAddress>,
}

impl Network {
    pub(crate) fn open() -> io::Result<Self> {
        Ok(Self {
            netlink: Netlink::open()?,
            changes: LinkChanges::open()?,
            changed: BTreeSet::new(),
            announced: BTreeMap::new(),
            repetitions: Repetitions::default(),
            failed_renewals: BTreeMap::new(),
            sources: BTreeSet::new(),
            sender: None,
            addresses: Vec::new(),
            links: BTreeMap::new(),
            placed: BTreeMap::new(),
        })
    }

    /// Reads the addresses of this machine again, and notes which interfaces have changed.
    pub(crate) fn refresh(&mut self) -> io::Result<()> {
        self.addresses = self.netlink.addresses()?;
        self.links.clear();

        let changed_links = self.changes.take();
        for (address, link) in &self.placed {
            let is_there = self.addresses.iter().any(|assigned| assigned.address == address.ip);
            // If notices were lost, any interface may have changed.
            let may_have_changed =
                changed_links.as_ref().is_none_or(|indices| indices.contains(&link.index));
            if !is_there || may_have_changed {
                self.changed.insert(address.clone());
            }
        }
        Ok(())
    }

    /// Whether the interface of one of these addresses has changed since the last call. Neighbours
    /// may then have an old hardware address or port, and need a new announcement (KP-03).
    pub(crate) fn take_change(&mut self, addresses: &[ServiceAddress]) -> bool {
        let mut has_changed = false;
        for address in addresses {
            has_changed |= self.changed.remove(address);
        }
        has_changed
    }

    /// Why an address of this service cannot be used here. If the service itself may create the
    /// interface when it starts, a missing interface is no problem until the address has been added
    /// (KP-20).
    pub(crate) fn problem_of(&mut self, work: &Work) -> Option<String> {
        work.addresses.iter().find_map(|address| {
            let is_awaited = work.may_create_interface_of(address)
                && !self.placed.contains_key(address)
                && address.interface.clone().is_some_and(|name| {
                    self.link(LinkKey::Name(name)).is_ok_and(|link| link.is_none())
                });
            if is_awaited { None } else { self.problem(std::slice::from_ref(address)) }
        })
    }

    /// Why one of these addresses cannot be used here, as of the last refresh.
    pub(crate) fn problem(&mut self, addresses: &[ServiceAddress]) -> Option<String> {
        let no_carrier =
            |link: Link| (!link.has_carrier).then(|| format!("{} has no carrier", link.name));
        addresses.iter().find_map(|address| match self.link_for(address) {
            Ok(link) => no_carrier(link).or_else(|| self.failed_renewals.get(address).cloned()),
            // A lost carrier can be the reason why no interface is in the subnet any more, and is
            // then the more useful message.
            Err(problem) => self.former_link(address).and_then(no_carrier).or(Some(problem)),
        })
    }

    /// The interface to which an address belongs: the configured one, or else the one in its
    /// subnet.
    fn link_for(&mut self, address: &ServiceAddress) -> Result<Link, String> {
        let ServiceAddress { ip, interface, .. } = address;
        let no_subnet = || {
            format!("no interface is in the subnet of {ip}; check the address, or use --interface")
        };
        let key = match interface {
            Some(name) => LinkKey::Name(name.clone()),
            None => LinkKey::Index(by_subnet(&self.addresses, *ip).ok_or_else(no_subnet)?),
        };

        let missing = |name| format!("the interface {name} does not exist");
        let link = self.link(key).map_err(|error| format!("cannot read the interface: {error}"))?;
        let link = link.ok_or_else(|| interface.as_ref().map_or_else(no_subnet, missing))?;
        if self.is_permanent(*ip, link.index) {
            return Err(format!(
                "the node has {ip} already, by its own settings or another program"
            ));
        }
        Ok(link)
    }

    /// The interface to which the address was added earlier. The address stays there even if the
    /// interface is no longer in its subnet, because a network manager may remove the node's own
    /// address while the carrier is lost (KP-02).
    fn former_link(&mut self, address: &ServiceAddress) -> Option<Link> {
        let index = self.placed.get(address)?.index;
        let link = self.link(LinkKey::Index(index)).ok()??;
        if self.is_permanent(address.ip, index) { None } else { Some(link) }
    }

    fn link(&mut self, key: LinkKey) -> io::Result<Option<Link>> {
        Ok(match self.links.entry(key) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => {
                let link = self.netlink.link(new.key())?;
                new.insert(link).clone()
            }
        })
    }

    /// Whether the node has this address itself, without a keeper. A link-local address counts only
    /// on the same interface.
    fn is_permanent(&self, ip: IpAddr, index: u32) -> bool {
        let mut own = self
            .addresses
            .iter()
            .filter(|assigned| assigned.address == ip && !assigned.is_of_keeper);
        own.any(|assigned| assigned.index == index || !is_link_local(ip))
    }

    /// Whether the address comes before the node's own ones on its interface. It then has to be
    /// added again, because the kernel uses the first IPv4 address as the default source (KP-19).
    fn precedes_own_addresses(&self, ip: IpAddr, index: u32) -> bool {
        let all = || {
            self.addresses
                .iter()
                .filter(|assigned| assigned.index == index && assigned.address.is_ipv4())
        };
        // If the node has no address of its own here, nothing precedes one.
        let first_own = all().position(|assigned| !assigned.is_of_keeper);
        all().take(first_own.unwrap_or(0)).any(|assigned| assigned.address == ip)
    }

    /// Returns the configured prefix length of the address, if none of the node's own addresses on
    /// the interface covers that whole subnet. Replies then need a route of their own (KP-19).
    fn foreign_prefix(&self, address: &ServiceAddress, index: u32) -> Option<u8> {
        let prefix = address.prefix.filter(|prefix| *prefix < full_prefix(address.ip))?;
        let mut own = self
            .addresses
            .iter()
            .filter(|assigned| assigned.index == index && assigned.prefix <= prefix);
        if is_link_local(address.ip) || own.any(|assigned| assigned.covers(address.ip)) {
            return None;
        }
        Some(prefix)
    }

    /// Adds the address or renews it, which also restores one that another program has removed.
    /// With `is_source`, it also becomes the source of outgoing connections.
    ///
    /// An error is returned only if the address had not been added before. A failed renewal becomes
    /// the [`problem`](Self::problem) of the address, because it may be brief, as when a network
    /// manager recreates a bond (KP-07).
    pub(crate) fn put(&mut self, address: &ServiceAddress, is_source: bool) -> Result<(), String> {
        let is_renewal = self.placed.contains_key(address);
        let result = self.try_put(address, is_source).or_else(|problem| {
            // The interface may have been created or replaced since the last refresh.
            self.refresh().map_err(|_| problem)?;
            self.try_put(address, is_source)
        });
        self.failed_renewals.remove(address);
        match result {
            Err(problem) if is_renewal => {
                self.failed_renewals.insert(address.clone(), problem);
                Ok(())
            }
            result => result,
        }
    }

    fn try_put(&mut self, address: &ServiceAddress, is_source: bool) -> Result<(), String> {
        let link =
            self.link_for(address).or_else(|problem| self.former_link(address).ok_or(problem))?;
        let ip = address.ip;
        let index = link.index;
        let failed = |error| format!("cannot add {ip} to {}: {error}", link.name);

        // Remove the address first if it is on the wrong interface, or in the wrong position.
        if let Some(old_index) = self.placed.get(address).map(|old| old.index)
            && (old_index != index || self.precedes_own_addresses(ip, index))
        {
            self.remove_from(old_index, address).map_err(failed)?;
            self.changed.insert(address.clone());
        }

        self.netlink.put(index, ip).map_err(failed)?;
        self.placed.insert(address.clone(), link);

        if let Some(prefix) = self.foreign_prefix(address, index) {
            reply_route::put(&mut self.netlink, index, ip, prefix)
                .map_err(|error| format!("cannot add the route of {ip}/{prefix}: {error}"))?;
        }

        if is_source && !is_link_local(ip) && !self.has_other_source(address, index) {
            self.sources.insert(address.clone());
            source_routes::put(&mut self.netlink, index, ip)
                .map_err(|error| format!("cannot make {ip} the source address: {error}"))?;
        }
        Ok(())
    }

    fn has_other_source(&self, address: &ServiceAddress, index: u32) -> bool {
        self.sources.iter().any(|other| {
            other != address
                && other.ip.is_ipv4() == address.ip.is_ipv4()
                && self.placed.get(other).is_some_and(|link| link.index == index)
        })
    }

    pub(crate) fn remove(&mut self, address: &ServiceAddress) -> io::Result<()> {
        self.failed_renewals.remove(address);
        self.announced.remove(address);
        self.repetitions.remove(address);
        let Some(link) = self.placed.remove(address) else { return Ok(()) };
        self.remove_from(link.index, address)
    }

    fn remove_from(&mut self, index: u32, address: &ServiceAddress) -> io::Result<()> {
        self.netlink.remove(index, address.ip)?;
        if self.sources.remove(address) {
            source_routes::remove(&mut self.netlink, address.ip);
        }
        if address.prefix.is_some() {
            reply_route::remove(&mut self.netlink, address.ip);
        }
        Ok(())
    }

    /// Removes this address and its route, in case a former keeper has left them behind (KP-09).
    pub(crate) fn remove_left_over(&mut self, ip: IpAddr) -> io::Result<()> {
        self.refresh()?;
        reply_route::remove(&mut self.netlink, ip);
        for assigned in &self.addresses {
            if assigned.address == ip && assigned.is_of_keeper {
                self.netlink.remove(assigned.index, ip)?;
            }
        }
        Ok(())
    }

    /// Whether an announcement would only repeat what the neighbours have been told before.
    pub(crate) fn is_announced(&self, address: &ServiceAddress) -> bool {
        let present = self.placed.get(address).and_then(|link| link.mac);
        self.announced.get(address).is_some_and(|mac| Some(*mac) == present)
    }

    /// Tells the neighbours that the address is on this node. Does nothing unless it is on an
    /// Ethernet interface with a carrier.
    pub(crate) fn announce(&mut self, address: &ServiceAddress) -> io::Result<()> {
        let Some(&Link { index, ref name, mac: Some(mac), has_carrier: true }) =
            self.placed.get(address)
        else {
            return Ok(());
        };

        let sender = self.sender.take().map_or_else(EthernetSender::open, Ok)?;
        let frame =
            announcement::frame(mac, address.ip, address.ip.is_ipv6() && forwards_ipv6(name));
        self.announced.insert(address.clone(), mac);
        self.sender.insert(sender).send(index, frame.to, frame.ether_type, &frame.payload)
    }
}

/// Whether an interface acts as an IPv6 router. The kernel uses the same setting for the Router
/// flag of its own advertisements.
fn forwards_ipv6(interface: &str) -> bool {
    let setting = fs::read_to_string(format!("/proc/sys/net/ipv6/conf/{interface}/forwarding"));
    setting.is_ok_and(|setting| setting.trim() != "0")
}

/// Whether this is a link-local IPv6 address. Such an address is unique only on its link, and every
/// interface already has a route for it.
pub(crate) const fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// The interface with the smallest subnet that contains the address.
fn by_subnet(addresses: &[Assigned], ip: IpAddr) -> Option<u32> {
    addresses
        .iter()
        .filter(|assigned| assigned.covers(ip))
        .max_by_key(|assigned| assigned.prefix)
        .map(|assigned| assigned.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An address without a configured interface goes to the most specific subnet (KP-02).
    #[test]
    fn the_smallest_subnet_of_the_family_decides() {
        let own = |index, address: &str, prefix| Assigned {
            index,
            address: address.parse().unwrap(),
            prefix,
            is_of_keeper: false,
        };
        let addresses = [
            own(1, "10.0.0.1", 8),
            own(2, "10.1.2.1", 24),
            own(3, "2001:db8::1", 64),
            // An address that a keeper has added does not define a subnet.
            Assigned { is_of_keeper: true, ..own(4, "10.1.2.9", 32) },
        ];
        let interface_for = |address: &str| by_subnet(&addresses, address.parse().unwrap());

        assert_eq!(interface_for("10.1.2.9"), Some(2));
        assert_eq!(interface_for("10.1.3.9"), Some(1));
        assert_eq!(interface_for("2001:db8::9"), Some(3));
        assert_eq!(interface_for("2001:db8:1::9"), None);
        assert_eq!(interface_for("11.0.0.1"), None);
    }
}
