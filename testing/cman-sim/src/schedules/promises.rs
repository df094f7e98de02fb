//! Promises of leases hold also after a restart, and when clocks are fast.

use cman_types::Prng;
use core::time::Duration;

use super::{Applicable, Schedule, between, shuffled, some_of_token, wait_for};
use crate::{
    clock::nanos,
    cluster::Cluster,
    coverage::CoveragePoint,
    faults,
    scenarios::helpers::{
        all_claim, coordinator, deputy, heal, leave, lose_frames, member, together, token,
    },
    world::World,
};

/// a voter that restarts does not help the other partition while its old promise may last.
pub(super) const FORGOTTEN: Schedule = Schedule {
    name: "forgotten-promise",
    text: "a voter that both sides need restarts at once and joins the other side",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::ForgottenPromises,
    run: forgotten,
};

/// a new view waits for a member that is left out while it may still hold a lease.
pub(super) const CUT_OFF: Schedule = Schedule {
    name: "cut-off-at-once",
    text: "a member is cut off while a view change is under way, and left out early",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::CutOffAtOnce,
    run: cut_off,
};

/// voters that restart cannot report their promises to a hub that the next view leaves out.
pub(super) const RIVAL_DEPUTIES: Schedule = Schedule {
    name: "rival-deputies",
    text: "two deputies that are apart hold leases by the same voters, and these restart",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::RivalDeputies,
    run: rival_deputies,
};

/// The coordinator dies in a ballot, so that deputies act for longer than a token.
fn rival_deputies(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 5 {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token(world) * 2)?;
    let (first, second, leaving) = (coordinator(world), deputy(world), member(world));
    let mut voters = shuffled(world, prng);
    voters.retain(|host| ![first, second, leaving].contains(host));
    let Some(rival) = voters.pop() else { return Ok(false) };
    lose_frames(world, "RecoveryPlan", None);
    leave(world, leaving)?;
    world.run_for(token(world) / 20)?;
    world.crash(first);
    world.script = None;
    lose_frames(world, "Relay", None);
    world.cut(&between(&[second], &[rival]));
    let apart = token(world) + some_of_token(world, prng, 60);
    world.run_for(apart)?;
    voters.push(leaving);
    voters.retain(|_| prng.chance(750_000));
    world.crash_together(&voters);
    voters.iter().for_each(|&voter| world.start(voter));
    world.run_for(token(world) * 3)?;
    world.script = None;
    heal(world)?;
    Ok(true)
}

/// A voter and two groups, each of which has a majority only with the voter.
struct Sides {
    voter: usize,
    first: Vec<usize>,
    second: Vec<usize>,
}

/// Draws sides, if this cluster has such.
fn draw_sides(world: &World, prng: &mut Prng) -> Option<Sides> {
    let cluster = world.cluster();
    (0..40).find_map(|_| {
        let mut hosts = shuffled(world, prng);
        let voter = hosts.pop()?;
        let (first, second): (Vec<_>, Vec<_>) = hosts.into_iter().partition(|_| prng.below(2) == 0);
        let sides = Sides { voter, first, second };
        sides.both_need_it(world, &cluster).then_some(sides)
    })
}

impl Sides {
    fn both_need_it(&self, world: &World, cluster: &Cluster) -> bool {
        let votes = |side: &[usize]| -> u32 {
            side.iter().map(|&host| cluster.votes_of(world.hosts[host].node)).sum()
        };
        let (needed, of_voter) = (cluster.needed(0), votes(&[self.voter]));
        !cluster.two_node
            && [&self.first, &self.second].into_iter().all(|side| {
                let alone = votes(side);
                !side.is_empty() && alone < needed && alone + of_voter >= needed
            })
    }
}

fn forgotten(world: &mut World, prng: &mut Prng) -> Applicable {
    let Some(Sides { voter, first, second }) = draw_sides(world, prng) else {
        return Ok(false);
    };
    heal(world)?;
    let majority: Vec<usize> = second.iter().copied().chain([voter]).collect();
    world.cut(&between(&first, &majority));
    let within = token(world) * 4;
    let goes_on = |world: &World| together(world, &majority) && all_claim(world, &majority);
    if !wait_for(world, within, goes_on)? {
        return Ok(false);
    }
    // The other side waits for its silent members. The voter may come during that time.
    if prng.below(2) == 0 && !wait_for(world, within * 5, |world| together(world, &first))? {
        return Ok(false);
    }
    // The rejoin delay on the side that lost the voter is over.
    world.run_for(Duration::from_secs(2))?;
    world.crash(voter);
    world.cut(&between(&[voter], &second));
    world.mend(&between(&[voter], &first));
    let down = some_of_token(world, prng, 20);
    world.run_for(down)?;
    world.start(voter);
    let span = token(world) * 3;
    world.run_for(span)?;
    heal(world)?;
    Ok(true)
}

/// A member is unreachable when a view without absent members is proposed because another one
/// restarts. So it is evicted long before its silence would have been a proof of anything.
fn cut_off(world: &mut World, prng: &mut Prng) -> Applicable {
    for _ in 0..3 {
        heal(world)?;
        let Some(first) = faults::coordinator(world).filter(|_| world.hosts.len() >= 3) else {
            return Ok(false);
        };
        let mut others = shuffled(world, prng);
        others.retain(|&host| host != first);
        let (Some(victim), Some(other)) = (others.pop(), others.pop()) else {
            return Ok(false);
        };
        world.crash(other);
        world.start(other);
        let before = world.hosts[first].proposing;
        let end = world.now + nanos(token(world));
        world.run_while(end, |world| world.hosts[first].proposing == before)?;
        world.cut(&between(&[victim], &[first]));
        world.cut(&between(&[victim], &others));
        world.cut(&between(&[victim], &[other]));
        let span = token(world) * 2 + some_of_token(world, prng, 200);
        world.run_for(span)?;
    }
    heal(world)?;
    Ok(true)
}
