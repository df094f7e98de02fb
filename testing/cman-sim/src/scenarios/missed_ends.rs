//! Scenarios in which only some nodes learn that a removal of nodes is complete (CF-04).
//!
//! After a switch to a configuration with fewer nodes, quorum needs a majority by both the old and
//! the new one, until the coordinator announces that the change is complete. Only then do the
//! removed nodes end. A node that misses the announcement may still need their votes, and must not
//! be left without quorum for good.
//!
//! A node "acts" when it has quorum. `hub` is the host of the first coordinator. `act_together`
//! waits until exactly the given hosts are in one view and have quorum.

use super::{
    Scenario,
    bad_member::propose_removal,
    helpers::{coordinator, expect, others, split, token_timeout, until, wait_together},
    missed_switches::{act_together, scenario, until_exactly, version},
};
use crate::{cluster::Cluster, violation::Check, world::World};

pub(super) fn all() -> Vec<Scenario> {
    vec![
        scenario(
            "missed-end-that-a-removed-node-knows",
            "only the removed node learns that the change is complete, and ends: it votes again",
            Cluster::plain(2),
            known_to_the_removed,
        ),
        scenario(
            "missed-end-under-a-removed-coordinator",
            "a removed node coordinates a node that stays: the one that knows the end joins them",
            Cluster::plain(3),
            removed_deputy,
        ),
        scenario(
            "missed-end-among-removed-members",
            "most members of a view are removed nodes: those that know the end admit it",
            Cluster::plain(6),
            removed_members,
        ),
    ]
}

/// Proposes the removal of the hosts `removed`. The coordinator completes the change, but the hosts
/// `unaware` do not learn that.
fn hide_end(world: &mut World, removed: &[usize], unaware: &[usize]) -> Check {
    let hub = coordinator(world);
    propose_removal(world, removed, hub)?;
    until_exactly(world, "a member switches", |world| version(world, unaware[0]) == Some(2))?;

    // The replies of the unaware hosts still reach the coordinator, so it completes the change. But
    // its heartbeat with the announcement does not reach them.
    world.cut(&unaware.iter().map(|&host| (hub, host)).collect::<Vec<_>>());
    world.run_for(token_timeout(world) / 10)
}

/// The coordinator of a pair removes itself, and ends. The other node still needs its vote to
/// complete the change, so the removed node is started once more.
fn known_to_the_removed(world: &mut World) -> Check {
    let hub = coordinator(world);
    let stays = 1 - hub;
    hide_end(world, &[hub], &[stays])?;
    until(world, token_timeout(world) * 8, "the removed node ends", |world| {
        !world.hosts[hub].is_alive()
    })?;

    world.heal();
    world.start(hub);
    act_together(world, &[stays])?;
    until(world, token_timeout(world) * 4, "it ends again", |world| !world.hosts[hub].is_alive())
}

/// Only the coordinator stores that the change is complete, and crashes. The removed node is next
/// in line, and becomes the coordinator.
fn removed_deputy(world: &mut World) -> Check {
    let hub = coordinator(world);
    let rest = others(world, &[hub]);
    let removed = rest[0];
    let stays = rest[1];
    hide_end(world, &[removed], &rest)?;

    world.crash(hub);
    wait_together(world, token_timeout(world) * 8, &rest)?;
    expect(world, coordinator_of(world, stays) == Some(removed), "the removed node coordinates")?;

    world.heal();
    world.start(hub);
    act_together(world, &[hub, stays])
}

/// Two of six nodes are removed. Of the four that stay, two know that the change is complete, and
/// one is down. The fourth is in a view with the two removed nodes, which are most of its members.
fn removed_members(world: &mut World) -> Check {
    let hub = coordinator(world);
    let rest = others(world, &[hub]);
    let unaware = &rest[..3];
    let aware = rest[3];
    let down = rest[4];
    let unaware_that_stays = unaware[0];
    let removed = &unaware[1..];
    hide_end(world, removed, unaware)?;

    world.crash(down);
    split(world, unaware);
    wait_together(world, token_timeout(world) * 8, unaware)?;
    wait_together(world, token_timeout(world) * 8, &[hub, aware])?;

    world.heal();
    act_together(world, &[hub, aware, unaware_that_stays])
}

/// The host that coordinates the view of `host`.
fn coordinator_of(world: &World, host: usize) -> Option<usize> {
    let node = world.hosts[host].view()?.id.coordinator.node;
    world.hosts.iter().position(|host| host.node == node)
}
