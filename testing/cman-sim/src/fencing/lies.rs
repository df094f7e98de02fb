//! Simulates fence devices that report their node as off while it is running, and so confirm a
//! fencing without having done anything. The product's [`Doubts`] keep such a device from counting
//! (FR-23).

use cman_verdict::failover::doubts::{Doubts, MethodId};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{
    clock::{Real, nanos},
    world::World,
};

/// How often the members ask the devices for the status of each other.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct Lies {
    /// The hosts whose device lies.
    pub(crate) about: BTreeSet<usize>,
    /// What each host has stored. It outlasts a reboot.
    doubts: BTreeMap<usize, Doubts>,
    next_check_at: Real,
}

const fn method_of(victim: usize) -> MethodId {
    MethodId(victim as u64)
}

impl Lies {
    pub(super) fn is_doubted(&self, fencer: usize, victim: usize) -> bool {
        self.doubts.get(&fencer).is_some_and(|doubts| doubts.about(method_of(victim)).is_some())
    }

    /// If a check is due, each member asks the devices of the others, and shares what it has found.
    pub(super) fn check(&mut self, world: &World) {
        if world.now < self.next_check_at {
            return;
        }
        self.next_check_at = world.now + nanos(CHECK_INTERVAL);

        let pairs = || {
            let hosts = 0..world.hosts.len();
            let pairs =
                hosts.clone().flat_map(move |one| hosts.clone().map(move |other| (one, other)));
            pairs.filter(|&(one, other)| one != other && world.share_view(one, other))
        };
        for (asker, victim) in pairs() {
            let doubts = self.doubts.entry(asker).or_default();
            if self.about.contains(&victim) {
                doubts.raise(world.hosts[asker].node, method_of(victim), "it lies".to_owned());
            } else {
                doubts.dispel(method_of(victim));
            }
        }
        for (sender, receiver) in pairs() {
            let node = world.hosts[sender].node;
            let findings = self.doubts.entry(sender).or_default().of_node(node);
            self.doubts.entry(receiver).or_default().adopt(node, findings);
        }
    }
}
