//! Scenarios in which a view ends while its members are still exchanging their process groups.
//!
//! After a join or merge, the members *sync*: they tell each other which client processes are in
//! which groups. Even if the sync is interrupted, no group may ever list a process of an absent
//! node. The simulator checks that throughout the run, and the scenarios check the final lists.
//!
//! The scenarios follow corosync's pull request 828 (July 2026): a node joined and crashed during
//! the synchronisation, and stayed listed in a group. Services that relied on that group froze on
//! all fifteen nodes of that cluster, and all of them were fenced.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{expect, heal, member, others, settle, split, token_timeout, until, wait_together},
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    violation::{Check, Violation},
    world::World,
};

const NODES: usize = 5;

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "stale-members",
            "a node crashes while merging partitions exchange their groups: no stale members",
            Cluster::plain(NODES),
            crash_during_sync,
        ),
        Scenario::new(
            "stale-members-split",
            "partitions separate again while they exchange their groups: no stale members",
            Cluster::plain(NODES),
            split_during_sync,
        ),
        Scenario::new(
            "stale-members-newcomer",
            "a node starts, its clients join at once, and it crashes before it is synchronised",
            Cluster::plain(NODES),
            newcomer_dies,
        ),
    ]
}

/// How many processes a host lists in all groups.
fn listed(world: &World, host: usize) -> usize {
    let running = world.hosts[host].running.as_ref();
    running.map_or(0, |running| running.node.groups().map(|(_, members)| members.len()).sum())
}

fn is_syncing(world: &World, host: usize) -> bool {
    world.hosts[host].running.as_ref().is_some_and(|running| running.node.is_syncing())
}

/// Forms the cluster, and lets all clients join all groups. Returns the number of processes that
/// are then listed, to which each node contributes equally.
fn join_all_groups(world: &mut World) -> Result<usize, Violation> {
    settle(world)?;
    for host in 0..world.hosts.len() {
        world.join_all_groups(host);
    }
    world.run_for(token_timeout(world))?;
    let total = listed(world, 0);
    expect(world, total >= NODES, "clients are in groups")?;
    Ok(total)
}

/// Splits `side` from the other hosts, and reconnects them. Returns at the moment when the sync of
/// the merged view begins.
fn split_and_begin_merge(world: &mut World, side: &[usize]) -> Check {
    let paths = split(world, side);
    wait_together(world, token_timeout(world) * 4, side)?;
    wait_together(world, token_timeout(world) * 4, &others(world, side))?;

    world.repair(&paths);
    let end = world.now + nanos(token_timeout(world) * 10);
    let observer = side.first().copied().unwrap_or(0);
    let begun = world.run_while(end, |world| !is_syncing(world, observer))?;
    expect(world, begun, "sides that meet bring each other up to date")
}

/// Two nodes merge with the other three, and one of the two crashes during the sync.
fn crash_during_sync(world: &mut World, _prng: &mut Prng) -> Check {
    let total = join_all_groups(world)?;
    let per_node = total / NODES;
    let lost = member(world);
    let companion = others(world, &[lost]).first().copied().unwrap_or(0);
    let other_three = others(world, &[lost, companion]);
    split_and_begin_merge(world, &other_three)?;
    world.crash(lost);

    expect_only_survivors_listed(world, per_node)?;
    heal(world)
}

/// One node has crashed. Waits until the others have finished their sync, and list the `per_node`
/// group members of each running node, and no others.
fn expect_only_survivors_listed(world: &mut World, per_node: usize) -> Check {
    let living = world.running_hosts();
    wait_together(world, token_timeout(world) * 4, &living)?;
    let lists_are_correct = move |world: &World| {
        living
            .iter()
            .all(|&host| !is_syncing(world, host) && listed(world, host) == per_node * (NODES - 1))
    };
    until(
        world,
        token_timeout(world) * 2,
        "running nodes list all running nodes",
        lists_are_correct,
    )
}

/// A node starts, and its clients join groups during its first sync. It crashes a little later in
/// each round.
fn newcomer_dies(world: &mut World, _prng: &mut Prng) -> Check {
    let total = join_all_groups(world)?;
    let per_node = total / NODES;
    let lost = member(world);
    let rest = others(world, &[lost]);

    for round in 0..6 {
        world.crash(lost);
        wait_together(world, token_timeout(world) * 4, &rest)?;
        // A node that restarts repeatedly has to wait before it may rejoin. Restarts that are more
        // than two minutes apart avoid that.
        world.run_for(Duration::from_secs(130))?;
        world.start(lost);
        let end = world.now + nanos(token_timeout(world) * 2);
        let begun = world.run_while(end, |world| !is_syncing(world, lost))?;
        expect(world, begun, "the newcomer is brought up to date")?;
        world.join_all_groups(lost);
        world.run_for(Duration::from_micros(100 * round))?;
    }

    world.crash(lost);
    expect_only_survivors_listed(world, per_node)?;
    heal(world)
}

/// Two partitions merge, and are split again during the sync.
fn split_during_sync(world: &mut World, _prng: &mut Prng) -> Check {
    let total = join_all_groups(world)?;
    let per_node = total / NODES;
    let side = [0, 1];
    split_and_begin_merge(world, &side)?;
    let paths = split(world, &side);
    let rest = others(world, &side);

    for (hosts, count) in [(&side[..], side.len()), (&rest[..], rest.len())] {
        wait_together(world, token_timeout(world) * 4, hosts)?;
        let hosts = hosts.to_vec();
        let lists_own_side = move |world: &World| {
            hosts
                .iter()
                .all(|&host| !is_syncing(world, host) && listed(world, host) == per_node * count)
        };
        until(world, token_timeout(world) * 2, "each side lists its own", lists_own_side)?;
    }

    world.repair(&paths);
    world.run_for(Duration::from_secs(1))?;
    heal(world)?;
    world.run_for(token_timeout(world))?;
    let lists_all = (0..world.hosts.len()).all(|host| listed(world, host) == total);
    expect(world, lists_all, "all are listed again")
}
