//! Members that are sick for long.

use cman_types::Prng;

use super::{Applicable, Schedule};
use crate::{
    clock::nanos,
    cluster::{Cluster, REJOIN_DELAY_MAX},
    coverage::CoveragePoint,
    faults,
    scenarios::helpers::{few_views, heal, token},
    world::{QuickViews, World},
};

/// a coordinator that stalls repeatedly, and without which no quorum exists.
pub(super) const HEAVY_SLEEPER: Schedule = Schedule {
    name: "heavy-sleeper",
    text: "the coordinator has most votes and stalls over and over: views are bounded",
    cluster: heavy,
    coverage: CoveragePoint::HeavySleepers,
    run: heavy_sleeper,
};

/// Five nodes, the first of which has more votes than the others together.
pub(crate) fn heavy() -> Cluster {
    let mut cluster = Cluster::plain(5);
    if let Some((_, votes)) = cluster.votes.first_mut() {
        *votes = 5;
    }
    cluster
}

/// The views are counted over this number of tokens.
const WINDOW: u32 = 30;

/// Most views of a node in that time. No quorum exists without the stalling node (decision 0008).
/// It is lost after T, and as a candidate it ignores delays after four token timeouts. In
/// the sum of these times it comes and goes once. One more, because windows begin at any time.
fn views_max(cluster: &Cluster) -> usize {
    let timing = cluster.timing();
    let cycle = timing.token + timing.rejoin_delay_ignored_after();
    let cycles = nanos(timing.token * WINDOW).div_ceil(nanos(cycle));
    usize::try_from(2 * cycles + 1).unwrap_or(usize::MAX)
}

fn heavy_sleeper(world: &mut World, prng: &mut Prng) -> Applicable {
    let cluster = world.cluster();
    let needed = |host: &usize| {
        let without = cluster.expected_votes() - cluster.votes_of(world.hosts[*host].node);
        without < cluster.needed(0)
    };
    let has_full_delay = cluster.token * 5 <= REJOIN_DELAY_MAX;
    // Nodes that wait do not lose it, so no delay applies.
    let is_lost = world.options.quick_views == QuickViews::Everywhere;
    if cluster.two_node || cluster.len() < 3 || !has_full_delay || !is_lost {
        return Ok(false);
    }
    let Some(heavy) = (0..cluster.len()).find(needed) else { return Ok(false) };
    // The longest-lived of those with most votes coordinates.
    for host in 0..world.hosts.len() {
        world.crash(host);
    }
    world.run_for(cluster.silence_limit() * 2)?;
    world.start(heavy);
    world.run_for(cluster.silence_limit() * 3)?;
    heal(world)?;
    world.run_for(cluster.silence_limit() * 2)?;
    let first = faults::coordinator(world).unwrap_or(heavy);
    let (stall, period) = if prng.below(2) == 0 { (19, 28) } else { (12, 18) };
    let (stall, period) = (token(world) * stall / 10, token(world) * period / 10);
    for _ in 0..3 {
        world.installed.clear();
        let end = world.now + nanos(token(world) * WINDOW);
        while world.now < end {
            world.stall(first, stall);
            world.run_for(period)?;
        }
        few_views(world, views_max(&cluster))?;
    }
    heal(world)?;
    Ok(true)
}
