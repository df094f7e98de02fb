//! Scenarios in which nodes with different wire versions meet, because an operator upgrades them
//! one after the other.
//!
//! The *wire version* defines the frames between nodes. All simulated nodes run the same code, but
//! a node reads only the greetings of a node with another version.

use cman_wire::WIRE_VERSION;

use super::{
    PlainSteps, Scenario,
    helpers::{
        all_have_quorum, all_hosts, expect, kept_quorum, leave, settle, status, token_timeout,
        until, wait_fully_formed, wait_together,
    },
};
use crate::{cluster::Cluster, violation::Check, world::World};

const OLDER: u8 = WIRE_VERSION - 1;

pub(super) fn all() -> Vec<Scenario> {
    // The name, description, number of nodes and body of each scenario.
    let plain: [(&str, &'static str, usize, PlainSteps); 2] = [
        ("versions-node-by-node", "upgraded nodes wait for the last one", 3, node_by_node),
        ("versions-older-boots", "it does not keep a majority from quorum", 3, older_node_boots),
    ];
    let pair = || Cluster { two_node: true, ..Cluster::plain(2) };
    let pairs = [
        Scenario::new(
            "versions-pair-upgrade",
            "the upgraded node of a pair waits for its partner",
            pair(),
            |world, _| pair_is_upgraded(world),
        ),
        Scenario::new(
            "versions-pair-boots",
            "of a pair with two versions at most one node acts",
            pair(),
            |world, _| mixed_pair_boots(world),
        ),
    ];
    plain.into_iter().map(Scenario::plain).chain(pairs).collect()
}

/// Forms a cluster in which all nodes have the older version.
fn settle_older(world: &mut World) -> Check {
    world.other_wire_versions = all_hosts(world).into_iter().map(|host| (host, OLDER)).collect();
    settle(world)
}

/// Stops the node of this host cleanly, and starts it with the newer version.
fn upgrade(world: &mut World, host: usize) -> Check {
    leave(world, host)?;
    until(world, token_timeout(world) * 5, "the node ends", |world| !world.hosts[host].is_alive())?;
    world.other_wire_versions.remove(&host);
    world.start(host);
    Ok(())
}

/// Runs for twenty token timeouts, in which `is_wrong` must never hold.
fn expect_never(world: &mut World, what: &str, is_wrong: impl Fn(&mut World) -> bool) -> Check {
    for _ in 0..400 {
        world.run_for(token_timeout(world) / 20)?;
        let is_right = !is_wrong(world);
        expect(world, is_right, what)?;
    }
    Ok(())
}

/// The node of this host must be running, and its status must name a node with this version.
fn expect_names_version(world: &mut World, host: usize, version: u8) -> Check {
    let others = status(world, host).map(|status| status.other_wire_versions).unwrap_or_default();
    let what = format!("host {host} names a node with wire version {version}, not {others:?}");
    expect(world, others.iter().any(|&(_, other)| other == version), what)
}

/// All nodes must form one view with quorum, and none may name another version any more.
fn expect_upgrade_complete(world: &mut World) -> Check {
    wait_fully_formed(world, token_timeout(world) * 10)?;
    for host in all_hosts(world) {
        let is_quiet =
            status(world, host).is_some_and(|status| status.other_wire_versions.is_empty());
        expect(world, is_quiet, "no other wire version is named")?;
    }
    Ok(())
}

fn node_by_node(world: &mut World) -> Check {
    settle_older(world)?;
    world.lost_quorum.clear();

    upgrade(world, 0)?;
    expect_never(world, "the upgraded node has no quorum", |world| all_have_quorum(world, &[0]))?;
    kept_quorum(world, &[1, 2])?;
    expect_names_version(world, 0, OLDER)?;

    // The upgraded nodes are a majority now. With quorum, they would fence the last node.
    upgrade(world, 1)?;
    expect_never(world, "the upgraded nodes wait for the last one", |world| {
        all_have_quorum(world, &[0]) || all_have_quorum(world, &[1])
    })?;
    expect_names_version(world, 0, OLDER)?;
    expect_names_version(world, 1, OLDER)?;
    expect_names_version(world, 2, WIRE_VERSION)?;

    upgrade(world, 2)?;
    expect_upgrade_complete(world)
}

/// A machine has missed the upgrade, and is the first to boot after a power failure.
fn older_node_boots(world: &mut World) -> Check {
    world.other_wire_versions.insert(2, OLDER);
    world.start(2);
    wait_together(world, token_timeout(world) * 3, &[2])?;

    world.start(0);
    world.start(1);
    until(world, token_timeout(world) * 3, "the majority has quorum", |world| {
        all_have_quorum(world, &[0, 1])
    })?;
    expect_never(world, "the majority keeps its quorum", |world| !all_have_quorum(world, &[0, 1]))?;
    expect_names_version(world, 0, OLDER)?;
    expect_names_version(world, 2, WIRE_VERSION)?;

    upgrade(world, 2)?;
    expect_upgrade_complete(world)
}

/// With `two_node`, the upgraded node could have quorum alone, and would then fence its partner.
fn pair_is_upgraded(world: &mut World) -> Check {
    settle_older(world)?;
    world.lost_quorum.clear();

    upgrade(world, 0)?;
    expect_never(world, "the upgraded node has no quorum", |world| all_have_quorum(world, &[0]))?;
    kept_quorum(world, &[1])?;
    expect_names_version(world, 0, OLDER)?;
    expect_names_version(world, 1, WIRE_VERSION)?;

    upgrade(world, 1)?;
    expect_upgrade_complete(world)
}

/// With `two_node`, each node could have quorum alone, and the two would never merge.
fn mixed_pair_boots(world: &mut World) -> Check {
    world.other_wire_versions.insert(1, OLDER);
    world.start(0);
    world.start(1);
    expect_never(world, "at most one node has quorum", |world| all_have_quorum(world, &[0, 1]))?;

    world.crash(1);
    until(world, token_timeout(world) * 5, "the other node has quorum", |world| {
        all_have_quorum(world, &[0])
    })
}
