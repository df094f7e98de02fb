//! Nodes of different releases meet. The world checks the version of each view
//! all the time ([`crate::releases`]).

use cman_wire::{WIRE_VERSION, frame::RejectReason};

use super::{
    PlainPlay, Scenario,
    helpers::{
        all_claim, coordinator, expect, few_views, kept_quorum, leave, member, others, settle,
        split, status, token, until, wait_together, wait_whole,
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
    let plain: [(&str, &'static str, usize, PlainPlay); 7] = [
        ("rolling-upgrade", "node by node and one step back, under messages", 5, rolling_upgrade),
        ("older-leaves", "the version rises when the last older member leaves", 3, older_leaves),
        ("older-coordinator-dies", "its deputy knows the versions of the others", 5, older_dies),
        ("releases-merge", "views of two versions merge, whichever proposes", 5, merge),
        ("newer-joins", "a node that has had no view answers an older one", 3, newer_joins),
        ("unsupported-joins", "a node without a common version ends, and no other", 3, unsupported),
        ("unsupported-first", "such a node does not keep a majority from quorum", 3, alone_first),
    ];
    let pair = Cluster { two_node: true, ..Cluster::plain(2) };
    let text = "of a pair without a common version at most one node acts";
    let pair = Scenario::new("unsupported-pair", text, pair, |world, _| unsupported_pair(world));
    plain.into_iter().map(Scenario::plain).chain([pair]).collect()
}

fn install(world: &mut World, hosts: &[usize], release: Release) {
    hosts.iter().for_each(|&host| world.releases.install(host, release));
}

/// All running nodes are in a view of this version.
fn has_version(world: &mut World, version: u8) -> Check {
    let of_host = |&host: &usize| status(world, host).map(|status| status.wire_version);
    let versions: Vec<u8> = world.living().iter().filter_map(of_host).collect();
    let what = format!("wire version {version} expected, not {versions:?}");
    expect(world, versions.iter().all(|&it| it == version), what)
}

/// The node of this host leaves, and ends without waiting for its limit of two tokens.
fn stop(world: &mut World, host: usize) -> Check {
    leave(world, host)?;
    until(world, token(world) / 4, "the node ends", |world| !world.hosts[host].is_alive())?;
    wait_together(world, token(world) / 4, &world.living())
}

/// The host changes its release. That costs the others two views, and no quorum.
fn replace(world: &mut World, host: usize, release: Release) -> Check {
    world.lost_quorum.clear();
    stop(world, host)?;
    world.releases.install(host, release);
    world.start(host);
    wait_whole(world, token(world))?;
    world.run_for(token(world))?;
    kept_quorum(world, &others(world, &[host]))?;
    few_views(world, 2)
}

fn rolling_upgrade(world: &mut World) -> Check {
    settle(world)?;
    world.set_load(Some(MessageLoad::plain()));
    for host in others(world, &[]) {
        has_version(world, WIRE_VERSION)?;
        replace(world, host, Release::Next)?;
    }
    has_version(world, WIRE_VERSION + 1)?;
    replace(world, coordinator(world), Release::Present)?;
    has_version(world, WIRE_VERSION)
}

fn older_leaves(world: &mut World) -> Check {
    install(world, &[0, 1], Release::Next);
    settle(world)?;
    stop(world, 2)?;
    has_version(world, WIRE_VERSION + 1)?;
    kept_quorum(world, &[0, 1])
}

fn older_dies(world: &mut World) -> Check {
    // The others join one by one, so none receives the greetings of those before it.
    for host in others(world, &[]) {
        world.start(host);
        wait_together(world, token(world) * 3, &world.living())?;
        world.releases.install(host + 1, Release::Next);
    }
    settle(world)?;
    expect(world, coordinator(world) == 0, "the older node coordinates")?;
    world.crash(0);
    wait_together(world, token(world) * 2, &[1, 2, 3, 4])?;
    has_version(world, WIRE_VERSION + 1)?;
    kept_quorum(world, &[1, 2, 3, 4])
}

fn merge(world: &mut World) -> Check {
    install(world, &[2, 3, 4], Release::Next);
    settle(world)?;
    // The side with quorum proposes: first the newer one, then the older one.
    for minority in [[0, 1], [3, 4]] {
        let majority = others(world, &minority);
        let paths = split(world, &minority);
        wait_together(world, token(world) * 5, &majority)?;
        wait_together(world, token(world) * 5, &minority)?;
        world.run_for(token(world) * 2)?;
        world.installed.clear();
        world.lost_quorum.clear();
        world.mend(&paths);
        wait_whole(world, liveness_bound(token(world)))?;
        has_version(world, WIRE_VERSION)?;
        kept_quorum(world, &majority)?;
        few_views(world, 1)?;
        world.run_for(token(world) * 20)?;
    }
    Ok(())
}

fn newer_joins(world: &mut World) -> Check {
    settle(world)?;
    replace(world, member(world), Release::Next)?;
    has_version(world, WIRE_VERSION)
}

/// Waits until the node of this host has ended because of its wire version.
fn is_refused(world: &mut World, host: usize) -> Check {
    let refused = Some(StopReason::Fatal(Some(RejectReason::WireVersion)));
    let what = "the node ends because of its wire version";
    until(world, token(world) * 4, what, |world| world.hosts[host].ended == refused)
}

/// Starts a node that may be refused.
fn start_stranger(world: &mut World, host: usize) {
    world.start(host);
    world.hosts[host].running.iter_mut().for_each(|running| running.stop_expected = true);
}

fn unsupported(world: &mut World) -> Check {
    settle(world)?;
    stop(world, 2)?;
    world.releases.install(2, Release::Unsupported);
    start_stranger(world, 2);
    is_refused(world, 2)?;
    kept_quorum(world, &[0, 1])
}

fn alone_first(world: &mut World) -> Check {
    world.releases.install(2, Release::Unsupported);
    start_stranger(world, 2);
    wait_together(world, token(world) * 3, &[2])?;
    world.start(0);
    world.start(1);
    until(world, token(world) * 3, "the majority has quorum", |world| all_claim(world, &[0, 1]))?;
    is_refused(world, 2)
}

fn unsupported_pair(world: &mut World) -> Check {
    world.releases.install(1, Release::Unsupported);
    start_stranger(world, 0);
    start_stranger(world, 1);
    for _ in 0..200 {
        world.run_for(token(world) / 20)?;
        expect(world, !all_claim(world, &[0, 1]), "both nodes have quorum")?;
    }
    world.crash(1);
    until(world, token(world) * 5, "the other node has quorum", |world| all_claim(world, &[0]))
}
