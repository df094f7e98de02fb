//! Nodes join whose votes were not expected. They are from the join on, but the nodes may not grant
//! yet. The members that stay keep quorum all the same.

use cman_node::Command;
use cman_types::Prng;
use std::rc::Rc;

use super::{
    Applicable, Schedule,
    config_updates::with_other_configurations,
    removed::{act_soon, has_equal_votes},
    shuffled, some_of_token, wait_for,
};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::helpers::{heal, kept_quorum, propose, token, until, wait_together},
    violation::Check,
    world::World,
};

/// The nodes have given up their votes, or lost them by `last_man_standing`.
pub(super) const BACK_AT_ONCE: Schedule = Schedule {
    name: "removed-return-at-once",
    text: "the votes of most nodes are removed; they return at once, and quorum stays",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::ReturnsAtOnce,
    run: back_at_once,
};

/// A new configuration names the nodes.
pub(super) const ADDED_AT_ONCE: Schedule = Schedule {
    name: "added-at-once",
    text: "a configuration doubles the nodes; the new ones start at once, and quorum stays",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::AddedAtOnce,
    run: added_at_once,
};

/// A quorum device may decide against the nodes that stay at any time.
fn is_suitable(world: &World) -> bool {
    has_equal_votes(world) && world.cluster().device_votes == 0
}

fn back_at_once(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 3 || !is_suitable(world) {
        return Ok(false);
    }
    heal(world)?;
    let mut stay = shuffled(world, prng);
    let few = 1 + usize::try_from(prng.below(stay.len() as u64 / 2)).unwrap_or(0);
    let gone = stay.split_off(few);
    if !remove_votes(world, &stay, &gone)? {
        return Ok(false);
    }
    world.lost_quorum.clear();
    // In a view of all nodes none has to wait, so one of them often stays away.
    let returning = &gone[usize::from(prng.chance(700_000))..];
    join(world, prng, &stay, returning)?;
    heal(world)?;
    Ok(true)
}

fn added_at_once(world: &mut World, prng: &mut Prng) -> Applicable {
    // With a tie-breaker the new half may be a majority, and the members refuse that (CF-04).
    if !is_suitable(world) || !world.cluster().vote_options.tie_breakers.is_empty() {
        return Ok(false);
    }
    world.heal();
    let mut stay = shuffled(world, prng);
    let gone = stay.split_off(stay.len().div_ceil(2));
    let hosts = Some(world.hosts.iter().map(|host| host.node).collect());
    let all = Cluster { hosts, ..(*world.cluster()).clone() };
    let mut half = Cluster { config_version: 2, ..all.clone() };
    half.votes.retain(|(node, _)| stay.iter().any(|&host| world.hosts[host].node == *node));
    let doubled = Rc::new(Cluster { config_version: 3, ..all });
    with_other_configurations(world, prng, |world, prng| {
        if !remove_votes(world, &stay, &gone)? {
            return Ok(false);
        }
        switch(world, &stay, &Rc::new(half))?;
        world.lost_quorum.clear();
        switch(world, &stay, &doubled)?;
        for &host in &gone {
            // It stands for a new machine, which has no other file.
            let host = &mut world.hosts[host];
            (host.cluster, host.config_agreed) = (Rc::clone(&doubled), false);
            host.file_is_marked = true;
        }
        join(world, prng, &stay, &gone)?;
        Ok(true)
    })
}

/// These nodes end one after the other, and their votes are expected no longer. Returns whether the
/// others have quorum then.
pub(super) fn remove_votes(world: &mut World, stay: &[usize], gone: &[usize]) -> Applicable {
    let within = token(world) * 4;
    for &host in gone {
        if let Some(window) = world.cluster().vote_options.last_man_standing {
            world.crash(host);
            world.run_for(window + within)?;
        } else if world.command(host, Command::Leave { remove: true }).is_err()
            || !wait_for(world, within, |world| !world.hosts[host].is_alive())?
        {
            return Ok(false);
        }
    }
    // Coordinators that leave in quick succession have used up much of the leases.
    world.run_for(token(world) / 2)?;
    act_soon(world, stay)
}

/// An administrator proposes a configuration, and the members switch to it.
pub(super) fn switch(world: &mut World, members: &[usize], cluster: &Rc<Cluster>) -> Check {
    propose(world, members[0], cluster)?;
    until(world, token(world) * 4, "all members switch", |world| {
        members
            .iter()
            .all(|&host| world.hosts[host].cluster.config_version == cluster.config_version)
    })
}

/// The nodes start within a lease, and know nothing of their earlier promises.
fn join(world: &mut World, prng: &mut Prng, stay: &[usize], gone: &[usize]) -> Check {
    for &host in gone {
        world.hosts[host].forget_promises();
        world.start(host);
        let pause = some_of_token(world, prng, 10);
        world.run_for(pause)?;
    }
    let span = token(world) * 2;
    wait_together(world, span * 5, &[stay, gone].concat())?;
    world.run_for(span)?;
    kept_quorum(world, stay)
}
