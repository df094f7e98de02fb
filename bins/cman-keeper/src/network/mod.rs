//! The addresses of services: their interface, their lifetime, and their announcement.

mod announcement;
mod netlink;

use cman_io::ethernet::EthernetSender;
use netlink::{Assigned, Link, LinkChanges, LinkKey, Netlink};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
};

#[derive(Debug)]
pub(crate) struct Network {
    netlink: Netlink,
    changes: LinkChanges,
    sender: Option<EthernetSender>,
    /// What the last survey has found.
    addresses: Vec<Assigned>,
    links: BTreeMap<LinkKey, Option<Link>>,
    /// The addresses that this keeper has added.
    placed: BTreeMap<IpAddr, Link>,
    /// Those of them that have to be announced again.
    changed: BTreeSet<IpAddr>,
}

impl Network {
    pub(crate) fn open() -> io::Result<Self> {
        let (links, placed) = (BTreeMap::new(), BTreeMap::new());
        Ok(Self {
            netlink: Netlink::open()?,
            changes: LinkChanges::open()?,
            changed: BTreeSet::new(),
            sender: None,
            addresses: Vec::new(),
            links,
            placed,
        })
    }

    /// Reads the addresses of this machine anew.
    pub(crate) fn survey(&mut self) -> io::Result<()> {
        self.addresses = self.netlink.addresses()?;
        self.links.clear();
        let links = self.changes.take();
        for (&address, link) in &self.placed {
            let is_there = self.addresses.iter().any(|it| it.address == address);
            if !is_there || links.as_ref().is_none_or(|links| links.contains(&link.index)) {
                self.changed.insert(address);
            }
        }
        Ok(())
    }

    /// KP-03: whether the interface of this address has changed since the last call.
    pub(crate) fn take_change(&mut self, address: IpAddr) -> bool {
        self.changed.remove(&address)
    }

    /// Why this address cannot be used here, by the last survey.
    pub(crate) fn problem(&mut self, address: IpAddr, interface: Option<&str>) -> Option<String> {
        match self.link_for(address, interface) {
            Ok(link) => (!link.has_carrier).then(|| format!("{} has no carrier", link.name)),
            Err(problem) => Some(problem),
        }
    }

    fn link_for(&mut self, address: IpAddr, interface: Option<&str>) -> Result<Link, String> {
        if self.addresses.iter().any(|it| it.address == address && !it.is_of_keeper) {
            return Err(format!("{address} is a permanent address of the node"));
        }
        let no_subnet = || format!("no interface is in the subnet of {address}; set `interface`");
        let key = match interface {
            Some(name) => LinkKey::Name(name.to_owned()),
            None => LinkKey::Index(by_subnet(&self.addresses, address).ok_or_else(no_subnet)?),
        };
        if !self.links.contains_key(&key) {
            let link = self.netlink.link(&key);
            let link = link.map_err(|error| format!("cannot read the interface: {error}"))?;
            self.links.insert(key.clone(), link);
        }
        let missing = |name| format!("the interface {name} does not exist");
        let link = self.links.get(&key).cloned().flatten();
        link.ok_or_else(|| interface.map_or_else(no_subnet, missing))
    }

    /// Adds the address or renews it, which also restores one that another program has removed.
    pub(crate) fn put(&mut self, address: IpAddr, interface: Option<&str>) -> Result<(), String> {
        let link = match self.link_for(address, interface) {
            Ok(link) => link,
            // The surveys decide whether the problem lasts.
            Err(_) if self.placed.contains_key(&address) => return Ok(()),
            Err(problem) => return Err(problem),
        };
        let failed = |error| format!("cannot add {address} to {}: {error}", link.name);
        if self.placed.get(&address).is_some_and(|old| old.index != link.index) {
            self.remove(address).map_err(failed)?;
            self.changed.insert(address);
        }
        self.netlink.put(link.index, address).map_err(failed)?;
        self.placed.insert(address, link);
        Ok(())
    }

    pub(crate) fn remove(&mut self, address: IpAddr) -> io::Result<()> {
        self.placed.remove(&address).map_or(Ok(()), |link| self.netlink.remove(link.index, address))
    }

    /// KP-09: removes this address if it is there as a keeper leaves it.
    pub(crate) fn remove_left_over(&mut self, address: IpAddr) -> io::Result<()> {
        self.survey()?;
        let mut found = self.addresses.iter().filter(|it| it.address == address && it.is_of_keeper);
        found.try_for_each(|it| self.netlink.remove(it.index, address))
    }

    pub(crate) fn announce(&mut self, address: IpAddr) -> io::Result<()> {
        let Some(&Link { index, mac: Some(mac), has_carrier: true, .. }) =
            self.placed.get(&address)
        else {
            return Ok(());
        };
        let sender = self.sender.take().map_or_else(EthernetSender::open, Ok)?;
        let frame = announcement::frame(mac, address);
        self.sender.insert(sender).send(index, frame.to, frame.ether_type, &frame.payload)
    }
}

/// The interface with the smallest subnet that contains the address.
fn by_subnet(addresses: &[Assigned], address: IpAddr) -> Option<u32> {
    let contains = |it: &&Assigned| {
        let common = match (it.address, address) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            _ => return false,
        };
        !it.is_of_keeper && common >= it.prefix.into()
    };
    addresses.iter().filter(contains).max_by_key(|it| it.prefix).map(|it| it.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// KP-02
    #[test]
    fn the_smallest_subnet_of_the_family_decides() {
        let subnets = [("10.0.0.1", 8), ("10.1.2.1", 24), ("fd00::1", 64), ("10.1.2.9", 32)];
        let assigned = |(index, (address, prefix)): (u32, (&str, u8))| Assigned {
            index,
            address: address.parse().unwrap(),
            prefix,
            is_of_keeper: prefix == 32,
        };
        let addresses: Vec<_> = (1..).zip(subnets).map(assigned).collect();
        let found = ["10.1.2.9", "10.1.3.9", "fd00::9", "fd01::9", "11.0.0.1"]
            .map(|address| by_subnet(&addresses, address.parse().unwrap()));
        assert_eq!(found, [Some(2), Some(1), Some(3), None, None]);
    }
}
