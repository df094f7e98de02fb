//! The safety checks of locks: no address, unit or job may be on two machines at once (INV-LOCK),
//! and each new holder of a lock must get a higher *fencing token* than the previous one (LK-02).
//!
//! The checks go by what really runs on the simulated machines. *Work* is a service or a job, known
//! by its index, and a *keeper* is the program that runs work under a lock. Some runs break an
//! assumption of INV-LOCK on purpose. A lock may then have two holders, called *rivals*, and the
//! checks are suspended.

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

/// A fencing token consists of the epoch of the view, followed by a counter of this many bits
/// (LK-02).
const GRANT_BITS: u32 = 20;
/// Tokens must be below this limit, so that a floating-point number can hold them exactly.
const TOKEN_LIMIT: u64 = 1 << 53;

impl Keepers {
    /// The hosts that have this part (the address, the unit or the job) of the work with this
    /// index.
    pub(crate) fn hosts_with(&self, part: Part, index: usize) -> impl Iterator<Item = usize> {
        let has_part = move |host: &usize| {
            self.hosts[*host].system.has(part, index, self.machines.has_storage(*host))
        };
        (0..self.hosts.len()).filter(has_part)
    }

    /// Whether two hosts have the same part.
    pub(crate) fn has_overlap(&self) -> bool {
        let is_double = |part| (0..RESOURCES).any(|index| self.hosts_with(part, index).count() > 1);
        Part::ALL.into_iter().any(is_double)
    }

    /// When the work with this index last began on a host.
    pub(crate) fn began_at(&self, host: usize, index: usize) -> Real {
        self.hosts[host].began[index]
    }

    /// The epoch of the view in which a host got the lock for that beginning.
    pub(crate) fn epoch_of_grant(&self, host: usize, index: usize) -> Epoch {
        let (token, _) = self.hosts[host].tokens[index];
        Epoch(token >> GRANT_BITS)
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

    /// Notes a *lapse*: a moment at which a host has lost its quorum, but its keeper is frozen or
    /// dead and so cannot stop the work.
    pub(super) fn note_lapse(&mut self, world: &World, host: usize) {
        let programs = &mut self.hosts[host];
        let host = &world.hosts[host];
        // A tenure is one uninterrupted stretch of quorum.
        let tenure = match &host.running {
            Some(daemon) if host.claims_quorum(world.now) => daemon.node.tenure(),
            _ => None,
        };

        // The keeper has also missed a loss of quorum if the node has a new tenure by now.
        let process = &programs.keeper.process;
        // A new keeper learns the addresses from its daemon, so it needs one that responds.
        if process.runs(world.now) && !process.has_unaware_daemon() {
            programs.attended_tenure = tenure;
        } else if tenure.is_none() || tenure != programs.attended_tenure {
            programs.lapsed_at = world.now;
        }
    }

    /// Fails the run if two hosts have the same address, unit or job.
    pub(super) fn check_writers(&self, world: &mut World) {
        if self.expects_rivals {
            return;
        }

        for part in Part::ALL {
            for index in 0..RESOURCES {
                let counts = |host: &usize| !self.is_excused_by_lapse(world, *host, part, index);
                if self.hosts_with(part, index).filter(counts).count() > 1 {
                    let nodes: Vec<_> =
                        self.hosts_with(part, index).map(|host| world.hosts[host].node).collect();
                    let what = format!("both have {part:?} {index}");
                    world.fail(Violation::new("never two holders at one instant", &nodes, what));
                }
            }
        }
    }

    /// INV-LOCK assumes that a keeper is running when its node loses quorum. After a lapse, an
    /// address stays until it expires, and a unit without fencing until the next keeper has stopped
    /// it (`docs/manual/failover-times.md`, "Limits of the tolerance"). Jobs and mounted file
    /// systems do not depend on that keeper, and have no such excuse.
    fn is_excused_by_lapse(&self, world: &World, host: usize, part: Part, index: usize) -> bool {
        let programs = &self.hosts[host];
        let is_mounted = part == Part::Unit && programs.system.units[index].is_mounted();
        let is_left_over = programs.began[index] <= programs.lapsed_at
            && world.now < programs.lapsed_at + nanos(ADDRESS_LIFETIME);
        is_left_over && part != Part::Job && !is_mounted
    }

    /// Whether the present holder of a lock has a lower token than an earlier holder whose daemon
    /// is still running, and so could have reported the higher token. A data store that checks
    /// tokens would refuse the present holder (LK-11).
    pub(crate) fn has_outranked_holder(&self, world: &World) -> bool {
        (0..RESOURCES).any(|index| {
            let remembered = self.hosts.iter().zip(&world.hosts).filter_map(|(programs, host)| {
                let (token, daemon) = programs.tokens[index];
                if daemon == host.me() { Some(token) } else { None }
            });
            let highest = remembered.max().unwrap_or(0);
            self.hosts.iter().any(|programs| {
                programs.keeper.held_lock(world, index).is_some()
                    && programs.tokens[index].0 < highest
            })
        })
    }

    /// Resumes the checks after a broken assumption. Later tokens are compared with that of the
    /// remaining holder, because a rival whose daemon has ended cannot report its higher one
    /// (LK-11).
    pub(crate) fn stop_expecting_rivals(&mut self, world: &World) {
        self.expects_rivals = false;
        for (host, programs) in self.hosts.iter().enumerate() {
            let is_held = |index: &usize| programs.keeper.held_lock(world, *index).is_some();
            for index in (0..RESOURCES).filter(is_held) {
                self.tokens[index] = (programs.tokens[index].0, host);
            }
        }
    }

    /// Records that work has begun on a host. Fails the run unless its token is higher than the
    /// last one.
    pub(super) fn check_start(&mut self, world: &mut World, host: usize, index: usize, token: u64) {
        world.log(host, || format!("begins work {index} with the token {token:#x}"));
        self.starts[index] += 1;
        self.hosts[host].began[index] = world.now;

        let must_grow = !self.expects_rivals && !self.is_last_epoch_forgotten(world, index);
        self.hosts[host].tokens[index] = (token, world.hosts[host].me());
        let (last_token, last_host) = core::mem::replace(&mut self.tokens[index], (token, host));

        // A holder whose address has expired adds it again under the same grant.
        let is_same_grant = token == last_token && host == last_host;
        let is_in_order = token > last_token || is_same_grant;
        if (must_grow && !is_in_order) || token >= TOKEN_LIMIT {
            let what = format!("{token:#x} follows {last_token:#x} for work {index}");
            world.fail(Violation::new("tokens grow", &[world.hosts[host].node], what));
        }
    }

    /// Whether the cluster had no way to know the last token. Epochs count at least the seconds of
    /// the wall clock, so that a node which has missed views still gets a higher one (LK-14). That
    /// fails if the last holder was restarted while its epoch was ahead of the clock, and no node
    /// has stored that epoch. `docs/manual/cman.8.md` tells users of this limit under "run".
    fn is_last_epoch_forgotten(&self, world: &World, index: usize) -> bool {
        let (token, holder) = self.tokens[index];
        let epoch = Epoch(token >> GRANT_BITS);
        let (_, granting_daemon) = self.hosts[holder].tokens[index];
        // An incarnation is the wall-clock time at which a daemon started, in milliseconds.
        let has_restarted_early = world.hosts[holder].me().is_some_and(|daemon| {
            Some(daemon) != granting_daemon && daemon.incarnation.0 / 1000 <= epoch.0
        });

        // Each node stores a ceiling: an upper bound on the epochs that it has used.
        let mut ceilings = world.hosts.iter().filter_map(|host| host.disk.content()?.epoch_ceiling);
        has_restarted_early && ceilings.all(|ceiling| ceiling < epoch)
    }

    /// Fails the run if the lock of a unit with fencing is granted to a node that knows that it has
    /// been fenced at the storage, and so cannot run the unit.
    pub(super) fn check_grant(&self, world: &mut World, host: usize, kind: LockKind) {
        if kind != LockKind::FencedUnit || self.machines.has_storage(host) {
            return;
        }

        let node = world.hosts[host].node;
        let knows_of_fencing = observe(world, host)
            .is_some_and(|status| status.of(node).is_some_and(|own| own.is_fenced_member));
        if knows_of_fencing {
            let what = "it was fenced at the storage".to_owned();
            world.fail(Violation::new("a holder has its storage", &[node], what));
        }
    }
}
