//! Scenarios in which nodes of different releases meet, as in a rolling upgrade.
//!
//! Each view uses the highest version of the wire format that all its members support. A node that
//! has no version in common with the cluster is refused, and ends.
//! [`crate::releases`] checks the version of each view throughout the run.
//!
//! `Release::Present` supports `WIRE_VERSION`, `Release::Next` also supports the version after it,
//! and `Release::Unsupported` has no version in common with `Release::Present`.

use cman_wire::{WIRE_VERSION, frame::RejectReason};

use super::{
    PlainSteps, Scenario,
    helpers::{
        all_have_quorum, all_hosts, coordinator, expect, few_views, kept_quorum, leave, member,
        others, settle, split, status, token_timeout, until, wait_fully_formed, wait_together,
    },
};
use crate::{
    cluster::Cluster,
    host::StopReason,
    random_run::liveness_bound,
    releases::Release,
    violation::Check,
    world::{World, message_load::MessageLoad},
};

pub(super) fn all() -> Vec<Scenario> {
    // The name, description, number of nodes and body of each scenario.
    let plain: [(&str, &'static str, usize, PlainSteps); 7] = [
        ("rolling-upgrade", "node by node and one step back, under messages", 5, rolling_upgrade),
        ("older-leaves", "the version rises when the last older member leaves", 3, older_leaves),
        (
            "older-coordinator-dies",
            "its deputy knows the versions of the others",
            5,
            older_coordinator_dies,
        ),
        ("releases-merge", "views of two versions merge, whichever proposes", 5, merge),
        ("newer-joins", "a node that has had no view answers an older one", 3, newer_joins),
        (
            "unsupported-joins",
            "a node without a common version ends, and no other",
            3,
            unsupported_node_joins,
        ),
        (
            "unsupported-first",
            "such a node does not keep a majority from quorum",
            3,
            unsupported_node_starts_first,
        ),
    ];
    let pair = Cluster { two_node: true, ..Cluster::plain(2) };
    let text = "of a pair without a common version at most one node acts";
    let pair = Scenario::new("unsupported-pair", text, pair, |world, _| unsupported_pair(world));
    plain.into_iter().map(Scenario::plain).chain([pair]).collect()
}

/// These hosts run `release` from their next start on. The default is `Release::Present`.
fn install(world: &mut World, hosts: &[usize], release: Release) {
    for &host in hosts {
        world.releases.install(host, release);
    }
}

/// Checks that all running nodes are in a view with this wire version.
fn expect_wire_version(world: &mut World, version: u8) -> Check {
    let of_host = |&host: &usize| status(world, host).map(|status| status.wire_version);
    let versions: Vec<u8> = world.running_hosts().iter().filter_map(of_host).collect();
    let what = format!("wire version {version} expected, not {versions:?}");
    expect(world, versions.iter().all(|&actual| actual == version), what)
}

/// Lets the node on `host` leave. It must end promptly, and not only after the two token timeouts
/// for which it would wait for an answer.
fn stop(world: &mut World, host: usize) -> Check {
    leave(world, host)?;
    until(world, token_timeout(world) / 4, "the node ends", |world| !world.hosts[host].is_alive())?;
    wait_together(world, token_timeout(world) / 4, &world.running_hosts())
}

/// Restarts `host` with another release. The others must keep quorum, and see at most two views.
fn switch_release(world: &mut World, host: usize, release: Release) -> Check {
    world.lost_quorum.clear();
    stop(world, host)?;
    world.releases.install(host, release);
    world.start(host);
    wait_fully_formed(world, token_timeout(world))?;

    world.run_for(token_timeout(world))?;
    kept_quorum(world, &others(world, &[host]))?;
    let views_max = 2;
    few_views(world, views_max)
}

/// The version rises only when the last node is upgraded, and falls when one node is downgraded.
fn rolling_upgrade(world: &mut World) -> Check {
    settle(world)?;
    world.set_load(Some(MessageLoad::plain()));
    for host in all_hosts(world) {
        expect_wire_version(world, WIRE_VERSION)?;
        switch_release(world, host, Release::Next)?;
    }
    expect_wire_version(world, WIRE_VERSION + 1)?;
    switch_release(world, coordinator(world), Release::Present)?;
    expect_wire_version(world, WIRE_VERSION)
}

/// Only host 2 runs the older release, so the version rises when it leaves.
fn older_leaves(world: &mut World) -> Check {
    install(world, &[0, 1], Release::Next);
    settle(world)?;
    stop(world, 2)?;
    expect_wire_version(world, WIRE_VERSION + 1)?;
    kept_quorum(world, &[0, 1])
}

/// The coordinator is the only node of the older release. When it crashes, its successor must raise
/// the version, although it has never received a hello from the other members. A hello is the
/// datagram in which a joining node announces its versions.
fn older_coordinator_dies(world: &mut World) -> Check {
    // The nodes join one by one, so that none receives the hellos of those before it. Each round
    // installs the newer release on the host that starts next.
    for host in all_hosts(world) {
        world.start(host);
        wait_together(world, token_timeout(world) * 3, &world.running_hosts())?;
        world.releases.install(host + 1, Release::Next);
    }

    settle(world)?;
    expect(world, coordinator(world) == 0, "the older node coordinates")?;

    world.crash(0);
    wait_together(world, token_timeout(world) * 2, &[1, 2, 3, 4])?;
    expect_wire_version(world, WIRE_VERSION + 1)?;
    kept_quorum(world, &[1, 2, 3, 4])
}

/// Hosts 0 and 1 run the older release. After a partition, the sides must merge in one view change,
/// with the older version.
fn merge(world: &mut World) -> Check {
    install(world, &[2, 3, 4], Release::Next);
    settle(world)?;

    // The majority proposes the merge. Its view has the newer version in the first round, and the
    // older one in the second.
    for minority in [[0, 1], [3, 4]] {
        let majority = others(world, &minority);
        let paths = split(world, &minority);
        wait_together(world, token_timeout(world) * 5, &majority)?;
        wait_together(world, token_timeout(world) * 5, &minority)?;
        world.run_for(token_timeout(world) * 2)?;

        world.installed.clear();
        world.lost_quorum.clear();
        world.repair(&paths);
        wait_fully_formed(world, liveness_bound(token_timeout(world)))?;
        expect_wire_version(world, WIRE_VERSION)?;
        kept_quorum(world, &majority)?;
        let views_max = 1;
        few_views(world, views_max)?;
        world.run_for(token_timeout(world) * 20)?;
    }
    Ok(())
}

/// One member restarts with the newer release. It must be admitted with the older version.
fn newer_joins(world: &mut World) -> Check {
    settle(world)?;
    switch_release(world, member(world), Release::Next)?;
    expect_wire_version(world, WIRE_VERSION)
}

/// Waits until the node of this host has ended because of its wire version.
fn wait_until_refused(world: &mut World, host: usize) -> Check {
    let refused = Some(StopReason::Fatal(Some(RejectReason::WireVersion)));
    let what = "the node ends because of its wire version";
    until(world, token_timeout(world) * 4, what, |world| world.hosts[host].ended == refused)
}

/// Starts a node, and tells the simulator that it is no fault if that node ends.
fn start_refusable(world: &mut World, host: usize) {
    world.start(host);
    if let Some(running) = &mut world.hosts[host].running {
        running.stop_expected = true;
    }
}

/// A member restarts with the unsupported release. It must end, and the others must keep quorum.
fn unsupported_node_joins(world: &mut World) -> Check {
    settle(world)?;
    stop(world, 2)?;
    world.releases.install(2, Release::Unsupported);
    start_refusable(world, 2);
    wait_until_refused(world, 2)?;
    kept_quorum(world, &[0, 1])
}

/// The node with the unsupported release already has a view when the two others start. They must
/// get quorum all the same, and that node must end.
fn unsupported_node_starts_first(world: &mut World) -> Check {
    world.releases.install(2, Release::Unsupported);
    start_refusable(world, 2);
    wait_together(world, token_timeout(world) * 3, &[2])?;
    world.start(0);
    world.start(1);
    until(world, token_timeout(world) * 3, "the majority has quorum", |world| {
        all_have_quorum(world, &[0, 1])
    })?;
    wait_until_refused(world, 2)
}

/// With `two_node`, each node could have quorum alone. If the two cannot talk because of their
/// versions, they must never have it at the same time.
fn unsupported_pair(world: &mut World) -> Check {
    world.releases.install(1, Release::Unsupported);
    start_refusable(world, 0);
    start_refusable(world, 1);

    // For ten token timeouts, the two must never have quorum together.
    for _ in 0..200 {
        world.run_for(token_timeout(world) / 20)?;
        expect(world, !all_have_quorum(world, &[0, 1]), "both nodes have quorum")?;
    }

    world.crash(1);
    until(world, token_timeout(world) * 5, "the other node has quorum", |world| {
        all_have_quorum(world, &[0])
    })
}
