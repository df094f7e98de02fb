//! Schedules in which the node that proposes the next view is itself faulty: it hardly receives,
//! begins late, or lacks messages. The healthy members must not follow it into a view that costs
//! them quorum.
//!
//! The coordinator exchanges heartbeats with all members, which renews their leases. While it is
//! silent, the next member in line, its deputy, does so in its place. Either of them is called a
//! hub. A deaf node receives nothing.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout.

use cman_types::Prng;
use core::time::Duration;

use super::{Applicable, Schedule, removed::is_plain, shuffled, up_to_percent_of_token};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    scenarios::{
        failing_hubs::{crash_both_hubs, receive_again_when_given_up, receive_briefly},
        helpers::{
            PERCENT, coordinator, deputy, heal, kept_quorum, member, others, paths_from, paths_to,
            token_timeout,
        },
        proposers::join_without_messages_of,
    },
    violation::Check,
    world::World,
};

/// Members refuse the proposal of a hub that has heard only a few of them.
pub(super) const NEARLY_DEAF: Schedule = Schedule {
    name: "nearly-deaf",
    text: "a hub receives only a few datagrams of some members: the others keep quorum",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::NearlyDeaf,
    run: nearly_deaf,
};

/// A deaf coordinator that hears one member for a moment may propose a view of just those two. That
/// member must not help it to evict a healthy one.
pub(super) const DEAF_TWICE: Schedule = Schedule {
    name: "deaf-twice",
    text: "a deaf coordinator receives one member for a moment, and later all: a majority stays",
    cluster: || Cluster::plain(3),
    coverage: CoveragePoint::NearlyDeaf,
    run: deaf_twice,
};

/// A member with heavy loss must neither break up the view nor hold up its change (R-116, R-119,
///
pub(super) const LOSSY: Schedule = Schedule {
    name: "lossy-member",
    text: "one member, often the coordinator, loses most datagrams: the others keep quorum",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::LossyMembers,
    run: lossy_member,
};

/// A deputy waits for the answers of the members before it proposes a view.
pub(super) const LATE_DEPUTY: Schedule = Schedule {
    name: "late-deputy",
    text: "the coordinator crashes, and its deputy shortly before it proposes: one view follows",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::LateDeputies,
    run: late_deputy,
};

/// A view change that cannot fetch the messages of one member must go on without that member
///
pub(super) const UNFETCHED: Schedule = Schedule {
    name: "unfetched-messages",
    text: "a node joins while large messages of one member arrive nowhere: the others keep quorum",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::Unfetched,
    run: unfetched,
};

/// Whether the cluster keeps a plain majority when any two nodes fail.
fn tolerates_two_failures(world: &World) -> bool {
    world.hosts.len() >= 5 && is_plain(world) && world.cluster().device_votes == 0
}

fn nearly_deaf(world: &mut World, prng: &mut Prng) -> Applicable {
    if !tolerates_two_failures(world) {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token_timeout(world) * 3)?;

    // The deaf hub briefly hears some members: the coordinator just one, and the deputy half of the
    // cluster.
    let (deaf, heard_count) = if prng.chance(50 * PERCENT) {
        (coordinator(world), 1)
    } else {
        (deputy(world), world.hosts.len() / 2)
    };
    let deaf_for = token_timeout(world) * 3 / 4 + up_to_percent_of_token(world, prng, 25);
    receive_briefly(world, deaf, heard_count, deaf_for)?;
    heal(world)?;
    Ok(true)
}

/// The checkers fail the run if the members that are connected with each other lose quorum.
fn deaf_twice(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 3 {
        return Ok(false);
    }

    for _ in 0..2 {
        heal(world)?;
        world.run_for(token_timeout(world) * 4)?;
        let deaf_for = token_timeout(world) / 2 + up_to_percent_of_token(world, prng, 45);
        if prng.chance(40 * PERCENT) {
            recover_and_relapse(world, prng, deaf_for)?;
        } else {
            hear_one_member_briefly(world, prng, deaf_for)?;
        }
    }
    heal(world)?;
    Ok(true)
}

/// The coordinator is deaf until some members have given up on it, recovers for a short time, and
/// becomes deaf again.
fn recover_and_relapse(world: &mut World, prng: &mut Prng, deaf_for: Duration) -> Check {
    let inbound = paths_to(world, coordinator(world));
    // At least one of the other members is unheard, and at least one is not.
    let unheard_count = 1 + prng.index(world.hosts.len() - 2);
    receive_again_when_given_up(world, deaf_for, unheard_count)?;

    let healthy_for = up_to_percent_of_token(world, prng, 100);
    world.run_for(healthy_for)?;
    world.cut(&inbound);
    world.run_for(token_timeout(world) * 3)
}

/// The coordinator is deaf, hears one member for a moment after `deaf_for`, and recovers a little
/// later.
fn hear_one_member_briefly(world: &mut World, prng: &mut Prng, deaf_for: Duration) -> Check {
    let hub = coordinator(world);
    let inbound = paths_to(world, hub);
    let heard = shuffled(world, prng).into_iter().find(|&host| host != hub);
    let path: Vec<(usize, usize)> = heard.map(|host| (host, hub)).into_iter().collect();
    world.cut(&inbound);
    world.run_for(deaf_for)?;

    world.repair(&path);
    world.run_for(world.cluster().token / 40)?;
    world.cut(&path);

    let still_deaf_for = up_to_percent_of_token(world, prng, 70);
    world.run_for(still_deaf_for)?;
    world.repair(&inbound);
    world.run_for(token_timeout(world) * 2)
}

fn lossy_member(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 3 {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token_timeout(world) * 4)?;

    let bad = match prng.below(4) {
        0 => deputy(world),
        1 => member(world),
        _ => coordinator(world),
    };
    world.lost_quorum.clear();
    let directions = match prng.below(3) {
        0 => vec![paths_from(world, bad)],
        1 => vec![paths_to(world, bad)],
        _ => vec![paths_from(world, bad), paths_to(world, bad)],
    };
    for paths in directions {
        // Between 70 % and 99 % of the datagrams are lost.
        let per_million = 700_000 + u32::try_from(prng.below(290_000)).unwrap_or(0);
        world.lose_for(token_timeout(world) * 4, paths, per_million);
    }
    world.run_for(token_timeout(world) * 4)?;

    // If the cluster keeps quorum without two nodes, the checkers would not notice that a healthy
    // member is evicted beside the bad one. So that is checked here.
    if tolerates_two_failures(world) {
        kept_quorum(world, &others(world, &[bad]))?;
    }
    heal(world)?;
    Ok(true)
}

fn late_deputy(world: &mut World, prng: &mut Prng) -> Applicable {
    // With a quorum device, the next view may have to wait for its vote, and so come later than
    // `crash_both_hubs` allows.
    if world.hosts.len() < 4 || world.cluster().device_votes > 0 {
        return Ok(false);
    }

    heal(world)?;
    world.run_for(token_timeout(world) * 3)?;
    // The deputy crashes this long after the coordinator, shortly before it would propose a view.
    let pause = token_timeout(world) * 7 / 10 + up_to_percent_of_token(world, prng, 10);
    crash_both_hubs(world, pause)?;
    Ok(true)
}

fn unfetched(world: &mut World, prng: &mut Prng) -> Applicable {
    if !tolerates_two_failures(world) {
        return Ok(false);
    }

    heal(world)?;
    world.run_for(token_timeout(world) * 3)?;
    let sender = if prng.chance(50 * PERCENT) { coordinator(world) } else { deputy(world) };
    join_without_messages_of(world, sender)?;
    Ok(true)
}
