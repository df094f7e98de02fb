//! Machines with a guard (FR-09).

use cman_node::Command;
use cman_quorum::{Timing, guard::Guard};
use cman_replicated::fencing::Standing;
use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    fencing::{Round, in_rounds},
    helpers::{all_claim, expect, token},
};
use crate::{
    clock::nanos,
    fencing::{
        ATTEMPT_MAX, Machines, Method, WATCHDOG, observe,
        rounds::{outage, random_faults},
    },
    violation::Check,
    world::World,
};

const CASES: [(&str, &str, usize, u32, Round); 5] = [
    (
        "guards",
        "machines are cut off, stopped and killed; none writes that counts as fenced",
        5,
        4,
        random_faults,
    ),
    ("guards-outage", "an outage resets no machine whose programs can be stopped", 5, 5, outage),
    (
        "guards-short-outage",
        "the outages that `ccs_tool explain` calls harmless",
        5,
        10,
        short_outage,
    ),
    ("guards-in-turn", "two nodes that are apart have quorum in turns", 5, 1, in_turn),
    ("guards-new-view", "the wait for a guard begins anew with each view", 5, 1, new_view),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(|case| in_rounds(Method::Guard, case)).collect()
}

fn short_outage(machines: &mut Machines, world: &mut World, prng: &mut Prng) -> Check {
    let all = world.living();
    machines.unstoppable.clone_from(&all);
    let patience = machines.stop_time + Guard::gives_up_after(WATCHDOG);
    let longest = Guard::outage_within(&Timing::new(token(world)), patience);
    for span in [longest, Duration::from_nanos(prng.below(nanos(longest)))] {
        // Nodes that fail often are admitted later.
        machines.run(world, ATTEMPT_MAX * 2 + Duration::from_millis(prng.below(1000)))?;
        all.iter().for_each(|host| machines.plug(world, *host, false));
        machines.run(world, span)?;
        all.iter().for_each(|host| machines.plug(world, *host, true));
        machines.run(world, WATCHDOG * 2)?;
        let is_unharmed = machines.fenced.is_empty() && all_claim(world, &all);
        expect(world, is_unharmed, format!("{span:?} reset {:?}", machines.fenced))?;
    }
    Ok(())
}

/// Hosts 0 and 3 are never in one view after the first cut, and the others join one of them.
fn in_turn(machines: &mut Machines, world: &mut World, _: &mut Prng) -> Check {
    machines.stop_time *= 3;
    machines.unstoppable = vec![3];
    machines.settings.after_loss = Duration::MAX;
    let apart = [([0, 0, 0, 1, 1], 2_400), ([0, 1, 1, 1, 1], 9_500), ([0, 1, 1, 2, 2], 2_200)];
    for (sides, milliseconds) in apart.into_iter().chain([([0, 0, 0, 1, 1], 15_000)]) {
        world.heal();
        let paths = world.paths_between(&sides);
        world.cut(&paths);
        machines.run(world, Duration::from_millis(milliseconds))?;
        machines.request(world, 0, 3);
    }
    Ok(())
}

/// A program sees quorum only now and then, so it must take each new view for an interruption.
fn new_view(machines: &mut Machines, world: &mut World, _: &mut Prng) -> Check {
    let promised = Guard::resets_within(machines.stop_time, WATCHDOG);
    let is_fenced = |_: &Machines, world: &World| {
        observe(world, 0).is_some_and(|status| status.nodes[4].standing == Standing::Fenced)
    };
    machines.run(world, ATTEMPT_MAX)?;
    machines.power_off(world, 4);
    machines.run(world, token(world) + promised / 2)?;
    _ = world.command(3, Command::Leave { remove: false });
    let is_early = machines.run_until(world, promised * 9 / 10, is_fenced)?;
    expect(world, !is_early, "the guard gets its whole time in the new view")?;
    let is_done = machines.run_until(world, promised / 2, is_fenced)?;
    expect(world, is_done, "the node is fenced afterwards")
}
