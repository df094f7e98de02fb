//! A proposer that hardly receives, begins late or lacks messages of its plan takes no members
//! along.

use cman_types::Prng;

use super::{Applicable, Schedule, removed::is_plain, shuffled, some_of_token};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::{
        failing_hubs::{crash_both_hubs, receive_again_when_given_up, receive_briefly},
        helpers::{coordinator, deputy, heal, kept_quorum, member, others, token},
        proposers::join_without_messages_of,
    },
    world::World,
};

///
pub(super) const NEARLY_DEAF: Schedule = Schedule {
    name: "nearly-deaf",
    text: "a hub receives only a few datagrams of some members: the others keep quorum",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::NearlyDeaf,
    run: nearly_deaf,
};

/// the member that the coordinator happened to receive must not help to evict another.
pub(super) const DEAF_TWICE: Schedule = Schedule {
    name: "deaf-twice",
    text: "a deaf coordinator receives one member for a moment, and later all: a majority stays",
    cluster: || Cluster::plain(3),
    coverage: CoveragePoint::NearlyDeaf,
    run: deaf_twice,
};

///
pub(super) const LOSSY: Schedule = Schedule {
    name: "lossy-member",
    text: "one member, often the coordinator, loses most datagrams: the others keep quorum",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::LossyMembers,
    run: lossy_member,
};

///
pub(super) const LATE_DEPUTY: Schedule = Schedule {
    name: "late-deputy",
    text: "the coordinator crashes, and its deputy shortly before it proposes: one view follows",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::LateDeputies,
    run: late_deputy,
};

///
pub(super) const UNFETCHED: Schedule = Schedule {
    name: "unfetched-messages",
    text: "a node joins while large messages of one member arrive nowhere: the others keep quorum",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::Unfetched,
    run: unfetched,
};

/// Whether any two nodes may fail.
fn spares_two(world: &World) -> bool {
    world.hosts.len() >= 5 && is_plain(world) && world.cluster().device_votes == 0
}

fn nearly_deaf(world: &mut World, prng: &mut Prng) -> Applicable {
    if !spares_two(world) {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token(world) * 3)?;
    let (deaf, heard) = if prng.chance(500_000) {
        (coordinator(world), 1)
    } else {
        (deputy(world), world.hosts.len() / 2)
    };
    let deaf_for = token(world) * 3 / 4 + some_of_token(world, prng, 25);
    receive_briefly(world, deaf, heard, deaf_for)?;
    heal(world)?;
    Ok(true)
}

/// The checkers notice if the connected members lose quorum.
fn deaf_twice(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 3 {
        return Ok(false);
    }
    for _ in 0..2 {
        heal(world)?;
        world.run_for(token(world) * 4)?;
        let first = coordinator(world);
        let all = world.paths_of(first, false, true);
        let before = token(world) / 2 + some_of_token(world, prng, 45);
        if prng.chance(400_000) {
            let unheard = 1 + prng.below(world.hosts.len() as u64 - 2);
            receive_again_when_given_up(world, before, usize::try_from(unheard).unwrap_or(1))?;
            let healthy_for = some_of_token(world, prng, 100);
            world.run_for(healthy_for)?;
            world.cut(&all);
            world.run_for(token(world) * 3)?;
            continue;
        }
        let heard = shuffled(world, prng).into_iter().find(|&host| host != first);
        let path: Vec<(usize, usize)> = heard.map(|host| (host, first)).into_iter().collect();
        world.cut(&all);
        world.run_for(before)?;
        world.mend(&path);
        world.run_for(world.cluster().token / 40)?;
        world.cut(&path);
        let after = some_of_token(world, prng, 70);
        world.run_for(after)?;
        world.mend(&all);
        world.run_for(token(world) * 2)?;
    }
    heal(world)?;
    Ok(true)
}

fn lossy_member(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 3 {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token(world) * 4)?;
    let bad = match prng.below(4) {
        0 => deputy(world),
        1 => member(world),
        _ => coordinator(world),
    };
    world.lost_quorum.clear();
    let directions: &[bool] = match prng.below(3) {
        0 => &[true],
        1 => &[false],
        _ => &[true, false],
    };
    for &out in directions {
        let lost = 700_000 + u32::try_from(prng.below(290_000)).unwrap_or(0);
        world.lose_for(token(world) * 4, world.paths_of(bad, out, !out), lost);
    }
    world.run_for(token(world) * 4)?;
    // The invariant would allow the eviction of one more member in such a cluster.
    if spares_two(world) {
        kept_quorum(world, &others(world, &[bad]))?;
    }
    heal(world)?;
    Ok(true)
}

fn late_deputy(world: &mut World, prng: &mut Prng) -> Applicable {
    // A view may wait for the vote of a quorum device, which takes longer than a short token.
    if world.hosts.len() < 4 || world.cluster().device_votes > 0 {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token(world) * 3)?;
    let pause = token(world) * 7 / 10 + some_of_token(world, prng, 10);
    crash_both_hubs(world, pause)?;
    Ok(true)
}

fn unfetched(world: &mut World, prng: &mut Prng) -> Applicable {
    if !spares_two(world) {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token(world) * 3)?;
    let sender = if prng.chance(500_000) { coordinator(world) } else { deputy(world) };
    join_without_messages_of(world, sender)?;
    Ok(true)
}
