//! The list of *blocked* units, which systemd starts only with a permit from the node's *keeper*,
//! the program that runs its services (KP-15).
//!
//! Each line has a blocked unit, followed by the configured unit of its service. A service's first
//! line is that of its main unit: the configured one, with any alias resolved. At each reload of
//! systemd, `packaging/block-generator` turns the list into drop-ins.
//!
//! A unit that leaves its service stays in the list. It may be enabled, and would otherwise start
//! at the next boot, on a disk that another node is using. Only an operator takes it out (KP-50).

use super::Composition;
use cman_config::GENERATED_PREFIX;
use core::fmt;

/// Where the package keeps the list.
pub const BLOCK_LIST_FILE: &str = "/etc/cluster/blocked-units";

const HEADING: &str = "# Written by cman-services(8): a blocked unit, and the unit of its service.";
/// This precedes the second name in the line of a unit that has left its service.
const FORMER: &str = "formerly ";
/// This begins a line that names a unit which checks the generation of its disks (KP-48).
const DISK_USER: &str = "# checks its data: ";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Block {
    pub unit: String,
    /// The configured unit of its service.
    pub owner: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BlockList {
    /// The units of the services that this node may run.
    pub current: Vec<Block>,
    /// The units that were in `current` before.
    pub former: Vec<Block>,
    disk_users: Vec<String>,
}

impl BlockList {
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut list = Self::default();
        for line in text.lines() {
            if let Some(unit) = line.strip_prefix(DISK_USER) {
                list.disk_users.push(unit.to_owned());
            } else if !line.starts_with('#')
                && let Some((unit, owner)) = line.split_once(' ')
            {
                let block = |owner: &str| Block { unit: unit.to_owned(), owner: owner.to_owned() };
                match owner.strip_prefix(FORMER) {
                    Some(owner) => list.former.push(block(owner)),
                    None => list.current.push(block(owner)),
                }
            }
        }
        list
    }

    /// The list for these services, each given by its configured unit and all its units.
    #[must_use]
    pub fn for_services<'a>(services: impl Iterator<Item = (&'a str, &'a Composition)>) -> Self {
        let mut list = Self::default();
        for (owner, Composition { main, units, disk_users, .. }) in services {
            let blocked = units.iter().filter(|member| member.is_blocked);
            let mut names: Vec<_> = blocked.map(|member| &member.name).collect();
            names.sort_by_key(|name| (*name != main, *name));
            for unit in names {
                list.current.push(Block { unit: unit.clone(), owner: owner.to_owned() });
            }
            list.disk_users.extend_from_slice(disk_users);
        }
        list.current.sort_by_key(|block| block.owner.clone());
        list.disk_users.sort();
        list
    }

    /// Keeps every unit blocked that `earlier` blocks. The units that cman generates are exempt,
    /// because they vanish with their service.
    #[must_use]
    pub fn after(mut self, earlier: &Self) -> Self {
        for block in earlier.former.iter().chain(&earlier.current) {
            if !self.blocks(&block.unit) && !block.unit.starts_with(GENERATED_PREFIX) {
                self.former.push(block.clone());
            }
        }
        self
    }

    pub fn units(&self) -> impl Iterator<Item = &str> {
        self.current.iter().chain(&self.former).map(|block| block.unit.as_str())
    }

    #[must_use]
    pub fn blocks(&self, unit: &str) -> bool {
        self.units().any(|blocked| blocked == unit)
    }
}

impl fmt::Display for BlockList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADING}")?;
        for Block { unit, owner } in &self.current {
            writeln!(f, "{unit} {owner}")?;
        }
        for Block { unit, owner } in &self.former {
            writeln!(f, "{unit} {FORMER}{owner}")?;
        }
        for unit in &self.disk_users {
            writeln!(f, "{DISK_USER}{unit}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// KP-50
    #[test]
    fn a_unit_stays_blocked_after_it_has_left_its_service() {
        let earlier = BlockList::parse("db.service db.service\ncman-service-a.target a\n");

        let without_service = BlockList::default().after(&earlier);
        assert_eq!(Vec::from_iter(without_service.units()), ["db.service"]);
        assert_eq!(BlockList::parse(&without_service.to_string()), without_service);

        // The service is added again.
        assert_eq!(earlier.clone().after(&without_service), earlier);
    }
}
