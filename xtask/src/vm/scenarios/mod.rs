//! The default suite: three virtual machines, or *guests*, share a GFS2 file system, whose locks
//! the kernel's lock manager keeps with the help of cman.
//!
//! Each scenario begins with all three guests having mounted the file system. It must leave them in
//! that state for the next one. Only `peer` does not, and so it comes last.

mod death;
pub(super) mod formation;
mod guard;
mod layers;
mod links;
mod locks;
mod maintenance;
pub(super) mod nfs;
pub(super) mod pacemaker;
mod peer;
pub(super) mod random;
mod restart;
mod silence;
mod unusable;
mod volumes;

use super::{
    cluster::Cluster,
    suite::{Fixture, Outcome, Scenario},
};
use death::Failure;

type Run = fn(&mut Cluster<'_>) -> Outcome;

/// The scenarios, in the order in which they run.
pub(super) const SCENARIOS: &[Scenario<Run>] = &[
    Scenario {
        name: "flock",
        about: "each guest increments one counter 300 times under flock, and writes 50 MB",
        run: |cluster| locks::run(cluster, "flock"),
    },
    Scenario {
        name: "fcntl",
        about: "the same under fcntl locks",
        run: |cluster| locks::run(cluster, "fcntl"),
    },
    Scenario {
        name: "killed",
        about: "a guest is killed; it boots again and works without manual steps",
        run: |cluster| death::run(cluster, "killed", 3, Failure::Killed),
    },
    Scenario {
        name: "disconnected",
        about: "two guests are separated from one, which stops before they recover its journal",
        run: |cluster| death::run(cluster, "disconnected", 3, Failure::Disconnected),
    },
    Scenario {
        name: "outage",
        about: "no guest has a network for 5 s: all go on",
        run: silence::without_network,
    },
    Scenario {
        name: "maintenance",
        about: "an announced outage of 30 s, by dropped packets and without carrier: no recovery",
        run: maintenance::run,
    },
    Scenario {
        name: "survivors",
        about: "a guest is killed; the others are paused and cut apart for 5 s each, and go on",
        run: silence::among_survivors,
    },
    Scenario {
        name: "guard",
        about: "a guest is cut off, and its watchdog resets it; there is no power switch",
        run: guard::run,
    },
    Scenario {
        name: "nfs",
        about: "an NFS server on LVM moves five times and dies; its client writes without an error",
        run: nfs::run,
    },
    Scenario {
        name: "layers",
        about: "thin, cached and RAID volumes need a step that activates them; a thin one moves",
        run: layers::run,
    },
    Scenario {
        name: "pacemaker",
        about: "an address moves between two guests; the third one only votes",
        run: pacemaker::run,
    },
    Scenario {
        name: "paused",
        about: "a guest is paused for 30 s and resumed",
        run: |cluster| death::run(cluster, "paused", 3, Failure::Paused),
    },
    Scenario {
        name: "coordinator",
        about: "the coordinator is killed while the others recover from another death",
        run: death::coordinator,
    },
    Scenario {
        name: "restart",
        about: "cmand is restarted on one guest after another",
        run: restart::run,
    },
    Scenario {
        name: "poweroff",
        about: "a guest is switched off by systemd: nobody fences it, and it boots again",
        run: restart::power_off,
    },
    Scenario {
        name: "shutdown",
        about: "all shut down at once with a file open, and boot 40 s apart: nobody is fenced",
        run: restart::power_off_all,
    },
    Scenario {
        name: "unusable",
        about: "the file system of a guest is unmounted, and withdraws: the others raise an alarm",
        run: unusable::run,
    },
    Scenario {
        name: "links",
        about: "the lock manager uses two networks by SCTP, and the first one fails",
        run: links::run,
    },
    Scenario {
        name: "volumes",
        about: "a guest dies with an exclusive logical volume, and another one activates it",
        run: volumes::run,
    },
    Scenario {
        name: "peer",
        about: "a guest is killed with cman and with corosync: when do the others resume?",
        run: peer::run,
    },
];

impl<'guests> Fixture<'guests> for Cluster<'guests> {
    type Run = Run;
    const SCENARIOS: &'static [Scenario<Run>] = SCENARIOS;

    fn cluster(&mut self) -> &mut Self {
        self
    }

    fn run_scenario(&mut self, run: &Run) -> Outcome {
        run(self)
    }

    fn print_diagnostics(&mut self) {
        self.print_members();
    }
}
