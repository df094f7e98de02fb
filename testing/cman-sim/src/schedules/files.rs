//! A schedule in which nodes start with different configuration files, as after copying them by
//! hand.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout.

use cman_types::Prng;
use std::rc::Rc;

use super::{Applicable, Schedule, shuffled, up_to_percent_of_token};
use crate::{
    cluster::Cluster, coverage::CoveragePoint, scenarios::helpers::allow_different_configurations,
    world::World,
};

/// Nodes that can reach each other never form two sides with quorum, whatever their files are
///
pub(super) const MIXED_FILES: Schedule = Schedule {
    name: "mixed-files",
    text: "nodes start with files that count votes differently, again and again",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::MixedFiles,
    run: mixed_files,
};

/// The least number of times that a node is stopped or restarted. There may be up to twice as many.
const STEPS: u64 = 12;

fn mixed_files(world: &mut World, prng: &mut Prng) -> Applicable {
    let original = world.cluster();
    if original.len() < 3 {
        return Ok(false);
    }

    let all = shuffled(world, prng);
    stop_all(world, &all);
    allow_different_configurations(world);

    // There are two or three files, with versions from 1 on.
    let newest = 2 + prng.below(2);
    let files: Vec<Rc<Cluster>> =
        (1..=newest).map(|version| Rc::new(draw_file(prng, &original, version))).collect();

    for _ in 0..STEPS + prng.below(STEPS) {
        restart_one(world, prng, &files);
        let span = up_to_percent_of_token(world, prng, 250);
        world.run_for(span)?;
    }

    // The run continues with the original cluster, installed anew on the same machines.
    stop_all(world, &all);
    world.configurations_change = false;
    for host in all {
        world.reinstall(host, &original);
        // The checkers have ignored most properties of the hosts while their files differed.
        world.hosts[host].observed = true;
        world.start(host);
    }
    Ok(true)
}

fn stop_all(world: &mut World, hosts: &[usize]) {
    for &host in hosts {
        world.crash(host);
    }
}

/// Draws a variant of `original`, which may have fewer nodes, other votes, or two-node mode. If the
/// cluster has a quorum device, the file may give it other votes, or leave it out.
pub(super) fn draw_file(prng: &mut Prng, original: &Cluster, version: u64) -> Cluster {
    let mut file = Cluster { config_version: version, ..original.clone() };

    // All simulated hosts remain, but each node is left out of the file with a chance of one in
    // three.
    file.hosts = Some(original.votes.iter().map(|(node, _)| *node).collect());
    file.votes.retain(|_| prng.below(3) != 0);
    if file.is_empty() {
        file.votes.clone_from(&original.votes);
    }

    // One file in three gives each node one to three votes.
    if prng.below(3) == 0 {
        for (_, votes) in &mut file.votes {
            *votes = 1 + u32::try_from(prng.below(3)).unwrap_or(0);
        }
    }

    // Half of the files with two nodes use two-node mode, which needs one vote each.
    file.two_node = file.len() == 2 && prng.below(2) == 0;
    if file.two_node {
        for (_, votes) in &mut file.votes {
            *votes = 1;
        }
    }
    file.wait_for_all = file.two_node;

    // Half of the files give the device other votes, and a quarter of these do not name it.
    if file.device_votes > 0 && prng.below(2) == 0 {
        file.device_votes = 1 + u32::try_from(prng.below(file.len() as u64)).unwrap_or(0);
        file.device_configured = prng.below(4) != 0;
    }
    file
}

/// Stops a random node, and usually starts it again with one of the files that name it.
fn restart_one(world: &mut World, prng: &mut Prng, files: &[Rc<Cluster>]) {
    let host = world.draw_host();
    world.crash(host);

    let node = world.hosts[host].node;
    let usable: Vec<_> = files.iter().filter(|file| file.position(node).is_some()).collect();
    // The index after the last file leaves the node stopped.
    let drawn = prng.index(usable.len() + 1);
    if let Some(&file) = usable.get(drawn) {
        world.copy_config(host, file);
        world.start(host);
    }
}
