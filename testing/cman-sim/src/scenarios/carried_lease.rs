//! A lease runs on into a view that leaves out an acting node of which its holder knows nothing
//!

use core::time::Duration;

use super::{
    Scenario,
    helpers::{all_claim, expect, heal, hold_frames, lose_frames, split, token, wait_together},
};
use crate::{
    triggers::{TriggerPoint, TriggeredFault},
    violation::Check,
    world::{World, script::Loss},
};

/// The first coordinator, which dies while it admits the newcomer.
const COORDINATOR: usize = 0;
/// The only member that confirms that ballot at once.
const EARLY: usize = 2;
/// Never receives its plan, and keeps the lease of the view before.
const CARRIER: usize = 3;
const NEWCOMER: usize = 6;
/// Receive the plan late, and complete the view with the newcomer.
const LATE: [usize; 3] = [1, 4, 5];

pub(super) fn all() -> Vec<Scenario> {
    let text = "all who know of an acting node restart, and join a node that still has a lease";
    vec![Scenario::plain(("carried-lease", text, 7, carried_lease))]
}

/// the restarted nodes have no view, and report their promises all the same.
fn carried_lease(world: &mut World) -> Check {
    world.start(COORDINATOR);
    wait_together(world, token(world) * 4, &[COORDINATOR])?;
    let first: Vec<usize> = (0..NEWCOMER).collect();
    first.iter().for_each(|&host| world.start(host));
    wait_together(world, token(world) * 4, &first)?;
    world.run_for(Duration::from_secs(5))?;

    admit_without_the_carrier(world)?;
    world.crash(EARLY);
    world.run_for(Duration::from_millis(700))?;
    let both = all_claim(world, &[CARRIER, NEWCOMER]);
    expect(world, both, "the carrier acts in the old view, and the newcomer in the new one")?;

    world.crash_together(&LATE);
    world.release();
    split(world, &[NEWCOMER]);
    first.iter().for_each(|&host| world.start(host));
    wait_together(world, token(world) * 4, &first)?;
    heal(world)
}

/// The carrier stalls again and again, so it waits long for the dead coordinator.
fn admit_without_the_carrier(world: &mut World) -> Check {
    let stall_after = |world: &mut World, ms| {
        world.run_for(Duration::from_millis(ms))?;
        world.stall(CARRIER, Duration::from_millis(700));
        Ok(())
    };
    lose_frames(world, "RecoveryPlan", Some((COORDINATOR, CARRIER)));
    LATE.iter().chain(&[NEWCOMER]).for_each(|&host| hold_frames(world, "RecoveryPlan", host));
    world.arm(TriggerPoint::FirstRecovered, TriggeredFault::Crash { back_after: None }, 1);
    world.start(NEWCOMER);
    stall_after(world, 1000)?;
    stall_after(world, 1000)?;
    world.run_for(Duration::from_millis(980))?;
    world.release();
    [EARLY, CARRIER].into_iter().for_each(|host| keep_out_of_ballots(world, host));
    stall_after(world, 100)?;
    world.run_for(Duration::from_millis(2750))
}

/// Heartbeats still pass, so the host keeps its lease.
fn keep_out_of_ballots(world: &mut World, host: usize) {
    let loss = |from, to, kind: &str| Loss { from, to, kind: Some(kind.to_owned()), held: false };
    let losses = &mut world.script.get_or_insert_default().losses;
    for kind in ["Hello", "Probe", "Propose"] {
        losses.extend([loss(Some(host), None, kind), loss(None, Some(host), kind)]);
    }
    losses.extend(["ProbeAck", "ViewSuperseded"].map(|kind| loss(Some(host), None, kind)));
}
