//! A proposer that hardly receives, or lacks messages of its plan, costs the others no quorum.

use cman_types::Prng;

use super::{Applicable, Schedule, removed::is_plain, some_of_token};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::{
        helpers::{coordinator, deputy, heal, token},
        proposers::{join_without_messages_of, receive_one_member},
    },
    world::World,
};

///
pub(super) const NEARLY_DEAF: Schedule = Schedule {
    name: "nearly-deaf",
    text: "the coordinator receives only a few datagrams of one member: the others keep quorum",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::NearlyDeaf,
    run: nearly_deaf,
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
    let deaf_for = token(world) * 3 / 4 + some_of_token(world, prng, 25);
    receive_one_member(world, deaf_for)?;
    heal(world)?;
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
