//! Scenarios with a thousand nodes, which show that the membership protocol scales.
//!
//! A "token" is the token timeout, after which a silent member counts as dead. The comments name
//! the rules in `docs/spec` that a scenario tests.

use core::time::Duration;

use super::{
    Scenario,
    helpers::{expect, member, others, split, token_timeout, wait_together},
};
use crate::{
    cluster::Cluster,
    permanent_faults::form,
    random_run::crash_and_time,
    scale::{self, grows_well},
    violation::Check,
    world::World,
};

const NODES: usize = 1000;

pub(super) fn all() -> Vec<Scenario> {
    vec![
        //
        Scenario::new(
            "thousand-nodes-idle",
            "a thousand nodes form one view; members work no harder than among a hundred",
            Cluster::plain(NODES),
            |world, _| idle(world),
        ),
        //
        Scenario::new(
            "thousand-nodes-one-fails",
            "one of a thousand crashes: one view within token + 300 ms",
            Cluster::plain(NODES),
            |world, _| {
                form(world)?;
                let victim = member(world);
                crash_and_time(world, &[victim])
            },
        ),
        //
        Scenario::new(
            "thousand-nodes-lose-100",
            "a hundred of a thousand die at once",
            Cluster::plain(NODES),
            |world, _| {
                form(world)?;
                // Every tenth host.
                let victims: Vec<usize> = (0..100).map(|host| host * 10).collect();
                crash_and_time(world, &victims)
            },
        ),
        //
        Scenario::new(
            "thousand-nodes-heal-500-500",
            "a thousand nodes fall into halves and become one view again",
            Cluster::plain(NODES),
            |world, _| heal_halves(world),
        ),
    ]
}

/// Compares the work of an idle cluster with that of a cluster of a hundred nodes.
fn idle(world: &mut World) -> Check {
    let small = scale::measure(100)?;
    form(world)?;
    let large = scale::watch(world)?;
    expect(world, grows_well(&small, &large), format!("{small:?} against {large:?}"))
}

fn heal_halves(world: &mut World) -> Check {
    form(world)?;
    let left: Vec<usize> = (0..NODES / 2).collect();
    let right = others(world, &left);

    let paths = split(world, &left);
    let within = token_timeout(world) * 4;
    wait_together(world, within, &left)?;
    wait_together(world, within, &right)?;

    // For four tokens, members reject a coordinator that has fallen silent. The halves stay
    // apart for longer, so that this does not delay the merge.
    let apart = token_timeout(world) * 5;
    world.run_for(apart)?;
    world.repair(&paths);
    let all: Vec<usize> = (0..NODES).collect();
    wait_together(world, Duration::from_secs(3), &all)
}
