//! Adds *dirty* nodes to a random run.
//!
//! A program marks its node as dirty if it holds state, such as locks, that becomes invalid once
//! other nodes continue without it. Two dirty partitions never merge (R-80m). If one of them has
//! quorum, the nodes of the other are *disallowed*, and stop. If neither has, they stay separate
//! until an administrator restarts one side. This module simulates the programs and the
//! administrator.
//!
//! The random numbers come from a separate generator, so that they do not change the other faults
//! that a seed draws.

use cman_types::{Prng, View, ViewId};
use core::time::Duration;
use std::collections::BTreeMap;

use crate::{
    clock::nanos,
    coverage::CoveragePoint,
    violation::{Check, Violation},
    world::{World, action::Action},
};

/// Marks random nodes as dirty during a run.
#[derive(Debug)]
pub struct DirtyClients {
    prng: Prng,
    /// Each step marks nodes with probability 1 in `once_in`; 0 disables it.
    once_in: u64,
}

impl DirtyClients {
    /// One run in four has programs that mark their nodes as dirty.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        // The constant makes the numbers differ from those of other generators with this seed.
        let mut prng = Prng::new(seed ^ 0x6469_7274_7900);
        let once_in = if prng.below(4) == 0 { 1 + prng.below(12) } else { 0 };
        Self { prng, once_in }
    }

    /// Runs between two faults. Schedules a restart of the nodes that were disallowed, and
    /// sometimes marks all nodes, or about a third of them, as dirty.
    pub fn step(&mut self, world: &mut World) {
        if self.once_in == 0 {
            return;
        }

        // `silence_limit` is the time after which a silent node counts as dead.
        let restart_delay_max = nanos(world.cluster().silence_limit()) * 8;
        for host in 0..world.hosts.len() {
            if world.hosts[host].disallowed {
                world.hosts[host].disallowed = false;
                let after = Duration::from_nanos(self.prng.below(restart_delay_max));
                world.later(after, Action::Start(host));
            }
        }

        if self.prng.below(self.once_in) != 0 {
            return;
        }
        let everybody = self.prng.below(2) == 0;
        for host in world.running_hosts() {
            if everybody || self.prng.below(3) == 0 {
                world.apply(Action::SetDirty(host));
            }
        }
    }

    /// Runs after all faults have ended. The nodes must merge `within` this time, except for dirty
    /// partitions without quorum. If several of those remain, the administrator restarts the nodes
    /// of all but one. Nodes that were disallowed stay down.
    pub fn resolve(&mut self, world: &mut World, within: Duration) -> Check {
        if self.once_in == 0 {
            return Ok(());
        }
        wait_for_merges(world, within)?;

        // A node that was stalled or lagged until now may still be evicted for that. So let such an
        // eviction happen, and wait for the merges again.
        world.installed.clear();
        world.run_for(world.cluster().silence_limit() * 3)?;
        wait_for_merges(world, within)?;

        if partitions(world).len() > 1 {
            world.coverage.count_one(CoveragePoint::StateApart);
            self.restart_all_but_one(world);
        }
        Ok(())
    }

    fn restart_all_but_one(&mut self, world: &mut World) {
        let partitions = partitions(world);
        let spared = self.prng.index(partitions.len());
        for (index, hosts) in partitions.into_values().enumerate() {
            if index == spared {
                continue;
            }
            world.crash_together(&hosts);
            for host in hosts {
                world.start(host);
            }
        }
    }
}

fn wait_for_merges(world: &mut World, within: Duration) -> Check {
    let until = world.now + nanos(within);
    while !has_finished_merging(world) && world.now < until {
        world.run_for(Duration::from_millis(20))?;
    }
    if !has_finished_merging(world) {
        let what = format!("not in parts that must stay apart: {:?}", partitions(world));
        world.fail(Violation::new("liveness after healing", &[], what));
    }
    world.failure()
}

/// Groups the hosts with a running node by the view that they installed last.
fn partitions(world: &World) -> BTreeMap<Option<ViewId>, Vec<usize>> {
    let mut partitions: BTreeMap<Option<ViewId>, Vec<usize>> = BTreeMap::new();
    for host in world.running_hosts() {
        let view = world.hosts[host].view().map(|view| view.id);
        partitions.entry(view).or_default().push(host);
    }
    partitions
}

/// Whether all merges that are possible have happened. Each partition must have a working view, and
/// if there are several partitions, each must have a reason to stay separate.
fn has_finished_merging(world: &World) -> bool {
    let partitions = partitions(world);
    partitions.values().all(|hosts| {
        let Some(view) = hosts.first().and_then(|&host| world.hosts[host].view()) else {
            return false;
        };
        is_working_view(world, view, hosts)
            && (partitions.len() == 1 || is_dirty_without_quorum(world, view, hosts))
    })
}

/// Whether the view consists of exactly the nodes on these hosts, and none of them is changing it.
fn is_working_view(world: &World, view: &View, hosts: &[usize]) -> bool {
    let is_working_member = |&host: &usize| {
        let running = world.hosts[host].running.as_ref();
        running.is_some_and(|running| view.contains(&running.me) && running.node.is_working())
    };
    view.members.len() == hosts.len() && hosts.iter().all(is_working_member)
}

/// Whether a partition is dirty, has no quorum, and lacks the votes to be sure of getting it.
fn is_dirty_without_quorum(world: &World, view: &View, hosts: &[usize]) -> bool {
    let is_dirty = hosts
        .iter()
        .any(|&host| world.hosts[host].running.as_ref().is_some_and(|running| running.dirty));
    let has_quorum = hosts.iter().any(|&host| world.hosts[host].claims_quorum(world.now));

    // A node that abstains, because it may have lost its stored state, adds no vote.
    let mut voters = view.clone();
    voters.members.retain(|member| !world.abstains(member.id.node));
    is_dirty && !world.votes.must_suffice(&world.cluster(), &voters) && !has_quorum
}
