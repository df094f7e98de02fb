//! Votes that are changed while the cluster runs, and quorum devices.

use cman_node::Command;
use cman_types::{Prng, VoteChange};
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        all_claim, coordinator, expect, heal, leave_remove, member, others, settle, split, status,
        token, until, wait_together, wait_whole,
    },
    message_helpers::{wait_for_moment, wait_stage},
};
use crate::{
    cluster::{Cluster, DEVICE_POLL},
    host::ProposalStage,
    triggers::{TriggerPoint, TriggeredFault},
    violation::Check,
    world::World,
};

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "expected-lowered",
            "two of five are left, and an administrator declares the others down",
            Cluster::plain(5),
            |world, _| expected_lowered(world),
        ),
        Scenario::new(
            "votes-changed-while-healing",
            "one side of a partition changes votes at the moment when both meet again",
            Cluster::plain(5),
            votes_while_healing,
        ),
        Scenario::new(
            "votes-changed-as-the-coordinator-dies",
            "the coordinator crashes during the ballot that changes votes",
            Cluster::plain(5),
            votes_and_death,
        ),
        Scenario::new(
            "votes-changed-and-missed",
            "a member misses that a node has many more votes, and finds a majority of the old ones",
            Cluster::plain(5),
            votes_missed,
        ),
        Scenario::new(
            "heavy-node-alone",
            "the coordinator gets most votes, and the others miss that: only one side acts",
            Cluster::plain(5),
            |world, _| heavy_node_alone(world),
        ),
        Scenario::new(
            "votes-changed-in-quiet",
            "votes and expected votes change, and no node loses quorum for a moment",
            Cluster::plain(3),
            |world, _| votes_in_quiet(world),
        ),
        Scenario::new(
            "more-votes-are-not-forgotten",
            "a node was given most votes; the others restart without it and wait",
            Cluster::plain(5),
            |world, _| more_votes_remembered(world),
        ),
        Scenario::new(
            "expected-by-a-lone-starter",
            "one of two nodes is gone for good; the other starts and is set to continue alone",
            Cluster { two_node: true, wait_for_all: true, ..Cluster::plain(2) },
            |world, _| lone_starter(world),
        ),
        Scenario::new(
            "votes-of-all-given-up",
            "all nodes leave with `remove`, and all come back",
            Cluster::plain(3),
            |world, _| all_removed(world),
        ),
        Scenario::new(
            "votes-given-up-and-the-rest-dead",
            "three of five leave with `remove`, the others die, and all come back",
            Cluster::plain(5),
            |world, _| rest_dead(world),
        ),
        Scenario::new(
            "quorum-device",
            "a quorum device keeps one of two nodes quorate until it is polled no more",
            Cluster { device_votes: 1, ..Cluster::plain(2) },
            |world, _| quorum_device(world),
        ),
    ]
}

fn votes_of(world: &World, host: usize, of: usize) -> Option<u32> {
    let node = world.hosts[of].node;
    status(world, host)?.nodes.iter().find(|status| status.id == node).map(|status| status.votes)
}

/// Requests a change of votes on a host. Fails if the request is rejected at once.
fn change_votes(world: &mut World, by: usize, change: VoteChange) -> Check {
    let result = world.command(by, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("{change:?} is accepted: {result:?}"))
}

fn give(world: &mut World, by: usize, to: usize, votes: u32) -> Check {
    let node = world.hosts[to].node;
    change_votes(world, by, VoteChange::Votes { node, votes })
}

///
fn expected_lowered(world: &mut World) -> Check {
    settle(world)?;
    let left = [0, 1];
    world.crash_together(&[2, 3, 4]);
    let within = token(world) * 3;
    wait_together(world, within, &left)?;
    let claims_quorum = left.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !claims_quorum, "two of five do not act")?;
    change_votes(world, 0, VoteChange::Expected { votes: 2 })?;
    until(world, within, "two nodes have quorum", |world| all_claim(world, &left))?;
    let shown = left.map(|host| status(world, host).map(|status| status.expected_votes));
    expect(world, shown == [Some(2); 2], format!("two are expected: {shown:?}"))?;
    // Also with members that restarted and did not receive the change.
    heal(world)?;
    let all = [0, 1, 2, 3, 4];
    until(world, within, "all act", |world| all_claim(world, &all))?;
    let shown = all.map(|host| status(world, host).map(|status| status.expected_votes));
    expect(world, shown == [Some(2); 5], format!("two are expected by all: {shown:?}"))
}

///
fn votes_while_healing(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    for round in 0..16u32 {
        let paths = split(world, &[0, 1]);
        let within = token(world) * 4;
        wait_together(world, within, &[2, 3, 4])?;
        until(world, within, "three of five act", |world| all_claim(world, &[2, 3, 4]))?;
        let span = token(world);
        world.run_for(span)?;
        let (votes, by) = (1 + round % 3, 2 + usize::try_from(prng.below(3)).unwrap_or(0));
        let hundredths = u32::try_from(prng.below(60)).unwrap_or(0);
        let first = token(world) * hundredths / 100;
        if prng.below(2) == 0 {
            give(world, by, 2, votes)?;
            world.run_for(first)?;
            world.mend(&paths);
        } else {
            world.mend(&paths);
            world.run_for(first)?;
            give(world, by, 2, votes)?;
        }
        let bound = token(world) * 40;
        wait_whole(world, bound)?;
        let agreed = |world: &World| (0..5).all(|host| votes_of(world, host, 2) == Some(votes));
        until(world, within, "all count in the new way", agreed)?;
    }
    heal(world)
}

///
fn votes_and_death(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    for round in 0..16 {
        heal(world)?;
        let span = token(world);
        world.run_for(span)?;
        let points =
            [TriggerPoint::FirstRecovered, TriggerPoint::Recovers, TriggerPoint::InstallsHalf];
        let back_after = Some(token(world) * (1 + u32::try_from(prng.below(5)).unwrap_or(0)));
        world.arm(points[round % points.len()], TriggeredFault::Crash { back_after }, 1);
        let (by, to) = (member(world), coordinator(world));
        let votes = 1 + u32::try_from(prng.below(4)).unwrap_or(0);
        give(world, by, if prng.below(2) == 0 { to } else { by }, votes)?;
        // Members with the new vote rules and members with the old ones are never in separate
        // partitions.
        let side = [member(world)];
        let paths = split(world, &side);
        let span = token(world) * 3;
        world.run_for(span)?;
        world.mend(&paths);
    }
    heal(world)?;
    let span = token(world) * 2;
    world.run_for(span)?;
    let counted: Vec<_> = (0..5).map(|host| status(world, host).map(|s| s.needed)).collect();
    let same = counted.iter().all(|needed| needed.is_some() && *needed == counted[0]);
    expect(world, same, format!("all need the same votes: {counted:?}"))
}

/// Three of five nodes give one of them most votes. One has confirmed that, but does not
/// receive the decision. It meets the other two, and the three are a majority by the old votes.
fn votes_missed(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;
    for _ in 0..6 {
        let paths = split(world, &[3, 4]);
        let within = token(world) * 4;
        let acting = [0, 1, 2];
        wait_together(world, within, &acting)?;
        until(world, within, "three of five act", |world| all_claim(world, &acting))?;
        let span = token(world);
        world.run_for(span)?;
        let first = coordinator(world);
        let rest: Vec<usize> = acting.into_iter().filter(|&host| host != first).collect();
        let (to, deaf) = if prng.below(2) == 0 { (rest[0], rest[1]) } else { (rest[1], rest[0]) };
        give(world, first, to, 4)?;
        wait_stage(world, within, &[first], ProposalStage::Recover)?;
        world.cut(&[(first, deaf), (to, deaf)]);
        let counts = |world: &World| votes_of(world, first, to).is_some_and(|votes| votes > 1);
        wait_for_moment(world, within, "the new votes count", counts)?;
        world.mend(&paths);
        split(world, &[first, to]);
        let span = token(world) * 8;
        world.run_for(span)?;
        heal(world)?;
        give(world, first, to, 1)?;
        let same = |world: &World| (0..5).all(|host| votes_of(world, host, to) == Some(1));
        until(world, within, "one vote each again", same)?;
    }
    Ok(())
}

/// The others are a majority by the earlier count.
fn heavy_node_alone(world: &mut World) -> Check {
    settle(world)?;
    for _ in 0..4 {
        let heavy = coordinator(world);
        let to_others: Vec<(usize, usize)> =
            others(world, &[heavy]).into_iter().map(|host| (heavy, host)).collect();
        let within = token(world) * 4;
        give(world, heavy, heavy, 5)?;
        wait_stage(world, within, &[heavy], ProposalStage::Recover)?;
        let counts = |world: &World| votes_of(world, heavy, heavy) == Some(5);
        world.cut(&to_others);
        wait_for_moment(world, within, "the new votes count", counts)?;
        split(world, &[heavy]);
        world.run_for(within * 2)?;
        heal(world)?;
        give(world, heavy, heavy, 1)?;
        let same = |world: &World| (0..5).all(|host| votes_of(world, host, heavy) == Some(1));
        until(world, within, "one vote each again", same)?;
    }
    Ok(())
}

///
fn votes_in_quiet(world: &mut World) -> Check {
    settle(world)?;
    let by = member(world);
    for votes in [2, 1, 3] {
        give(world, by, 0, votes)?;
        let agreed = |world: &World| (0..3).all(|host| votes_of(world, host, 0) == Some(votes));
        let within = token(world) / 2;
        until(world, within, "all count in the new way", agreed)?;
        let span = token(world) * 2;
        world.run_for(span)?;
    }
    change_votes(world, by, VoteChange::Expected { votes: 7 })?;
    let span = token(world) * 2;
    world.run_for(span)?;
    let shown = status(world, 0).map(|status| (status.votes, status.expected_votes, status.needed));
    expect(world, shown == Some((5, 7, 4)), format!("5 votes, 7 expected, 4 needed: {shown:?}"))?;
    let lost = world.lost_quorum.len();
    expect(world, lost == 0, format!("{lost} losses of quorum, none expected"))?;
    // A death a token later interrupts nothing either.
    world.crash(2);
    wait_together(world, token(world) * 2, &[0, 1])?;
    let span = token(world);
    world.run_for(span)?;
    let lost = world.lost_quorum.len();
    expect(world, lost == 0, format!("{lost} losses of quorum at a death, none expected"))
}

///
fn more_votes_remembered(world: &mut World) -> Check {
    settle(world)?;
    let rest = others(world, &[0]);
    give(world, 0, 0, 5)?;
    let span = token(world);
    world.run_for(span)?;
    let paths = split(world, &[0]);
    let within = token(world) * 3;
    wait_together(world, within, &[0])?;
    until(world, within, "it acts alone", |world| all_claim(world, &[0]))?;
    world.crash_together(&rest);
    rest.iter().for_each(|&host| world.start(host));
    wait_together(world, within, &rest)?;
    world.run_for(Duration::from_secs(20))?;
    let claims_quorum = rest.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !claims_quorum, "four of five are not enough after a restart")?;
    world.mend(&paths);
    let bound = token(world) * 40;
    wait_whole(world, bound)?;
    // Nor do all of them forget it.
    world.crash_together(&[0, 1, 2, 3, 4]);
    heal(world)?;
    let shown = status(world, 1).map(|status| (status.votes, status.expected_votes, status.needed));
    expect(world, shown == Some((9, 9, 5)), format!("node 1 has five of nine votes: {shown:?}"))
}

///
fn lone_starter(world: &mut World) -> Check {
    world.start(0);
    let within = token(world) * 4;
    wait_together(world, within, &[0])?;
    world.run_for(within)?;
    let claims_quorum = world.hosts[0].claims_quorum(world.now);
    expect(world, !claims_quorum, "it waits for the other")?;
    change_votes(world, 0, VoteChange::Expected { votes: 1 })?;
    until(world, within, "it goes on alone", |world| all_claim(world, &[0]))
}

///
fn all_removed(world: &mut World) -> Check {
    settle(world)?;
    let within = token(world) * 4;
    for host in 0..3 {
        leave_remove(world, host)?;
        until(world, within, "it has left", |world| !world.hosts[host].is_alive())?;
        world.run_for(token(world) * 2)?;
    }
    world.start(0);
    world.start(1);
    wait_together(world, within, &[0, 1])?;
    world.run_for(within)?;
    let claims_quorum = all_claim(world, &[0]) || all_claim(world, &[1]);
    expect(world, !claims_quorum, "the third may count without them")?;
    world.start(2);
    let all = [0, 1, 2];
    wait_together(world, within, &all)?;
    until(world, within, "no other node can be running", |world| all_claim(world, &all))?;
    // One of them leaves: the others count as before.
    world.crash(2);
    wait_together(world, within, &[0, 1])?;
    until(world, within, "two of three", |world| all_claim(world, &[0, 1]))
}

///
fn rest_dead(world: &mut World) -> Check {
    settle(world)?;
    let within = token(world) * 4;
    for host in [2, 3, 4] {
        leave_remove(world, host)?;
        until(world, within, "it has left", |world| !world.hosts[host].is_alive())?;
        world.run_for(token(world) * 2)?;
    }
    world.crash_together(&[0, 1]);
    heal(world)?;
    let all = [0, 1, 2, 3, 4];
    until(world, within, "no other node can be running", |world| all_claim(world, &all))
}

/// This device votes for its node, whoever the members are. Three votes are expected.
fn quorum_device(world: &mut World) -> Check {
    world.quorum_device = None;
    let within = token(world) * 4;
    world.start(0);
    world.start(1);
    wait_together(world, within, &[0, 1])?;
    until(world, within, "both act", |world| all_claim(world, &[0, 1]))?;
    let register = Command::DeviceRegister { name: b"disk".to_vec(), votes: 1 };
    let result = world.command(0, register);
    expect(world, result.is_ok(), format!("it is registered: {result:?}"))?;
    let result = world.command(0, Command::DevicePoll { available: true, ring: None });
    expect(world, result.is_ok(), format!("it is polled: {result:?}"))?;
    world.run_for(token(world))?;
    world.lost_quorum.clear();
    world.crash(1);
    wait_together(world, within, &[0])?;
    for _ in 0..8 {
        world.run_for(DEVICE_POLL / 2)?;
        let result = world.command(0, Command::DevicePoll { available: true, ring: None });
        expect(world, result.is_ok() && all_claim(world, &[0]), "one goes on with the device")?;
    }
    let lost = world.lost_quorum.len();
    expect(world, lost == 0, format!("{lost} losses of quorum, none expected"))?;
    let within = DEVICE_POLL * 2 + Duration::from_secs(1);
    until(world, within, "the device is not polled and expires", |world| !all_claim(world, &[0]))?;
    let status = status(world, 0).map(|status| (status.votes, status.needed));
    expect(world, status == Some((1, 2)), format!("one vote, two needed: {status:?}"))?;
    let result = world.command(0, Command::DevicePoll { available: true, ring: None });
    expect(world, result.is_ok(), format!("it is polled again: {result:?}"))?;
    let within = token(world) * 2;
    until(world, within, "it counts again", |world| all_claim(world, &[0]))?;
    let result = world.command(0, Command::DevicePoll { available: false, ring: None });
    let acts = world.hosts[0].claims_quorum(world.now);
    expect(world, result.is_ok() && !acts, "it expires at once when its program reports that")
}
