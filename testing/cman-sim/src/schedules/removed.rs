//! Nodes that gave up their votes come back while the cluster is in two parts.

use cman_node::Command;
use cman_types::{Prng, VoteOptions};

use super::{Applicable, Schedule, between, shuffled, some_of_token, wait_for};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::helpers::{all_claim, heal, others, together, token},
    violation::Violation,
    world::World,
};

/// A partition with an old vote state meets a voter that has forgotten the newer one.
pub(super) const OLDER_BASIS: Schedule = Schedule {
    name: "older-basis",
    text: "removed nodes come back; a voter that readmitted them restarts among absent nodes",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::OlderBasis,
    run: older_basis,
};

/// Two halves, each with one of the returning.
pub(super) const HALVES: Schedule = Schedule {
    name: "removed-return-in-halves",
    text: "removed nodes come back, each to another half of the remaining nodes",
    cluster: || Cluster::plain(6),
    coverage: CoveragePoint::ReturnsInHalves,
    run: halves,
};

/// Nodes give up their votes to a quorum, and absent nodes do not receive that.
pub(super) const GIVEN_UP_ELSEWHERE: Schedule = Schedule {
    name: "given-up-elsewhere",
    text: "nodes leave with remove after others came back, and return to absent nodes",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::GivenUpElsewhere,
    run: given_up_elsewhere,
};

/// Every node has one vote, and none is enough alone.
pub(super) fn has_equal_votes(world: &World) -> bool {
    let cluster = world.cluster();
    !cluster.two_node && cluster.votes.iter().all(|(_, votes)| *votes == 1)
}

/// Every node has one vote, and quorum is a plain majority.
pub(super) fn is_plain(world: &World) -> bool {
    has_equal_votes(world) && world.cluster().vote_options == VoteOptions::default()
}

/// From a cluster that is whole, these leave with `remove`; returns whether all could.
fn remove(world: &mut World, gone: &[usize]) -> Result<bool, Violation> {
    heal(world)?;
    let stay = others(world, gone);
    remove_from(world, gone, &stay)
}

/// These nodes leave one after the other with `remove`, while `stay` remain. Returns whether all
/// could.
fn remove_from(world: &mut World, gone: &[usize], stay: &[usize]) -> Result<bool, Violation> {
    let pause = token(world) * 2;
    let mut rest = [gone, stay].concat();
    for &host in gone {
        world.run_for(pause)?;
        if world.command(host, Command::Leave { remove: true }).is_err() {
            return Ok(false);
        }
        rest.retain(|&other| other != host);
        let settled = |world: &World| {
            !world.hosts[host].is_alive() && together(world, &rest) && all_claim(world, &rest)
        };
        if !wait_for(world, pause * 2, settled)? {
            return Ok(false);
        }
    }
    world.run_for(pause)?;
    Ok(true)
}

/// Whether these are a quorum of their own soon.
pub(super) fn act_soon(world: &mut World, hosts: &[usize]) -> Result<bool, Violation> {
    let within = token(world) * 4;
    wait_for(world, within, |world| together(world, hosts) && all_claim(world, hosts))
}

/// With `2k + 1` nodes left: `k` of them are cut off, with a vote state in which `k + 1` are
/// enough. The other `k + 1` are joined by the removed nodes, and need more votes from then on. One
/// of them restarts, and joins the ones that were cut off: together they are `k + 1` again. R-144:
/// its disk holds the newer vote state, which counts.
fn older_basis(world: &mut World, prng: &mut Prng) -> Applicable {
    let hosts = world.hosts.len();
    if hosts < 5 || !is_plain(world) {
        return Ok(false);
    }
    let mut order = shuffled(world, prng);
    let gone = order.split_off(hosts - if hosts % 2 == 1 { 2 } else { 3 });
    let Some(voter) = order.pop() else { return Ok(false) };
    let away = order.split_off(order.len() / 2);
    if !remove(world, &gone)? {
        return Ok(true);
    }
    let stay: Vec<usize> = order.iter().chain(&gone).copied().collect();
    world.cut(&between(&away, &stay));
    world.cut(&between(&away, &[voter]));
    let here: Vec<usize> = order.iter().copied().chain([voter]).collect();
    if !act_soon(world, &here)? {
        return Ok(true);
    }
    gone.iter().for_each(|&host| world.start(host));
    if !act_soon(world, &[here, gone].concat())? {
        return Ok(true);
    }
    let within = token(world) * 4;
    world.run_for(within)?;
    world.crash(voter);
    world.cut(&between(&[voter], &stay));
    world.mend(&between(&[voter], &away));
    let down = some_of_token(world, prng, 200);
    world.run_for(down)?;
    world.start(voter);
    world.run_for(within * 2)?;
    heal(world)?;
    Ok(true)
}

/// With `2k` nodes left: both halves are joined by one that had left.
fn halves(world: &mut World, prng: &mut Prng) -> Applicable {
    let hosts = world.hosts.len();
    if hosts < 4 || hosts % 2 == 1 || !is_plain(world) {
        return Ok(false);
    }
    let mut order = shuffled(world, prng);
    let gone = order.split_off(hosts - 2);
    let half = order.split_off(order.len() / 2);
    if !remove(world, &gone)? {
        return Ok(true);
    }
    let [to_order, to_half] = gone[..] else { return Ok(true) };
    let (left, right): (Vec<usize>, Vec<usize>) = (
        order.iter().copied().chain([to_order]).collect(),
        half.iter().copied().chain([to_half]).collect(),
    );
    world.cut(&between(&left, &right));
    let span = token(world) * 3;
    if prng.below(2) == 0 {
        world.run_for(span)?;
    }
    gone.iter().for_each(|&host| world.start(host));
    world.run_for(span * 2)?;
    heal(world)?;
    Ok(true)
}

/// Two nodes give up their votes, and two others are cut off after they stored this. The rest
/// readmits the first two. Then all but one of the rest leave with `remove`, and restart beside the
/// two that were cut off. R-144: these two have missed a quorum, and their vote state is
/// older than that of the others.
fn given_up_elsewhere(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 7 || !is_plain(world) {
        return Ok(false);
    }
    let mut later = shuffled(world, prng);
    let first = later.split_off(later.len() - 2);
    let away = later.split_off(later.len() - 2);
    let stays = later.split_off(later.len() - 1);
    if !remove(world, &first)? {
        return Ok(true);
    }
    let here = [&later[..], &stays].concat();
    world.cut(&between(&away, &[&here[..], &first].concat()));
    if !act_soon(world, &here)? {
        return Ok(true);
    }
    first.iter().for_each(|&host| world.start(host));
    let stay = [first, stays].concat();
    if !act_soon(world, &[&later[..], &stay].concat())? || !remove_from(world, &later, &stay)? {
        return Ok(true);
    }
    world.cut(&between(&later, &stay));
    world.mend(&between(&later, &away));
    later.iter().for_each(|&host| world.start(host));
    let span = token(world) * 4 + some_of_token(world, prng, 400);
    world.run_for(span)?;
    heal(world)?;
    Ok(true)
}
