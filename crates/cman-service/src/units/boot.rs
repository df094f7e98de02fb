//! The units that the machine needs to boot, and to join its cluster.

use super::definition::{Catalog, is_mount_point};
use std::collections::BTreeSet;

/// The unit of `cmand`.
pub const DAEMON_UNIT: &str = "cman.service";

/// The machine needs all that these want.
const EARLY: [&str; 7] = [
    "sysinit.target",
    "local-fs.target",
    "network-pre.target",
    "network.target",
    "network-online.target",
    "dbus.socket",
    DAEMON_UNIT,
];

/// These also want ordinary programs. The machine needs what they require, and their mounts.
const LATE: [&str; 7] = [
    "basic.target",
    "sockets.target",
    "timers.target",
    "paths.target",
    "remote-fs.target",
    "multi-user.target",
    "graphical.target",
];

/// The names of those units.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Boot(BTreeSet<String>);

impl Boot {
    /// Follows the dependencies of the standard targets.
    ///
    /// # Errors
    /// The catalog cannot be read.
    pub fn read<C: Catalog>(catalog: &mut C) -> Result<Self, C::Error> {
        let mut open: Vec<String> =
            EARLY.iter().chain(&LATE).map(|&name| name.to_owned()).collect();
        let (mut needed, mut optional) = (BTreeSet::new(), Vec::new());
        while let Some(name) = open.pop() {
            if needed.insert(name.clone()) {
                let found = catalog.dependencies(&name)?;
                let (mounts, others): (Vec<_>, _) =
                    found.wants.into_iter().partition(|name| is_mount_point(name));
                optional.extend(mounts);
                open.extend(others.into_iter().filter(|_| EARLY.contains(&name.as_str())));
                open.extend(found.requires.into_iter().chain(found.triggers));
            }
        }
        // The boot goes on when such a mount fails, so what it requires can belong to a service.
        for mount in optional {
            needed.extend(catalog.dependencies(&mount)?.triggers.into_iter().chain([mount]));
        }
        Ok(Self(needed))
    }

    /// Whether the machine needs this unit.
    pub fn needs(&self, unit: &str) -> bool {
        self.0.contains(unit)
    }
}
