//! The plan of a ballot that changes votes reaches only some of its members. The
//! others never stored the change, so they may still be a quorum by the earlier count.

use cman_node::Command;
use cman_types::VoteChange;

use super::{
    Scenario,
    helpers::{
        all_claim, coordinator, deputy, expect, heal, kill, leave_remove, lose_frames, member,
        others, settle, split, token, until, wait_together,
    },
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    disk::DiskMode,
    quorum_device::PERIOD,
    triggers::{TriggerPoint, TriggeredFault},
    violation::{Check, Violation},
    world::{World, action::Paths},
};

/// The host whose node has three of seven votes.
const HEAVY: usize = 4;

pub(super) fn all() -> Vec<Scenario> {
    let mut weighted = Cluster::plain(5);
    weighted.votes[HEAVY].1 = 3;
    let mut heavy_first = Cluster::plain(4).votes;
    heavy_first[0].1 = 3;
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
        Scenario::new(
            "unstored-votes-and-a-device",
            "only one node stores that it got most votes: the device does not complete the change",
            Cluster { device_votes: 2, device_poll: PERIOD, ..Cluster::plain(3) },
            |world, _| not_stored_with_device(world),
        ),
        Scenario::new(
            "undecided-twice",
            "two changes reach one node each, and the first is completed later: it prevails",
            Cluster::plain(5),
            |world, _| two_changes(world),
        ),
        Scenario::new(
            "undecided-expected-votes",
            "a coordinator with quorum sets expected votes, and stalls: it declares nothing",
            Cluster::plain(5),
            |world, _| late_expected_votes(world),
        ),
        Scenario::new(
            "remove-and-kill",
            "a node gives up half of the votes, and a member with its lease is left out at once",
            Cluster { votes: heavy_first, ..Cluster::plain(4) },
            |world, _| lease_by_the_earlier_count(world),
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
    give_votes(world, hub, 6)?;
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

/// The ballot is decided, and the others forget it with their restart.
fn not_stored_with_device(world: &mut World) -> Check {
    settle(world)?;
    let (hub, span) = (coordinator(world), token(world));
    let rest = others(world, &[hub]);
    rest.iter().for_each(|&host| world.trouble_disk(span * 8, host, DiskMode::Fails));
    give_votes(world, hub, 6)?;
    world.run_for(span * 2)?;
    split(world, &[hub]);
    world.crash_together(&rest);
    world.run_for(span * 4)?;
    rest.iter().for_each(|&host| world.start(host));
    // The checkers notice if the one still acts then.
    until(world, span * 80, "the device votes for the two", |world| all_claim(world, &rest))?;
    heal(world)
}

fn change_votes(world: &mut World, host: usize, change: VoteChange) -> Check {
    let result = world.command(host, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))
}

fn give_votes(world: &mut World, host: usize, votes: u32) -> Check {
    change_votes(world, host, VoteChange::Votes { node: world.hosts[host].node, votes })
}

/// The coordinator alone stores that it has so many votes, and is cut off. Returns the cut paths.
fn store_votes_alone(world: &mut World, hub: usize, votes: u32) -> Result<Paths, Violation> {
    lose_frames(world, "RecoveryPlan", None);
    give_votes(world, hub, votes)?;
    world.run_for(token(world) / 10)?;
    let paths = split(world, &[hub]);
    world.script = None;
    Ok(paths)
}

///
fn two_changes(world: &mut World) -> Check {
    settle(world)?;
    let (first, span) = (coordinator(world), token(world) * 10);
    let paths_of_first = store_votes_alone(world, first, 10)?;
    wait_together(world, span, &others(world, &[first]))?;
    world.run_for(span)?;
    let second = coordinator(world);
    let paths_of_second = store_votes_alone(world, second, 2)?;
    world.mend(&paths_of_first);
    wait_together(world, span, &others(world, &[second]))?;
    world.run_for(span)?;
    split(world, &[first]);
    world.mend(&paths_of_second);
    wait_together(world, span, &others(world, &[first]))?;
    // The checkers notice if the four act, too.
    world.run_for(span)?;
    expect(world, all_claim(world, &[first]), "ten of fourteen votes are a quorum")?;
    heal(world)
}

///
fn late_expected_votes(world: &mut World) -> Check {
    settle(world)?;
    let (first, span) = (coordinator(world), token(world) * 10);
    let rest = others(world, &[first]);
    let (away, heavy) = (&rest[2..], rest[2]);
    let paths = split(world, away);
    wait_together(world, span, &others(world, away))?;
    world.run_for(span)?;
    lose_frames(world, "Propose", None);
    change_votes(world, first, VoteChange::Expected { votes: 4 })?;
    world.stall(first, span * 4);
    world.run_for(token(world) / 10)?;
    world.script = None;
    world.mend(&paths);
    wait_together(world, span, &rest)?;
    world.run_for(span / 2)?;
    give_votes(world, heavy, 10)?;
    world.run_for(span / 2)?;
    split(world, away);
    // The checkers notice if the first node and its members act when it wakes.
    world.run_for(span * 4)?;
    expect(world, all_claim(world, away), "eleven of fourteen votes are a quorum")?;
    heal(world)
}

/// The heavy coordinator and one member are a quorum, and so are the other two without it.
fn lease_by_the_earlier_count(world: &mut World) -> Check {
    let heavy = 0;
    world.start(heavy);
    wait_together(world, token(world) * 4, &[heavy])?;
    settle(world)?;
    let (second, holder) = (deputy(world), member(world));
    let staying = others(world, &[heavy, holder]);
    staying.iter().for_each(|&host| lose_frames(world, "Heartbeat", Some((heavy, host))));
    world.run_for(token(world) / 5)?;
    lose_frames(world, "Install", Some((second, holder)));
    lose_frames(world, "Heartbeat", Some((second, holder)));
    leave_remove(world, heavy)?;
    world.run_for(token(world) / 200)?;
    split(world, &[holder]);
    kill(world, second, holder)?;
    wait_together(world, token(world) * 2, &staying)?;
    world.script = None;
    heal(world)
}
