//! Nodes that lost their state must not vote by an outdated count.

use cman_node::Command;
use cman_types::VoteChange;
use std::rc::Rc;

use super::{
    Scenario,
    helpers::{
        all_claim, expect, leave_remove, lose_frames, propose, settle, split, token, until,
        wait_together,
    },
};
use crate::{cluster::Cluster, violation::Check, world::World};

pub(super) fn all() -> Vec<Scenario> {
    [
        (
            "lost-state-and-an-old-configuration",
            "two reinstalled nodes meet one that missed the growth of the cluster",
            5,
            old_configuration as super::PlainPlay,
        ),
        (
            "lost-state-and-an-undecided-return",
            "the ballot of all nodes that ends a declaration is not decided, and all restart",
            3,
            undecided_return,
        ),
        (
            "lost-state-and-an-outranked-declaration",
            "a node without state declares with a slow wall clock, and an outdated node joins",
            3,
            outranked_declaration,
        ),
    ]
    .into_iter()
    .map(Scenario::plain)
    .collect()
}

fn change_votes(world: &mut World, members: &[usize], change: VoteChange) -> Check {
    let span = token(world);
    wait_together(world, span * 8, members)?;
    world.run_for(span * 2)?;
    let result = world.command(members[0], Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("{change:?} is accepted: {result:?}"))?;
    world.run_for(span * 2)?;
    until(world, span * 8, "the members act", |world| all_claim(world, members))
}

/// Node 3 becomes a majority while node 2 is off. Then all are off, and node 1 loses its state.
fn lose_the_only_other_copy(world: &mut World) -> Check {
    world.crash(1);
    let node = world.hosts[2].node;
    change_votes(world, &[0, 2], VoteChange::Votes { node, votes: 5 })?;
    world.crash_together(&[0, 2]);
    world.hosts[0].disk.damage();
    world.run_for(token(world) * 30)
}

fn has_stored_declaration(world: &World, host: usize) -> bool {
    world.hosts[host].disk.content().is_some_and(|state| state.vote_state.declaration.is_some())
}

/// All nodes run, on both sides of a cut. The checker of INV-QUORUM judges.
fn start_apart(world: &mut World, side: &[usize]) -> Check {
    split(world, side);
    (0..world.hosts.len()).for_each(|host| world.start(host));
    world.run_for(token(world) * 10)
}

/// CF-06, R-208.
fn old_configuration(world: &mut World) -> Check {
    let hosts = Some(world.hosts.iter().map(|host| host.node).collect());
    let grown = Rc::new(Cluster { hosts, config_version: 2, ..(*world.cluster()).clone() });
    let mut first = Cluster { config_version: 1, ..(*grown).clone() };
    first.votes.truncate(3);
    let (first, span) = (Rc::new(first), token(world));
    world.configurations_change = true;
    for host in 0..5 {
        world.hosts[host].observed = false;
        world.reinstall(host, &first);
    }
    (0..3).for_each(|host| world.start(host));
    until(world, span * 8, "the founders act", |world| all_claim(world, &[0, 1, 2]))?;
    world.run_for(span)?;
    world.crash(2);
    world.run_for(span * 3)?;
    propose(world, 0, &grown)?;
    world.run_for(span * 3)?;
    for host in [3, 4] {
        world.copy_marked_config(host, &grown);
        world.start(host);
    }
    wait_together(world, span * 8, &[0, 1, 3, 4])?;
    for host in [0, 1] {
        world.run_for(span * 3)?;
        leave_remove(world, host)?;
    }
    world.run_for(span * 3)?;
    until(world, span * 8, "the new nodes act", |world| all_claim(world, &[3, 4]))?;
    for host in [0, 1] {
        world.reinstall(host, &grown);
        world.copy_marked_config(host, &grown);
    }
    start_apart(world, &[0, 1, 2])
}

///
fn undecided_return(world: &mut World) -> Check {
    settle(world)?;
    lose_the_only_other_copy(world)?;
    (0..2).for_each(|host| world.start(host));
    change_votes(world, &[0, 1], VoteChange::Expected { votes: 2 })?;
    (0..2).for_each(|host| lose_frames(world, "RecoveryPlan", Some((host, 2))));
    world.start(2);
    until(world, token(world) * 4, "nodes 1 and 2 store the plan", |world| {
        (0..2).all(|host| !has_stored_declaration(world, host))
    })?;
    world.crash_together(&[0, 1, 2]);
    world.script = None;
    world.run_for(token(world) * 2)?;
    start_apart(world, &[0, 1])
}

///
fn outranked_declaration(world: &mut World) -> Check {
    settle(world)?;
    // Any change gives the state of node 2 a version.
    let node = world.hosts[1].node;
    for votes in [2, 1] {
        change_votes(world, &[0, 1, 2], VoteChange::Votes { node, votes })?;
    }
    lose_the_only_other_copy(world)?;
    world.hosts[0].wall_behind_ms = 3_600_000;
    world.start(0);
    change_votes(world, &[0], VoteChange::Expected { votes: 1 })?;
    world.start(1);
    wait_together(world, token(world) * 8, &[0, 1])?;
    world.run_for(token(world) * 2)?;
    // No incarnation knows the declaration after this.
    world.crash_together(&[0, 1]);
    world.run_for(token(world) * 2)?;
    start_apart(world, &[0, 1])
}
