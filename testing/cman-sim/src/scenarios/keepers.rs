//! Scenarios for the keeper, the program on each node that requests the locks of services and runs
//! their work while it holds them.
//!
//! The main invariant is that a keeper ends its work before another node begins it (INV-LOCK). The
//! checkers of the simulator watch that throughout, so the scenarios mostly wait for the next
//! start. Those in the submodules use a [`Deployment`]: a cluster that is installed with services
//! as an operator would do it.
//!
//! The *holder* is the node that has the lock. A service consists of *steps*, such as mounts and
//! systemd units. `PATIENCE` is longer than the slowest stop or fencing.

mod comebacks;
mod drbd;
mod half_broken;
mod misleading;
mod no_harm;
mod pauses;
mod postgresql;
mod reporting;
mod stopped_clocks;
mod tolerance;
mod two_faults;

use cman_config::combinations::{Arbiter, FenceKind};
use cman_types::{
    Prng,
    lock::LockKind::{FencedUnit, Unit},
};
use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{expect, others, settle, split},
    locks::{PATIENCE, first_holder},
};
use crate::{
    cluster::Cluster,
    deployment::{Deployment, layout::Layout},
    locks::Keepers,
    violation::{Check, Violation},
    world::World,
};

/// The index of the lock of the only service.
const LOCK: usize = 0;
const SEED: u64 = 1;

/// The name, description and function of each scenario with three nodes and one service.
const CASES: [(&str, &str, PlainSteps); 3] = [
    ("keeper-busy-mount", "KP-04, KP-06: a file system that is to move stays busy", busy_mount),
    ("keeper-kill", "KP-05: the holder is cut off, and its systemd hangs", hanging_systemd),
    ("keeper-stray", "KP-10: a unit was started by hand", stray),
];

pub(super) fn all() -> Vec<Scenario> {
    let case = |(name, text, steps): (&str, &'static str, PlainSteps)| {
        Scenario::new(name, text, Cluster::plain(3), move |world, _| steps(world))
    };

    // Three nodes that decide by majority, and have no fencing.
    let layout = Layout::new(3, Arbiter::Majority, FenceKind::Unfenced);
    let hand_made = layout.cluster(&mut Prng::new(SEED)).map(|cluster| {
        let text = "KP-11: a reinstalled node adopts a lower version than its own";
        Scenario::new("keeper-hand-made-file", text, cluster, move |world, prng| {
            let mut deployment = Deployment::new(world, layout, Prng::new(prng.next_u64()));
            deployment.install()?;
            let host = 1;
            deployment.reinstall(host)
        })
    });

    CASES
        .into_iter()
        .map(case)
        .chain(hand_made)
        .chain(half_broken::all())
        .chain(no_harm::all())
        .chain(comebacks::all())
        .chain(misleading::all())
        .chain(pauses::all())
        .chain(reporting::all())
        .chain(drbd::all())
        .chain(postgresql::all())
        .chain(stopped_clocks::all())
        .chain(tolerance::all())
        .chain(two_faults::all())
        .collect()
}

/// Builds a scenario that installs a cluster with this layout, and then calls `steps`. `steps`
/// returns `false` if the cluster was not healthy enough for it to begin, which fails the scenario.
/// The result is `None` if the layout gives no valid configuration.
fn deployed(
    name: String,
    text: &'static str,
    layout: Layout,
    steps: impl Fn(&mut Deployment<'_>) -> Result<bool, Violation> + Send + Sync + 'static,
) -> Option<Scenario> {
    let cluster = layout.cluster(&mut Prng::new(SEED)).ok()?;
    Some(Scenario::new(name, text, cluster, move |world, prng| {
        let mut deployment = Deployment::new(world, layout, Prng::new(prng.next_u64()));
        deployment.install()?;
        let was_healthy = steps(&mut deployment)?;
        expect(world, was_healthy, "a new cluster is healthy, and has a standby")
    }))
}

/// The holder's keeper is asked to end, but the first step of its service, a mount, cannot be
/// stopped for a long time. The lock must stay until the step has stopped.
fn busy_mount(world: &mut World) -> Check {
    let mut keepers = first_holder(world, FencedUnit, SEED)?;
    let holder = keepers.holder(LOCK).unwrap_or(0);
    keepers.system(holder).units[LOCK].steps[0].stubborn_until =
        world.hosts[holder].clock.local(world.now) + PATIENCE / 2;

    keepers.end_keeper(holder);
    keepers.until(world, PATIENCE, "a second holder", |keepers| keepers.starts[LOCK] == 2)
}

/// The holder cannot stop its unit through systemd, so it has to kill the processes itself.
fn hanging_systemd(world: &mut World) -> Check {
    let mut keepers = first_holder(world, Unit, SEED)?;
    let holder = keepers.holder(LOCK).unwrap_or(0);
    keepers.system(holder).hangs_until = world.hosts[holder].clock.local(world.now) + PATIENCE;

    split(world, &[holder]);
    keepers.until(world, PATIENCE, "a second holder", |keepers| keepers.starts[LOCK] == 2)
}

/// The unit runs on host 1 without the lock. No keeper may start it while that copy is running.
fn stray(world: &mut World) -> Check {
    settle(world)?;
    let mut keepers = Keepers::new(world, &[Unit], SEED);
    keepers.system(1).units[LOCK].steps[0].start_by_hand();

    // The other keepers start a second later, so the keeper of host 1 can first find the unit.
    for host in others(world, &[1]) {
        keepers.kill(world, host, LOCK, Duration::from_secs(1));
    }

    keepers.until(world, PATIENCE, "a first holder", |keepers| keepers.starts[LOCK] == 1)
}
