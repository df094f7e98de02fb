//! Schedules in which a side has quorum without a majority of the nodes: in two-node mode, or with
//! the vote of a quorum device, which is an external server.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout.

use cman_types::Prng;
use core::time::Duration;

use super::{Applicable, Schedule, shuffled, up_to_percent_of_token};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    quorum_device::PERIOD,
    scenarios::helpers::{
        coordinator, heal, kept_quorum, others, split, token_timeout, wait_together,
    },
    world::World,
};

/// When two sides with quorum meet, one of them gives up its view. A node that is lost repeatedly
/// has to wait before it may rejoin, but neither side may impose that on the other for long (R-116,
///
pub(super) const TWO_QUORUMS: Schedule = Schedule {
    name: "two-quorums",
    text: "two nodes, either of which acts alone, are parted again and again: soon together",
    cluster: || Cluster { two_node: true, wait_for_all: true, ..Cluster::plain(2) },
    coverage: CoveragePoint::TwoQuorums,
    run: two_quorums,
};

/// The new view waits for the vote of the device, and the old one keeps quorum until then.
pub(super) const DEVICE_TAKEOVER: Schedule = Schedule {
    name: "device-takeover",
    text: "so many members crash that the rest needs the quorum device: it keeps quorum",
    cluster: || Cluster { device_votes: 1, device_poll: PERIOD, ..Cluster::plain(4) },
    coverage: CoveragePoint::DeviceTakeovers,
    run: device_takeover,
};

fn two_quorums(world: &mut World, prng: &mut Prng) -> Applicable {
    if !world.cluster().two_node {
        return Ok(false);
    }
    heal(world)?;
    for _ in 0..3 {
        let paths = split(world, &[0]);
        let apart = token_timeout(world) * 3 / 2 + up_to_percent_of_token(world, prng, 200);
        world.run_for(apart)?;
        world.repair(&paths);
        wait_together(world, token_timeout(world) * 8, &[0, 1])?;
    }
    Ok(true)
}

fn device_takeover(world: &mut World, prng: &mut Prng) -> Applicable {
    let cluster = world.cluster();

    // To keep quorum without a gap, the vote must begin to count on all survivors within one
    // heartbeat interval. That can take 100 ms: 50 ms between two polls of the device, and as much
    // for the drift of their clocks. The interval grows with the token timeout, so short timeouts
    // are left out.
    let is_token_long_enough = cluster.token >= Duration::from_secs(2);
    if cluster.device_votes == 0 || !cluster.device_configured || !is_token_long_enough {
        return Ok(false);
    }
    heal(world)?;

    let votes = |hosts: &[usize]| -> u32 {
        hosts.iter().map(|&host| cluster.votes_of(world.hosts[host].node)).sum()
    };

    // Picks survivors that have quorum only with the device. The coordinator is sorted to the
    // front, so that it survives: quorum may pause if it dies together with the members that would
    // stand in for it.
    let removed_votes = 0;
    let needed = cluster.needed(removed_votes);
    let mut survivors = shuffled(world, prng);
    survivors.sort_by_key(|&host| host != coordinator(world));
    while survivors.len() > 1 && votes(&survivors) >= needed {
        survivors.pop();
    }
    if votes(&survivors) + cluster.device_votes < needed {
        return Ok(false);
    }

    // Like the real server after a crash, a patient device answers only when all nodes that it
    // reaches report the same view.
    let vote_delay = (cluster.silence_limit() + PERIOD) * 4;
    if let Some(device) = &mut world.quorum_device {
        device.is_patient = true;
    }
    world.run_for(vote_delay)?;
    world.lost_quorum.clear();

    world.crash_together(&others(world, &survivors));
    wait_together(world, vote_delay, &survivors)?;
    world.run_for(vote_delay)?;
    kept_quorum(world, &survivors)?;

    if let Some(device) = &mut world.quorum_device {
        device.is_patient = false;
    }
    heal(world)?;
    Ok(true)
}
