//! Scenarios in which the configuration changes although the members are not a majority of the
//! configured nodes (CF-13, CF-14).
//!
//! Such *survivors* have quorum through the *witness*, a voter on shared storage that decides
//! between two halves, or through a *declaration*, by which the operator states that the absent
//! nodes are off. To *switch* is to put a new configuration into force. A node *acts* while it has
//! quorum and an unexpired lease.
//!
//! A host reaches the shared storage of the witness, its *store*, unless its access is set to
//! `away()`. In the descriptions of the scenarios, "it" is the survivor.

use cman_config::combinations::{Arbiter, FenceKind};
use cman_node::Command;
use cman_types::{Prng, VoteChange};
use core::time::Duration;
use std::rc::Rc;

use super::{
    PlainSteps, Scenario,
    bad_member::without,
    helpers::{
        all_have_quorum, all_hosts, coordinator, expect, kept_quorum, others, propose, settle,
        split, stop_losing_frames, together, until,
    },
    missed_switches::{act_together, until_exactly, version},
    witness::away,
};
use crate::{
    cluster::Cluster,
    deployment::{Deployment, layout::Layout},
    violation::Check,
    witness::{self, all_have_votes, set_store_access, withhold_installs},
    world::World,
};

const TOKEN: Duration = Duration::from_millis(1800);
/// Longer than all waits of these scenarios.
const LONG: Duration = Duration::from_secs(60);

pub(super) fn all() -> Vec<Scenario> {
    let poll_period = Duration::from_secs(1);
    let with_witness = |nodes| witness::cluster(nodes, TOKEN, poll_period);
    let cases: [(&str, &str, Cluster, PlainSteps); 6] = [
        (
            "follows",
            "CF-13: it has missed a switch, and makes it later",
            with_witness(2),
            winner_follows_missed_switch,
        ),
        (
            "prevails",
            "CF-14: it has missed a switch that it cannot make",
            with_witness(2),
            winner_keeps_its_version,
        ),
        (
            "half-follows",
            "CF-13: two of four nodes have missed a switch",
            with_witness(4),
            winner_follows_missed_switch,
        ),
        (
            "removes",
            "R-157: it removes its partner only after a declaration",
            with_witness(2),
            removal_needs_declaration,
        ),
        (
            "declared",
            "CF-13: its changes prolong no declaration",
            Cluster::plain(3),
            declaration_ends_at_restart,
        ),
        (
            "rivals",
            "R-198: both sides of a false declaration rotate",
            Cluster::plain(3),
            both_sides_rotate_keys,
        ),
    ];
    let cases = cases.map(|(name, text, cluster, steps)| {
        let has_witness = cluster.device_votes > 0;
        Scenario::new(format!("survivor-{name}"), text, cluster, move |world, _| {
            if has_witness {
                witness::add(world);
            }
            settle(world)?;
            until(world, LONG, "the witness votes", |world| !has_witness || all_have_votes(world))?;

            // The nodes' configurations will differ, so checks that assume equal ones are skipped.
            world.rules_vary = true;
            steps(world)
        })
    });

    // Each of these pairs of machines has another way to keep quorum when one of them dies.
    let deployments = [
        ("witness", Arbiter::Witness, FenceKind::Guard),
        ("two-node", Arbiter::TwoNode, FenceKind::Power),
        ("declaration", Arbiter::Majority, FenceKind::Power),
        ("device", Arbiter::Device, FenceKind::Power),
    ];
    cases.into_iter().chain(deployments.into_iter().filter_map(deployment_scenario)).collect()
}

/// A scenario with two complete simulated machines. One dies, and the operator then makes each kind
/// of change on the survivor.
fn deployment_scenario((name, arbiter, fencing): (&str, Arbiter, FenceKind)) -> Option<Scenario> {
    let nodes = 2;
    let layout = Layout::new(nodes, arbiter, fencing);
    let cluster = layout.cluster(&mut Prng::new(1)).ok()?;
    let text = "CF-13: a drained survivor makes each kind of change, and replaces its partner";
    Some(Scenario::new(format!("survivor-by-{name}"), text, cluster, move |world, prng| {
        let mut deployment = Deployment::new(world, layout, Prng::new(prng.next_u64()));
        deployment.install()?;
        let victim = 0;
        let survivor = 1;
        deployment.survive_everything(victim, survivor)
    }))
}

/// The current configuration under another version number.
fn with_version(world: &World, config_version: u64) -> Rc<Cluster> {
    Rc::new(Cluster { config_version, ..(*world.cluster()).clone() })
}

/// Proposes `next` on `host`, and waits until that host has switched to it.
fn switch(world: &mut World, host: usize, next: &Rc<Cluster>) -> Check {
    propose(world, host, next)?;
    until(world, TOKEN * 2, "it switches", |world| {
        version(world, host) == Some(next.config_version)
    })?;
    world.run_for(TOKEN)
}

/// Waits until `host` is alone in its view, and declares all other nodes off. The host must then
/// have quorum.
fn declare_alone(world: &mut World, host: usize) -> Check {
    until(world, LONG, "it is alone", |world| together(world, &[host]))?;
    let change = VoteChange::Expected { votes: 1 };
    _ = world.command(host, Command::ChangeVotes { ticket: 1, change });
    world.run_for(TOKEN)?;
    act_together(world, &[host])
}

/// Waits until all nodes share a view with quorum, and checks the version of their configuration.
fn wait_for_all_with_version(world: &mut World, expected: u64) -> Check {
    let all = all_hosts(world);
    until(world, LONG, "all act together", |world| {
        together(world, &all) && all_have_quorum(world, &all)
    })?;
    expect(world, version(world, 0) == Some(expected), format!("they have version {expected}"))
}

/// The coordinator switches to a version 2 with the token timeout `token`. The other half is split
/// off before it can follow, and wins the witness with version 1. When the halves meet again, the
/// winners must keep quorum, and all nodes must end up with the version `expected`.
fn missed_by_the_winner(world: &mut World, token: Duration, expected: u64) -> Check {
    let coordinator = coordinator(world);
    let mut winners = others(world, &[coordinator]);
    winners.truncate(world.hosts.len() / 2);

    let next = Cluster { token, ..(*with_version(world, 2)).clone() };
    // The members do not learn that the switch was decided.
    withhold_installs(world);
    propose(world, coordinator, &Rc::new(next))?;
    until_exactly(world, "the coordinator switches", |world| {
        version(world, coordinator) == Some(2)
    })?;

    // Only the winners can reach the witness.
    let paths = split(world, &winners);
    stop_losing_frames(world);

    for host in others(world, &winners) {
        set_store_access(world, host, away());
    }

    world.run_for(LONG / 2)?;
    act_together(world, &winners)?;
    expect(world, version(world, winners[0]) == Some(1), "the winner has missed the switch")?;

    world.lost_quorum.clear();
    world.repair(&paths);
    wait_for_all_with_version(world, expected)?;
    kept_quorum(world, &winners)
}

/// The missed version changes nothing that affects quorum, so the winners switch to it (CF-13).
fn winner_follows_missed_switch(world: &mut World) -> Check {
    let final_version = 2;
    missed_by_the_winner(world, TOKEN, final_version)
}

/// The missed version changes the token timeout, which the winners may not do while their quorum
/// rests on the witness. So the losers go back to version 1 (CF-14).
fn winner_keeps_its_version(world: &mut World) -> Check {
    let final_version = 1;
    missed_by_the_winner(world, TOKEN * 2, final_version)
}

/// A survivor may remove its dead partner from the configuration only after a declaration.
fn removal_needs_declaration(world: &mut World) -> Check {
    world.crash(0);
    act_together(world, &[1])?;

    // This configuration names only host 1. Its proposal has no effect yet.
    let alone = Rc::new(without(world, &[0]));
    propose(world, 1, &alone)?;
    world.run_for(TOKEN * 2)?;
    expect(world, version(world, 1) == Some(1), "the witness alone does not suffice")?;

    declare_alone(world, 1)?;
    switch(world, 1, &alone)?;
    kept_quorum(world, &[1])?;

    // As the only configured node, it has quorum after a restart even without the witness.
    world.crash(1);
    set_store_access(world, 1, away());
    world.start(1);
    act_together(world, &[1])
}

/// A configuration change must not let a declaration survive a restart (CF-13).
fn declaration_ends_at_restart(world: &mut World) -> Check {
    world.crash_together(&[1, 2]);
    declare_alone(world, 0)?;
    switch(world, 0, &with_version(world, 2))?;

    world.crash(0);
    world.start(0);
    world.run_for(LONG / 4)?;
    expect(world, !all_have_quorum(world, &[0]), "the declaration has ended")?;

    world.start(1);
    act_together(world, &[0, 1])?;
    world.start(2);
    wait_for_all_with_version(world, 2)
}

/// After a false declaration both sides have quorum, and each rotates the cluster's key. They must
/// still be able to merge, with the higher version of the configuration.
fn both_sides_rotate_keys(world: &mut World) -> Check {
    // This exempts the run from the check that only one side has quorum.
    world.votes.may_split_brain = true;
    let paths = split(world, &[0]);
    declare_alone(world, 0)?;

    // Host 1 rotates to key 2, and host 0 to key 3. The number of each key also serves as the
    // version of its configuration. A host lists its current key first.
    for (host, key) in [(1, 2), (0, 3)] {
        let file = world.config_file(&with_version(world, key.into()), Some(key));
        _ = world.command(host, Command::ProposeConfig(file));
        until(world, LONG, "it rotates", |world| world.hosts[host].keys[0] == Some(key))?;
    }

    world.repair(&paths);
    wait_for_all_with_version(world, 3)
}
