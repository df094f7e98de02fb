//! Finds the systemd units that the machine needs to boot, and to join its cluster.
//!
//! cman keeps the units of a service from starting on a node that does not hold its lock. A unit
//! that the boot needs must therefore never become part of a service.

use super::definition::{Catalog, is_mount_point};
use std::collections::BTreeSet;

/// The unit of `cmand`.
pub const DAEMON_UNIT: &str = "cman.service";

/// The machine needs these units, and everything that they require or want.
const EARLY: [&str; 7] = [
    "sysinit.target",
    "local-fs.target",
    "network-pre.target",
    "network.target",
    "network-online.target",
    "dbus.socket",
    DAEMON_UNIT,
];

/// These targets also want ordinary programs, which may well be services. So the machine needs only
/// what they require, and the mounts that they want.
const LATE: [&str; 7] = [
    "basic.target",
    "sockets.target",
    "timers.target",
    "paths.target",
    "remote-fs.target",
    "multi-user.target",
    "graphical.target",
];

/// The names of the units that the machine needs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Boot(BTreeSet<String>);

impl Boot {
    /// Follows the dependencies of the standard targets.
    pub fn read<C: Catalog>(catalog: &mut C) -> Result<Self, C::Error> {
        let mut to_visit: Vec<String> =
            EARLY.iter().chain(&LATE).map(|&name| name.to_owned()).collect();
        let mut needed = BTreeSet::new();
        let mut wanted_mounts = Vec::new();
        while let Some(name) = to_visit.pop() {
            if !needed.insert(name.clone()) {
                continue;
            }
            let dependencies = catalog.dependencies(&name)?;
            for wanted in dependencies.wants {
                if is_mount_point(&wanted) {
                    wanted_mounts.push(wanted);
                } else if EARLY.contains(&name.as_str()) {
                    to_visit.push(wanted);
                }
            }
            // Requirements are followed from every unit, and so is what a socket or timer triggers.
            to_visit.extend(dependencies.requires);
            to_visit.extend(dependencies.triggers);
        }

        // The boot continues if a mount that is only wanted fails. So the units that such a mount
        // requires are not followed, and may belong to a service. An automount still needs the
        // mount that it triggers.
        for mount in wanted_mounts {
            needed.extend(catalog.dependencies(&mount)?.triggers);
            needed.insert(mount);
        }
        Ok(Self(needed))
    }

    /// Whether the machine needs this unit.
    pub fn needs(&self, unit: &str) -> bool {
        self.0.contains(unit)
    }
}
