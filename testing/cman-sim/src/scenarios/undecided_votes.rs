//! The plan of a ballot that changes votes reaches only some of its members. The
//! others never stored the change, so they may still be a quorum by the earlier count.

use cman_node::Command;
use cman_types::VoteChange;

use super::{
    Scenario,
    bad_member::propose_removal,
    helpers::{all_claim, coordinator, expect, heal, others, settle, split, token, until},
};
use crate::{
    clock::nanos,
    cluster::Cluster,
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
            "undecided-removal",
            "three of five nodes miss the plan that removes them: only they act",
            Cluster::plain(5),
            |world, _| removal(world),
        ),
        Scenario::new(
            "undecided-departure",
            "a node gives up three votes and misses the plan: the others do not rely on it",
            weighted,
            |world, _| departure(world),
        ),
        Scenario::new(
            "undecided-votes-and-a-device",
            "only one node knows that it got most votes: the device does not complete the change",
            Cluster { device_votes: 2, ..Cluster::plain(3) },
            |world, _| with_device(world),
        ),
    ]
}

/// The coordinator crashes with the plan of its next ballot, which does not reach `lacking`.
fn crash_with_plan(world: &mut World, hub: usize, lacking: &[usize]) -> Check {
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

fn removal(world: &mut World) -> Check {
    settle(world)?;
    world.configurations_change = true;
    world.hosts.iter_mut().for_each(|host| host.observed = false);
    let hub = coordinator(world);
    let mut removed = others(world, &[hub]);
    let left = [hub, removed.remove(0)];
    propose_removal(world, &removed, hub)?;
    crash_with_plan(world, hub, &removed)?;
    let paths = split(world, &left);
    world.run_for(token(world) * 8)?;
    world.start(hub);
    // The checkers notice if the two act, too.
    world.run_for(token(world) * 8)?;
    let has_switched = left.iter().all(|&host| world.hosts[host].cluster.config_version == 2);
    expect(world, has_switched, "the two have the configuration that names them alone")?;
    world.mend(&paths);
    world.run_for(token(world) * 8)?;
    expect(world, all_claim(world, &removed), "the three act by the earlier one")
}

fn departure(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let result = world.command(HEAVY, Command::Leave { remove: true });
    expect(world, result.is_ok() && hub != HEAVY, format!("a member leaves: {result:?}"))?;
    crash_with_plan(world, hub, &[HEAVY])?;
    world.crash(HEAVY);
    split(world, &[hub, HEAVY]);
    world.start(hub);
    world.start(HEAVY);
    // The checkers notice if the other three act, too.
    world.run_for(token(world) * 8)?;
    expect(world, all_claim(world, &[hub, HEAVY]), "four of seven votes are a quorum")?;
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
