//! A schedule in which an administrator forces quorum on a minority.
//!
//! By lowering the expected votes, the administrator declares that the absent nodes are off. The
//! declaration must end when all daemons that know of it have stopped. Otherwise the minority would
//! later have quorum beside the majority.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout.

use cman_node::Command;
use cman_types::{Prng, VoteChange};

use super::{Applicable, Schedule, removed::act_soon, shuffled, up_to_percent_of_token, wait_for};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::helpers::{PERCENT, heal, paths_to_and_from, split, together, token_timeout},
    violation::Check,
    world::World,
};

/// The administrator tells the truth: no node outside the minority runs while the declaration
/// holds.
pub(super) const DECLARED: Schedule = Schedule {
    name: "declared-off",
    text: "a minority declares the others off and stops; then all start on both sides of a cut",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::Declarations,
    run: declared,
};

fn declared(world: &mut World, prng: &mut Prng) -> Applicable {
    let cluster = world.cluster();
    // The minority is worked out from the configured votes, so nothing else may decide quorum.
    if cluster.two_node || cluster.device_votes > 0 || world.votes.may_differ(&cluster) {
        return Ok(false);
    }

    // Draws a minority, and the members among it that will make the declaration.
    let votes = |world: &World, hosts: &[usize]| -> u32 {
        hosts.iter().map(|&host| cluster.votes_of(world.hosts[host].node)).sum()
    };
    let mut minority = shuffled(world, prng);
    while votes(world, &minority) * 2 >= cluster.expected_votes() {
        minority.pop();
    }
    let count = 1 + prng.index(minority.len().max(1));
    let Some(members) = minority.get(..count).filter(|members| votes(world, members) > 0) else {
        return Ok(false);
    };

    // All other nodes crash, and the remaining members declare them off.
    heal(world)?;
    let absent = (0..world.hosts.len()).filter(|host| !members.contains(host));
    world.crash_together(&absent.collect::<Vec<_>>());
    world.run_for(token_timeout(world))?;
    let change = VoteChange::Expected { votes: votes(world, members) };
    let is_declared = wait_for(world, token_timeout(world) * 8, |world| together(world, members))?
        && world.command(members[0], Command::ChangeVotes { ticket: 1, change }).is_ok()
        && act_soon(world, members)?;

    for _ in 0..prng.below(12) {
        disturb(world, prng, &minority)?;
    }

    // The declaration ends with its daemons. Then the minority and the majority start apart, and
    // the checkers verify that they do not both have quorum.
    for &host in &minority {
        world.crash(host);
    }
    world.heal();
    world.run_for(token_timeout(world))?;
    split(world, &minority);
    for host in 0..world.hosts.len() {
        world.start(host);
    }
    world.run_for(token_timeout(world) * 5)?;
    heal(world)?;
    Ok(is_declared)
}

/// Lets one of these nodes give up its votes, be cut off, restart (perhaps with a damaged disk) or
/// start. Then lets some time pass.
fn disturb(world: &mut World, prng: &mut Prng, hosts: &[usize]) -> Check {
    let host = hosts[prng.index(hosts.len())];
    match prng.below(6) {
        0 => _ = world.command(host, Command::Leave { remove: true }),
        1 => {
            let span = up_to_percent_of_token(world, prng, 600);
            let paths = paths_to_and_from(world, host);
            world.cut_for(span, paths);
        }
        2 | 3 => {
            world.crash(host);
            if prng.chance(20 * PERCENT) {
                world.hosts[host].disk.damage();
            }
            world.start(host);
        }
        _ => world.start(host),
    }
    let span = up_to_percent_of_token(world, prng, 300);
    world.run_for(span)
}
