//! Schedules that interrupt a view change, so that it is undecided.
//!
//! A ballot is one attempt to agree on a new view. Its proposer collects answers, and then sends
//! each member a plan. If the plan reaches only some members, the others cannot know whether the
//! view will be completed later. Either outcome must be safe. A sleeper is a
//! member that is stalled, and may wake up with a valid lease.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout.

use cman_node::Command;
use cman_types::{Prng, VoteChange};

use super::{Applicable, Schedule, between, shuffled, up_to_percent_of_token};
use crate::{
    clock::nanos,
    cluster::Cluster,
    coverage::CoveragePoint,
    host::ProposalStage,
    scenarios::{
        helpers::{PERCENT, coordinator, heal, others, paths_to_and_from, token_timeout},
        proposers::{crash_with_plan, renew_excluded_lease},
    },
    violation::Violation,
    world::{World, action::Paths},
};

/// The coordinator crashes with the plan for a view without a sleeper. One member lacks the plan,
/// and can still give the sleeper a lease. Then the network between the others breaks.
pub(super) const UNDECIDED: Schedule = Schedule {
    name: "undecided",
    text: "a view without a sleeper is not decided when its coordinator crashes; links break",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::Undecided,
    run: undecided,
};

/// Like [`UNDECIDED`], but the member that lacks the plan is next in line as coordinator, and
/// receives no messages.
pub(super) const RENEWED: Schedule = Schedule {
    name: "undecided-and-renewed",
    text: "a deputy without the plan of an undecided view renews the lease of an excluded member",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::Undecided,
    run: renewed,
};

/// The nodes that have not stored a change of votes may be a quorum by the earlier count.
pub(super) const PARTIAL_PLAN: Schedule = Schedule {
    name: "partial-plan",
    text: "a plan that changes votes reaches some members; the network parts, and nodes restart",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::PartialPlans,
    run: partial_plan,
};

/// The most faults that follow the interrupted ballot.
const BREAKS_MAX: u64 = 5;

fn undecided(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 5 {
        return Ok(false);
    }

    heal(world)?;
    let proposer = coordinator(world);
    let rest: Vec<usize> =
        shuffled(world, prng).into_iter().filter(|&host| host != proposer).collect();
    let [lacking, sleeper, slow, ..] = rest[..] else { return Ok(false) };
    let timeout = token_timeout(world);
    world.stall(sleeper, timeout + up_to_percent_of_token(world, prng, 250));
    crash_with_plan(world, proposer, lacking, slow)?;

    // Each fault splits the network in two, isolates one host, or separates two hosts.
    for _ in 0..=prng.below(BREAKS_MAX) {
        let pause = up_to_percent_of_token(world, prng, 80);
        world.run_for(pause)?;
        let sides: Vec<usize> =
            world.hosts.iter().map(|_| usize::from(prng.chance(50 * PERCENT))).collect();
        let hosts = shuffled(world, prng);
        let paths = match prng.below(3) {
            0 => world.paths_between(&sides),
            1 => paths_to_and_from(world, hosts[0]),
            _ => vec![(hosts[0], hosts[1]), (hosts[1], hosts[0])],
        };
        let cut_time = timeout / 5 + up_to_percent_of_token(world, prng, 200);
        world.cut_for(cut_time, paths);
    }

    world.run_for(timeout * 4)?;
    world.start(proposer);
    heal(world)?;
    Ok(true)
}

fn renewed(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 5 {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token_timeout(world) * 3)?;
    let sleeps_for = token_timeout(world) * 5 / 2 + up_to_percent_of_token(world, prng, 100);
    renew_excluded_lease(world, sleeps_for)?;
    heal(world)?;
    Ok(true)
}

fn partial_plan(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 3 {
        return Ok(false);
    }
    heal(world)?;
    let timeout = token_timeout(world);
    world.run_for(timeout * 2)?;

    // A random node gives up its votes, or gets another number of them.
    let host = world.draw_host();
    let cluster = world.cluster();
    let node = world.hosts[host].node;
    let votes = 1 + u32::try_from(prng.below(u64::from(cluster.expected_votes()) * 2)).unwrap_or(0);
    let command = if prng.chance(50 * PERCENT) {
        Command::Leave { remove: true }
    } else {
        Command::ChangeVotes { ticket: 1, change: VoteChange::Votes { node, votes } }
    };
    if world.command(host, command).is_err() {
        return Ok(false);
    }

    let (proposer, mut paths) = withhold_plan(world, prng)?;
    if let Some(proposer) = proposer
        && prng.chance(70 * PERCENT)
    {
        world.crash(proposer);
    }

    // Nodes restart, and the split sometimes moves.
    for _ in 0..=prng.below(BREAKS_MAX) {
        let pause = up_to_percent_of_token(world, prng, 500);
        world.run_for(pause)?;
        let restarted = world.draw_host();
        world.crash(restarted);
        // This starts every node that is down, including a crashed proposer.
        for host in 0..world.hosts.len() {
            world.start(host);
        }
        if prng.chance(30 * PERCENT) {
            world.repair(&paths);
            let side = draw_side(world, prng);
            paths = between(&side, &others(world, &side));
            world.cut(&paths);
        }
    }

    world.run_for(timeout * 6)?;
    heal(world)?;
    Ok(true)
}

/// Waits for the next ballot, and lets its plan reach only some members. Then splits the network
/// between those that have the plan and those that lack it. Returns the proposer, if a ballot began
/// in time, and the paths that are cut.
pub(super) fn withhold_plan(
    world: &mut World,
    prng: &mut Prng,
) -> Result<(Option<usize>, Paths), Violation> {
    let stage = |world: &World, host: usize| world.hosts[host].proposing;
    let proposer = |world: &World| {
        let collects_answers = |&host: &usize| {
            stage(world, host).is_some_and(|(_, current)| current == ProposalStage::Flush)
        };
        (0..world.hosts.len()).find(collects_answers)
    };
    let end = world.now + nanos(token_timeout(world));
    if proposer(world).is_none() {
        world.run_while(end, |world| proposer(world).is_none())?;
    }
    let Some(proposer) = proposer(world) else { return Ok((None, Paths::new())) };

    // The proposal has been sent already. The paths to `lacking` stay cut until the proposer has
    // entered its next stage, and so has sent the plan in vain.
    let mut lacking = draw_side(world, prng);
    lacking.retain(|&host| host != proposer);
    let one_way = lacking.iter().map(|&host| (proposer, host)).collect::<Paths>();
    world.cut(&one_way);
    let proposed = stage(world, proposer);
    world.run_while(end, |world| stage(world, proposer) == proposed)?;
    world.repair(&one_way);

    // The proposer may end up on either side.
    if prng.chance(50 * PERCENT) {
        lacking.push(proposer);
    }
    let paths = between(&lacking, &others(world, &lacking));
    world.cut(&paths);
    Ok((Some(proposer), paths))
}

/// About half of the hosts.
fn draw_side(world: &World, prng: &mut Prng) -> Vec<usize> {
    (0..world.hosts.len()).filter(|_| prng.chance(50 * PERCENT)).collect()
}
