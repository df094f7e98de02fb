//! A ballot whose plan reached only some members may be completed, or not.

use cman_node::Command;
use cman_types::{Prng, VoteChange};

use super::{Applicable, Schedule, between, shuffled, some_of_token};
use crate::{
    clock::nanos,
    cluster::Cluster,
    coverage::CoveragePoint,
    host::ProposalStage,
    scenarios::{
        helpers::{coordinator, heal, others, token},
        proposers::{crash_with_plan, renew_excluded_lease},
    },
    violation::Violation,
    world::{World, action::Paths},
};

/// The coordinator crashes with a plan for a view without a member that sleeps. One member lacks
/// the plan, and can still give the sleeper a lease. The network between the others breaks.
pub(super) const UNDECIDED: Schedule = Schedule {
    name: "undecided",
    text: "a view without a sleeper is not decided when its coordinator crashes; links break",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::Undecided,
    run: undecided,
};

/// As before, but the member that lacks the plan is the deputy, and receives no messages.
pub(super) const RENEWED: Schedule = Schedule {
    name: "undecided-and-renewed",
    text: "a deputy without the plan of an undecided view renews the lease of an excluded member",
    cluster: || Cluster::plain(7),
    coverage: CoveragePoint::Undecided,
    run: renewed,
};

/// the nodes that have not stored a change of votes may be a quorum by the earlier count.
pub(super) const PARTIAL_PLAN: Schedule = Schedule {
    name: "partial-plan",
    text: "a plan that changes votes reaches some members; the network parts, and nodes restart",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::PartialPlans,
    run: partial_plan,
};

/// Most breaks of the network after the crash.
const BREAKS_MAX: u64 = 5;

fn undecided(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 5 {
        return Ok(false);
    }
    heal(world)?;
    let first = coordinator(world);
    let rest: Vec<usize> = shuffled(world, prng).into_iter().filter(|&it| it != first).collect();
    let [lacking, sleeper, slow, ..] = rest[..] else { return Ok(false) };
    let span = token(world);
    world.stall(sleeper, span + some_of_token(world, prng, 250));
    crash_with_plan(world, first, lacking, slow)?;
    for _ in 0..=prng.below(BREAKS_MAX) {
        let pause = some_of_token(world, prng, 80);
        world.run_for(pause)?;
        let sides: Vec<usize> =
            world.hosts.iter().map(|_| usize::from(prng.chance(500_000))).collect();
        let pair = shuffled(world, prng);
        let paths = match prng.below(3) {
            0 => world.paths_between(&sides),
            1 => world.paths_of(pair[0], true, true),
            _ => vec![(pair[0], pair[1]), (pair[1], pair[0])],
        };
        let last = span / 5 + some_of_token(world, prng, 200);
        world.cut_for(last, paths);
    }
    world.run_for(span * 4)?;
    world.start(first);
    heal(world)?;
    Ok(true)
}

fn renewed(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 5 {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token(world) * 3)?;
    let sleeps_for = token(world) * 5 / 2 + some_of_token(world, prng, 100);
    renew_excluded_lease(world, sleeps_for)?;
    heal(world)?;
    Ok(true)
}

fn partial_plan(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.hosts.len() < 3 {
        return Ok(false);
    }
    heal(world)?;
    let span = token(world);
    world.run_for(span * 2)?;
    let (host, cluster) = (world.draw_host(), world.cluster());
    let node = world.hosts[host].node;
    let votes = 1 + u32::try_from(prng.below(u64::from(cluster.expected_votes()) * 2)).unwrap_or(0);
    let command = if prng.chance(500_000) {
        Command::Leave { remove: true }
    } else {
        Command::ChangeVotes { ticket: 1, change: VoteChange::Votes { node, votes } }
    };
    if world.command(host, command).is_err() {
        return Ok(false);
    }
    let (proposer, mut paths) = withhold_plan(world, prng)?;
    proposer.into_iter().filter(|_| prng.chance(700_000)).for_each(|host| world.crash(host));
    for _ in 0..=prng.below(BREAKS_MAX) {
        let pause = some_of_token(world, prng, 500);
        world.run_for(pause)?;
        let restarted = world.draw_host();
        world.crash(restarted);
        (0..world.hosts.len()).for_each(|host| world.start(host));
        if prng.chance(300_000) {
            world.mend(&paths);
            let side = draw_side(world, prng);
            paths = between(&side, &others(world, &side));
            world.cut(&paths);
        }
    }
    world.run_for(span * 6)?;
    heal(world)?;
    Ok(true)
}

/// The next ballot, if one begins soon, gets its answers. But its plan reaches only some members,
/// and the network parts. Returns its proposer, and the paths that are cut.
pub(super) fn withhold_plan(
    world: &mut World,
    prng: &mut Prng,
) -> Result<(Option<usize>, Paths), Violation> {
    let stage = |world: &World, host: usize| world.hosts[host].proposing;
    let proposer = |world: &World| {
        let is_new =
            |&host: &usize| stage(world, host).is_some_and(|(_, it)| it == ProposalStage::Flush);
        (0..world.hosts.len()).find(is_new)
    };
    let end = world.now + nanos(token(world));
    if proposer(world).is_none() {
        world.run_while(end, |world| proposer(world).is_none())?;
    }
    let Some(proposer) = proposer(world) else { return Ok((None, Paths::new())) };
    let mut lacking = draw_side(world, prng);
    lacking.retain(|&host| host != proposer);
    let one_way = lacking.iter().map(|&host| (proposer, host)).collect::<Paths>();
    world.cut(&one_way);
    let proposed = stage(world, proposer);
    world.run_while(end, |world| stage(world, proposer) == proposed)?;
    world.mend(&one_way);
    if prng.chance(500_000) {
        lacking.push(proposer);
    }
    let paths = between(&lacking, &others(world, &lacking));
    world.cut(&paths);
    Ok((Some(proposer), paths))
}

/// About half of the hosts.
fn draw_side(world: &World, prng: &mut Prng) -> Vec<usize> {
    (0..world.hosts.len()).filter(|_| prng.chance(500_000)).collect()
}
