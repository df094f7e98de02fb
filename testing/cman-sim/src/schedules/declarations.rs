//! An administrator declares truthfully that the absent nodes are off.

use cman_node::Command;
use cman_types::{Prng, VoteChange};

use super::{Applicable, Schedule, removed::act_soon, shuffled, some_of_token, wait_for};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::helpers::{heal, split, together, token},
    violation::Check,
    world::World,
};

/// While the declaration holds, only a minority of the nodes runs, so it is true.
pub(super) const DECLARED: Schedule = Schedule {
    name: "declared-off",
    text: "a minority declares the others off and stops; then all start on both sides of a cut",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::Declarations,
    run: declared,
};

fn declared(world: &mut World, prng: &mut Prng) -> Applicable {
    let cluster = world.cluster();
    if cluster.two_node || cluster.device_votes > 0 || world.votes.may_differ(&cluster) {
        return Ok(false);
    }
    let votes = |world: &World, hosts: &[usize]| -> u32 {
        hosts.iter().map(|&host| cluster.votes_of(world.hosts[host].node)).sum()
    };
    let mut minority = shuffled(world, prng);
    while votes(world, &minority) * 2 >= cluster.expected_votes() {
        minority.pop();
    }
    let count = 1 + usize::try_from(prng.below(minority.len().max(1) as u64)).unwrap_or(0);
    let Some(members) = minority.get(..count).filter(|members| votes(world, members) > 0) else {
        return Ok(false);
    };
    heal(world)?;
    let absent = (0..world.hosts.len()).filter(|host| !members.contains(host));
    world.crash_together(&absent.collect::<Vec<_>>());
    world.run_for(token(world))?;
    let change = VoteChange::Expected { votes: votes(world, members) };
    let is_declared = wait_for(world, token(world) * 8, |world| together(world, members))?
        && world.command(members[0], Command::ChangeVotes { ticket: 1, change }).is_ok()
        && act_soon(world, members)?;
    for _ in 0..prng.below(12) {
        disturb(world, prng, &minority)?;
    }
    minority.iter().for_each(|&host| world.crash(host));
    world.heal();
    world.run_for(token(world))?;
    split(world, &minority);
    (0..world.hosts.len()).for_each(|host| world.start(host));
    world.run_for(token(world) * 5)?;
    heal(world)?;
    Ok(is_declared)
}

/// One of these nodes restarts, gives up its votes, or is cut off.
fn disturb(world: &mut World, prng: &mut Prng, hosts: &[usize]) -> Check {
    let host = hosts[usize::try_from(prng.below(hosts.len() as u64)).unwrap_or(0)];
    match prng.below(6) {
        0 => _ = world.command(host, Command::Leave { remove: true }),
        1 => {
            let (span, paths) = (some_of_token(world, prng, 600), world.paths_of(host, true, true));
            world.cut_for(span, paths);
        }
        2 | 3 => {
            world.crash(host);
            if prng.chance(200_000) {
                world.hosts[host].disk.damage();
            }
            world.start(host);
        }
        _ => world.start(host),
    }
    let span = some_of_token(world, prng, 300);
    world.run_for(span)
}
