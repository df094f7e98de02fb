//! Scenarios in which a change of votes reaches only some of the members.
//!
//! Votes change in a *ballot*, which is a view change. Each member stores the new votes when it
//! receives the ballot's *plan*, and the ballot is *decided* when all have confirmed that. Members
//! that have missed the change may still be a quorum by the old votes, while the others are one by
//! the new votes.
//!
//! A node *acts* while it has quorum and an unexpired lease. Throughout each run, the simulator's
//! checkers verify that no two partitions have quorum at the same time. Several scenarios rely on
//! that check alone. `settle` forms the cluster. `heal` ends all faults, starts all nodes, and
//! waits until they are in one view again.

use cman_node::Command;
use cman_types::VoteChange;

use super::{
    Scenario,
    helpers::{
        all_have_quorum, all_hosts, coordinator, deputy, expect, heal, kill, leave_remove,
        lose_frames, member, others, paths_from, settle, split, stop_losing_frames, token_timeout,
        until, wait_together,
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

/// In the weighted cluster of five, the host of the "heavy" node, which has three of seven votes.
const HEAVY: usize = 4;

/// With so many votes, one node outvotes two others and a quorum device that has two votes.
const MAJORITY_BESIDE_DEVICE: u32 = 6;

pub(super) fn all() -> Vec<Scenario> {
    let mut weighted = Cluster::plain(5);
    let (_, votes) = &mut weighted.votes[HEAVY];
    *votes = 3;

    // Here host 0 has three of six votes.
    let mut heavy_first = Cluster::plain(4).votes;
    let (_, votes) = &mut heavy_first[0];
    *votes = 3;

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

/// Two nodes give up their votes, so that the heavy node alone has three of the five that are left.
/// When the two return, the heavy node's disk hangs, so the disk still says that five votes are
/// expected. The heavy node then restarts in isolation, where it is a majority by that count. The
/// others must not act beside it.
fn not_stored(world: &mut World) -> Check {
    settle(world)?;
    let gone = [0, 1];
    let token = token_timeout(world);

    for host in gone {
        leave_remove(world, host)?;
        world.run_for(token * 3)?;
    }

    world.impair_disk_for(token * 30, HEAVY, DiskMode::Hangs);

    for host in gone {
        world.start(host);
    }

    world.run_for(token * 6)?;
    let has_quorum = all_have_quorum(world, &all_hosts(world));
    expect(world, has_quorum, "all have quorum, though a disk hangs")?;

    split(world, &[HEAVY]);
    world.crash(HEAVY);
    world.start(HEAVY);
    world.run_for(token * 6)?;
    heal(world)
}

/// Waits until `proposer` begins a ballot, and crashes it right after it has sent the plan. The
/// plan does not reach the hosts in `lacking`.
pub(super) fn crash_and_withhold_plan(
    world: &mut World,
    proposer: usize,
    lacking: &[usize],
) -> Check {
    let before = world.hosts[proposer].proposing;
    let end = world.now + nanos(token_timeout(world) * 2);
    let times = 1;
    world.arm(TriggerPoint::Recovers, TriggeredFault::Crash { back_after: None }, times);
    world.run_while(end, |world| world.hosts[proposer].proposing == before)?;

    let paths: Vec<_> = lacking.iter().map(|&host| (proposer, host)).collect();
    world.cut(&paths);
    until(world, token_timeout(world), "the coordinator crashes", |world| {
        !world.hosts[proposer].is_alive()
    })?;
    world.repair(&paths);
    Ok(())
}

/// The heavy node asks to give up its votes, but misses the plan. It restarts together with the
/// coordinator, and the two are a quorum by the old votes. The other three have stored the change,
/// but must not rely on it.
fn departure(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let result = world.command(HEAVY, Command::Leave { remove: true });
    expect(world, result.is_ok() && coordinator != HEAVY, format!("a member leaves: {result:?}"))?;
    crash_and_withhold_plan(world, coordinator, &[HEAVY])?;

    world.crash(HEAVY);
    split(world, &[coordinator, HEAVY]);
    world.start(coordinator);
    world.start(HEAVY);

    world.run_for(token_timeout(world) * 8)?;
    expect(
        world,
        all_have_quorum(world, &[coordinator, HEAVY]),
        "four of seven votes are a quorum",
    )?;
    heal(world)
}

/// The heavy node supports the quorum of host 0, restarts on the other side of a partition, and
/// gives up its votes there. That makes the three waiting nodes a quorum, but they must not act
/// before the lease of host 0 has ended.
fn departure_after_a_restart(world: &mut World) -> Check {
    settle(world)?;
    let within = token_timeout(world) * 4;
    let waiting = [1, 2, 3];
    let paths = split(world, &waiting);
    wait_together(world, within, &waiting)?;
    wait_together(world, within, &[0, HEAVY])?;
    world.run_for(within)?;

    world.crash(HEAVY);
    world.repair(&paths);
    split(world, &[0]);
    world.start(HEAVY);
    wait_together(world, within, &[1, 2, 3, HEAVY])?;

    leave_remove(world, HEAVY)?;

    until(world, within, "three of four votes are a quorum", |world| {
        all_have_quorum(world, &waiting)
    })?;
    heal(world)
}

/// The coordinator gives itself a majority of the votes, but only it learns of the plan. The quorum
/// device, an external voter that picks one partition at a time, votes for the coordinator first,
/// and later for the other two. The device's vote must not complete the change, or the coordinator
/// would go on acting without the device.
fn with_device(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let rest = others(world, &[coordinator]);
    give_votes(world, coordinator, MAJORITY_BESIDE_DEVICE)?;

    // The proposal has left already, and the answers still arrive, but the plan does not get out.
    world.cut(&paths_from(world, coordinator));
    world.run_for(token_timeout(world) / 10)?;
    split(world, &[coordinator]);

    let within = token_timeout(world) * 40;
    world.run_for(token_timeout(world) * 4)?;
    until(world, within, "the device votes for the one", |world| {
        all_have_quorum(world, &[coordinator])
    })?;

    until(world, within, "the device votes for the two", |world| all_have_quorum(world, &rest))?;
    heal(world)
}

/// As in [`with_device`], but the ballot is decided. The other two cannot store the change, and
/// forget it when they restart, so it must not count as complete.
fn not_stored_with_device(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let token = token_timeout(world);
    let rest = others(world, &[coordinator]);

    for &host in &rest {
        world.impair_disk_for(token * 8, host, DiskMode::Fails);
    }

    give_votes(world, coordinator, MAJORITY_BESIDE_DEVICE)?;
    world.run_for(token * 2)?;

    split(world, &[coordinator]);
    world.crash_together(&rest);
    world.run_for(token * 4)?;

    for &host in &rest {
        world.start(host);
    }

    until(world, token * 80, "the device votes for the two", |world| {
        all_have_quorum(world, &rest)
    })?;
    heal(world)
}

fn change_votes(world: &mut World, host: usize, change: VoteChange) -> Check {
    let result = world.command(host, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))
}

/// Requests on `host` that its own node gets this number of votes.
fn give_votes(world: &mut World, host: usize, votes: u32) -> Check {
    change_votes(world, host, VoteChange::Votes { node: world.hosts[host].node, votes })
}

/// Lets `coordinator` give itself `votes`, which only it stores because the plan is lost. Then cuts
/// it off, and returns the paths that were cut.
fn store_votes_alone(
    world: &mut World,
    coordinator: usize,
    votes: u32,
) -> Result<Paths, Violation> {
    lose_frames(world, "RecoveryPlan", None);
    give_votes(world, coordinator, votes)?;
    world.run_for(token_timeout(world) / 10)?;
    let paths = split(world, &[coordinator]);
    stop_losing_frames(world);
    Ok(paths)
}

/// Two coordinators in turn store a change of votes that nobody else learns of: the first gives
/// itself ten votes, and the second two. The first one returns, and its change is completed. The
/// second change is newer, but must not give the others a quorum when the first node is cut off
/// again.
fn two_changes(world: &mut World) -> Check {
    settle(world)?;
    let first_coordinator = coordinator(world);
    let long = token_timeout(world) * 10;
    let first_votes = 10;
    let paths_of_first = store_votes_alone(world, first_coordinator, first_votes)?;
    wait_together(world, long, &others(world, &[first_coordinator]))?;
    world.run_for(long)?;

    let second_coordinator = coordinator(world);
    let second_votes = 2;
    let paths_of_second = store_votes_alone(world, second_coordinator, second_votes)?;

    // The first coordinator returns, and the members adopt its ten votes.
    world.repair(&paths_of_first);
    wait_together(world, long, &others(world, &[second_coordinator]))?;
    world.run_for(long)?;

    // The second coordinator returns in place of the first one.
    split(world, &[first_coordinator]);
    world.repair(&paths_of_second);
    wait_together(world, long, &others(world, &[first_coordinator]))?;

    world.run_for(long)?;
    expect(
        world,
        all_have_quorum(world, &[first_coordinator]),
        "ten of fourteen votes are a quorum",
    )?;
    heal(world)
}

/// A coordinator with quorum is asked to lower the expected votes, and stalls before its proposal
/// gets out. It has lost quorum when it wakes. Without quorum, such a request would be a
/// declaration that the absent nodes are off, so it must now be dropped.
fn late_expected_votes(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let long = token_timeout(world) * 10;
    let rest = others(world, &[coordinator]);

    // Two nodes are split off and evicted, so the coordinator keeps three of five votes.
    let away = &rest[2..];
    let future_heavy = away[0];
    let paths = split(world, away);
    wait_together(world, long, &others(world, away))?;
    world.run_for(long)?;

    lose_frames(world, "Propose", None);
    change_votes(world, coordinator, VoteChange::Expected { votes: 4 })?;
    world.stall(coordinator, long * 4);
    world.run_for(token_timeout(world) / 10)?;
    stop_losing_frames(world);

    // During the stall, the others give ten votes to a node that the coordinator has evicted.
    world.repair(&paths);
    wait_together(world, long, &rest)?;
    world.run_for(long / 2)?;
    give_votes(world, future_heavy, 10)?;
    world.run_for(long / 2)?;

    // The same two nodes are split off again, and now have eleven votes. The coordinator wakes on
    // the other side, with the members that it had before its stall.
    split(world, away);

    world.run_for(long * 4)?;
    expect(world, all_have_quorum(world, away), "eleven of fourteen votes are a quorum")?;
    heal(world)
}

/// The coordinator has half of the votes, and gives them up. One member, `holder`, is evicted right
/// afterwards, while it still has a lease under the old votes. The remaining two are a quorum by
/// the new votes, but must wait for that lease to end.
fn lease_by_the_earlier_count(world: &mut World) -> Check {
    // The node with three votes starts first, so that it becomes the coordinator.
    let heavy = 0;
    world.start(heavy);
    wait_together(world, token_timeout(world) * 4, &[heavy])?;
    settle(world)?;

    // Only `holder` keeps getting its lease renewed, so that lease ends later than all others.
    let deputy = deputy(world);
    let holder = member(world);
    let staying = others(world, &[heavy, holder]);

    for &host in &staying {
        lose_frames(world, "Heartbeat", Some((heavy, host)));
    }

    world.run_for(token_timeout(world) / 5)?;

    // The deputy replaces the coordinator. `holder` does not learn of that view, and an
    // administrator evicts it at once.
    lose_frames(world, "Install", Some((deputy, holder)));
    lose_frames(world, "Heartbeat", Some((deputy, holder)));
    leave_remove(world, heavy)?;
    world.run_for(token_timeout(world) / 200)?;
    split(world, &[holder]);
    kill(world, deputy, holder)?;
    wait_together(world, token_timeout(world) * 2, &staying)?;
    stop_losing_frames(world);
    heal(world)
}
