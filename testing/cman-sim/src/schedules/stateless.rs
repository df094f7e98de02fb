//! Schedules in which nodes without stored state start behind a cut in the network, where they
//! would be a majority by their configuration file.
//!
//! They cannot know whether the votes have changed, so they must abstain: their votes do not count
//! towards quorum. A file that a cluster has written carries a mark, by which such a node
//! knows that it is not founding a new cluster.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout.

use cman_types::Prng;
use std::rc::Rc;

use super::{
    Applicable, Schedule,
    config_updates::with_other_configurations,
    growth::{remove_votes, switch},
    removed::{act_soon, has_equal_votes},
    shuffled,
};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    random_run::liveness_bound,
    scenarios::helpers::{
        PERCENT, all_have_quorum, expect, heal, others, split, start_hosts, token_timeout, until,
    },
    violation::Check,
    world::World,
};

/// The configuration grows, while some nodes of the first configuration have never started.
pub(super) const NEVER_STARTED: Schedule = Schedule {
    name: "never-started",
    text: "new nodes and some that never ran start behind a cut, with the file of the cluster",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::NeverStarted,
    run: never_started,
};

/// Nodes forget that they have given up their votes.
pub(super) const LOST_STATE: Schedule = Schedule {
    name: "state-lost-after-removal",
    text: "most nodes give up their votes, lose their state, and start behind a cut",
    cluster: || Cluster::plain(3),
    coverage: CoveragePoint::LostAfterRemoval,
    run: lost_state,
};

fn never_started(world: &mut World, prng: &mut Prng) -> Applicable {
    let cluster = world.cluster();
    let is_plain = cluster.device_votes == 0 && cluster.vote_options.tie_breakers.is_empty();
    if world.hosts.len() < 5 || !is_plain || !has_equal_votes(world) || cluster.wait_for_all {
        return Ok(false);
    }
    world.heal();

    // The first file names just over half of all nodes, and just over half of these run.
    let mut running = shuffled(world, prng);
    let named = running[..running.len() / 2 + 1].to_vec();
    running.truncate(named.len() / 2 + 1);
    let hosts = Some(world.hosts.iter().map(|host| host.node).collect());
    let grown = Rc::new(Cluster { hosts, config_version: 2, ..(*cluster).clone() });
    let mut first_file = Cluster { config_version: 1, ..(*grown).clone() };
    first_file.votes.retain(|(node, _)| named.iter().any(|&host| world.hosts[host].node == *node));
    let first_file = Rc::new(first_file);

    with_other_configurations(world, prng, |world, prng| {
        for host in 0..world.hosts.len() {
            world.reinstall(host, &first_file);
        }
        world.run_for(token_timeout(world))?;
        start_hosts(world, &running);
        until(world, token_timeout(world) * 8, "the first nodes act", |world| {
            all_have_quorum(world, &running)
        })?;
        switch(world, &running, &grown)?;

        // The nodes that have never run start now, with either file.
        let stateless = others(world, &running);
        for &host in &stateless {
            // A node that the first file does not name needs the newer one. A node that keeps the
            // first file gets the newer one from the others when the cut ends.
            if !named.contains(&host) || prng.chance(50 * PERCENT) {
                world.copy_marked_config(host, &grown);
            }
        }
        start_behind_a_cut(world, &stateless)?;

        world.heal();
        let all = others(world, &[]);
        let within = liveness_bound(token_timeout(world));
        until(world, within, "all nodes act", |world| all_have_quorum(world, &all))?;
        Ok(true)
    })
}

fn lost_state(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 3 || !has_equal_votes(world) || world.cluster().device_votes > 0 {
        return Ok(false);
    }

    heal(world)?;
    let mut stay = shuffled(world, prng);
    let is_founded = act_soon(world, &stay)?;

    // More than half of the nodes give up their votes.
    let gone = stay.split_off((stay.len() - 1) / 2);
    if !is_founded || !remove_votes(world, &stay, &gone)? {
        return Ok(false);
    }

    for &host in &gone {
        let disk = &mut world.hosts[host].disk;
        if prng.chance(50 * PERCENT) { disk.lose() } else { disk.damage() }
    }

    // The nodes start twice. They must still abstain with the state that their first start has
    // written.
    for _ in 0..2 {
        for &host in &gone {
            world.crash(host);
        }
        start_behind_a_cut(world, &gone)?;
    }
    heal(world)?;
    Ok(true)
}

/// Cuts these hosts off from the rest, and starts them. None of them may get quorum.
fn start_behind_a_cut(world: &mut World, hosts: &[usize]) -> Check {
    split(world, hosts);
    start_hosts(world, hosts);
    world.run_for(token_timeout(world) * 5)?;
    let has_quorum = hosts.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !has_quorum, "nodes without state have no quorum")
}
