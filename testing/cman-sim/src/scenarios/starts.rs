//! Scenarios in which nodes start, join, leave cleanly, or are killed by an administrator.
//!
//! A node that leaves *with remove* also gives up its votes, so that the others need fewer for
//! quorum. A *heavy* node has more votes than all others together. `settle` forms the cluster.
//! `heal` ends all faults, starts all nodes, and waits until they are in one view again.

use cman_node::Command;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        PERCENT, all_have_quorum, coordinator, expect, few_views, heal, kill, leave_remove, member,
        others, settle, split, together, token_timeout, until, wait_together,
    },
};
use crate::{
    clock::nanos,
    cluster::Cluster,
    disk::{DiskMode, USUAL_LATENCY},
    network::Quality,
    random_run::{become_fully_formed, stay_quiet},
    schedules::members::heavy,
    violation::Check,
    world::World,
};

/// A node that keeps restarting has to wait before it may rejoin. That delay no longer applies once
/// the node has been up or down for this long.
const REJOIN_DELAY_FORGOTTEN: Duration = Duration::from_secs(130);

/// How long a clean departure may take.
const LEAVE_WITHIN: Duration = Duration::from_millis(200);

pub(super) fn all() -> Vec<Scenario> {
    let mut all = Vec::new();
    for (nodes, seconds) in [(3, 2), (16, 4), (32, 8)] {
        all.push(Scenario::new(
            format!("cold-start-{nodes}"),
            "nodes started together: one view, quorate, in a few seconds and at most 4 views",
            Cluster::plain(nodes),
            move |world, _| cold_start(world, Duration::from_secs(seconds)),
        ));
    }

    all.push(Scenario::new(
        "old-hello",
        "a hello from before the join arrives after it, and causes no view",
        Cluster::plain(4),
        |world, _| old_hello(world),
    ));
    all.push(Scenario::new(
        "leave-member",
        "a member leaves cleanly",
        Cluster::plain(5),
        |world, _| leave(world, member),
    ));
    all.push(Scenario::new(
        "leave-coordinator",
        "the coordinator leaves cleanly",
        Cluster::plain(5),
        |world, _| leave(world, coordinator),
    ));
    all.push(Scenario::new(
        "leave-last",
        "all nodes leave, one after the other",
        Cluster::plain(3),
        |world, _| leave_last(world),
    ));
    all.push(Scenario::new(
        "kill-member",
        "an administrator kills a member",
        Cluster::plain(5),
        |world, _| killed(world, member),
    ));
    all.push(Scenario::new(
        "kill-coordinator",
        "an administrator kills the coordinator",
        Cluster::plain(5),
        |world, _| killed(world, coordinator),
    ));
    all.extend(kept_on_disk());
    all
}

/// Scenarios that depend on what a node has written to its disk.
fn kept_on_disk() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "remove-and-return",
            "nodes leave with remove until two of five suffice; then they come back",
            Cluster::plain(5),
            |world, _| remove_and_return(world),
        ),
        Scenario::new(
            "remove-while-the-disk-hangs",
            "a heavy node leaves with remove while its disk hangs: its votes stay expected",
            heavy(),
            |world, _| remove_unwritten(world),
        ),
        Scenario::new(
            "disk-stalled-at-ceiling",
            "a disk hangs while views change more often than epochs were reserved for",
            Cluster::plain(3),
            |world, _| disk_stalled(world),
        ),
    ]
}

/// Nodes that start together must form one view soon, and then keep it.
fn cold_start(world: &mut World, within: Duration) -> Check {
    for host in 0..world.hosts.len() {
        world.start(host);
    }
    become_fully_formed(world, within)?;
    let views_max = 4;
    few_views(world, views_max)?;
    stay_quiet(world, token_timeout(world) * 3)
}

/// A node sends hellos while it looks for a view. Here 30 % of all datagrams are late, so some
/// hellos arrive after the node has joined. They must not cause further views.
fn old_hello(world: &mut World) -> Check {
    world.options.quality =
        Quality { late: 30 * PERCENT, late_max: token_timeout(world) * 6 / 10, ..Quality::QUIET };
    world.network.quality = world.options.quality;

    for host in 0..3 {
        world.start(host);
    }

    wait_together(world, token_timeout(world) * 8, &[0, 1, 2])?;

    let joining = 3;
    for _ in 0..8 {
        world.installed.clear();
        world.start(joining);
        let within = token_timeout(world) * 8;
        wait_together(world, within, &[0, 1, 2, joining])?;
        world.run_for(within / 2)?;
        let views_max = 2;
        few_views(world, views_max)?;

        world.run_for(REJOIN_DELAY_FORGOTTEN)?;
        world.crash(joining);
        wait_together(world, within, &[0, 1, 2])?;
        world.run_for(REJOIN_DELAY_FORGOTTEN)?;
    }
    Ok(())
}

/// The node that `pick` chooses leaves. That must take one quick view change, and cost the others
/// no quorum.
fn leave(world: &mut World, pick: fn(&World) -> usize) -> Check {
    settle(world)?;
    let host = pick(world);
    let result = world.command(host, Command::Leave { remove: false });
    expect(world, result.is_ok(), format!("refused: {result:?}"))?;

    let rest = others(world, &[host]);
    wait_together(world, LEAVE_WITHIN, &rest)?;
    until(world, LEAVE_WITHIN, "the leaver has ended", |world| !world.hosts[host].is_alive())?;
    world.run_for(token_timeout(world) * 2)?;

    let views_max = 1;
    few_views(world, views_max)?;
    let lost: Vec<usize> = world.lost_quorum.iter().map(|(_, host)| *host).collect();
    expect(
        world,
        lost.iter().all(|loser| *loser == host),
        format!("a departure cost others quorum: hosts {lost:?}"),
    )
}

/// Each node must be able to leave, including the last one, which has nobody to tell.
fn leave_last(world: &mut World) -> Check {
    settle(world)?;
    for host in 0..3 {
        let result = world.command(host, Command::Leave { remove: false });
        expect(world, result.is_ok(), format!("refused: {result:?}"))?;
        until(world, token_timeout(world), "it has ended", |world| !world.hosts[host].is_alive())?;
        let rest = world.running_hosts();
        wait_together(world, token_timeout(world), &rest)?;
    }
    Ok(())
}

/// An administrator on another node kills the node that `pick` chooses. That node must end, and the
/// others must have quorum.
fn killed(world: &mut World, pick: fn(&World) -> usize) -> Check {
    settle(world)?;
    let host = pick(world);
    let requester = others(world, &[host]).first().copied().unwrap_or(0);
    kill(world, requester, host)?;

    let rest = others(world, &[host]);
    let within = token_timeout(world) * 2;
    wait_together(world, within, &rest)?;
    until(world, within, "the killed has ended", |world| !world.hosts[host].is_alive())?;
    world.run_for(within)?;
    let has_quorum = all_have_quorum(world, &rest);
    expect(world, has_quorum, "the others are quorate")
}

/// Two of five nodes give up their votes, so that two of the other three are a quorum. The absent
/// three must not become a second quorum when they start again.
fn remove_and_return(world: &mut World) -> Check {
    settle(world)?;

    for host in [4, 3] {
        leave_remove(world, host)?;
        let rest: Vec<usize> = (0..host).collect();
        wait_together(world, LEAVE_WITHIN, &rest)?;
        world.run_for(token_timeout(world))?;
    }

    // Only three votes are expected now, so two nodes can go on.
    world.crash(2);
    wait_together(world, token_timeout(world) * 2, &[0, 1])?;
    world.run_for(token_timeout(world) * 2)?;
    let has_quorum = all_have_quorum(world, &[0, 1]);
    expect(world, has_quorum, "two of three expected votes suffice")?;

    // The absent three start, but cannot reach the other two.
    let paths = split(world, &[2, 3, 4]);

    for host in [2, 3, 4] {
        world.start(host);
    }

    for _ in 0..20 {
        world.run_for(token_timeout(world) / 4)?;
        let has_quorum = [2, 3, 4].iter().any(|&host| world.hosts[host].claims_quorum(world.now));
        expect(world, !has_quorum, "a removed node is not quorate without the others")?;
    }

    world.repair(&paths);
    let within = token_timeout(world) * 6;
    wait_together(world, within, &[0, 1, 2, 3, 4])?;
    until(world, within, "all are quorate again", |world| all_have_quorum(world, &[0, 1, 2, 3, 4]))
}

/// A heavy node leaves with remove, but cannot store that. After a restart it would count its votes
/// again, and could have quorum. So the others must keep expecting its votes.
fn remove_unwritten(world: &mut World) -> Check {
    let heavy = 0;
    let rest = [1, 2, 3, 4];
    settle(world)?;

    // The other four have only four of the nine votes that they still expect.
    world.set_disk_mode(heavy, DiskMode::Hangs);
    leave_remove(world, heavy)?;
    let within = token_timeout(world) * 4;
    until(world, within, "it has left", |world| !world.hosts[heavy].is_alive())?;
    wait_together(world, within, &rest)?;
    world.run_for(within)?;

    let has_quorum = rest.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !has_quorum, "half of the votes is no quorum")?;

    // With a working disk, the node stores the change before the others rely on it.
    world.set_disk_mode(heavy, DiskMode::Works(USUAL_LATENCY));
    heal(world)?;
    world.run_for(within)?;

    leave_remove(world, heavy)?;
    wait_together(world, LEAVE_WITHIN, &rest)?;
    let is_stored = world.hosts[heavy]
        .disk
        .content()
        .is_some_and(|content| !content.vote_state.removed.is_empty());
    expect(world, is_stored, "the disk contains it")?;
    until(world, within, "its votes are not expected", |world| all_have_quorum(world, &rest))
}

/// Each view has a higher number, its *epoch*, and a node reserves only a few epochs ahead on its
/// disk. Views must keep changing when that disk hangs and the reserve is used up.
fn disk_stalled(world: &mut World) -> Check {
    settle(world)?;
    world.set_disk_mode(0, DiskMode::Hangs);

    // Each round uses up two epochs: one for the view without host 2, and one for its return.
    for _ in 0..20 {
        world.crash(2);
        wait_together(world, token_timeout(world) * 2, &[0, 1])?;
        world.start(2);
        // Repeated restarts delay the admission by up to a minute.
        let within = Duration::from_secs(70);
        until(world, within, "admitted again", |world| together(world, &[0, 1, 2]))?;
    }

    world.set_disk_mode(0, DiskMode::Works(USUAL_LATENCY));
    let at = world.now + nanos(token_timeout(world));
    world.run_until(at)?;
    heal(world)
}
