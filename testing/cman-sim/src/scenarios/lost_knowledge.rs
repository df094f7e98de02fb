//! Scenarios in which nodes lose their stored state, and with it a change of the votes.
//!
//! Such a node could help to form a majority by an outdated count, so it has to abstain. An
//! administrator can give nodes quorum by a declaration: by lowering the expected votes, the
//! administrator states that the absent nodes are off. A declaration must not outlive the daemons
//! that know of it.
//!
//! Each scenario ends by starting all nodes on two sides of a cut. The checkers of the simulator
//! fail the run if both sides get quorum (INV-QUORUM). The nodes n1, n2, ... run on the hosts 0, 1,
//! ... A node "acts" when it has quorum. A ballot is one attempt to agree on a new view.

use cman_node::Command;
use cman_types::VoteChange;
use std::rc::Rc;

use super::{
    Scenario,
    helpers::{
        all_have_quorum, expect, leave_remove, lose_frames, propose, settle, split, token_timeout,
        until, wait_together,
    },
};
use crate::{cluster::Cluster, violation::Check, world::World};

pub(super) fn all() -> Vec<Scenario> {
    [
        (
            "lost-state-and-an-old-configuration",
            "two reinstalled nodes meet one that missed the growth of the cluster",
            5,
            old_configuration as super::PlainSteps,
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

/// Waits until `members` are in a view of their own, changes the votes there, and waits for their
/// quorum.
fn change_votes(world: &mut World, members: &[usize], change: VoteChange) -> Check {
    let timeout = token_timeout(world);
    wait_together(world, timeout * 8, members)?;
    world.run_for(timeout * 2)?;

    let result = world.command(members[0], Command::ChangeVotes { ticket: 1, change });
    expect(world, result.is_ok(), format!("{change:?} is accepted: {result:?}"))?;

    world.run_for(timeout * 2)?;
    until(world, timeout * 8, "the members act", |world| all_have_quorum(world, members))
}

/// While n2 is off, n3 gets five of seven votes, and so is a majority alone. Then all are off, and
/// n1 loses its state, so only n3 knows of the change.
fn lose_the_only_other_copy(world: &mut World) -> Check {
    world.crash(1);
    let node = world.hosts[2].node;
    change_votes(world, &[0, 2], VoteChange::Votes { node, votes: 5 })?;
    world.crash_together(&[0, 2]);
    world.hosts[0].disk.damage();
    world.run_for(token_timeout(world) * 30)
}

fn has_stored_declaration(world: &World, host: usize) -> bool {
    world.hosts[host].disk.content().is_some_and(|state| state.vote_state.declaration.is_some())
}

/// Starts all nodes, with a cut between `side` and the rest, and lets the checkers watch them.
fn start_apart(world: &mut World, side: &[usize]) -> Check {
    split(world, side);
    for host in 0..world.hosts.len() {
        world.start(host);
    }
    world.run_for(token_timeout(world) * 10)
}

/// n3 misses the growth of the cluster from three nodes to five. n1 and n2 are reinstalled, and
/// meet n3. They must not become a majority by its old configuration (CF-06, R-208).
fn old_configuration(world: &mut World) -> Check {
    let hosts = Some(world.hosts.iter().map(|host| host.node).collect());
    let grown = Rc::new(Cluster { hosts, config_version: 2, ..(*world.cluster()).clone() });
    let mut original = Cluster { config_version: 1, ..(*grown).clone() };
    original.votes.truncate(3);
    let original = Rc::new(original);
    let timeout = token_timeout(world);

    // n1, n2 and n3 found the cluster.
    world.configurations_change = true;
    for host in 0..5 {
        // The checkers then look only for two sides with quorum.
        world.hosts[host].observed = false;
        world.reinstall(host, &original);
    }
    for host in 0..3 {
        world.start(host);
    }
    until(world, timeout * 8, "the founders act", |world| all_have_quorum(world, &[0, 1, 2]))?;
    world.run_for(timeout)?;

    // n4 and n5 are added while n3 is off.
    world.crash(2);
    world.run_for(timeout * 3)?;
    propose(world, 0, &grown)?;
    world.run_for(timeout * 3)?;
    for host in [3, 4] {
        world.copy_marked_config(host, &grown);
        world.start(host);
    }
    wait_together(world, timeout * 8, &[0, 1, 3, 4])?;

    // n1 and n2 give up their votes, so n4 and n5 have quorum by themselves.
    for host in [0, 1] {
        world.run_for(timeout * 3)?;
        leave_remove(world, host)?;
    }
    world.run_for(timeout * 3)?;
    until(world, timeout * 8, "the new nodes act", |world| all_have_quorum(world, &[3, 4]))?;

    // A marked file is a configuration that a running cluster has written. A node that has one, but
    // no stored state, knows that it has lost its state.
    for host in [0, 1] {
        world.reinstall(host, &grown);
        world.copy_marked_config(host, &grown);
    }
    start_apart(world, &[0, 1, 2])
}

/// n1 and n2 have quorum by a declaration. n3 returns, and the ballot that would end the
/// declaration gets only as far as the disks of n1 and n2. It must not give them a lasting majority
///
fn undecided_return(world: &mut World) -> Check {
    settle(world)?;
    lose_the_only_other_copy(world)?;

    for host in 0..2 {
        world.start(host);
    }
    change_votes(world, &[0, 1], VoteChange::Expected { votes: 2 })?;

    // n3 never gets the plan of the ballot, so the ballot cannot be decided. n1 and n2 store the
    // plan, which erases the declaration from their disks.
    for host in 0..2 {
        lose_frames(world, "RecoveryPlan", Some((host, 2)));
    }
    world.start(2);
    until(world, token_timeout(world) * 4, "nodes 1 and 2 store the plan", |world| {
        (0..2).all(|host| !has_stored_declaration(world, host))
    })?;

    world.crash_together(&[0, 1, 2]);
    world.script = None;
    world.run_for(token_timeout(world) * 2)?;
    start_apart(world, &[0, 1])
}

/// n1 has lost its state, and makes a declaration. Its wall clock is an hour slow, and versions of
/// the state follow that clock. So the outdated state of n2 has the higher version when n2 joins.
/// That must not give n1 its vote back for good.
fn outranked_declaration(world: &mut World) -> Check {
    settle(world)?;
    // A change and its reversal give the stored state of n2 a version.
    let node = world.hosts[1].node;
    for votes in [2, 1] {
        change_votes(world, &[0, 1, 2], VoteChange::Votes { node, votes })?;
    }
    lose_the_only_other_copy(world)?;

    world.hosts[0].wall_behind_ms = 60 * 60 * 1000;
    world.start(0);
    change_votes(world, &[0], VoteChange::Expected { votes: 1 })?;
    world.start(1);
    wait_together(world, token_timeout(world) * 8, &[0, 1])?;
    world.run_for(token_timeout(world) * 2)?;

    // After this, no running daemon knows of the declaration.
    world.crash_together(&[0, 1]);
    world.run_for(token_timeout(world) * 2)?;
    start_apart(world, &[0, 1])
}
