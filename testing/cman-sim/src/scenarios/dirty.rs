//! Scenarios in which partitions meet again after programs on them have kept state (R-80m).
//!
//! A program marks its node as dirty if it has state, such as locks, that becomes invalid once
//! other nodes continue without it. A node without the mark is clean. Two dirty partitions never
//! merge. The descriptions of the scenarios say "with state" for dirty. A dirty node from another
//! partition is "disallowed": it may not join. It ends when the side with quorum rejects it.
//!
//! A "token" is the token timeout, after which a silent member counts as dead.

use cman_node::Command;
use cman_types::Prng;
use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{
        all_have_quorum, coordinator, expect, hold_frames, is_holding, leave, lose_frames, member,
        nothing_changed, others, settle, split, start_hosts, status, together, token_timeout,
        until, wait_fully_formed, wait_together,
    },
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    triggers::{TriggerPoint, TriggeredFault},
    violation::{Check, Violation},
    world::World,
};

/// The name, the text, the number of nodes, and what happens after they have settled.
type Case = (&'static str, &'static str, usize, PlainSteps);

const CASES: [Case; 12] = [
    (
        "dirty-merge-quorate",
        "a partition with state and quorum meets one with state: only that one stops",
        3,
        merge_quorate,
    ),
    (
        "dirty-merge-even",
        "two halves with state stay apart, until one of them is restarted",
        4,
        merge_even,
    ),
    (
        "dirty-returner",
        "a coordinator with state stalls for ten seconds, and stops as it comes back",
        5,
        returner,
    ),
    (
        "dirty-returner-of-the-clean",
        "a node with state was away from a quorum that has none: it ends as well",
        5,
        returner_of_the_clean,
    ),
    ("dirty-nap", "a node with state stalls for less than the token: it continues", 3, short_stall),
    (
        "dirty-proposer-dies",
        "members with state look for a view because their proposer died: they were together",
        6,
        proposer_dies,
    ),
    (
        "dirty-clean-mix",
        "of a separated partition the dirty node stops, and the clean ones rejoin",
        7,
        clean_mix,
    ),
    (
        "dirty-late-rejection",
        "a rejection arrives when its clean target has joined, and has state: it continues",
        5,
        |world| late_rejection(world, Sender::Stays),
    ),
    (
        "dirty-late-rejection-by-leaver",
        "a rejection arrives when its sender has left, and its target coordinates: all go on",
        5,
        |world| late_rejection(world, Sender::Leaves),
    ),
    ("dirty-clean-halves", "a half with state and a half without become one view", 4, clean_halves),
    (
        "dirty-unreported",
        "the coordinator has no report that one of its members has state: the ballot shows it",
        4,
        unreported,
    ),
    (
        "dirty-long-ago",
        "a member of a view without state once coordinated one with state: the views merge",
        7,
        long_ago,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    let make = |(name, text, nodes, steps): Case| {
        Scenario::new(name, text, Cluster::plain(nodes), move |world: &mut World, _: &mut Prng| {
            settle(world)?;
            steps(world)
        })
    };
    CASES.into_iter().map(make).collect()
}

/// Marks the nodes of these hosts as dirty, and waits until the coordinator has heard of it.
fn mark_dirty(world: &mut World, hosts: &[usize]) -> Check {
    for &host in hosts {
        let result = world.command(host, Command::SetDirty);
        expect(world, result.is_ok(), format!("host {host} is marked: {result:?}"))?;
    }
    world.run_for(token_timeout(world) / 4)
}

/// Waits until the node of this host has ended because it is disallowed.
fn wait_disallowed(world: &mut World, host: usize) -> Check {
    let within = token_timeout(world) * 3;
    until(world, within, &format!("host {host} ends"), |world| {
        !world.hosts[host].is_alive() && world.hosts[host].disallowed
    })
}

/// The ids of the nodes that a host shows as disallowed. The node of host 0 has the id 1.
fn disallowed_nodes(world: &World, host: usize) -> Vec<u32> {
    let Some(status) = status(world, host) else { return Vec::new() };
    let nodes = status.nodes.iter().filter(|node| node.disallowed);
    nodes.map(|node| node.id.get()).collect()
}

/// Cuts `side` off from the rest, and waits until each side has a view of its own. Returns the
/// paths that were cut.
fn separate(world: &mut World, side: &[usize]) -> Result<Vec<(usize, usize)>, Violation> {
    let paths = split(world, side);
    let within = token_timeout(world) * 6;
    wait_together(world, within, side)?;
    let others = others(world, side);
    wait_together(world, within, &others)?;

    world.run_for(token_timeout(world) * 2)?;
    world.installed.clear();
    world.lost_quorum.clear();
    Ok(paths)
}

fn merge_quorate(world: &mut World) -> Check {
    let away = coordinator(world);
    let rest = others(world, &[away]);
    mark_dirty(world, &[0, 1, 2])?;
    let paths = separate(world, &[away])?;

    world.repair(&paths);
    wait_disallowed(world, away)?;
    world.run_for(token_timeout(world) * 5)?;
    nothing_changed(world)?;
    let have_quorum = together(world, &rest) && all_have_quorum(world, &rest);
    expect(world, have_quorum, "the others go on")?;

    world.start(away);
    wait_fully_formed(world, token_timeout(world) * 5)
}

fn merge_even(world: &mut World) -> Check {
    mark_dirty(world, &[0, 1, 2, 3])?;
    let paths = separate(world, &[0, 1])?;
    world.repair(&paths);

    // Neither half has quorum, so no node ends. Nor do they keep trying to merge.
    world.run_for(Duration::from_secs(120))?;
    nothing_changed(world)?;
    // Each host comes with the node ids of the other half, which are the hosts' indices plus one.
    for (host, other_half) in [(0, [3, 4]), (1, [3, 4]), (2, [1, 2]), (3, [1, 2])] {
        let ids = disallowed_nodes(world, host);
        expect(world, ids == other_half, format!("host {host} shows {ids:?} as disallowed"))?;
    }

    // A restart makes a node clean.
    world.crash_together(&[2, 3]);
    world.run_for(token_timeout(world) * 2)?;
    start_hosts(world, &[2, 3]);
    wait_fully_formed(world, token_timeout(world) * 5)?;
    let none = (0..4).all(|host| disallowed_nodes(world, host).is_empty());
    expect(world, none, "no node is disallowed any more")
}

fn returner(world: &mut World) -> Check {
    let away = coordinator(world);
    mark_dirty(world, &[0, 1, 2, 3, 4])?;
    stall_until_disallowed(world, away)
}

fn returner_of_the_clean(world: &mut World) -> Check {
    let away = member(world);
    mark_dirty(world, &[away])?;
    stall_until_disallowed(world, away)
}

/// Stalls a dirty host for ten seconds. Its node must end when it wakes up, without disturbing the
/// others.
fn stall_until_disallowed(world: &mut World, away: usize) -> Check {
    let rest = others(world, &[away]);
    let stall_time = Duration::from_secs(10);
    world.stall(away, stall_time);
    wait_together(world, token_timeout(world) * 2, &rest)?;
    world.run_for(token_timeout(world))?;

    world.installed.clear();
    world.lost_quorum.clear();
    world.run_for(stall_time)?;
    wait_disallowed(world, away)?;
    world.run_for(token_timeout(world) * 2)?;

    world.installed.retain(|(_, host)| *host != away);
    world.lost_quorum.retain(|(_, host)| *host != away);
    nothing_changed(world)?;
    let have_quorum = together(world, &rest) && all_have_quorum(world, &rest);
    expect(world, have_quorum, "the others go on")
}

fn short_stall(world: &mut World) -> Check {
    mark_dirty(world, &[0, 1, 2])?;
    let hub = coordinator(world);
    let ordinary = member(world);

    for host in [hub, ordinary] {
        world.stall(host, token_timeout(world) * 8 / 10);
        world.run_for(token_timeout(world) * 3)?;
        let are_undisturbed = together(world, &[0, 1, 2]) && all_have_quorum(world, &[0, 1, 2]);
        expect(world, are_undisturbed, "all are where they were")?;
    }

    // The third node stalls for longer than a token. The coordinator stalls too at first, so the
    // others cannot go on without the third node meanwhile. At most one node may end.
    let third = others(world, &[hub, ordinary]);
    world.stall(hub, token_timeout(world) * 8 / 10);
    for &host in &third {
        world.stall(host, token_timeout(world) * 2);
    }
    world.run_for(token_timeout(world) * 6)?;
    let living = world.running_hosts().len();
    expect(world, living >= 2, format!("{living} are running"))
}

fn proposer_dies(world: &mut World) -> Check {
    mark_dirty(world, &[0, 1, 2, 3, 4, 5])?;
    let proposer = coordinator(world);
    let gone = member(world);
    let rest = others(world, &[proposer, gone]);

    // The coordinator crashes in the middle of the view change that removes a dead member.
    world.arm(TriggerPoint::Recovers, TriggeredFault::Crash { back_after: None }, 1);
    world.crash(gone);

    wait_together(world, token_timeout(world) * 6, &rest)?;
    let have_quorum = all_have_quorum(world, &rest);
    expect(world, have_quorum, "four of six go on")
}

/// Three of seven nodes are cut off, and one of them is dirty. In the first round the dirty node
/// coordinates the three, and in the second round a clean one does.
fn clean_mix(world: &mut World) -> Check {
    for is_coordinator_clean in [false, true] {
        let hub = coordinator(world);
        let away: Vec<usize> = std::iter::once(hub).chain(others(world, &[hub])).take(3).collect();
        let rest = others(world, &away);
        let dirty = away[usize::from(is_coordinator_clean)];
        let clean: Vec<usize> = away.iter().copied().filter(|&host| host != dirty).collect();

        mark_dirty(world, &[dirty, rest[0]])?;
        let paths = separate(world, &away)?;
        world.repair(&paths);
        wait_disallowed(world, dirty)?;

        let all: Vec<usize> = clean.iter().chain(&rest).copied().collect();
        wait_together(world, token_timeout(world) * 40, &all)?;
        world.lost_quorum.retain(|(_, host)| rest.contains(host));
        let kept = world.lost_quorum.is_empty();
        expect(world, kept, "the partition with quorum keeps it")?;

        // Restarts make both dirty nodes clean for the next round.
        world.start(dirty);
        wait_fully_formed(world, token_timeout(world) * 40)?;
        world.crash(rest[0]);
        world.run_for(token_timeout(world) * 2)?;
        world.start(rest[0]);
        wait_fully_formed(world, token_timeout(world) * 40)?;
        world.run_for(token_timeout(world))?;
    }
    Ok(())
}

/// What the node that has sent a rejection does before the rejection arrives.
#[derive(Clone, Copy, PartialEq)]
enum Sender {
    Stays,
    Leaves,
}

/// A clean and a dirty node are cut off together. When they return, the rejection for the clean one
/// is delayed in the network, until that node has joined and has become dirty itself.
fn late_rejection(world: &mut World, sender: Sender) -> Check {
    let clean = coordinator(world);
    let dirty = others(world, &[clean])[0];
    let rest = others(world, &[clean, dirty]);
    mark_dirty(world, &[dirty, rest[0]])?;
    let paths = separate(world, &[clean, dirty])?;

    hold_frames(world, "Reject", clean);
    world.repair(&paths);
    until(world, token_timeout(world) * 3, "a rejection is on its way", is_holding)?;
    // That rejection stays in the network until `release` below. Later ones pass.
    world.script.get_or_insert_default().losses.clear();

    wait_disallowed(world, dirty)?;
    wait_together(world, token_timeout(world) * 40, &others(world, &[dirty]))?;
    if sender == Sender::Leaves {
        let leaving = coordinator(world);
        leave(world, leaving)?;
        wait_together(world, token_timeout(world), &others(world, &[dirty, leaving]))?;
    }

    mark_dirty(world, &[clean])?;
    world.installed.clear();
    world.lost_quorum.clear();
    world.release();
    world.run_for(token_timeout(world) * 2)?;
    nothing_changed(world)
}

fn clean_halves(world: &mut World) -> Check {
    mark_dirty(world, &[0, 1])?;
    let paths = separate(world, &[0, 1])?;
    world.repair(&paths);
    wait_fully_formed(world, token_timeout(world) * 5)
}

/// Two halves meet. One half is known to be dirty. In the other, a member has just become dirty,
/// and its coordinator learns that only during the view change that would merge them.
fn unreported(world: &mut World) -> Check {
    let paths = separate(world, &[0, 1])?;
    // For four tokens, members reject a coordinator that they have lost, which would delay
    // the merge.
    world.run_for(token_timeout(world) * 4)?;
    mark_dirty(world, &[0])?;

    let (dirty, its_coordinator) = if world.hosts[2].coordinates() { (3, 2) } else { (2, 3) };
    // The member cannot report its mark, and the halves meet before its coordinator takes it for
    // dead.
    world.cut(&[(dirty, its_coordinator)]);
    let result = world.command(dirty, Command::SetDirty);
    expect(world, result.is_ok(), format!("it is marked: {result:?}"))?;

    world.repair(&paths);
    let rest: Vec<usize> = others(world, &[dirty]);
    // The dirty member is left out of the merged view itself, and not evicted by a second one.
    world.installed.clear();
    world.run_while(world.now + nanos(token_timeout(world) * 5), |world| {
        world.installed.iter().all(|&(_, host)| host != its_coordinator)
    })?;
    let members = world.hosts[its_coordinator].view().map(|view| view.members.len());
    expect(world, members == Some(rest.len()), format!("{members:?} members in the next view"))?;
    wait_together(world, token_timeout(world) * 5, &rest)?;
    wait_disallowed(world, dirty)
}

/// The side with quorum learns that a clean node coordinates a dirty view. That knowledge goes out
/// of date, and must not keep the node out when it returns as a member of a clean view.
fn long_ago(world: &mut World) -> Check {
    let mut hosts = others(world, &[coordinator(world)]);
    hosts.sort_by_key(|&host| world.hosts[host].me().map(|me| (me.incarnation, me.node)));
    let [.., oldest, a, b] = hosts[..] else { return expect(world, false, "three members") };
    let within = token_timeout(world) * 6;

    // `oldest`, `a` and `b` are the three members that started last. The network splits into three
    // parts: the side with quorum, `oldest` alone, and `a` with `b`.
    let mut sides = vec![0; world.hosts.len()];
    sides[oldest] = 1;
    sides[a] = 2;
    sides[b] = 2;
    world.cut(&world.paths_between(&sides));
    wait_together(world, within, &[a, b])?;
    wait_together(world, within, &others(world, &[oldest, a, b]))?;
    let (clean, dirty) = if world.hosts[a].coordinates() { (a, b) } else { (b, a) };
    mark_dirty(world, &[dirty])?;

    // The side with quorum receives the hellos by which the coordinator of the dirty view looks for
    // other nodes, but its rejections are lost.
    let quorum_coordinator = coordinator(world);
    let to_quorum = [(clean, quorum_coordinator), (quorum_coordinator, clean)];
    lose_frames(world, "Reject", None);
    world.repair(&to_quorum);
    let is_known = |world: &World| !disallowed_nodes(world, quorum_coordinator).is_empty();
    until(world, within, "the view with state is known", is_known)?;
    world.cut(&to_quorum);
    world.script = None;

    // The dirty node crashes. The oldest node admits the clean one, which is no coordinator from
    // then on, and so sends no hellos that would correct the old ones.
    world.crash(dirty);
    wait_together(world, within, &[clean])?;

    world.repair(&[(oldest, clean), (clean, oldest)]);
    wait_together(world, within, &[oldest, clean])?;

    world.heal();
    wait_fully_formed(world, within)
}
