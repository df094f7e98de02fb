//! Scenarios for the two options that let half of the configured votes, or fewer, have quorum.
//!
//! With a *tie-breaker*, the half that contains a preferred node wins an even split. With *last man
//! standing*, members with quorum stop expecting the votes of absent nodes after a while. A node
//! *acts* while it has quorum and an unexpired lease.
//!
//! `settle` forms the cluster. `heal` ends all faults, starts all nodes, and waits until they are
//! in one view again.

use super::{
    Scenario,
    helpers::{
        all_have_quorum, expect, heal, others, paths_to_and_from, settle, split, token_timeout,
        wait_together,
    },
};
use crate::{cluster::Cluster, violation::Check, world::World};

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new(
            "tie-breaker",
            "of two halves, the one with the tie-breaker keeps quorum, and the other one has none",
            with_tie_breaker(4),
            |world, _| tie_breaker(world),
        ),
        Scenario::new(
            "last-man-standing",
            "nodes fail one after the other, until one is left that still has quorum",
            last_man_cluster(5),
            |world, _| last_man_standing(world),
        ),
    ]
}

/// All nodes are listed as tie-breakers, in the order of their ids. The first one whose votes are
/// still expected decides.
fn with_tie_breaker(nodes: usize) -> Cluster {
    let mut cluster = Cluster::plain(nodes);
    cluster.vote_options.tie_breakers = cluster.votes.iter().map(|(node, _)| *node).collect();
    cluster
}

/// A cluster that stops expecting the votes of absent nodes after five token timeouts.
fn last_man_cluster(nodes: usize) -> Cluster {
    let mut cluster = with_tie_breaker(nodes);
    cluster.vote_options.last_man_standing = Some(cluster.token * 5);
    cluster
}

/// When four nodes split evenly, only the half with the tie-breaker has quorum.
fn tie_breaker(world: &mut World) -> Check {
    settle(world)?;

    // Host 0 is the tie-breaker.
    let winners = [0, 1];
    let losers = [2, 3];

    for _ in 0..2 {
        let paths = split(world, &winners);
        world.lost_quorum.clear();
        let within = token_timeout(world) * 4;
        wait_together(world, within, &winners)?;
        wait_together(world, within, &losers)?;
        world.run_for(within)?;

        let acts = |world: &World, host: usize| world.hosts[host].claims_quorum(world.now);
        let only_one =
            all_have_quorum(world, &winners) && losers.iter().all(|&host| !acts(world, host));
        expect(world, only_one, "only the half with the tie-breaker acts")?;
        let interrupted = world.lost_quorum.iter().any(|(_, host)| winners.contains(host));
        expect(world, !interrupted, "the half with the tie-breaker acts without interruption")?;
        world.repair(&paths);
        heal(world)?;
    }

    // The other half does not act either when the tie-breaker is dead.
    for &host in &winners {
        world.crash(host);
    }

    world.run_for(token_timeout(world) * 8)?;
    let acts = losers.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !acts, "half of the votes without the tie-breaker is no quorum")?;
    heal(world)
}

/// Nodes crash one by one, slowly enough for the expected votes to follow. The survivors keep
/// quorum down to the last node.
fn last_man_standing(world: &mut World) -> Check {
    settle(world)?;

    // This is long enough to evict a node, and then to stop expecting its votes.
    let window = token_timeout(world) * 8;

    // Host 0 is the tie-breaker. Once its votes are no longer expected, host 1 takes that role.
    for victim in [0, 4, 3, 2] {
        world.lost_quorum.clear();
        world.crash(victim);
        let rest = world.running_hosts();
        world.run_for(window)?;
        expect(world, all_have_quorum(world, &rest), format!("{} nodes act", rest.len()))?;
        expect(world, world.lost_quorum.is_empty(), "no node loses quorum")?;
    }

    // The crashed nodes restart, but cannot reach the last one. They are four of five, but must not
    // get quorum, because the last one still acts.
    let last = 1;
    let away = paths_to_and_from(world, last);
    world.cut(&away);
    let restarted = others(world, &[last]);

    for &host in &restarted {
        world.start(host);
    }

    world.run_for(window)?;
    let acts = restarted.iter().any(|&host| world.hosts[host].claims_quorum(world.now));
    expect(world, !acts, "nodes that started again wait for the one that acts")?;

    world.repair(&away);
    heal(world)?;
    let all: Vec<usize> = world.running_hosts();
    expect(world, all_have_quorum(world, &all), "all nodes act together")
}
