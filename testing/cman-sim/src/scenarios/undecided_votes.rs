//! The plan of a ballot that changes votes reaches only some of its members. The
//! others never stored the change, so they may still be a quorum by the earlier count.

use cman_node::Command;
use cman_types::VoteChange;

use super::{
    Scenario,
    helpers::{
        all_claim, coordinator, expect, heal, leave_remove, others, settle, split, token, until,
        wait_together,
    },
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    disk::DiskMode,
    quorum_device::PERIOD,
    triggers::{TriggerPoint, TriggeredFault},
    violation::Check,
    world::World,
};

/// The host whose node has three of seven votes.
const HEAVY: usize = 4;

pub(super) fn all() -> Vec<Scenario> {
    let mut weighted = Cluster::plain(5);
    weighted.votes[HEAVY].1 = 3;
    vec![
        Scenario::new(
            "undecided-departure",
            "a node gives up three votes and misses the plan: the others do not rely on it",
            weighted.clone(),
            |world, _| departure(world),
        ),
        Scenario::new(
            "undecided-on-disk",
            "a node cannot store that two others are back, and restarts alone: its old count holds",
            weighted.clone(),
            |world, _| not_stored(world),
        ),
        Scenario::new(
            "remove-after-a-restart",
            "a node restarts on the other side, and gives up its votes there: its promise holds",
            weighted,
            |world, _| departure_after_a_restart(world),
        ),
        Scenario::new(
            "undecided-votes-and-a-device",
            "only one node knows that it got most votes: the device does not complete the change",
            Cluster { device_votes: 2, device_poll: PERIOD, ..Cluster::plain(3) },
            |world, _| with_device(world),
        ),
    ]
}

/// The heavy node is a majority by the count that its disk keeps.
fn not_stored(world: &mut World) -> Check {
    settle(world)?;
    let (gone, span) = ([0, 1], token(world));
    for host in gone {
        leave_remove(world, host)?;
        world.run_for(span * 3)?;
    }
    world.trouble_disk(span * 30, HEAVY, DiskMode::Hangs);
    gone.into_iter().for_each(|host| world.start(host));
    world.run_for(span * 6)?;
    let has_quorum = all_claim(world, &others(world, &[]));
    expect(world, has_quorum, "all have quorum, though a disk hangs")?;
    split(world, &[HEAVY]);
    world.crash(HEAVY);
    world.start(HEAVY);
    world.run_for(span * 6)?;
    heal(world)
}

/// The coordinator crashes with the plan of its next ballot, which does not reach `lacking`.
pub(super) fn crash_and_withhold_plan(world: &mut World, hub: usize, lacking: &[usize]) -> Check {
    let before = world.hosts[hub].proposing;
    let end = world.now + nanos(token(world) * 2);
    world.arm(TriggerPoint::Recovers, TriggeredFault::Crash { back_after: None }, 1);
    world.run_while(end, |world| world.hosts[hub].proposing == before)?;
    let paths: Vec<_> = lacking.iter().map(|&host| (hub, host)).collect();
    world.cut(&paths);
    until(world, token(world), "the coordinator crashes", |world| !world.hosts[hub].is_alive())?;
    world.mend(&paths);
    Ok(())
}

fn departure(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let result = world.command(HEAVY, Command::Leave { remove: true });
    expect(world, result.is_ok() && hub != HEAVY, format!("a member leaves: {result:?}"))?;
    crash_and_withhold_plan(world, hub, &[HEAVY])?;
    world.crash(HEAVY);
    split(world, &[hub, HEAVY]);
    world.start(hub);
    world.start(HEAVY);
    // The checkers notice if the other three act, too.
    world.run_for(token(world) * 8)?;
    expect(world, all_claim(world, &[hub, HEAVY]), "four of seven votes are a quorum")?;
    heal(world)
}

/// Without the three votes of the heavy node, the waiting ones are a quorum.
fn departure_after_a_restart(world: &mut World) -> Check {
    settle(world)?;
    let (within, waiting) = (token(world) * 4, [1, 2, 3]);
    let paths = split(world, &waiting);
    wait_together(world, within, &waiting)?;
    wait_together(world, within, &[0, HEAVY])?;
    world.run_for(within)?;
    world.crash(HEAVY);
    world.mend(&paths);
    split(world, &[0]);
    world.start(HEAVY);
    wait_together(world, within, &[1, 2, 3, HEAVY])?;
    leave_remove(world, HEAVY)?;
    // The checkers notice if the first node still acts then.
    until(world, within, "three of four votes are a quorum", |world| all_claim(world, &waiting))?;
    heal(world)
}

fn with_device(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let rest = others(world, &[hub]);
    let change = VoteChange::Votes { node: world.hosts[hub].node, votes: 6 };
    let result = world.command(hub, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))?;
    // The proposal is on its way, and the answers arrive.
    world.cut(&world.paths_of(hub, true, false));
    world.run_for(token(world) / 10)?;
    split(world, &[hub]);
    let within = token(world) * 40;
    world.run_for(token(world) * 4)?;
    until(world, within, "the device votes for the one", |world| all_claim(world, &[hub]))?;
    // The checkers notice if the one still acts then.
    until(world, within, "the device votes for the two", |world| all_claim(world, &rest))?;
    heal(world)
}
