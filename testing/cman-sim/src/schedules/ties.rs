//! Parts of a cluster that act without a majority of the nodes.

use cman_types::Prng;
use core::time::Duration;

use super::{Applicable, Schedule, shuffled, some_of_token};
use crate::{
    cluster::Cluster,
    coverage::CoveragePoint,
    quorum_device::PERIOD,
    scenarios::helpers::{coordinator, heal, kept_quorum, others, split, token, wait_together},
    world::World,
};

/// of two sides with quorum one gives way, and neither delays the other for long.
pub(super) const TWO_QUORUMS: Schedule = Schedule {
    name: "two-quorums",
    text: "two nodes, either of which acts alone, are parted again and again: soon together",
    cluster: || Cluster { two_node: true, wait_for_all: true, ..Cluster::plain(2) },
    coverage: CoveragePoint::TwoQuorums,
    run: two_quorums,
};

/// the view waits for the vote of the device, and the old one lasts until then.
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
        let apart = token(world) * 3 / 2 + some_of_token(world, prng, 200);
        world.run_for(apart)?;
        world.mend(&paths);
        wait_together(world, token(world) * 8, &[0, 1])?;
    }
    Ok(true)
}

fn device_takeover(world: &mut World, prng: &mut Prng) -> Applicable {
    let cluster = world.cluster();
    // The vote must count on all members within a heartbeat interval. Programs poll every 50 ms,
    // and clocks drift apart by as much while the vote waits.
    let is_prompt = cluster.token >= Duration::from_secs(2);
    if cluster.device_votes == 0 || !cluster.device_configured || !is_prompt {
        return Ok(false);
    }
    heal(world)?;
    let votes = |hosts: &[usize]| -> u32 {
        hosts.iter().map(|&host| cluster.votes_of(world.hosts[host].node)).sum()
    };
    // The death of several hubs at once may interrupt quorum, so the coordinator stays.
    let mut survivors = shuffled(world, prng);
    survivors.sort_by_key(|&host| host != coordinator(world));
    while survivors.len() > 1 && votes(&survivors) >= cluster.needed(0) {
        survivors.pop();
    }
    if votes(&survivors) + cluster.device_votes < cluster.needed(0) {
        return Ok(false);
    }
    let until_a_vote_counts = (cluster.silence_limit() + PERIOD) * 4;
    world.quorum_device.iter_mut().for_each(|device| device.is_patient = true);
    world.run_for(until_a_vote_counts)?;
    world.lost_quorum.clear();
    world.crash_together(&others(world, &survivors));
    wait_together(world, until_a_vote_counts, &survivors)?;
    world.run_for(until_a_vote_counts)?;
    kept_quorum(world, &survivors)?;
    world.quorum_device.iter_mut().for_each(|device| device.is_patient = false);
    heal(world)?;
    Ok(true)
}
