//! INV-LOCK and LK-02, judged by the addresses, the processes and the disk.

use super::{
    Keepers,
    system::{ADDRESS_LIFETIME, Part, RESOURCES},
};
use crate::{
    clock::{Real, nanos},
    fencing::observe,
    violation::Violation,
    world::World,
};
use cman_types::{Epoch, lock::LockKind};

/// The bits of a fencing token below its epoch (LK-02).
const GRANT_BITS: u32 = 20;

impl Keepers {
    /// The hosts that have a part of a service or a job.
    pub(crate) fn hosts_with(&self, part: Part, index: usize) -> impl Iterator<Item = usize> {
        let has_it = move |host: &usize| {
            self.hosts[*host].system.has(part, index, self.machines.has_storage(*host))
        };
        (0..self.hosts.len()).filter(has_it)
    }

    /// Whether two hosts have the same part.
    pub(crate) fn has_overlap(&self) -> bool {
        let is_double = |part| (0..RESOURCES).any(|it| self.hosts_with(part, it).count() > 1);
        Part::ALL.into_iter().any(is_double)
    }

    /// When the work with this index last began on a host.
    pub(crate) fn began_at(&self, host: usize, index: usize) -> Real {
        self.hosts[host].began[index]
    }

    /// Whether two members of one view hold the same lock, which the cluster can know (LK-11).
    pub(crate) fn has_rivals(&self, world: &World) -> bool {
        (0..RESOURCES).any(|index| {
            let mut holders = self.hosts.iter().zip(&world.hosts).filter_map(|(programs, host)| {
                Some((programs.keeper.held_lock(world, index)?, host.view()?.id))
            });
            holders.next().is_some_and(|first| holders.any(|other| other == first))
        })
    }

    /// INV-LOCK assumes that a keeper runs when its lease ends. Otherwise its addresses stay for
    /// their lifetime, and its units without fencing until the next keeper has had its stop time.
    pub(super) fn note_lapse(&mut self, world: &World, host: usize) {
        let programs = &mut self.hosts[host];
        let (host, runs) = (&world.hosts[host], programs.keeper.process.runs(world.now));
        let running = host.running.as_ref().filter(|_| host.claims_quorum(world.now));
        let tenure = running.and_then(|it| it.node.tenure());
        if runs {
            programs.attended_tenure = tenure;
        } else if tenure.is_none() || tenure != programs.attended_tenure {
            programs.lapsed_at = world.now;
        }
    }

    pub(super) fn check_writers(&self, world: &mut World) {
        if self.expects_rivals {
            return;
        }
        for (part, index) in
            Part::ALL.into_iter().flat_map(|it| (0..RESOURCES).map(move |at| (it, at)))
        {
            let counts = |host: &usize| {
                let programs = &self.hosts[*host];
                let is_mounted = part == Part::Unit && programs.system.units[index].is_mounted();
                let is_left_over = programs.began[index] <= programs.lapsed_at
                    && world.now < programs.lapsed_at + nanos(ADDRESS_LIFETIME);
                !is_left_over || part == Part::Job || is_mounted
            };
            if self.hosts_with(part, index).filter(counts).count() > 1 {
                let nodes: Vec<_> =
                    self.hosts_with(part, index).map(|it| world.hosts[it].node).collect();
                let what = format!("both have {part:?} {index}");
                world.fail(Violation::new("never two holders at one instant", &nodes, what));
            }
        }
    }

    /// Whether a holder has a lower token than one that a daemon which is still running has granted
    /// for the same work. A resource would refuse that holder (LK-11).
    pub(crate) fn has_outranked_holder(&self, world: &World) -> bool {
        (0..RESOURCES).any(|index| {
            let remembered = self.hosts.iter().zip(&world.hosts).filter_map(|(programs, host)| {
                let (token, daemon) = programs.tokens[index];
                (daemon == host.me()).then_some(token)
            });
            let highest = remembered.max().unwrap_or(0);
            self.hosts.iter().any(|programs| {
                programs.keeper.held_lock(world, index).is_some()
                    && programs.tokens[index].0 < highest
            })
        })
    }

    /// Resumes the checks after a broken assumption. The tokens count from the holder that has
    /// remained, because a daemon that has ended cannot report a higher one (LK-11).
    pub(crate) fn stop_expecting_rivals(&mut self, world: &World) {
        self.expects_rivals = false;
        for (host, programs) in self.hosts.iter().enumerate() {
            let is_held = |index: &usize| programs.keeper.held_lock(world, *index).is_some();
            for index in (0..RESOURCES).filter(is_held) {
                self.tokens[index] = (programs.tokens[index].0, host);
            }
        }
    }

    pub(super) fn check_start(&mut self, world: &mut World, host: usize, index: usize, token: u64) {
        world.log(host, || format!("begins work {index} with the token {token:#x}"));
        self.starts[index] += 1;
        self.hosts[host].began[index] = world.now;
        let must_grow = !self.expects_rivals && !self.is_last_epoch_forgotten(world, index);
        self.hosts[host].tokens[index] = (token, world.hosts[host].me());
        let before = core::mem::replace(&mut self.tokens[index], (token, host));
        // A holder adds its address again if that has expired.
        let has_grown = token > before.0 || before == (token, host);
        if must_grow && !has_grown || token >= 1 << 53 {
            let what = format!("{token:#x} follows {:#x} for work {index}", before.0);
            world.fail(Violation::new("tokens grow", &[world.hosts[host].node], what));
        }
    }

    /// Whether the last holder was restarted while the epoch of its token was ahead of the clock,
    /// and that epoch is on no disk. LK-14 assumes that this does not happen.
    fn is_last_epoch_forgotten(&self, world: &World, index: usize) -> bool {
        let (token, holder) = self.tokens[index];
        let epoch = Epoch(token >> GRANT_BITS);
        let (_, granting_daemon) = self.hosts[holder].tokens[index];
        // An incarnation is the time of the start, in milliseconds.
        let has_restarted_early = world.hosts[holder].me().is_some_and(|daemon| {
            Some(daemon) != granting_daemon && daemon.incarnation.0 / 1000 <= epoch.0
        });
        let mut ceilings = world.hosts.iter().filter_map(|host| host.disk.content()?.epoch_ceiling);
        has_restarted_early && ceilings.all(|ceiling| ceiling < epoch)
    }

    /// A node that is known to lack its storage must leave a fenced unit to the others.
    pub(super) fn check_grant(&self, world: &mut World, host: usize, kind: LockKind) {
        if kind != LockKind::FencedUnit || self.machines.has_storage(host) {
            return;
        }
        let node = world.hosts[host].node;
        if observe(world, host).is_some_and(|it| it.of(node).is_some_and(|it| it.is_fenced_member))
        {
            let what = "it was fenced at the storage".to_owned();
            world.fail(Violation::new("a holder has its storage", &[node], what));
        }
    }
}
