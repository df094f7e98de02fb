//! Schedules in which nodes that have given up their votes come back while the network is split.
//!
//! A node that leaves with `remove` is no longer expected, so the majority shrinks. It grows again
//! when the node is readmitted. Each node stores who is removed in its vote state. A node that has
//! missed a change counts by an older state, which must never give a second side quorum.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout. Once it has begun, it returns `true` even if it has to stop early.

use cman_node::Command;
use cman_types::{Prng, VoteOptions};

use super::{Applicable, Schedule, between, shuffled, up_to_percent_of_token, wait_for};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::helpers::{all_have_quorum, heal, others, start_hosts, together, token_timeout},
    violation::Violation,
    world::World,
};

/// Nodes with an old vote state meet a restarted voter, which has the newer one only on its disk.
pub(super) const OLDER_BASIS: Schedule = Schedule {
    name: "older-basis",
    text: "removed nodes come back; a voter that readmitted them restarts among absent nodes",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::OlderBasis,
    run: older_basis,
};

/// The remaining nodes split in halves, and a removed node returns to each half.
pub(super) const HALVES: Schedule = Schedule {
    name: "removed-return-in-halves",
    text: "removed nodes come back, each to another half of the remaining nodes",
    cluster: || Cluster::plain(6),
    coverage: CoveragePoint::ReturnsInHalves,
    run: halves,
};

/// Nodes give up their votes on the side with quorum, and then join nodes that have missed that.
pub(super) const GIVEN_UP_ELSEWHERE: Schedule = Schedule {
    name: "given-up-elsewhere",
    text: "nodes leave with remove after others came back, and return to absent nodes",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::GivenUpElsewhere,
    run: given_up_elsewhere,
};

/// Whether every node has one vote, and none is enough alone.
pub(super) fn has_equal_votes(world: &World) -> bool {
    let cluster = world.cluster();
    !cluster.two_node && cluster.votes.iter().all(|(_, votes)| *votes == 1)
}

/// Whether every node has one vote, and quorum is a plain majority.
pub(super) fn is_plain(world: &World) -> bool {
    has_equal_votes(world) && world.cluster().vote_options == VoteOptions::default()
}

/// Ends all faults, and lets the nodes of `gone` leave with `remove`. Returns whether all could.
fn remove(world: &mut World, gone: &[usize]) -> Result<bool, Violation> {
    heal(world)?;
    let stay = others(world, gone);
    remove_from(world, gone, &stay)
}

/// These nodes leave one after the other with `remove`, while `stay` remain. Returns whether all
/// could.
fn remove_from(world: &mut World, gone: &[usize], stay: &[usize]) -> Result<bool, Violation> {
    let pause = token_timeout(world) * 2;
    let mut rest = [gone, stay].concat();
    for &host in gone {
        world.run_for(pause)?;
        if world.command(host, Command::Leave { remove: true }).is_err() {
            return Ok(false);
        }
        rest.retain(|&other| other != host);
        let settled = |world: &World| {
            !world.hosts[host].is_alive() && together(world, &rest) && all_have_quorum(world, &rest)
        };
        if !wait_for(world, pause * 2, settled)? {
            return Ok(false);
        }
    }
    world.run_for(pause)?;
    Ok(true)
}

/// Waits a short time for these hosts to have quorum in a view of their own. Returns whether they
/// do.
pub(super) fn act_soon(world: &mut World, hosts: &[usize]) -> Result<bool, Violation> {
    let within = token_timeout(world) * 4;
    wait_for(world, within, |world| together(world, hosts) && all_have_quorum(world, hosts))
}

/// After the removal, `2k + 1` nodes remain. `k` of them are cut off, with a vote state in which
/// `k + 1` votes are enough. The others readmit the removed nodes, and need more votes from then
/// on. One of them, the voter, restarts and joins the `k` nodes. That makes `k + 1` nodes, but the
/// newer vote state on the voter's disk must count.
fn older_basis(world: &mut World, prng: &mut Prng) -> Applicable {
    let host_count = world.hosts.len();
    if host_count < 5 || !is_plain(world) {
        return Ok(false);
    }

    // `gone` are the removed nodes: two or three, so that an odd number remains. `away` are the `k`
    // nodes that are cut off, and `near` are the `k` that stay with the voter.
    let mut near = shuffled(world, prng);
    let gone = near.split_off(host_count - if host_count % 2 == 1 { 2 } else { 3 });
    let Some(voter) = near.pop() else { return Ok(false) };
    let away = near.split_off(near.len() / 2);
    if !remove(world, &gone)? {
        return Ok(true);
    }

    // The nodes of `away` are cut off from all others.
    let near_with_returned: Vec<usize> = near.iter().chain(&gone).copied().collect();
    world.cut(&between(&away, &near_with_returned));
    world.cut(&between(&away, &[voter]));
    let near_with_voter: Vec<usize> = near.iter().copied().chain([voter]).collect();
    if !act_soon(world, &near_with_voter)? {
        return Ok(true);
    }

    // The removed nodes return to the side of the voter.
    start_hosts(world, &gone);
    if !act_soon(world, &[near_with_voter, gone].concat())? {
        return Ok(true);
    }
    let within = token_timeout(world) * 4;
    world.run_for(within)?;

    // The voter restarts on the side of `away`.
    world.crash(voter);
    world.cut(&between(&[voter], &near_with_returned));
    world.repair(&between(&[voter], &away));
    let down = up_to_percent_of_token(world, prng, 200);
    world.run_for(down)?;
    world.start(voter);
    world.run_for(within * 2)?;
    heal(world)?;
    Ok(true)
}

/// After the removal, an even number of nodes remains, so each half would be a majority if it
/// counted the vote of the node that returns to it.
fn halves(world: &mut World, prng: &mut Prng) -> Applicable {
    let host_count = world.hosts.len();
    if host_count < 4 || host_count % 2 == 1 || !is_plain(world) {
        return Ok(false);
    }

    let mut first_half = shuffled(world, prng);
    let gone = first_half.split_off(host_count - 2);
    let second_half = first_half.split_off(first_half.len() / 2);
    if !remove(world, &gone)? {
        return Ok(true);
    }

    let [joins_first, joins_second] = gone[..] else { return Ok(true) };
    let left = [&first_half[..], &[joins_first]].concat();
    let right = [&second_half[..], &[joins_second]].concat();
    world.cut(&between(&left, &right));
    let span = token_timeout(world) * 3;
    // The removed nodes return either right after the split, or when the halves have noticed it.
    if prng.below(2) == 0 {
        world.run_for(span)?;
    }

    start_hosts(world, &gone);
    world.run_for(span * 2)?;
    heal(world)?;
    Ok(true)
}

/// Nodes that were cut off have an older vote state than the nodes that later restart beside them.
/// The newer state must count, in which those nodes have given up their votes.
fn given_up_elsewhere(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 7 || !is_plain(world) {
        return Ok(false);
    }

    // Two nodes are removed first, two are cut off, and one is always a member. The rest are
    // removed later.
    let mut removed_later = shuffled(world, prng);
    let removed_first = removed_later.split_off(removed_later.len() - 2);
    let away = removed_later.split_off(removed_later.len() - 2);
    let always_member = removed_later.split_off(removed_later.len() - 1);

    // Two nodes give up their votes. The nodes of `away` store that, and are cut off.
    if !remove(world, &removed_first)? {
        return Ok(true);
    }
    let here = [&removed_later[..], &always_member].concat();
    world.cut(&between(&away, &[&here[..], &removed_first].concat()));
    if !act_soon(world, &here)? {
        return Ok(true);
    }

    // The nodes of `here` readmit the first two. Then those of `removed_later` give up their votes.
    start_hosts(world, &removed_first);
    let final_members = [removed_first, always_member].concat();
    if !act_soon(world, &[&removed_later[..], &final_members].concat())?
        || !remove_from(world, &removed_later, &final_members)?
    {
        return Ok(true);
    }

    // The nodes that have just given up their votes restart beside the nodes of `away`.
    world.cut(&between(&removed_later, &final_members));
    world.repair(&between(&removed_later, &away));
    start_hosts(world, &removed_later);
    let span = token_timeout(world) * 4 + up_to_percent_of_token(world, prng, 400);
    world.run_for(span)?;
    heal(world)?;
    Ok(true)
}
