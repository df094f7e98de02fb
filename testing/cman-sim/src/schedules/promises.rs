//! Schedules that try to give two sides a lease, and so quorum, at the same time.
//!
//! A node has quorum only while its lease is valid. A lease rests on the promises of a majority of
//! voters not to help another side until it ends. These promises must hold even if a voter
//! restarts, or a clock is fast. The coordinator exchanges heartbeats with all members, which
//! renews their leases. While it is silent, the next member in line, its deputy, does so in its
//! place. Either of them is called a hub.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout.

use cman_types::Prng;
use core::time::Duration;

use super::{Applicable, Schedule, between, shuffled, up_to_percent_of_token, wait_for};
use crate::{
    clock::nanos,
    cluster::Cluster,
    coverage::CoveragePoint,
    faults,
    scenarios::helpers::{
        PERCENT, all_have_quorum, coordinator, deputy, heal, leave, lose_frames, member,
        start_hosts, together, token_timeout,
    },
    world::World,
};

/// A voter that restarts does not help the other partition while its old promise may last.
pub(super) const FORGOTTEN: Schedule = Schedule {
    name: "forgotten-promise",
    text: "a voter that both sides need restarts at once and joins the other side",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::ForgottenPromises,
    run: forgotten,
};

/// A new view waits for a member that it leaves out, while that member may still have a lease
///
pub(super) const CUT_OFF: Schedule = Schedule {
    name: "cut-off-at-once",
    text: "a member is cut off while a view change is under way, and left out early",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::CutOffAtOnce,
    run: cut_off,
};

/// Voters that restart cannot report their promises to a hub that the next view leaves out. The
/// view must wait for the lease of that hub all the same.
pub(super) const RIVAL_DEPUTIES: Schedule = Schedule {
    name: "rival-deputies",
    text: "two deputies that are apart hold leases by the same voters, and these restart",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::RivalDeputies,
    run: rival_deputies,
};

/// The coordinator crashes in the middle of a view change, so that deputies stand in for it for
/// longer than a token timeout.
fn rival_deputies(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 5 {
        return Ok(false);
    }

    heal(world)?;
    world.run_for(token_timeout(world) * 2)?;
    let hub = coordinator(world);
    let first_deputy = deputy(world);
    let leaving = member(world);
    let mut voters = shuffled(world, prng);
    voters.retain(|host| ![hub, first_deputy, leaving].contains(host));
    let Some(rival) = voters.pop() else { return Ok(false) };

    // A leave starts a view change, which gets stuck because its plan is lost. Then the coordinator
    // crashes. Resetting `script` ends the loss of frames.
    lose_frames(world, "RecoveryPlan", None);
    leave(world, leaving)?;
    world.run_for(token_timeout(world) / 20)?;
    world.crash(hub);
    world.script = None;

    // `rival` hears the first deputy neither directly nor through a relay, so both become hubs.
    lose_frames(world, "Relay", None);
    world.cut(&between(&[first_deputy], &[rival]));
    let apart = token_timeout(world) + up_to_percent_of_token(world, prng, 60);
    world.run_for(apart)?;

    // Most of the other nodes restart.
    voters.push(leaving);
    voters.retain(|_| prng.chance(75 * PERCENT));
    world.crash_together(&voters);
    start_hosts(world, &voters);
    world.run_for(token_timeout(world) * 3)?;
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

/// Tries random divisions of the cluster, and returns the first in which both sides need the voter.
fn draw_sides(world: &World, prng: &mut Prng) -> Option<Sides> {
    let cluster = world.cluster();
    let attempts = 40;
    (0..attempts).find_map(|_| {
        let mut hosts = shuffled(world, prng);
        let voter = hosts.pop()?;
        let (first, second): (Vec<_>, Vec<_>) = hosts.into_iter().partition(|_| prng.below(2) == 0);
        let sides = Sides { voter, first, second };
        sides.both_need_voter(world, &cluster).then_some(sides)
    })
}

impl Sides {
    fn both_need_voter(&self, world: &World, cluster: &Cluster) -> bool {
        let votes = |side: &[usize]| -> u32 {
            side.iter().map(|&host| cluster.votes_of(world.hosts[host].node)).sum()
        };
        let removed_votes = 0;
        let needed = cluster.needed(removed_votes);
        let of_voter = votes(&[self.voter]);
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

    // The second side gets quorum with the voter.
    let majority: Vec<usize> = second.iter().copied().chain([voter]).collect();
    world.cut(&between(&first, &majority));
    let within = token_timeout(world) * 4;
    let has_quorum =
        |world: &World| together(world, &majority) && all_have_quorum(world, &majority);
    if !wait_for(world, within, has_quorum)? {
        return Ok(false);
    }

    // The first side waits for its silent members before it forms a view. The voter arrives
    // during that wait in half of the runs, and after it in the others.
    if prng.below(2) == 0 && !wait_for(world, within * 5, |world| together(world, &first))? {
        return Ok(false);
    }
    // The first side has recently lost the voter, and so refuses to readmit it for a moment. This
    // waits until that is over.
    world.run_for(Duration::from_secs(2))?;

    // The voter restarts on the first side.
    world.crash(voter);
    world.cut(&between(&[voter], &second));
    world.repair(&between(&[voter], &first));
    let down = up_to_percent_of_token(world, prng, 20);
    world.run_for(down)?;
    world.start(voter);
    world.run_for(token_timeout(world) * 3)?;
    heal(world)?;
    Ok(true)
}

/// One member restarts, and another one is cut off just when the coordinator proposes the new view.
/// So the victim is evicted for not answering, long before its lease has ended.
fn cut_off(world: &mut World, prng: &mut Prng) -> Applicable {
    for _ in 0..3 {
        heal(world)?;
        if world.hosts.len() < 3 {
            return Ok(false);
        }
        let Some(hub) = faults::coordinator(world) else { return Ok(false) };
        let mut rest = shuffled(world, prng);
        rest.retain(|&host| host != hub);
        let (Some(victim), Some(restarted)) = (rest.pop(), rest.pop()) else {
            return Ok(false);
        };

        world.crash(restarted);
        world.start(restarted);
        let before = world.hosts[hub].proposing;
        let end = world.now + nanos(token_timeout(world));
        world.run_while(end, |world| world.hosts[hub].proposing == before)?;

        world.cut(&between(&[victim], &[hub]));
        world.cut(&between(&[victim], &rest));
        world.cut(&between(&[victim], &[restarted]));
        let span = token_timeout(world) * 2 + up_to_percent_of_token(world, prng, 200);
        world.run_for(span)?;
    }
    heal(world)?;
    Ok(true)
}
