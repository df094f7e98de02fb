//! Clients that carry state: in some runs nodes are marked as dirty (R-80m), and stop when they
//! were separated from the quorum. An administrator restarts them, and decides where no quorum can.
//!
//! The random numbers used here are independent of those of the run: runs without such clients do
//! not depend on this file.

use cman_types::{Prng, ViewId};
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
    /// In one run of four there are such clients; in half of these on all nodes.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut prng = Prng::new(seed ^ 0x6469_7274_7900);
        let once_in = if prng.below(4) == 0 { 1 + prng.below(12) } else { 0 };
        Self { prng, once_in }
    }

    /// Between two faults: some begin to carry state, and those that ended for it start again.
    pub fn step(&mut self, world: &mut World) {
        if self.once_in == 0 {
            return;
        }
        let token = nanos(world.cluster().silence_limit());
        for host in 0..world.hosts.len() {
            if world.hosts[host].disallowed {
                world.hosts[host].disallowed = false;
                let after = Duration::from_nanos(self.prng.below(token * 8));
                world.later(after, Action::Start(host));
            }
        }
        if self.prng.below(self.once_in) != 0 {
            return;
        }
        let everybody = self.prng.below(2) == 0;
        for host in world.living() {
            if everybody || self.prng.below(3) == 0 {
                world.apply(Action::SetDirty(host));
            }
        }
    }

    /// All faults are healed. Partitions that carry state stay separate, so an administrator
    /// restarts the nodes of all but one. Nodes that stopped because of their state stay down.
    ///
    /// # Errors
    /// They are not all in such parts in time, or an invariant was broken.
    pub fn resolve(&mut self, world: &mut World, within: Duration) -> Check {
        if self.once_in == 0 {
            return Ok(());
        }
        wait_until_separated(world, within)?;
        // A node that was stalled or lagged until now may still be evicted for that.
        world.installed.clear();
        world.run_for(world.cluster().silence_limit() * 3)?;
        wait_until_separated(world, within)?;
        if parts(world).len() > 1 {
            world.coverage.count_one(CoveragePoint::StateApart);
            self.restart_all_but_one(world);
        }
        Ok(())
    }

    fn restart_all_but_one(&mut self, world: &mut World) {
        let parts = parts(world);
        let stays = self.prng.below(parts.len() as u64);
        for (_, hosts) in (0..).zip(parts).filter(|(at, _)| *at != stays).map(|(_, part)| part) {
            world.crash_together(&hosts);
            hosts.into_iter().for_each(|host| world.start(host));
        }
    }
}

fn wait_until_separated(world: &mut World, within: Duration) -> Check {
    let until = world.now + nanos(within);
    while !is_separated_by_state(world) && world.now < until {
        world.run_for(Duration::from_millis(20))?;
    }
    if !is_separated_by_state(world) {
        let what = format!("not in parts that must stay apart: {:?}", parts(world));
        world.fail(Violation::new("liveness after healing", &[], what));
    }
    world.failure()
}

/// The living by the view that they installed last.
fn parts(world: &World) -> BTreeMap<Option<ViewId>, Vec<usize>> {
    let mut parts: BTreeMap<Option<ViewId>, Vec<usize>> = BTreeMap::new();
    for host in world.living() {
        let view = world.hosts[host].view().map(|view| view.id);
        parts.entry(view).or_default().push(host);
    }
    parts
}

/// Whether all running nodes are in working views without absent members. If there are several
/// views, each must carry state and lack the votes for quorum.
fn is_separated_by_state(world: &World) -> bool {
    let parts = parts(world);
    let several = parts.len() > 1;
    let cluster = world.cluster();
    parts.values().all(|hosts| {
        let Some(view) = hosts.first().and_then(|&host| world.hosts[host].view()) else {
            return false;
        };
        let works = |&host: &usize| {
            let host = &world.hosts[host];
            host.me().is_some_and(|me| view.contains(&me))
                && host.running.as_ref().is_some_and(|running| running.node.is_working())
        };
        let carries = hosts
            .iter()
            .any(|&host| world.hosts[host].running.as_ref().is_some_and(|running| running.dirty));
        let mut voting = view.as_ref().clone();
        voting.members.retain(|member| !world.abstains(member.id.node));
        let stuck = carries
            && !world.votes.must_suffice(&cluster, &voting)
            && !hosts.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
        view.members.len() == hosts.len() && hosts.iter().all(works) && (!several || stuck)
    })
}
