//! Configuration files that differ between nodes, as after copying them by hand.

use cman_types::Prng;
use std::rc::Rc;

use super::{Applicable, Schedule, shuffled, some_of_token};
use crate::{cluster::Cluster, coverage::CoveragePoint, world::World};

/// nodes that can reach each other never form two quorate sides, whatever their
/// configuration files are.
pub(super) const MIXED_FILES: Schedule = Schedule {
    name: "mixed-files",
    text: "nodes start with files that count votes differently, again and again",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::MixedFiles,
    run: mixed_files,
};

/// How many times a node is stopped or started.
const STEPS: u64 = 12;

fn mixed_files(world: &mut World, prng: &mut Prng) -> Applicable {
    let original = world.cluster();
    if original.len() < 3 {
        return Ok(false);
    }
    let all = shuffled(world, prng);
    stop_all(world, &all);
    all.iter().for_each(|&host| world.hosts[host].observed = false);
    world.configurations_change = true;
    let newest = 2 + prng.below(2);
    let files: Vec<Rc<Cluster>> =
        (1..=newest).map(|version| Rc::new(draw_file(prng, &original, version))).collect();
    for _ in 0..STEPS + prng.below(STEPS) {
        restart_one(world, prng, &files);
        let span = some_of_token(world, prng, 250);
        world.run_for(span)?;
    }
    stop_all(world, &all);
    world.configurations_change = false;
    // A new cluster is installed on the same machines.
    for host in all {
        world.reinstall(host, &original);
        world.hosts[host].observed = true;
        world.start(host);
    }
    Ok(true)
}

fn stop_all(world: &mut World, hosts: &[usize]) {
    hosts.iter().for_each(|&host| world.crash(host));
}

/// A file with some of the nodes, other votes, or two-node mode. If the cluster has a quorum
/// device, the file may give it other votes, or not name it.
pub(super) fn draw_file(prng: &mut Prng, original: &Cluster, version: u64) -> Cluster {
    let mut file = Cluster { config_version: version, ..original.clone() };
    file.hosts = Some(original.votes.iter().map(|(node, _)| *node).collect());
    file.votes.retain(|_| prng.below(3) != 0);
    if file.is_empty() {
        file.votes.clone_from(&original.votes);
    }
    if prng.below(3) == 0 {
        let votes = file.votes.iter_mut().map(|(_, votes)| votes);
        votes.for_each(|votes| *votes = 1 + u32::try_from(prng.below(3)).unwrap_or(0));
    }
    file.two_node = file.len() == 2 && prng.below(2) == 0;
    if file.two_node {
        file.votes.iter_mut().for_each(|(_, votes)| *votes = 1);
    }
    file.wait_for_all = file.two_node;
    if file.device_votes > 0 && prng.below(2) == 0 {
        file.device_votes = 1 + u32::try_from(prng.below(file.len() as u64)).unwrap_or(0);
        file.device_configured = prng.below(4) != 0;
    }
    file
}

/// Stops a node, or starts it with one of the files that contain it.
fn restart_one(world: &mut World, prng: &mut Prng, files: &[Rc<Cluster>]) {
    let host = world.draw_host();
    world.crash(host);
    let node = world.hosts[host].node;
    let own: Vec<_> = files.iter().filter(|file| file.position(node).is_some()).collect();
    let drawn = usize::try_from(prng.below(own.len() as u64 + 1)).unwrap_or(0);
    if let Some(&file) = own.get(drawn) {
        world.copy_config(host, file);
        world.start(host);
    }
}
