//! Schedules in which many nodes join at once whose votes the cluster did not expect.
//!
//! Their votes are expected from the join on, which raises the majority. But a node that has just
//! started may not help to renew leases yet, because it may have forgotten a promise to support no
//! other partition for a while. A node has quorum only while a majority renews its lease. The old
//! members must keep quorum all the same.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout.

use cman_node::Command;
use cman_types::Prng;
use std::rc::Rc;

use super::{
    Applicable, Schedule,
    config_updates::with_other_configurations,
    removed::{act_soon, has_equal_votes},
    shuffled, up_to_percent_of_token, wait_for,
};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::helpers::{
        PERCENT, heal, kept_quorum, propose, token_timeout, until, wait_together,
    },
    violation::Check,
    world::World,
};

/// The joining nodes have given up their votes before, or lost them through `last_man_standing`.
pub(super) const BACK_AT_ONCE: Schedule = Schedule {
    name: "removed-return-at-once",
    text: "the votes of most nodes are removed; they return at once, and quorum stays",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::ReturnsAtOnce,
    run: back_at_once,
};

/// The joining nodes have just been added to the configuration.
pub(super) const ADDED_AT_ONCE: Schedule = Schedule {
    name: "added-at-once",
    text: "a configuration doubles the nodes; the new ones start at once, and quorum stays",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::AddedAtOnce,
    run: added_at_once,
};

/// Clusters with a quorum device are left out, because it may vote against the old members at any
/// time.
fn is_suitable(world: &World) -> bool {
    has_equal_votes(world) && world.cluster().device_votes == 0
}

fn back_at_once(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 3 || !is_suitable(world) {
        return Ok(false);
    }

    heal(world)?;
    let mut stay = shuffled(world, prng);
    // At most half of the nodes stay.
    let stay_count = 1 + prng.index(stay.len() / 2);
    let gone = stay.split_off(stay_count);
    if !remove_votes(world, &stay, &gone)? {
        return Ok(false);
    }

    world.lost_quorum.clear();
    // If all nodes are in the view, no other partition exists, and forgotten promises do not
    // matter. So in most runs one node stays away.
    let absent_count = usize::from(prng.chance(70 * PERCENT));
    let returning = &gone[absent_count..];
    join(world, prng, &stay, returning)?;
    heal(world)?;
    Ok(true)
}

fn added_at_once(world: &mut World, prng: &mut Prng) -> Applicable {
    // With a tie-breaker, the added half could have quorum by itself. The members refuse such a
    // configuration (CF-04).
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
        // The cluster shrinks to half of its nodes first, so that it can double on the same hosts.
        if !remove_votes(world, &stay, &gone)? {
            return Ok(false);
        }
        switch(world, &stay, &Rc::new(half))?;
        world.lost_quorum.clear();

        switch(world, &stay, &doubled)?;
        for &host in &gone {
            // The host stands for a new machine, which has only the file that the cluster has
            // written.
            let host = &mut world.hosts[host];
            host.cluster = Rc::clone(&doubled);
            host.config_agreed = false;
            host.file_is_marked = true;
        }
        join(world, prng, &stay, &gone)?;
        Ok(true)
    })
}

/// Stops the nodes of `gone` one after the other, in such a way that their votes are no longer
/// expected. Returns whether the nodes of `stay` have quorum afterwards.
pub(super) fn remove_votes(world: &mut World, stay: &[usize], gone: &[usize]) -> Applicable {
    let within = token_timeout(world) * 4;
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

    // If several coordinators have left in quick succession, the leases are close to their end, and
    // need time to be renewed.
    world.run_for(token_timeout(world) / 2)?;
    act_soon(world, stay)
}

/// An administrator proposes a configuration, and the members switch to it.
pub(super) fn switch(world: &mut World, members: &[usize], cluster: &Rc<Cluster>) -> Check {
    propose(world, members[0], cluster)?;
    until(world, token_timeout(world) * 4, "all members switch", |world| {
        members
            .iter()
            .all(|&host| world.hosts[host].cluster.config_version == cluster.config_version)
    })
}

/// Starts the nodes of `gone` in quick succession, without knowledge of their earlier promises. The
/// nodes of `stay` must keep quorum.
fn join(world: &mut World, prng: &mut Prng, stay: &[usize], gone: &[usize]) -> Check {
    for &host in gone {
        world.hosts[host].forget_promises();
        world.start(host);
        let pause = up_to_percent_of_token(world, prng, 10);
        world.run_for(pause)?;
    }

    let span = token_timeout(world) * 2;
    wait_together(world, span * 5, &[stay, gone].concat())?;
    world.run_for(span)?;
    kept_quorum(world, stay)
}
