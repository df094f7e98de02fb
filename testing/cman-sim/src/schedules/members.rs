//! A schedule in which the coordinator stalls again and again, and has so many votes that there is
//! no quorum without it. It is evicted and admitted each time, but the number of views must stay
//! bounded.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout. A "token" is the token timeout, after which a silent member counts as
//! dead.

use cman_types::Prng;

use super::{Applicable, Schedule};
use crate::{
    clock::nanos,
    cluster::{Cluster, REJOIN_DELAY_MAX},
    coverage::CoveragePoint,
    faults,
    scenarios::helpers::{few_views, heal, token_timeout},
    world::{QuickViews, World},
};

/// A node that is lost repeatedly has to wait before it may rejoin or coordinate again (R-91,
///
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

/// The most views that a node may install within [`WINDOW`].
///
/// The stalling node is lost after one token. Its rejoin is then delayed, but only for a few
/// tokens, because there is no quorum without it (R-125, decision 0008). Each such cycle has two
/// views: one without the node, and one with it. One more view is allowed, because a window can
/// begin in the middle of a cycle.
fn views_max(cluster: &Cluster) -> usize {
    let timing = cluster.timing();
    let cycle = timing.token + timing.rejoin_delay_ignored_after();
    let cycles = nanos(timing.token * WINDOW).div_ceil(nanos(cycle));
    usize::try_from(2 * cycles + 1).unwrap_or(usize::MAX)
}

fn heavy_sleeper(world: &mut World, prng: &mut Prng) -> Applicable {
    let cluster = world.cluster();
    let is_needed_for_quorum = |host: &usize| {
        let without = cluster.expected_votes() - cluster.votes_of(world.hosts[*host].node);
        let removed_votes = 0;
        without < cluster.needed(removed_votes)
    };
    // A rejoin delay has two limits: five tokens while the others have no quorum, and
    // `REJOIN_DELAY_MAX` in general. With a very long token, the general limit would cut the delay
    // short, and there would be more views than `views_max` allows.
    let fits_general_limit = cluster.token * 5 <= REJOIN_DELAY_MAX;
    // Nodes without quorum normally wait for a silent member instead of evicting it, and
    // then no rejoin delay applies. So this schedule needs the test option `quick_views`, which
    // turns that wait off.
    let is_evicted_at_once = world.options.quick_views == QuickViews::Everywhere;
    if cluster.two_node || cluster.len() < 3 || !fits_general_limit || !is_evicted_at_once {
        return Ok(false);
    }
    let Some(heavy) = (0..cluster.len()).find(is_needed_for_quorum) else { return Ok(false) };

    // Among the nodes with most votes, the oldest one coordinates. So the heavy node starts first.
    for host in 0..world.hosts.len() {
        world.crash(host);
    }
    world.run_for(cluster.silence_limit() * 2)?;
    world.start(heavy);
    world.run_for(cluster.silence_limit() * 3)?;
    heal(world)?;
    world.run_for(cluster.silence_limit() * 2)?;

    let sleeper = faults::coordinator(world).unwrap_or(heavy);
    // The node stalls for 1.9 tokens out of every 2.8, or for 1.2 out of every 1.8. Either stall is
    // long enough for an eviction, and the node runs for less than a token in between.
    let (stall_tenths, period_tenths) = if prng.below(2) == 0 { (19, 28) } else { (12, 18) };
    let stall = token_timeout(world) * stall_tenths / 10;
    let period = token_timeout(world) * period_tenths / 10;
    for _ in 0..3 {
        world.installed.clear();
        let end = world.now + nanos(token_timeout(world) * WINDOW);
        while world.now < end {
            world.stall(sleeper, stall);
            world.run_for(period)?;
        }
        few_views(world, views_max(&cluster))?;
    }

    heal(world)?;
    Ok(true)
}
