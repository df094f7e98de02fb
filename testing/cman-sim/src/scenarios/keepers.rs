//! The keeper ends its work before another node begins (INV-LOCK).

mod drbd;
mod half_broken;
mod no_harm;
mod pauses;
mod reporting;
mod tolerance;
mod two_faults;

use cman_config::combinations::{Arbiter, FenceKind};
use cman_types::{
    Prng,
    lock::LockKind::{FencedUnit, Unit},
};
use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{expect, others, settle, split},
    locks::{PATIENCE, first_holder},
};
use crate::{
    deployment::{Deployment, layout::Layout},
    locks::{Keepers, cluster},
    violation::{Check, Violation},
    world::World,
};

const CASES: [(&str, &str, PlainPlay); 3] = [
    ("keeper-busy-mount", "KP-04, KP-06: a file system that is to move stays busy", busy_mount),
    ("keeper-kill", "KP-05: the holder is cut off, and its systemd hangs", hanging_systemd),
    ("keeper-stray", "KP-10: a unit was started by hand", stray),
];

pub(super) fn all() -> Vec<Scenario> {
    let case = |(name, text, play): (&str, &'static str, PlainPlay)| {
        Scenario::new(name, text, cluster(3), move |world, _| play(world))
    };
    let layout = Layout::new(3, Arbiter::Majority, FenceKind::Unfenced);
    let hand_made = layout.cluster(&mut Prng::new(1)).map(|cluster| {
        let text = "KP-11: a reinstalled node adopts a lower version than its own";
        Scenario::new("keeper-hand-made-file", text, cluster, move |world, prng| {
            let mut deployment = Deployment::new(world, layout, Prng::new(prng.next_u64()));
            deployment.install()?;
            deployment.reinstall(1)
        })
    });
    CASES
        .into_iter()
        .map(case)
        .chain(hand_made)
        .chain(half_broken::all())
        .chain(no_harm::all())
        .chain(pauses::all())
        .chain(reporting::all())
        .chain(drbd::all())
        .chain(tolerance::all())
        .chain(two_faults::all())
        .collect()
}

/// A scenario that begins with a whole deployment and its services.
/// `play` returns false if the cluster was not healthy enough to begin with.
fn deployed(
    name: String,
    text: &'static str,
    layout: Layout,
    play: impl Fn(&mut Deployment<'_>) -> Result<bool, Violation> + Send + Sync + 'static,
) -> Option<Scenario> {
    let cluster = layout.cluster(&mut Prng::new(1)).ok()?;
    Some(Scenario::new(name, text, cluster, move |world, prng| {
        let mut deployment = Deployment::new(world, layout, Prng::new(prng.next_u64()));
        deployment.install()?;
        let has_played = play(&mut deployment)?;
        expect(world, has_played, "a new cluster is healthy, and has a standby")
    }))
}

fn busy_mount(world: &mut World) -> Check {
    let mut keepers = first_holder(world, FencedUnit, 1)?;
    let holder = keepers.holder(0).unwrap_or(0);
    keepers.system(holder).units[0].steps[0].stubborn_until =
        world.hosts[holder].clock.local(world.now) + PATIENCE / 2;
    keepers.end_keeper(holder);
    keepers.until(world, PATIENCE, "a second holder", |it| it.starts[0] == 2)
}

fn hanging_systemd(world: &mut World) -> Check {
    let mut keepers = first_holder(world, Unit, 1)?;
    let holder = keepers.holder(0).unwrap_or(0);
    keepers.system(holder).hangs_until = world.hosts[holder].clock.local(world.now) + PATIENCE;
    split(world, &[holder]);
    keepers.until(world, PATIENCE, "a second holder", |it| it.starts[0] == 2)
}

fn stray(world: &mut World) -> Check {
    settle(world)?;
    let mut keepers = Keepers::new(world, &[Unit], 1);
    keepers.system(1).units[0].steps[0].start_by_hand();
    for host in others(world, &[1]) {
        keepers.kill(world, host, 0, Duration::from_secs(1));
    }
    keepers.until(world, PATIENCE, "a first holder", |it| it.starts[0] == 1)
}
