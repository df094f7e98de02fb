//! Scenarios in which two things go wrong together. A service must still never run on two nodes
//! (INV-LOCK), and must come back if any node can run it (INV-SERVED).
//!
//! The holder is the node that runs a service, a standby could take it over, and a drained node has
//! been told to run no services. A tie is a split into equal halves, which the witness on shared
//! storage decides. The guard is the program that fences its own machine with a watchdog.
//!
//! This file only lists the cases. Their steps and checks are methods of `Deployment`. Each
//! description begins with the rules in `docs/spec` that the case tests.

use cman_config::combinations::{
    Arbiter::{Majority, TwoNode, Witness},
    FenceKind::{Guard, Power, Storage, Unfenced},
};
use core::time::Duration;

use super::deployed;
use crate::{
    deployment::{
        Deployment,
        layout::Layout,
        two_faults::{
            Coincidence,
            Mishap::{
                self, Crash, DeadWatchdog, Drain, FailingCheck, Firewall, HungBackend,
                InboundFirewall, LostKeys, Store,
            },
            NOTICE_TIME,
            Victim::{self, BusyStandby, Holder, Standby},
        },
    },
    locks::defects::DiskPath,
    scenarios::Scenario,
    violation::Check,
};

const PAIR: Layout = Layout::new(2, Witness, Guard);

/// The hosts that die in the `shutdown-beside-dead-*` scenarios.
const COORDINATOR: usize = 0;
const STANDBY: usize = 1;
const MEMBER: usize = 2;

/// Both faults begin at the same instant.
const fn together(first: (Mishap, Victim), second: (Mishap, Victim)) -> Coincidence {
    Coincidence { first, gap: Duration::ZERO, second }
}

/// The second fault begins when the cluster has had time to notice the first.
const fn in_turn(first: (Mishap, Victim), second: (Mishap, Victim)) -> Coincidence {
    Coincidence { first, gap: NOTICE_TIME, second }
}

/// The name, description, cluster and pair of faults of each scenario. A cluster is given by its
/// number of nodes, what decides a split, and how nodes are fenced.
///
/// `Firewall` cuts a node off from the other nodes, but not from the witness. `Store` takes the
/// witness's storage away. With `HungBackend`, services fail and cannot be stopped. A `BusyStandby`
/// runs a service of its own.
const COINCIDENCES: &[(&str, &str, Layout, Coincidence)] = &[
    (
        "dead-watchdog",
        "KP-42, FR-21: a machine outlives its guard, gets a service, and is cut off",
        Layout::new(3, Majority, Guard),
        in_turn((DeadWatchdog, Standby), (Firewall, Standby)),
    ),
    (
        "drained-standby",
        "W-17: a drained node loses a tie",
        PAIR,
        in_turn((Drain, Standby), (Firewall, Standby)),
    ),
    (
        "drained-holder",
        "W-17: the same with the other node",
        PAIR,
        in_turn((Drain, Holder), (Firewall, Holder)),
    ),
    (
        "drained-and-deaf",
        "W-17: the same if it can still send",
        PAIR,
        in_turn((Drain, Holder), (InboundFirewall, Holder)),
    ),
    (
        "deaf-standby",
        "W-17: the same with the other node",
        PAIR,
        in_turn((Drain, Standby), (InboundFirewall, Standby)),
    ),
    (
        "diskless-tie",
        "W-17: a node without its disk loses a tie",
        PAIR,
        in_turn((Mishap::Disk(DiskPath::Fails), Holder), (Firewall, Holder)),
    ),
    (
        "diskless-primary",
        "W-17: a DRBD primary that uses its partner's disk loses a tie",
        Layout { has_drbd: true, ..PAIR },
        in_turn((Mishap::Disk(DiskPath::Fails), Holder), (InboundFirewall, Holder)),
    ),
    (
        "drained-two-node",
        "FR-11: a drained node lets its partner fence first",
        Layout::new(2, TwoNode, Power),
        in_turn((Drain, Holder), (Firewall, Holder)),
    ),
    (
        "hung-backend",
        "LK-16: two of three nodes cannot stop their services",
        Layout::new(3, Majority, Power),
        together((HungBackend, Holder), (HungBackend, BusyStandby)),
    ),
    (
        "hung-disk-and-store",
        "LK-16: a holder leaves although it has lost the witness too",
        PAIR,
        together((Mishap::Disk(DiskPath::Hangs), Holder), (Store, Holder)),
    ),
    (
        "hung-and-unfenceable",
        "LK-16: a node that nobody could fence stays",
        PAIR,
        in_turn((DeadWatchdog, Holder), (HungBackend, Holder)),
    ),
    (
        "defective-standby",
        "KP-17: a failover lands on a defective standby beside a healthy one",
        Layout::new(3, Majority, Guard),
        in_turn((FailingCheck, Standby), (FailingCheck, Holder)),
    ),
    (
        "lost-keys",
        "FR-15: the array forgets all keys",
        Layout::new(3, Majority, Storage),
        in_turn((LostKeys, Holder), (Crash, Holder)),
    ),
];

type Steps = fn(&mut Deployment<'_>) -> Check;

/// Scenarios that need steps of their own, instead of a pair of faults.
const SEQUENCES: &[(&str, &str, Layout, Steps)] = &[
    (
        // A streak is a series of records of the witness in which no node returns.
        "stale-departure",
        "FR-19, W-20: a stored departure is out of date within one streak",
        Layout::new(2, Witness, Power),
        |deployment| deployment.outdate_stored_departure(),
    ),
    (
        "discarded-copy",
        "DR-08: the node whose copy was given up has made more changes",
        Layout { has_drbd: true, ..PAIR },
        |deployment| deployment.discard_copy_with_higher_version(),
    ),
    (
        "reboot-in-maintenance",
        "R-86: a join waits before its ballot, not in it",
        Layout::new(4, Witness, Power),
        |deployment| deployment.reboot_beside_absent_node(),
    ),
    (
        "shutdown-beside-dead-member",
        "LK-17: a node does not count on a member that has died in a maintenance",
        Layout::new(3, Majority, Power),
        |deployment| deployment.shut_down_beside_dead_member(MEMBER),
    ),
    (
        "shutdown-beside-dead-standby",
        "LK-17: a node learns from the coordinator that a member has died",
        Layout::new(3, Majority, Power),
        |deployment| deployment.shut_down_beside_dead_member(STANDBY),
    ),
    (
        "shutdown-beside-dead-coordinator",
        "LK-17: a node waits until its notice can be delivered",
        Layout::new(3, Majority, Power),
        |deployment| deployment.shut_down_beside_dead_member(COORDINATOR),
    ),
    (
        "shutdown-after-reboot",
        "LK-17, MT-06: a node waits until the witness counts for its partner",
        Layout::new(2, Witness, Power),
        |deployment| deployment.shut_down_after_reboot_of_partner(),
    ),
    (
        // This is the fencing token, a number that grows with each new holder of a lock.
        "lower-token",
        "LK-11: the holder that remains gets a new token",
        Layout::new(3, Majority, Unfenced),
        |deployment| deployment.stop_rival_before_merge(),
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    let with_default_times = |layout| Layout { has_default_times: true, ..layout };
    let coincidences = COINCIDENCES.iter().filter_map(|&(name, text, layout, coincidence)| {
        deployed(
            format!("two-faults-{name}"),
            text,
            with_default_times(layout),
            move |deployment| deployment.break_two(coincidence),
        )
    });
    let sequences = SEQUENCES.iter().filter_map(|&(name, text, layout, steps)| {
        deployed(
            format!("two-faults-{name}"),
            text,
            with_default_times(layout),
            // `true` says that the cluster was healthy enough for the steps to begin.
            move |deployment| steps(deployment).map(|()| true),
        )
    });
    coincidences.chain(sequences).collect()
}
