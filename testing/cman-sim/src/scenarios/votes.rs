//! Scenarios in which votes or expected votes change while the cluster runs, and one with a quorum
//! device.
//!
//! Votes change in a *ballot*, which is a view change. A node that leaves *with remove* gives up
//! its votes. The danger is that some nodes miss a change, and are a majority by the old votes
//! while others are one by the new votes.
//!
//! A node *acts* while it has quorum and an unexpired lease. Throughout each run, the simulator's
//! checkers verify that no two partitions have quorum at the same time. `settle` forms the cluster.
//! `heal` ends all faults, starts all nodes, and waits until they are in one view again.

use cman_node::Command;
use cman_types::{Prng, VoteChange};
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        all_have_quorum, coordinator, expect, heal, leave_remove, member, others, settle, split,
        status, token_timeout, until, wait_fully_formed, wait_together,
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
            |world, _| changes_keep_quorum(world),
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

/// The votes of the node on host `of`, as the node on `host` counts them.
fn votes_of(world: &World, host: usize, of: usize) -> Option<u32> {
    let node = world.hosts[of].node;
    status(world, host)?.nodes.iter().find(|status| status.id == node).map(|status| status.votes)
}

/// Requests a change of votes on a host. Fails if the request is rejected at once.
fn change_votes(world: &mut World, by: usize, change: VoteChange) -> Check {
    let result = world.command(by, Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("{change:?} is accepted: {result:?}"))
}

/// Requests on host `by` that the node on host `to` gets `votes` votes.
fn set_votes(world: &mut World, by: usize, to: usize, votes: u32) -> Check {
    let node = world.hosts[to].node;
    change_votes(world, by, VoteChange::Votes { node, votes })
}

/// Two of five nodes get quorum when an administrator lowers the expected votes.
fn expected_lowered(world: &mut World) -> Check {
    settle(world)?;
    let survivors = [0, 1];
    world.crash_together(&[2, 3, 4]);
    let within = token_timeout(world) * 3;
    wait_together(world, within, &survivors)?;
    let claims_quorum = survivors.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !claims_quorum, "two of five do not act")?;

    change_votes(world, 0, VoteChange::Expected { votes: 2 })?;
    until(world, within, "two nodes have quorum", |world| all_have_quorum(world, &survivors))?;
    let shown = survivors.map(|host| status(world, host).map(|status| status.expected_votes));
    expect(world, shown == [Some(2); 2], format!("two are expected: {shown:?}"))?;

    // The nodes that were down must learn of the change when they return.
    heal(world)?;
    let all = [0, 1, 2, 3, 4];
    until(world, within, "all act", |world| all_have_quorum(world, &all))?;
    let shown = all.map(|host| status(world, host).map(|status| status.expected_votes));
    expect(world, shown == [Some(2); 5], format!("two are expected by all: {shown:?}"))
}

/// The majority changes the votes of one of its nodes shortly before or after a partition ends. All
/// nodes must end up with the new votes.
fn votes_while_healing(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    // The majority consists of hosts 2 to 4, and the votes of host 2 change.
    let changed = 2;
    for round in 0..16u32 {
        let paths = split(world, &[0, 1]);
        let within = token_timeout(world) * 4;
        wait_together(world, within, &[2, 3, 4])?;
        until(world, within, "three of five act", |world| all_have_quorum(world, &[2, 3, 4]))?;
        world.run_for(token_timeout(world))?;

        let votes = 1 + round % 3;
        // The request is made on any host of the majority.
        let by = 2 + usize::try_from(prng.below(3)).unwrap_or(0);
        let percent = u32::try_from(prng.below(60)).unwrap_or(0);
        let gap = token_timeout(world) * percent / 100;
        if prng.below(2) == 0 {
            set_votes(world, by, changed, votes)?;
            world.run_for(gap)?;
            world.repair(&paths);
        } else {
            world.repair(&paths);
            world.run_for(gap)?;
            set_votes(world, by, changed, votes)?;
        }

        let bound = token_timeout(world) * 40;
        wait_fully_formed(world, bound)?;
        let agreed =
            |world: &World| (0..5).all(|host| votes_of(world, host, changed) == Some(votes));
        until(world, within, "all count in the new way", agreed)?;
    }

    heal(world)
}

/// The coordinator crashes at a late step of the ballot that changes votes. In the end all nodes
/// must agree on how many votes quorum needs.
fn votes_and_death(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    for round in 0..16 {
        heal(world)?;
        world.run_for(token_timeout(world))?;

        // The coordinator crashes at the first confirmation of its plan, right after sending that
        // plan, or when half of the members have the decision. It restarts after one to five token
        // timeouts.
        let points =
            [TriggerPoint::FirstRecovered, TriggerPoint::Recovers, TriggerPoint::InstallsHalf];
        let back_after =
            Some(token_timeout(world) * (1 + u32::try_from(prng.below(5)).unwrap_or(0)));
        let times = 1;
        world.arm(points[round % points.len()], TriggeredFault::Crash { back_after }, times);
        let by = member(world);
        let coordinator = coordinator(world);
        let votes = 1 + u32::try_from(prng.below(4)).unwrap_or(0);
        let to = if prng.below(2) == 0 { coordinator } else { by };
        set_votes(world, by, to, votes)?;

        // Meanwhile one member is split off for a while.
        let side = [member(world)];
        let paths = split(world, &side);
        world.run_for(token_timeout(world) * 3)?;
        world.repair(&paths);
    }

    heal(world)?;
    world.run_for(token_timeout(world) * 2)?;
    let counted: Vec<_> =
        (0..5).map(|host| status(world, host).map(|status| status.needed)).collect();
    let same = counted.iter().all(|needed| needed.is_some() && *needed == counted[0]);
    expect(world, same, format!("all need the same votes: {counted:?}"))
}

/// Three of five nodes give one of them four votes. The node `deaf` confirms that, but misses the
/// decision. It then meets the two absent nodes, with which it is a majority by the old votes. Only
/// one of the two sides may act.
fn votes_missed(world: &mut World, prng: &mut Prng) -> Check {
    settle(world)?;

    for _ in 0..6 {
        let paths = split(world, &[3, 4]);
        let within = token_timeout(world) * 4;
        let acting = [0, 1, 2];
        wait_together(world, within, &acting)?;
        until(world, within, "three of five act", |world| all_have_quorum(world, &acting))?;
        world.run_for(token_timeout(world))?;

        let coordinator = coordinator(world);
        let rest: Vec<usize> = acting.into_iter().filter(|&host| host != coordinator).collect();
        let (heavy, deaf) =
            if prng.below(2) == 0 { (rest[0], rest[1]) } else { (rest[1], rest[0]) };

        // In the stage `Recover` the coordinator has sent its plan, and collects confirmations. So
        // `deaf` gets the plan, but nothing after it.
        set_votes(world, coordinator, heavy, 4)?;
        wait_stage(world, within, &[coordinator], ProposalStage::Recover)?;
        world.cut(&[(coordinator, deaf), (heavy, deaf)]);
        let counts =
            |world: &World| votes_of(world, coordinator, heavy).is_some_and(|votes| votes > 1);
        wait_for_moment(world, within, "the new votes count", counts)?;

        // The split moves, so that `deaf` is on the side of the two absent nodes.
        world.repair(&paths);
        split(world, &[coordinator, heavy]);
        world.run_for(token_timeout(world) * 8)?;

        heal(world)?;
        set_votes(world, coordinator, heavy, 1)?;
        let same = |world: &World| (0..5).all(|host| votes_of(world, host, heavy) == Some(1));
        until(world, within, "one vote each again", same)?;
    }
    Ok(())
}

/// The coordinator gives itself five of nine votes, and the others miss the decision. They are a
/// majority by the old votes, and the coordinator is one by the new votes. Only one side may act
///
fn heavy_node_alone(world: &mut World) -> Check {
    settle(world)?;

    for _ in 0..4 {
        let heavy = coordinator(world);
        let to_others: Vec<(usize, usize)> =
            others(world, &[heavy]).into_iter().map(|host| (heavy, host)).collect();
        let within = token_timeout(world) * 4;

        // The paths to the others are cut while the coordinator collects their confirmations.
        set_votes(world, heavy, heavy, 5)?;
        wait_stage(world, within, &[heavy], ProposalStage::Recover)?;
        let counts = |world: &World| votes_of(world, heavy, heavy) == Some(5);
        world.cut(&to_others);
        wait_for_moment(world, within, "the new votes count", counts)?;
        split(world, &[heavy]);
        world.run_for(within * 2)?;

        heal(world)?;
        set_votes(world, heavy, heavy, 1)?;
        let same = |world: &World| (0..5).all(|host| votes_of(world, host, heavy) == Some(1));
        until(world, within, "one vote each again", same)?;
    }
    Ok(())
}

/// In a healthy cluster, changes of votes must not interrupt quorum.
fn changes_keep_quorum(world: &mut World) -> Check {
    settle(world)?;
    let by = member(world);
    let changed = 0;

    for votes in [2, 1, 3] {
        set_votes(world, by, changed, votes)?;
        let agreed =
            |world: &World| (0..3).all(|host| votes_of(world, host, changed) == Some(votes));
        let within = token_timeout(world) / 2;
        until(world, within, "all count in the new way", agreed)?;
        world.run_for(token_timeout(world) * 2)?;
    }

    // The nodes now have 3 + 1 + 1 votes.
    change_votes(world, by, VoteChange::Expected { votes: 7 })?;
    world.run_for(token_timeout(world) * 2)?;
    let shown = status(world, 0).map(|status| (status.votes, status.expected_votes, status.needed));
    expect(world, shown == Some((5, 7, 4)), format!("5 votes, 7 expected, 4 needed: {shown:?}"))?;
    let lost = world.lost_quorum.len();
    expect(world, lost == 0, format!("{lost} losses of quorum, none expected"))?;

    // Nor must a crash soon after the changes interrupt it.
    world.crash(2);
    wait_together(world, token_timeout(world) * 2, &[0, 1])?;
    world.run_for(token_timeout(world))?;
    let lost = world.lost_quorum.len();
    expect(world, lost == 0, format!("{lost} losses of quorum at a death, none expected"))
}

/// One node gets five of nine votes. The others must remember that when they restart without it,
/// and so have no quorum.
fn more_votes_remembered(world: &mut World) -> Check {
    settle(world)?;
    let heavy = 0;
    let rest = others(world, &[heavy]);
    set_votes(world, heavy, heavy, 5)?;
    world.run_for(token_timeout(world))?;
    let paths = split(world, &[heavy]);
    let within = token_timeout(world) * 3;
    wait_together(world, within, &[heavy])?;
    until(world, within, "it acts alone", |world| all_have_quorum(world, &[heavy]))?;

    world.crash_together(&rest);

    for &host in &rest {
        world.start(host);
    }

    wait_together(world, within, &rest)?;
    world.run_for(Duration::from_secs(20))?;
    let claims_quorum = rest.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !claims_quorum, "four of five are not enough after a restart")?;

    world.repair(&paths);
    let bound = token_timeout(world) * 40;
    wait_fully_formed(world, bound)?;

    // The votes also survive a restart of all nodes.
    world.crash_together(&[0, 1, 2, 3, 4]);
    heal(world)?;
    let shown = status(world, 1).map(|status| (status.votes, status.expected_votes, status.needed));
    expect(world, shown == Some((9, 9, 5)), format!("node 1 has five of nine votes: {shown:?}"))
}

/// A node that starts alone waits for its partner, until an administrator lowers the expected votes
///
fn lone_starter(world: &mut World) -> Check {
    world.start(0);
    let within = token_timeout(world) * 4;
    wait_together(world, within, &[0])?;
    world.run_for(within)?;
    let claims_quorum = world.hosts[0].claims_quorum(world.now);
    expect(world, !claims_quorum, "it waits for the other")?;
    change_votes(world, 0, VoteChange::Expected { votes: 1 })?;
    until(world, within, "it goes on alone", |world| all_have_quorum(world, &[0]))
}

/// All three nodes leave with remove. The last one keeps its votes, and could be running alone, so
/// the first two must not act without it.
fn all_removed(world: &mut World) -> Check {
    settle(world)?;
    let within = token_timeout(world) * 4;

    for host in 0..3 {
        leave_remove(world, host)?;
        until(world, within, "it has left", |world| !world.hosts[host].is_alive())?;
        world.run_for(token_timeout(world) * 2)?;
    }

    world.start(0);
    world.start(1);
    wait_together(world, within, &[0, 1])?;
    world.run_for(within)?;
    let claims_quorum = all_have_quorum(world, &[0]) || all_have_quorum(world, &[1]);
    expect(world, !claims_quorum, "the third may count without them")?;

    world.start(2);
    let all = [0, 1, 2];
    wait_together(world, within, &all)?;
    until(world, within, "no other node can be running", |world| all_have_quorum(world, &all))?;

    // All three have their votes again, so two of them are a quorum.
    world.crash(2);
    wait_together(world, within, &[0, 1])?;
    until(world, within, "two of three", |world| all_have_quorum(world, &[0, 1]))
}

/// Three nodes give up their votes, and the other two crash. When all five are back, they must have
/// quorum.
fn rest_dead(world: &mut World) -> Check {
    settle(world)?;
    let within = token_timeout(world) * 4;

    for host in [2, 3, 4] {
        leave_remove(world, host)?;
        until(world, within, "it has left", |world| !world.hosts[host].is_alive())?;
        world.run_for(token_timeout(world) * 2)?;
    }

    world.crash_together(&[0, 1]);
    heal(world)?;
    let all = [0, 1, 2, 3, 4];
    until(world, within, "no other node can be running", |world| all_have_quorum(world, &all))
}

/// A quorum device is an extra voter, whose program has to *poll* the daemon regularly to keep the
/// vote valid. Here the scenario takes the place of that program on host 0. The two nodes
/// and the device have one vote each.
fn quorum_device(world: &mut World) -> Check {
    // This switches off the simulator's own programs for the device.
    world.quorum_device = None;
    let within = token_timeout(world) * 4;
    world.start(0);
    world.start(1);
    wait_together(world, within, &[0, 1])?;
    until(world, within, "both act", |world| all_have_quorum(world, &[0, 1]))?;

    let register = Command::DeviceRegister { name: b"disk".to_vec(), votes: 1 };
    let result = world.command(0, register);
    expect(world, result.is_ok(), format!("it is registered: {result:?}"))?;
    // This device votes for the node as such, and names no particular view (`ring`).
    let result = world.command(0, Command::DevicePoll { available: true, ring: None });
    expect(world, result.is_ok(), format!("it is polled: {result:?}"))?;
    world.run_for(token_timeout(world))?;

    // While the polls continue, host 0 keeps quorum without host 1.
    world.lost_quorum.clear();
    world.crash(1);
    wait_together(world, within, &[0])?;

    for _ in 0..8 {
        world.run_for(DEVICE_POLL / 2)?;
        let result = world.command(0, Command::DevicePoll { available: true, ring: None });
        expect(
            world,
            result.is_ok() && all_have_quorum(world, &[0]),
            "one goes on with the device",
        )?;
    }

    let lost = world.lost_quorum.len();
    expect(world, lost == 0, format!("{lost} losses of quorum, none expected"))?;

    // Without polls, the vote expires after two poll periods.
    let within = DEVICE_POLL * 2 + Duration::from_secs(1);
    until(world, within, "the device is not polled and expires", |world| {
        !all_have_quorum(world, &[0])
    })?;
    let status = status(world, 0).map(|status| (status.votes, status.needed));
    expect(world, status == Some((1, 2)), format!("one vote, two needed: {status:?}"))?;

    // The next poll restores the vote, and a negative one ends it at once.
    let result = world.command(0, Command::DevicePoll { available: true, ring: None });
    expect(world, result.is_ok(), format!("it is polled again: {result:?}"))?;
    let within = token_timeout(world) * 2;
    until(world, within, "it counts again", |world| all_have_quorum(world, &[0]))?;
    let result = world.command(0, Command::DevicePoll { available: false, ring: None });
    let acts = world.hosts[0].claims_quorum(world.now);
    expect(world, result.is_ok() && !acts, "it expires at once when its program reports that")
}
